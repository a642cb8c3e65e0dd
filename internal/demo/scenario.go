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
)

const (
	pollInterval = 100 * time.Millisecond // of the databases
	minInputs    = 25                     // inputs of a run, however slow the disk is
)

// scenario is the state of a running demo.
type scenario struct {
	*components
	o        Options
	screen   *screen
	feeds    sync.WaitGroup
	draining bool // the figures get a progress bar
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
			err = cerr // else mostly the same once more
		}
	}()
	if err := sc.outage(ctx); err != nil {
		return err
	}
	return sc.drain(ctx)
}

// outage: the runs work off their inputs without a broker.
func (sc *scenario) outage(ctx context.Context) error {
	sc.screen.heading("1", fmt.Sprintf("The broker is down, and %d runs work all the same", sc.o.Runs))
	sc.header()
	if err := sc.waitFor(ctx, "the executor starts", func(counts) (bool, error) { return sc.exec.Health() == nil, nil }); err != nil {
		return err
	}
	fed := sc.feed(ctx, max(1, sc.o.Inputs/sc.o.Runs), sc.o.Feed)
	var steps int64
	err := sc.waitFor(ctx, "all inputs are worked off", func(counts) (bool, error) {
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
	sc.screen.bullet(fmt.Sprintf("All %d runs have worked off their inputs: %s steps, each one durable on disk.", sc.o.Runs, comma(steps)))
	return nil
}

// drain: the broker comes back, and everything goes wrong.
func (sc *scenario) drain(ctx context.Context) error {
	before, err := sc.counts(ctx)
	if err != nil {
		return err
	}
	total := int(before.pending)
	sc.screen.heading("2", "The broker is back, and all goes wrong on the way")
	sc.screen.paragraph(plain, "   ", "The link is slowed down, so that you can watch.")
	sc.header()
	sc.draining = true
	if err := sc.broker.Up(); err != nil {
		return err
	}
	// What is published while the fold is just coming back could overtake what waits for it in the broker.
	err = sc.waitFor(ctx, "the fold is back", func(counts) (bool, error) {
		degraded, err := sc.sub.Health()
		return degraded == "" && err == nil, nil
	})
	if err != nil {
		return err
	}
	losses := min(max(3, total/20), 150)
	sc.link.open(faultPlan{interval: sc.o.Drain / time.Duration(max(1, total)), firstLoss: total / 5, losses: losses, panicAt: losses + total*2/5, permitAt: losses + total*13/20})

	if err := sc.waitFor(ctx, "PUBACKs are lost", func(counts) (bool, error) { return isClosed(sc.link.lost), nil }); err != nil {
		return err
	}
	sc.screen.bullet(fmt.Sprintf("%d PUBACKs are lost, then the connection. The broker has these records; the relay cannot know, and sends them again.", losses))
	if err := sc.waitFor(ctx, "the relay panics", func(counts) (bool, error) { return isClosed(sc.link.panicked), nil }); err != nil {
		return err
	}
	sc.screen.bullet("The relay panics. Its supervisor starts it anew; the node notices nothing.")
	if err := sc.rewind(ctx); err != nil {
		return err
	}
	fed := sc.feed(ctx, max(2, sc.o.Inputs/sc.o.Runs/50), 0)
	close(sc.link.permit)
	var runs []query.RunInfo
	err = sc.waitFor(ctx, "everything is shipped", func(counts) (bool, error) {
		if ok, err := feedResult(fed); !ok || err != nil {
			return false, err
		}
		var idle bool
		if runs, idle, err = sc.runs(ctx); !idle {
			return false, err
		}
		n, err := sc.counts(ctx) // only now: an earlier count may lack the records of the last steps
		return n.pending == 0, err
	})
	if err != nil {
		return err
	}
	err = sc.waitFor(ctx, "everything arrives", func(counts) (bool, error) { return sc.allFolded(ctx, runs) })
	sc.screen.endStatus()
	if errors.Is(err, errTimeout) {
		sc.screen.bullet(fmt.Sprintf("Something is still missing after %s.", sc.o.timeout))
		return nil // what is missing will be named
	}
	return err
}

// rewind takes a run back to before what it has shipped, while more of it waits. The link stands still meanwhile, so that
// both are sure to be there.
func (sc *scenario) rewind(ctx context.Context) error {
	var out admin.Rewound
	err := sc.waitFor(ctx, "a run can be rewound", func(counts) (bool, error) {
		name, to, settled, err := sc.findRewindPoint(ctx)
		switch {
		case err != nil || !settled:
			return false, err
		case name == "": // each run has shipped all or nothing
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
	sc.screen.bullet(fmt.Sprintf("%s is rewound to step %d. Of the steps undone, %d records had been shipped. The other %d must not follow, "+
		"but for one that may be on its way. All runs get new inputs.", out.Run, out.ForkStep, out.Shipped, out.Withheld))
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
		if both < 4 || b.Shipped < sentOnAny[b.Branch] { // an earlier connection had more of it
			continue
		}
		if b.Branch == next {
			both = 1
		}
		if both > most {
			most, name, to = both, r.Run, b.Shipped/2-1 // a step of the counter is one record, after the run's first one
		}
	}
	return name, to, true, nil
}

// feed gives n inputs to each run, evenly over the time given; a disk that is too slow for that gets fewer. The channel
// has the outcome once.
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
		outcome <- cmp.Or(errs...) // one disk fails for all runs alike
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

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

var errTimeout = errors.New("in vain")

// waitFor polls and displays the counts until ready returns true.
func (sc *scenario) waitFor(parent context.Context, what string, ready func(counts) (bool, error)) error {
	ctx, cancel := context.WithTimeoutCause(parent, sc.o.timeout, fmt.Errorf("waited %s %w until %s", sc.o.timeout, errTimeout, what))
	defer cancel()
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for {
		n, err := sc.counts(ctx)
		ok := false
		if err == nil {
			sc.show(n)
			if ok, err = ready(n); err == nil {
				err = sc.screen.err // nobody watches any more
			}
		}
		if err == nil && ok { // what ready saw may be newer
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

// header names the columns that show fills.
func (sc *scenario) header() {
	l := layoutOf(sc.screen.width())
	sc.screen.println(l.row("", "committed", "pending", "shipped", "folded"))
}

// show updates the line of figures.
func (sc *scenario) show(n counts) {
	l := layoutOf(sc.screen.width())
	label := "   broker down"
	if sc.draining {
		label = l.bar(n.committed-n.pending, n.committed)
	}
	sc.screen.status(l.row(label, comma(n.committed), comma(n.pending), comma(n.shipped), comma(n.folded)))
}
