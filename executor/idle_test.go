package executor

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/executor/runner"
	"postrider/internal/record"
	"postrider/internal/schedule"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// idleNode is a running executor and call runner whose queries are counted. Agent a counts its steps, and the agents durable and
// lossy are on another node.
type idleNode struct {
	*node
	reads testkit.Reads
	clock testkit.Clock
	other *sqlite.Store // another process
}

func newIdleNode(t *testing.T, o Options) *idleNode {
	n := &idleNode{node: withFixture(t, &node{path: filepath.Join(t.TempDir(), "node.db")})}
	store := testkit.OpenStore(t, n.path, "n1", sqlite.Options{Clocks: n.clock.Clocks(), BeforeRead: n.reads.Count})
	store.Reader().SetConnMaxLifetime(0)
	n.other = testkit.OpenStore(t, n.path, "n1", sqlite.Options{Clocks: n.clock.Clocks()})
	calls := runner.New(store, agent.Tools{}, runner.Options{})
	o.Calls, o.Routes = calls, map[string]Route{"durable": {Node: "n2"}, "lossy": {Node: "n2", BestEffort: true}}
	n.Executor = New(store, "n1", singleAgent(adder), o)
	n.start(t)
	startCalls(t, calls)
	advance(3 * time.Second)
	return n
}

// startCalls runs a call runner until the test ends.
func startCalls(t *testing.T, calls *runner.Runner) {
	done := make(chan error)
	go func() { done <- calls.Run(t.Context()) }()
	t.Cleanup(func() {
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// sendFromOutside stores an input through the other process.
func (n *idleNode) sendFromOutside(in Input) {
	n.T.Helper()
	in.Tenant, in.Type, in.Data, in.Source = "d", "t", []byte("{}"), "cli"
	if _, err := Submit(context.Background(), n.other, in); err != nil {
		n.T.Fatalf("send: %v", err)
	}
}

// wantAt checks that a query's result changes from 0 to 1 within the millisecond before d.
func (n *idleNode) wantAt(d time.Duration, query string) {
	n.T.Helper()
	advance(d - time.Millisecond)
	before := n.Value(query)
	advance(time.Millisecond)
	if after := n.Value(query); before != "0" || after != "1" {
		n.T.Errorf("%s: got %s just before %s and then %s, want 0 and 1", query, before, d, after)
	}
}

const (
	consumedQuery = "SELECT count(*) FROM inbox WHERE consumed_step IS NOT NULL"
	commandsQuery = "SELECT count(*) FROM outbox WHERE to_node = 'n2'"
)

func scheduleOf(t *testing.T, text string) []Schedule {
	spec, err := schedule.Parse(text)
	testkit.Must(t, err)
	return []Schedule{{Spec: spec, Agent: "a", Run: "scheduled"}}
}

func TestIdleExecutorRarelyQueriesOrCommits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newIdleNode(t, Options{Schedules: scheduleOf(t, "@every 24h"), KeepShipped: 7 * 24 * time.Hour, KeepSteps: 5,
			Limits: Limits{MinFree: 1, MaxWAL: 1 << 30, MaxBacklog: 1000}, MaxAge: map[string]time.Duration{"#": time.Minute}})
		for i, name := range []string{"a", "durable", "lossy"} {
			n.sendFromOutside(Input{Agent: name, Run: fmt.Sprint("later", i), In: 24 * time.Hour})
			n.sendFromOutside(Input{Agent: "a", Run: fmt.Sprint("idle", i)})
		}
		advance(3 * time.Second)
		before := n.commits()
		// Scanning at each of the 300 polls would take over 1,200 queries.
		if polls, others := n.reads.During(time.Minute); polls > 300 || others > 60 {
			t.Errorf("got %d polls and %d other queries in a minute, want at most 300 and 60", polls, others)
		}
		if err := n.Health(); err != nil {
			t.Error(err)
		}
		if advance(2 * time.Minute); n.commits() != before {
			t.Errorf("got %d commits in three minutes, want none", n.commits()-before)
		}
		n.clock.Advance(time.Hour)
		advance(2 * time.Minute)
		if got := n.commits() - before; got != 2 {
			t.Errorf("got %d commits after an hour, want 2: the heartbeat and the retention watermarks", got)
		}
	})
}

func TestShortRetentionPeriodsCauseNoIdleCommits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newIdleNode(t, Options{KeepShipped: time.Minute, KeepFor: time.Minute, KeepFinished: time.Minute, DedupWindow: time.Minute})
		n.sendFromOutside(Input{Agent: "a", Run: "r"})
		advance(5 * time.Minute)
		before := n.Value("SELECT commit_seq FROM meta")
		if advance(10 * time.Minute); n.Value("SELECT commit_seq FROM meta") != before {
			t.Errorf("the commit sequence number went from %s to %s", before, n.Value("SELECT commit_seq FROM meta"))
		}
	})
}

func TestIdleExecutorWakesOnTime(t *testing.T) {
	t.Parallel()
	const poll, later = 200 * time.Millisecond, 7777 * time.Millisecond
	for name, test := range map[string]func(n *idleNode){
		"input from another process": func(n *idleNode) {
			n.sendFromOutside(Input{Agent: "a"})
			n.wantAt(poll, consumedQuery)
		},
		"input from this process without Wake": func(n *idleNode) {
			n.Send("a", "r", "1", "{}")
			n.wantAt(poll, consumedQuery)
		},
		"input for another node": func(n *idleNode) {
			n.sendFromOutside(Input{Agent: "durable", In: time.Millisecond})
			n.wantAt(poll, commandsQuery)
		},
		"timer": func(n *idleNode) {
			n.sendFromOutside(Input{Agent: "a", In: later})
			n.wantAt(later, consumedQuery)
		},
		"timer for another node": func(n *idleNode) {
			n.sendFromOutside(Input{Agent: "durable", In: later})
			n.wantAt(later, commandsQuery)
		},
		"wall clock is set past a timer": func(n *idleNode) {
			n.sendFromOutside(Input{Agent: "a", AtUS: time.Now().Add(time.Hour).UnixMicro()})
			advance(3 * time.Second)
			n.clock.ShiftWall(time.Hour)
			n.wantAt(poll, consumedQuery)
		},
		"machine is suspended past a timer": func(n *idleNode) {
			n.sendFromOutside(Input{Agent: "a", In: time.Minute})
			advance(3 * time.Second)
			n.clock.Advance(time.Minute)
			n.wantAt(poll, consumedQuery)
		},
	} {
		runInBubble(t, name, func(t *testing.T) { test(newIdleNode(t, Options{})) })
	}
	runInBubble(t, "schedule", func(t *testing.T) {
		newIdleNode(t, Options{Schedules: scheduleOf(t, "@every 17s")}).wantAt(14*time.Second, consumedQuery)
	})
}

func TestForwarderReportsItsNextDueInput(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newIdleNode(t, Options{})
		f := NewForwarder(n.store, sqlite.Node{Name: "n1"})
		forward := func() (sent int, delay time.Duration) {
			sent, err := f.Forward(t.Context(), func(context.Context, *record.Record) error { return nil })
			testkit.Must(t, err)
			return sent, f.Delay()
		}
		if _, delay := forward(); delay < 100*365*24*time.Hour {
			t.Errorf("without inputs: got a delay of %s", delay)
		}
		n.sendFromOutside(Input{Agent: "lossy", In: time.Minute})
		if sent, delay := forward(); sent != 0 || delay != time.Minute {
			t.Errorf("before the input is due: sent %d with a delay of %s, want 0 and 1m", sent, delay)
		}
		advance(time.Minute)
		if sent, delay := forward(); sent != 1 || delay > 0 {
			t.Errorf("when the input is due: sent %d with a delay of %s, want 1 and none", sent, delay)
		}
	})
}
