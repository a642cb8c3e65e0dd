package demo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"postrider/executor"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/retry"
)

const (
	pollInterval = 100 * time.Millisecond // interval between reads of the databases
	minInputs    = 25                     // feed does not cut a run below this many inputs, however slow the disk is
)

// scenario is the state of a running demo.
type scenario struct {
	*components
	o        Options
	screen   *screen
	feeds    sync.WaitGroup
	draining bool // show a progress bar in the status line
}

// runScenario runs the outage and the drain, then stops all components.
func runScenario(parent context.Context, o Options, s *screen, db, foldDB string) (err error) {
	ctx, fail := context.WithCancelCause(parent)
	defer fail(nil)
	p, err := startComponents(ctx, o, db, foldDB, fail)
	if err != nil {
		return err
	}
	sc := &scenario{components: p, o: o, screen: s}
	defer func() {
		fail(nil)
		sc.feeds.Wait()
		if cerr := p.close(); err == nil {
			err = cerr // after a failure, cerr usually repeats err
		}
	}()
	if err := sc.outage(ctx); err != nil {
		return err
	}
	return sc.drain(ctx)
}

// outage is the first phase: the runs process their inputs while the broker is down.
func (sc *scenario) outage(ctx context.Context) error {
	sc.screen.heading("1", fmt.Sprintf("The broker is down, but %d runs keep working", sc.o.Runs))
	sc.screen.paragraph(plain, "   ", "A run is one task of an agent, here a counter. A committed record is pending until the broker "+
		"acknowledges it. It then counts as shipped, and as folded once the fold has stored it.")
	sc.header()

	if err := sc.waitFor(ctx, "the executor to start", func(counts) (bool, error) { return sc.exec.Health() == nil, nil }); err != nil {
		return err
	}

	fed := sc.feed(ctx, max(1, sc.o.Inputs/sc.o.Runs), sc.o.Feed)
	var steps int64
	err := sc.waitFor(ctx, "all inputs to be processed", func(counts) (bool, error) {
		if ok, err := feedResult(fed); !ok || err != nil {
			return false, err
		}
		runs, idle, err := sc.runs(ctx)
		steps = 0
		for _, r := range runs {
			steps += r.Step
		}
		return idle, err
	})
	if err != nil {
		return err
	}

	sc.screen.endStatus()
	sc.screen.bullet(fmt.Sprintf("All %d runs have processed their inputs: %s steps, each saved to disk.", sc.o.Runs, comma(steps)))
	return nil
}

// drain is the second phase: the broker returns, and the backlog ships despite lost PUBACKs, a panic and a rewind.
func (sc *scenario) drain(ctx context.Context) error {
	before, err := sc.counts(ctx)
	if err != nil {
		return err
	}
	total := int(before.pending)
	sc.screen.heading("2", "The broker is back, and the backlog ships despite injected faults")
	sc.screen.paragraph(plain, "   ", "The connection is slowed down so that you can watch.")
	sc.header()
	sc.draining = true
	if err := sc.broker.Up(); err != nil {
		return err
	}
	// Wait for the fold first. A record published while it reconnects could overtake records that the broker has queued for it.
	err = sc.waitFor(ctx, "the fold to reconnect", func(counts) (bool, error) {
		degraded, err := sc.sub.Health()
		return degraded == "" && err == nil, nil
	})
	if err != nil {
		return err
	}
	losses := min(max(3, total/20), 150)
	sc.link.open(faultPlan{interval: sc.o.Drain / time.Duration(max(1, total)), firstLoss: total / 5, losses: losses, panicAt: losses + total*2/5, permitAt: losses + total*13/20})

	lost := func(counts) (bool, error) { return retry.Closed(sc.link.lost), nil }
	if err := sc.waitFor(ctx, "PUBACKs to be lost", lost); err != nil {
		return err
	}
	sc.screen.bullet(fmt.Sprintf("%d PUBACKs are lost (the broker's acknowledgements), then the connection drops. "+
		"The broker has these records, but the relay cannot know that and resends them.", losses))
	panicked := func(counts) (bool, error) { return retry.Closed(sc.link.panicked), nil }
	if err := sc.waitFor(ctx, "the relay to panic", panicked); err != nil {
		return err
	}
	sc.screen.bullet("The relay panics and is restarted automatically. The runs are unaffected.")
	if err := sc.rewind(ctx); err != nil {
		return err
	}
	fed := sc.feed(ctx, max(2, sc.o.Inputs/sc.o.Runs/50), 0)
	close(sc.link.permit)
	var runs []query.RunInfo
	err = sc.waitFor(ctx, "all records to be shipped", func(counts) (bool, error) {
		if ok, err := feedResult(fed); !ok || err != nil {
			return false, err
		}
		var idle bool
		if runs, idle, err = sc.runs(ctx); !idle {
			return false, err
		}
		n, err := sc.counts(ctx) // count again: an earlier count may lack the records of the last steps
		return n.pending == 0, err
	})
	if err != nil {
		return err
	}
	err = sc.waitFor(ctx, "all records to reach the fold", func(counts) (bool, error) { return sc.allFolded(ctx, runs) })
	sc.screen.endStatus()
	if errors.Is(err, errTimeout) {
		sc.screen.bullet(fmt.Sprintf("Some records have still not reached the fold after %s.", sc.o.timeout))
		return nil // the audit reports the missing records
	}
	return err
}

// rewind rewinds a run so that the abandoned steps have both shipped and pending records. The link is blocked meanwhile, which
// guarantees that both kinds still exist when the rewind commits.
func (sc *scenario) rewind(ctx context.Context) error {
	var out admin.Rewound
	err := sc.waitFor(ctx, "a run that can be rewound", func(counts) (bool, error) {
		name, to, settled, err := sc.findRewindPoint(ctx)
		switch {
		case err != nil || !settled:
			return false, err
		case name == "": // no run has enough shipped and pending records, so release one more record
			select {
			case sc.link.permit <- struct{}{}:
			default:
			}
			return false, nil
		}

		out, err = admin.Rewind(ctx, sc.store, tenant, name, to, "demo")
		return err == nil, err
	})
	if err != nil {
		return err
	}

	sc.exec.Wake()
	sc.screen.bullet(fmt.Sprintf("%s is rewound to step %d, which undoes its later steps. Of their records, %d were already shipped, "+
		"so the fold stops counting them. The other %d are withheld, except one that may be in flight. All runs then get new inputs.",
		out.Run, out.ForkStep, out.Shipped, out.Withheld))
	return nil
}

// findRewindPoint returns the run with the most records both shipped and pending, and a step in the middle of the shipped
// ones. name is "" if no run has enough. A run whose next record is blocked on the link is the last choice, because that
// record will still be sent. settled reports that a record is blocked and all earlier ones are acknowledged in the outbox.
// The audit relies on that: except for the blocked record, no record that lacks a PUBACK at the rewind is sent.
func (sc *scenario) findRewindPoint(ctx context.Context) (name string, to int64, settled bool, err error) {
	next, sentOnConn, sentOnAny := sc.link.progress()
	if next == "" {
		return "", 0, false, nil
	}
	runs, _, err := sc.runs(ctx)
	if err != nil {
		return "", 0, false, err
	}

	var most int64
	for _, r := range runs {
		d, err := query.Show(ctx, sc.store, tenant, r.Run)
		if err != nil {
			return "", 0, false, err
		}
		b := d.Branches[len(d.Branches)-1]
		if b.Shipped < sentOnConn[b.Branch] {
			return "", 0, false, nil
		}

		both := min(b.Shipped, b.LSN-b.Shipped)
		if both < 4 || b.Shipped < sentOnAny[b.Branch] { // too few records, or an earlier connection sent unacknowledged ones
			continue
		}
		if b.Branch == next {
			both = 1
		}
		if both > most {
			most, name, to = both, r.Run, b.Shipped/2-1 // each counter step adds one record; LSN 1 is postrider.run.started
		}
	}
	return name, to, true, nil
}

// feed submits n inputs to each run in the background, spread evenly over the given duration. If the disk is too slow for that,
// a run gets fewer inputs. The returned channel delivers the result and is then closed.
func (sc *scenario) feed(ctx context.Context, n int, over time.Duration) <-chan error {
	begin := time.Now()
	one := func(run int) error {
		for i := range n {
			at := time.Duration(i) * over / time.Duration(n)
			if late := time.Since(begin); late < at {
				t := time.NewTimer(at - late)
				select {
				case <-t.C:
				case <-ctx.Done():
					t.Stop()
					return context.Cause(ctx)
				}
			} else if late > over && i >= minInputs {
				return nil
			}

			in := executor.Input{Tenant: tenant, Agent: agentName, Run: fmt.Sprintf("run-%d", run+1), Type: "message", Source: "cli", Data: fmt.Appendf(nil, `{"input":%d}`, i+1)}
			if _, err := executor.Submit(ctx, sc.store, in); err != nil {
				return err
			}
			sc.exec.Wake()
		}
		return nil
	}

	outcome := make(chan error, 1)
	sc.feeds.Go(func() {
		errs := make([]error, sc.o.Runs)
		var all sync.WaitGroup
		for run := range errs {
			all.Go(func() { errs[run] = one(run) })
		}
		all.Wait()
		outcome <- cmp.Or(errs...) // report one error, because a disk failure affects all runs alike
		close(outcome)
	})
	return outcome
}

// feedResult reports, without blocking, whether feed has finished. It may be called repeatedly.
func feedResult(fed <-chan error) (bool, error) {
	select {
	case err := <-fed:
		return true, err
	default:
		return false, nil
	}
}

var errTimeout = errors.New("timed out")

// waitFor polls and displays the counts until ready returns true. what completes "waiting for" in the timeout error.
func (sc *scenario) waitFor(parent context.Context, what string, ready func(counts) (bool, error)) error {
	ctx, cancel := context.WithTimeoutCause(parent, sc.o.timeout, fmt.Errorf("%w after %s waiting for %s", errTimeout, sc.o.timeout, what))
	defer cancel()
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()

	for {
		n, err := sc.counts(ctx)
		ok := false
		if err == nil {
			sc.show(n)
			if ok, err = ready(n); err == nil {
				err = sc.screen.err // stop if the output can no longer be written
			}
		}
		if err == nil && ok { // refresh the counts, because ready may have seen newer data
			if n, err = sc.counts(ctx); err == nil {
				sc.show(n)
			}
		}

		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil || ok:
			return err
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// header prints the headings of the columns that show fills.
func (sc *scenario) header() {
	l := layoutOf(sc.screen.width())
	sc.screen.println(l.row("", "committed", "pending", "shipped", "folded"))
}

// show updates the status line with the counts.
func (sc *scenario) show(n counts) {
	l := layoutOf(sc.screen.width())
	label := "   broker down"
	if sc.draining {
		label = l.bar(n.committed-n.pending, n.committed)
	}
	sc.screen.status(l.row(label, comma(n.committed), comma(n.pending), comma(n.shipped), comma(n.folded)))
}
