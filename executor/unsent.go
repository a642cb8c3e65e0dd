package executor

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"postrider/executor/internal/history"
	"postrider/executor/internal/runstate"
	"postrider/internal/record"
	"postrider/internal/retry"
	"postrider/internal/setup"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

const (
	unsentScanInterval   = 2 * time.Second
	unsentReportInterval = time.Minute
	// maxUnsentNames limits the pairs of a run and a destination that one report names. The others are only counted.
	maxUnsentNames = 20
)

// unsentReporter logs the messages and commands that expire unsent, and emits events about them. The events commit
// together with the position of the watch, so a restart neither loses nor repeats a report.
//
// The events go to the run ~node. On the sender's own branch, an event would move the head under a step in flight, a
// rewind would retract it, and a fold would show a paused or finished run as open.
type unsentReporter struct {
	store  *sqlite.Store
	log    *slog.Logger
	notify func()

	watch  *outbox.ExpiryWatch // nil before the first scan
	counts []unsentCount       // not reported yet

	// These are steady times.
	scanUS   int64 // no pass starts earlier
	idleUS   int64 // no pass is needed earlier, unless something follows scannedCommit
	reportUS int64 // no report is made earlier

	scannedCommit int64
}

type unsentCount struct {
	outbox.Unsent
	n int64
}

// delay returns the time until runBatch has work, if nothing more is committed.
func (r *unsentReporter) delay() time.Duration {
	if sqlite.IsVirtual(r.store) { // an app's test reads the outbox in place of a relay
		return sqlite.Forever
	}
	if len(r.counts) == 0 && r.scannedCommit == sqlite.KnownCommit(r.store) {
		return r.store.Until(max(r.scanUS, r.idleUS))
	}
	return r.store.Until(r.scanUS)
}

// runBatch counts a page of records. At the end of a pass, it makes a report if one is due.
func (r *unsentReporter) runBatch(ctx context.Context) (more bool, err error) {
	if r.delay() > 0 {
		return false, nil
	}
	if err := r.startWatch(ctx); err != nil {
		return false, err
	}

	if r.idleUS != 0 { // a pass starts
		r.idleUS = 0
		r.scannedCommit = sqlite.KnownCommit(r.store)
	}
	list, more, err := r.watch.Next(ctx)
	for _, u := range list {
		r.count(u)
	}
	if more || err != nil {
		return more, err
	}

	r.scanUS = r.store.SteadyUS() + retry.UntilTick(unsentScanInterval).Microseconds()
	r.idleUS = r.watch.NextUS()
	return false, r.report(ctx)
}

func (r *unsentReporter) startWatch(ctx context.Context) error {
	if r.watch != nil {
		return nil
	}

	position, err := setup.ReadExpiry[outbox.ExpiryPosition](ctx, r.store)
	if err != nil {
		return err
	}
	r.watch, err = outbox.WatchExpiry(ctx, r.store, position)
	return err
}

func (r *unsentReporter) count(u outbox.Unsent) {
	u.Destination = record.Truncate(u.Destination, 256) // a runtime event must be deliverable
	same := func(c unsentCount) bool { return c.Unsent == u }
	if len(r.counts) >= maxUnsentNames && !slices.ContainsFunc(r.counts, same) {
		u.Run = ""
		u.Destination = ""
	}

	if i := slices.IndexFunc(r.counts, same); i >= 0 {
		r.counts[i].n++
	} else {
		r.counts = append(r.counts, unsentCount{u, 1})
	}
}

func (r *unsentReporter) report(ctx context.Context) error {
	if len(r.counts) == 0 || r.store.SteadyUS() < r.reportUS {
		return nil
	}

	err := r.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		for _, c := range r.counts {
			if err := c.emit(ctx, tx); err != nil {
				return fmt.Errorf("report the expired records of tenant %s: %w", c.Tenant, err)
			}
		}
		return setup.SaveExpiry(ctx, tx, r.watch.Position())
	})
	if err != nil {
		return err
	}

	for _, c := range r.counts {
		log := r.log.With("tenant", c.Tenant, "run", c.Run, "count", c.n)
		if c.Kind == "message" {
			log.Warn("messages expired before they were sent", "topic", c.Destination)
		} else {
			log.Warn("commands expired before they were sent", "to", c.Destination)
		}
	}

	r.counts = nil
	r.reportUS = r.store.SteadyUS() + unsentReportInterval.Microseconds()
	r.notify()
	return nil
}

func (c unsentCount) emit(ctx context.Context, tx *sqlite.Tx) (err error) {
	event := record.Record{Kind: record.Event, Subject: c.Run, Occurred: tx.NowUS}
	data := record.Expired{Run: c.Run, Count: c.n}
	if c.Kind == "message" {
		event.Type = record.TypeMessageExpired
		data.Topic = c.Destination
	} else {
		event.Type = record.TypeCommandExpired
		data.To = c.Destination
	}
	if event.Data, err = json.Marshal(data); err != nil {
		return err
	}

	head, err := runstate.NodeHead(ctx, tx, c.Tenant)
	if err != nil {
		return err
	}
	return history.AppendNodeEvent(ctx, tx, head, event)
}
