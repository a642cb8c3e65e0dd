package bench

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"postrider/agent"
	"postrider/executor"
	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/outbox"
	"postrider/relay"
)

// Names of the node, agent and tenant in a Node's database.
const (
	NodeName  = "bench"
	AgentName = "a"
	tenant    = "default"
)

// Step is the agent used in all measurements. Each step returns 1 KiB of new state and two events with 300 bytes of data each.
var Step agent.Func = func(_ context.Context, s agent.Step) (agent.Effects, error) {
	return agent.Effects{
		State:  padded(s.Number, 1024),
		Events: []agent.Event{{Type: "counted", Data: padded(2*s.Number, 300)}, {Type: "counted", Data: padded(2*s.Number+1, 300)}},
	}, nil
}

// padded returns a JSON object that contains n and is exactly size bytes long.
func padded(n int64, size int) []byte {
	b := bytes.Repeat([]byte("x"), size)
	_ = fmt.Appendf(b[:0], `{"n":%d,"pad":"`, n)
	copy(b[size-2:], `"}`)
	return b
}

// Node is a node database for benchmarks. Its executor and relay run only during a measurement.
type Node struct {
	Store *sqlite.Store
	Box   *outbox.Outbox
	Pure  bool // whether the agent is declared pure
	log   *slog.Logger
}

// Open creates a Node with its database at path. The caller must close the Node's Store.
func Open(ctx context.Context, path string, o sqlite.Options) (*Node, error) {
	o.Create = true
	store, err := sqlite.Open(ctx, path, sqlite.NodeSchema(NodeName, path), o)
	if err != nil {
		return nil, err
	}
	n := &Node{Store: store, Box: outbox.New(store, NodeName), log: o.Logger}
	e := n.executor(Step, executor.Options{}) // run once to register the agent, so that its inputs are accepted
	err = RunWithBackground(ctx, e.Run, func(ctx context.Context) error {
		return waitForZero(ctx, func() (int64, error) {
			if e.Health() != nil {
				return 1, nil
			}
			return 0, nil
		})
	})
	if err != nil {
		return nil, errors.Join(err, store.Close())
	}
	return n, nil
}

func (n *Node) executor(a agent.Agent, o executor.Options) *executor.Executor {
	o.Logger = n.log
	if n.Pure {
		o.Pure = []string{AgentName}
	}
	return executor.New(n.Store, NodeName, map[string]agent.Agent{AgentName: a}, o)
}

func (n *Node) submit(ctx context.Context, run string) error {
	_, err := executor.Submit(ctx, n.Store, executor.Input{Tenant: tenant, Agent: AgentName, Run: run, Type: "go", Data: []byte(`{"go":1}`), Source: "cli"})
	return err
}

// Feed stores the given number of inputs, distributed round-robin over the given number of runs.
func (n *Node) Feed(ctx context.Context, runs, inputs int) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var next atomic.Int64
	var senders sync.WaitGroup
	for range 128 {
		senders.Go(func() {
			for i := int(next.Add(1)); i <= inputs && ctx.Err() == nil; i = int(next.Add(1)) {
				if err := n.submit(ctx, fmt.Sprint("run-", i%runs)); err != nil {
					fail(err)
				}
			}
		})
	}
	senders.Wait()
	return context.Cause(ctx)
}

// Steps starts an executor and returns the time it takes to commit the given number of steps. If workers is 0, the executor
// uses its default.
func (n *Node) Steps(ctx context.Context, a agent.Agent, workers, steps int) (took time.Duration, err error) {
	var done atomic.Int64
	last := make(chan time.Duration, 1)
	begin := time.Now()
	e := n.executor(a, executor.Options{Workers: workers, Notify: func() {
		if done.Add(1) == int64(steps) {
			last <- time.Since(begin)
		}
	}})
	err = RunWithBackground(ctx, e.Run, func(ctx context.Context) error {
		return waitForZero(ctx, func() (int64, error) { return int64(steps) - done.Load(), nil })
	})
	if err != nil {
		return 0, err
	}
	return <-last, nil
}

// pace sends one run an input per interval for the given duration, each after the previous step has committed. It returns
// the sorted latencies from send to commit. The executor calls notify after each commit.
func (n *Node) pace(ctx context.Context, interval, duration time.Duration, notify func()) (took []time.Duration, err error) {
	committed := make(chan time.Time, 1)
	e := n.executor(Step, executor.Options{Notify: func() { committed <- time.Now(); notify() }})
	err = RunWithBackground(ctx, e.Run, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeoutCause(ctx, duration+stallTimeout, errStalled)
		defer cancel()

		tick := time.NewTicker(interval)
		defer tick.Stop()
		for end := time.Now().Add(duration); len(took) == 0 || time.Now().Before(end); {
			<-tick.C
			sent := time.Now()
			if err := n.submit(ctx, "paced"); err != nil {
				return err
			}

			e.Wake()
			select {
			case at := <-committed:
				took = append(took, at.Sub(sent))
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
		return nil
	})

	slices.Sort(took)
	return took, err
}

// Relay returns a relay that only publishes the Node's records. It leaves no retained messages and receives no inputs.
func (n *Node) Relay(broker mqtt.Options, topics record.Topics, o relay.Options) *relay.Relay {
	return relay.New(n.Box, topics, func(ctx context.Context) (relay.Conn, error) {
		c, err := mqtt.Dial(ctx, broker)
		if err != nil {
			return nil, err
		}
		return c, nil
	}, o)
}

// Shipped returns the number of records that are acknowledged in the outbox.
func (n *Node) Shipped(ctx context.Context) (records int64, err error) {
	err = n.Store.Get(ctx, "SELECT COALESCE(sum(shipped - fork_lsn), 0) FROM branch", nil, &records)
	return records, err
}

// Drain runs a relay until nothing is pending, or until duration has passed and a record has shipped. It returns the
// records acknowledged in the outbox per second.
func (n *Node) Drain(ctx context.Context, r *relay.Relay, duration time.Duration) (rate float64, err error) {
	before, err := n.Shipped(ctx)
	if err != nil {
		return 0, err
	}

	begin := time.Now()
	err = RunWithBackground(ctx, r.Run, func(ctx context.Context) error {
		err := poll(ctx, func() (done bool, err error) {
			err = n.Store.Get(ctx, "SELECT NOT EXISTS (SELECT 1 FROM branch WHERE shipped < exportable)", nil, &done)
			return done || time.Since(begin) > duration, err
		})
		if err != nil {
			return err
		}

		err = waitForZero(ctx, func() (int64, error) {
			after, err := n.Shipped(ctx)
			rate = float64(after-before) / time.Since(begin).Seconds()
			return before + 1 - after, err
		})
		if errors.Is(err, errStalled) {
			err = fmt.Errorf("the broker has not acknowledged any record (see the log for the cause): %w", err)
		}
		return err
	})
	return rate, err
}
