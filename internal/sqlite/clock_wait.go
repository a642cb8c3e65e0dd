package sqlite

import (
	"slices"
	"time"
)

// MaxClockWait is how long, from the first transaction of a boot, expiring work from earlier boots waits for the clock.
const MaxClockWait = 45 * time.Second

// Downtime is what a node knows, at one moment, about the times for which its machine was off. Take a new one for each
// decision: from Tx.Downtime inside a unit, and otherwise from Store.Downtime.
type Downtime struct {
	state clockState
	stale bool // the wall clock has been stepped, and this process has not committed the revision yet
}

// Downtime returns the state as of this transaction.
func (tx *Tx) Downtime() Downtime { return Downtime{state: tx.clock} }

// Downtime returns the current state. When the clock is corrected or becomes synchronized, the next poll of any Poller
// commits a transaction, which wakes the others.
func (s *Store) Downtime() Downtime {
	last, now, shiftUS := s.clock.project()
	if now.boot != last.boot { // a read-only store, before the first transaction of the boot
		return Downtime{state: now}
	}
	now.estimate = last.estimate
	return Downtime{now, shiftUS != 0}
}

// Provisional reports whether the downtime before this boot is still only an estimate from an unsynchronized clock. On a
// machine that never gets the time, it stays true.
func (d Downtime) Provisional() bool {
	return d.stale || d.state.estimate.unconfirmed() && d.state.status == ClockUnsynchronized
}

// Behind reports whether this boot's clock is behind the last commit before it, and is expected to be corrected.
func (d Downtime) Behind() bool {
	e := &d.state.estimate
	return e.unconfirmed() && e.BehindUS > 0 && !e.BaseDoubted
}

// WaitEndUS returns the steady time after which nothing waits for the clock in this boot.
func (d Downtime) WaitEndUS() int64 { return d.state.estimate.StartUS + MaxClockWait.Microseconds() }

// WaitUS returns the steady time at which the wait for the clock ends at the latest, or 0 if nothing waits.
func (d Downtime) WaitUS() int64 {
	switch {
	case d.stale:
		return d.state.steady + (100 * time.Millisecond).Microseconds()
	case d.Provisional() && d.state.steady < d.WaitEndUS():
		return d.WaitEndUS()
	}
	return 0
}

// Suspect reports whether the node waits for the clock after a downtime so long that the clock may be far ahead. Then
// nothing from an earlier boot expires or becomes due during the wait.
func (d Downtime) Suspect() bool { return d.WaitUS() != 0 && d.state.estimate.DowntimeUS > farUS }

// InputWaitUS returns the steady time until which an input must neither be consumed nor expire, or 0 if it need not wait.
// The wait may end sooner. expiresUS is 0 if the input does not expire.
func (d Downtime) InputWaitUS(row, expiresUS int64) int64 {
	return d.waitUS(row <= d.state.estimate.Input, expiresUS)
}

// CallWaitUS is InputWaitUS for a call.
func (d Downtime) CallWaitUS(row, expiresUS int64) int64 {
	return d.waitUS(expiresUS != 0 && row <= d.state.estimate.Call, expiresUS)
}

// RecordWaitUS is InputWaitUS for a message or command, given its outbox.id and outbox.expires_us.
func (d Downtime) RecordWaitUS(row, storedUS int64) int64 {
	return d.waitUS(storedUS != 0 && row <= d.state.estimate.Record, d.RecordExpiryUS(row, storedUS))
}

// waitUS lets work expire that is too old even by the estimate, because a clock without a battery is behind.
func (d Downtime) waitUS(earlierBoot bool, expiresUS int64) int64 {
	switch {
	case !earlierBoot:
		return 0
	case d.stale || d.Suspect():
		return d.WaitUS()
	case expiresUS > d.state.steady:
		return min(expiresUS, d.WaitUS())
	}
	return 0
}

// RecordExpiryUS returns the steady time at which a record expires, given its outbox.id and outbox.expires_us. Zero means
// never. A revision leaves that column alone, because a checksum covers it and no index finds the expiring records.
func (d Downtime) RecordExpiryUS(row, storedUS int64) int64 {
	if storedUS == 0 {
		return 0
	}
	for _, r := range slices.Backward(d.state.revisions) {
		if row > r.Record {
			break
		}
		storedUS -= r.shiftUS
	}
	return max(1, storedUS)
}

// Revisions returns the number of revisions in the life of the database.
func (d Downtime) Revisions() int { return len(d.state.revisions) }

// AsOf returns d with only its first n revisions.
func (d Downtime) AsOf(n int) Downtime {
	d.state.revisions = d.state.revisions[:min(n, d.Revisions())]
	return d
}
