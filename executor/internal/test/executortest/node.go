// Package executortest runs an executor through its exported API, for the tests of the packages that it imports.
package executortest

import (
	"context"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor"
	"postrider/executor/internal/inbox"
	"postrider/executor/internal/test/storetest"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// Node is an executor on a real database. It takes steps only during Settle, and after Start.
type Node struct {
	*storetest.Node

	// BeforeStatement, if set, runs before each statement of a write.
	BeforeStatement func(query string) error

	// Clocks apply from the next Restart on.
	Clocks sqlite.Clocks

	t        *testing.T
	store    *sqlite.Store
	agents   map[string]agent.Agent
	options  executor.Options
	executor *executor.Executor
}

// NoBackoff makes a failed step due again at once.
var NoBackoff = executor.Options{BackoffMin: 1, BackoffMax: 1}

// Routed returns NoBackoff with the given routes; see storetest.Routes.
func Routed(routes ...string) executor.Options {
	o := NoBackoff
	o.Routes = storetest.Routes(routes...)
	return o
}

// SingleAgent returns f as the agent a.
func SingleAgent(f agent.Func) map[string]agent.Agent { return map[string]agent.Agent{"a": f} }

// New returns the node n1, with an empty database.
func New(t *testing.T, agents map[string]agent.Agent, o executor.Options) *Node {
	t.Helper()
	n := &Node{t: t}
	n.Node = &storetest.Node{T: t, Name: "n1", Store: func() *sqlite.Store { return n.store }, Settle: n.settle}
	n.open(t, filepath.Join(t.TempDir(), "node.db"), agents, o)
	return n
}

// NewFailing returns a node with m as the agent a, and storetest.Scripted as b.
func NewFailing(t *testing.T, m storetest.FailByID, o executor.Options) *Node {
	t.Helper()
	return New(t, map[string]agent.Agent{"a": m, "b": agent.Func(storetest.Scripted)}, o)
}

func (n *Node) open(t *testing.T, path string, agents map[string]agent.Agent, o executor.Options) {
	t.Helper()
	before := func(query string) error {
		if n.BeforeStatement == nil {
			return nil
		}
		return n.BeforeStatement(query)
	}

	n.store = testkit.OpenStore(t, path, n.Name,
		sqlite.Options{Clocks: n.Clocks, BusyTimeout: testkit.Timeout, BeforeStatement: before})
	n.agents, n.options = agents, o
	testkit.Must(t, executor.New(n.store, n.Name, agents, o).Register(t.Context()))
}

// Restart closes the database and opens it again, as a new process does.
func (n *Node) Restart(t *testing.T, agents map[string]agent.Agent, o executor.Options) {
	t.Helper()
	testkit.Must(t, n.store.Close())
	n.open(t, n.store.Path(), agents, o)
}

// OpenSecondStore opens the database once more, as another process does.
func (n *Node) OpenSecondStore(t *testing.T) *sqlite.Store {
	t.Helper()
	return testkit.OpenStore(t, n.store.Path(), n.Name, sqlite.Options{BusyTimeout: testkit.Timeout})
}

// Start runs an executor until stop is called or the test ends.
func (n *Node) Start(t *testing.T) (stop func()) { return n.run(t, n.options) }

// Wake makes the running executor scan for ready runs now.
func (n *Node) Wake() { n.executor.Wake() }

func (n *Node) run(t *testing.T, o executor.Options) (stop func()) {
	e := executor.New(n.store, n.Name, n.agents, o)
	n.executor = e

	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- e.Run(ctx) }()

	stop = sync.OnceFunc(func() {
		cancel()
		if err := testkit.Receive(t, "Run returns", done); err != nil {
			t.Errorf("Run: %v", err)
		}
	})
	t.Cleanup(stop)

	testkit.Eventually(t, "the first scan", func() bool { return e.Health() == nil || len(done) > 0 })
	return stop
}

// settle uses one worker, so that a test's agents need no locks.
func (n *Node) settle() {
	n.t.Helper()
	o := n.options
	o.Workers, o.Poll, o.Grace = 1, time.Millisecond, testkit.Timeout
	idle := func() bool {
		return n.Number(`SELECT count(*) FROM run WHERE status = 'running' OR status IN ('ready', 'waiting') AND wake_us <= ?`,
			n.store.SteadyUS()) == 0
	}

	for n.route(); !idle(); n.route() {
		stop := n.run(n.t, o)
		testkit.Eventually(n.t, "no run has a due input", idle)
		stop()
	}
}

func (n *Node) route() {
	n.t.Helper()
	router := inbox.NewRouter(n.store, func() {})
	for more := true; more; {
		var err error
		more, err = router.RouteBatch(context.Background())
		testkit.Must(n.t, err)
	}
}
