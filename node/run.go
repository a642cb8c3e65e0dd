package node

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/oklog/run"

	"postrider/internal/retry"
)

// Run runs the node until ctx ends or Close is called, and then returns nil. Agent and broker failures do not stop it; it
// returns an error if the database is removed or cannot be used at startup. Run may be called only once.
//
// At shutdown, steps in flight get two seconds to finish before their context is cancelled. Run waits for them, so agents
// must honor cancellation.
func (n *Node) Run(ctx context.Context) error {
	if n.started.Swap(true) {
		return errors.New("a node runs only once; close it and open it again")
	}
	n.running <- struct{}{}
	defer func() { <-n.running }()
	if n.lifetime.Err() != nil {
		return nil // Close came before the goroutine that calls Run had started
	}
	defer n.stop()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(n.lifetime, cancel)

	n.o.Logger.Info("node runs", "node", n.Name(), "db", n.db.path,
		"agents", strings.Join(slices.Sorted(maps.Keys(n.o.Agents)), ","), "http", cmp.Or(n.HTTPAddr(), "off"))
	return n.supervise(ctx)
}

// supervise runs each part as an actor. When one returns, the group stops the others. The relay restarts its own sessions
// and returns only when it is stopped, so a broker outage never stops the executor.
//
//	  Send, HTTP, other processes
//	       │ inputs
//	┌──────▼──────── one SQLite file ───────────┐
//	│ inbox, runs, checkpoints           outbox │
//	└────▲──────────────────────────────────▲───┘
//	     │ one transaction per step         │ drain, ack    (in this process with Dev)
//	┌────┴─────┐   Notify, never blocks ┌───┴───┐  QoS 1  ┌────────┐       ┌──────┐
//	│ executor ├────────────────────────▶ relay ├─────────▶ broker ├───────▶ fold │
//	└────┬─────┘                        └───────┘         └────────┘       └──────┘
//	   agents
func (n *Node) supervise(ctx context.Context) error {
	var g run.Group
	g.Add(actor(ctx, n.runExecutor))
	switch {
	case n.dev != nil:
		// The fold stops after the relay, because the dev broker forgets what it has not delivered.
		foldCtx, stopFold := context.WithCancel(context.WithoutCancel(ctx))
		defer stopFold()
		g.Add(actor(ctx, func(ctx context.Context) error {
			defer time.AfterFunc(foldDrainTime, stopFold)
			return n.relay.Run(ctx)
		}))
		g.Add(func() error { return n.dev.subscriber.Run(foldCtx) }, func(error) {})
		g.Add(actor(ctx, watchFile(n.dev.fold.Check)))
	case n.relay != nil:
		g.Add(actor(ctx, n.relay.Run))
	}
	g.Add(actor(ctx, n.folds.Run))
	g.Add(actor(ctx, n.http.serve))
	g.Add(actor(ctx, watchFile(n.db.store.Check)))
	g.Add(actor(ctx, n.db.keepEpochFileCurrent))
	return g.Run()
}

// actor adapts a function that runs until its context ends to run.Group. Being stopped during startup is not an error.
func actor(ctx context.Context, f func(context.Context) error) (execute func() error, interrupt func(error)) {
	ctx, cancel := context.WithCancel(ctx)
	return func() error {
		err := f(ctx)
		if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
			return nil
		}
		return err
	}, func(error) { cancel() }
}

// watchFile returns an actor that fails when check reports that a database was removed or replaced. Without it, commits
// would go to a deleted file, and a fold would acknowledge events that it does not keep.
func watchFile(check func() error) func(context.Context) error {
	return func(ctx context.Context) error {
		for retry.Sleep(ctx, 2*time.Second) {
			if err := check(); err != nil {
				return err
			}
		}
		return nil
	}
}

// agentCloseTimeout fits into the command's ten seconds for shutdown, of which the executor needs up to four.
const agentCloseTimeout = 5 * time.Second

// runExecutor runs the executor, then closes the agents concurrently while the relay may still be stopping.
func (n *Node) runExecutor(ctx context.Context) error {
	err := n.executor.Run(ctx)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), agentCloseTimeout)
	defer cancel()
	var closing sync.WaitGroup
	for name, a := range n.o.Agents {
		if closer, ok := a.(interface{ Close(context.Context) error }); ok {
			closing.Go(func() {
				if err := closer.Close(ctx); err != nil {
					n.o.Logger.Error("agent could not be closed", "agent", name, "err", err)
				}
			})
		}
	}
	closing.Wait()
	return err
}
