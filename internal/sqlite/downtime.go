package sqlite

import "time"

// Only the wall clock can tell how long a machine was off, and without a battery it is wrong at boot. A node therefore
// keeps its estimate of the downtime open until the clock has been corrected. This file has the arithmetic, revision.go
// applies it to the database, and clock_wait.go answers the code that acts on expiring work.

const (
	// minStepUS is the smallest change of the wall clock that is not drift.
	minStepUS = 500_000
	// correctionUS is the smallest revision that makes an estimate final without word from the kernel. A smaller one may
	// only restore the time that the system saved before the boot.
	correctionUS = int64(time.Hour / time.Microsecond)
	// settleUS is how long after an estimate a time service may still correct a clock that it has declared synchronized.
	settleUS = int64(10 * time.Minute / time.Microsecond)
	// farUS is the difference between the clocks of two boots beyond which the higher reading is suspect too.
	farUS = 300 * dayUS

	dayUS = int64(24 * time.Hour / time.Microsecond)
)

// estimate is the downtime before the boot of the last transaction. It is stored in meta.downtime. The zero value means
// that the database has seen only one boot. It has no wall-clock times, so meta.wall_us is the only record of that clock.
type estimate struct {
	Open         bool  `json:"open,omitempty"`         // a step of the wall clock may still revise it
	Synchronized bool  `json:"synchronized,omitempty"` // the kernel has reported a synchronized clock in this boot
	StartUS      int64 `json:"start_us"`               // steady time of the boot's first transaction
	Revision     int64 `json:"revision,omitempty"`     // the highest revision.id
	lastRows           // marks the work from earlier boots

	GapUS       int64 `json:"gap_us"`                  // change of the wall clock across the reboot, plus its steps since
	WasBehindUS int64 `json:"was_behind_us,omitempty"` // BehindUS of the previous boot
	BootsBehind int64 `json:"boots_behind,omitempty"`  // consecutive earlier boots that ended behind
	BaseDoubted bool  `json:"base_doubted,omitempty"`  // the BootsBehind may have been right, and the boot before them ahead

	DowntimeUS int64 `json:"downtime_us"`         // the downtime that has been counted so far
	BehindUS   int64 `json:"behind_us,omitempty"` // meta.wall_us plus this is the base of the next estimate
}

// lastRows holds the highest IDs in tables inbox, call and outbox at the start of a boot.
type lastRows struct {
	Input  int64 `json:"input"`
	Call   int64 `json:"call"`
	Record int64 `json:"record"`
}

// afterReboot returns the estimate for a new boot, without its lastRows. last is the previous transaction. If the new
// clock shows that the previous boot was far ahead, shiftUS is the revision of e that takes the excess back.
func (e estimate) afterReboot(last timestamps, wall int64) (next estimate, shiftUS int64) {
	if e.Synchronized {
		e.BehindUS = 0 // the boot before it was ahead
	}

	next = estimate{StartUS: last.steady, Revision: e.Revision}
	if !PlausibleClock(time.UnixMicro(last.wall() + e.BehindUS)) {
		return next, 0 // there is nothing to measure from
	}

	next.Open, next.GapUS, next.WasBehindUS = true, wall-last.wall(), e.BehindUS
	if e.BehindUS > 0 {
		next.BootsBehind = e.BootsBehind + 1
		next.BaseDoubted = PlausibleClock(time.UnixMicro(last.wall())) && (e.BehindUS > farUS || next.BootsBehind > 1)
	}

	counted := e.DowntimeUS + last.steady - e.StartUS
	if back := -next.GapUS; e.unconfirmed() && e.DowntimeUS > farUS && back > farUS && back < counted+dayUS {
		shiftUS, next.GapUS = -min(back, e.DowntimeUS), 0
	}

	next.count()
	next.StartUS += next.DowntimeUS
	return next, shiftUS
}

// count derives the downtime from GapUS. A clock that was behind must first catch up. But if it stays far behind or for
// several boots, and agrees with itself, it measures the downtime: a base that is years ahead would never be reached.
func (e *estimate) count() {
	e.DowntimeUS = max(0, e.GapUS-e.WasBehindUS)
	if e.BaseDoubted && e.GapUS > 0 && e.GapUS < e.WasBehindUS/4 {
		e.DowntimeUS = e.GapUS
	}
	e.BehindUS = e.WasBehindUS + e.DowntimeUS - e.GapUS
}

func (e estimate) unconfirmed() bool { return e.Open && !e.Synchronized }

// observe returns the estimate after the wall clock has changed by stepUS, which may be 0, within one boot.
func (e estimate) observe(stepUS, steadyUS int64, status ClockStatus) estimate {
	if !e.Open {
		return e
	}

	// Setting the clock by hand makes the kernel report it as unsynchronized.
	stepped := max(stepUS, -stepUS) >= minStepUS
	if e.Synchronized && (steadyUS-e.StartUS > settleUS || stepped && status != ClockSynchronized) {
		e.Open, e.BehindUS = false, 0
		return e
	}

	e.Synchronized = e.Synchronized || status == ClockSynchronized
	if stepped {
		before := e.DowntimeUS
		e.GapUS += stepUS
		e.count()

		large := max(e.DowntimeUS-before, before-e.DowntimeUS) >= correctionUS
		if e.Synchronized || large && e.DowntimeUS > 0 {
			e.Open, e.BehindUS = false, 0
		}
	}
	return e
}
