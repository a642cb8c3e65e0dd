package demo

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"postrider/agent"
	"postrider/executor"
	"postrider/executor/query"
	"postrider/fold"
	"postrider/internal/host/agenthost"
	"postrider/internal/mqtt"
	"postrider/internal/mqtt/devbroker"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/outbox"
	"postrider/relay"
)

const (
	nodeName  = "demo"
	tenant    = "default" // the CLI's default, so that inspecting the kept databases needs no --tenant
	agentName = "counter"
	// stopTimeout limits how long each component may take to stop.
	stopTimeout = 10 * time.Second
)

// components are a node, a broker and a fold, wired as in `postrider dev` except for the link.
type components struct {
	broker *devbroker.Broker
	link   *link
	store  *sqlite.Store
	box    *outbox.Outbox
	exec   *executor.Executor
	fold   *fold.Fold
	sub    *fold.Subscriber

	fail    func(error)    // aborts the demo
	closers []func() error // called in reverse order
}

// startComponents creates the databases, starts the broker, subscribes the fold, takes the broker down, and starts the
// fold's subscriber, the relay and the executor. A component that later stops unexpectedly calls fail.
func startComponents(ctx context.Context, o Options, db, foldDB string, fail func(error)) (_ *components, err error) {
	p := &components{fail: fail}
	defer func() {
		if err != nil {
			err = errors.Join(err, p.close())
		}
	}()
	if p.broker, err = devbroker.Start("", o.Log); err != nil {
		return nil, err
	}
	p.closers = append(p.closers, func() error { p.broker.Close(); return nil })
	if p.store, err = sqlite.Open(ctx, db, sqlite.NodeSchema(nodeName, db), sqlite.Options{Create: true, Logger: o.Log}); err != nil {
		return nil, err
	}
	p.closers = append(p.closers, p.store.Close)
	id, err := sqlite.ReadNode(ctx, p.store)
	if err != nil {
		return nil, err
	}
	if p.fold, err = fold.Open(ctx, foldDB, fold.Options{Store: sqlite.Options{Create: true, Logger: o.Log}}); err != nil {
		return nil, err
	}
	p.closers = append(p.closers, p.fold.Close)
	p.sub, err = fold.NewSubscriber(p.fold, fold.SubscriberOptions{Broker: mqtt.Options{Broker: p.broker.URL(), SubscribeRate: devbroker.SubscribeRate},
		MinBackoff: 50 * time.Millisecond, MaxBackoff: 200 * time.Millisecond})
	if err != nil {
		return nil, err
	}
	if err := p.sub.Announce(ctx); err != nil {
		return nil, err
	}
	p.broker.Down()

	counter, err := agenthost.New("go", agentName, "counter", agenthost.ExecOptions{Logger: o.Log})
	if err != nil {
		return nil, err
	}
	p.closers = append(p.closers, func() error {
		ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
		defer cancel()
		return counter.Close(ctx)
	})
	p.box = outbox.New(p.store, nodeName)
	p.link = newLink(mqtt.Options{Broker: p.broker.URL(), ClientID: id.ClientID})
	// Use a short backoff, so that the demo does not stall for up to half a minute.
	r := relay.New(p.box, record.Topics{}, p.link.dial, relay.Options{
		BackoffMin: 100 * time.Millisecond, BackoffMax: 300 * time.Millisecond, Grace: 300 * time.Millisecond, Logger: o.Log})
	p.exec = executor.New(p.store, nodeName, map[string]agent.Agent{agentName: counter}, executor.Options{Notify: r.Notify, Logger: o.Log})
	p.start("fold", p.sub.Run)
	p.start("relay", r.Run)
	p.start("executor", p.exec.Run)
	return p, nil
}

// start runs a component in its own goroutine until close is called.
func (p *components) start(what string, run func(context.Context) error) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() {
		err := run(ctx)
		if ctx.Err() == nil {
			p.fail(errors.Join(fmt.Errorf("the %s stopped unexpectedly", what), err))
		}
		ended <- err
	}()
	p.closers = append(p.closers, func() error {
		cancel()
		limit := time.NewTimer(stopTimeout)
		defer limit.Stop()
		select {
		case err := <-ended:
			return err
		case <-limit.C:
			return fmt.Errorf("the %s did not stop within %s", what, stopTimeout)
		}
	})
}

// close stops the executor, the relay and the fold, in that order, then releases their resources. It may be called again.
func (p *components) close() error {
	var errs []error
	for _, end := range slices.Backward(p.closers) {
		errs = append(errs, end())
	}
	p.closers = nil
	return errors.Join(errs...)
}

// counts is a snapshot of the record counts in both databases.
type counts struct{ committed, pending, shipped, folded int64 }

func (p *components) counts(ctx context.Context) (counts, error) {
	s, err := p.box.Stats(ctx, tenant)
	if err != nil {
		return counts{}, err
	}
	var folded int64 // Fold.Verify returns the same number, but is too expensive to poll
	if err := p.fold.Reader().QueryRowContext(ctx, "SELECT count(*) FROM record WHERE shown = 1").Scan(&folded); err != nil {
		return counts{}, err
	}
	return counts{committed: s.Pending + s.Shipped + s.Withheld, pending: s.Pending, shipped: s.Shipped, folded: folded}, nil
}

// runs lists the runs, and reports whether all are idle with no pending input.
func (p *components) runs(ctx context.Context) (list []query.RunInfo, idle bool, err error) {
	if list, err = query.Runs(ctx, p.store, tenant, "", "", 1000); err != nil {
		return nil, false, err
	}
	idle = true
	for _, r := range list {
		if r.Status == "paused" || r.Status == "failed" || r.Dead > 0 {
			return nil, false, fmt.Errorf("run %s is %s: %s", r.Run, r.Status, r.LastError)
		}
		idle = idle && r.Status == "idle" && r.Pending == 0
	}
	return list, idle, nil
}

// allFolded reports whether the fold has every shipped record.
func (p *components) allFolded(ctx context.Context, runs []query.RunInfo) (bool, error) {
	for _, r := range runs {
		d, err := query.Show(ctx, p.store, tenant, r.Run)
		if err != nil {
			return false, err
		}
		for _, b := range d.Branches {
			held, err := p.fold.Held(ctx, nodeName, record.BranchKey{Tenant: tenant, Run: r.Run, Branch: b.Branch})
			if err != nil || b.Shipped > b.ForkLSN && held < b.Shipped {
				return false, err
			}
		}
	}
	return true, nil
}
