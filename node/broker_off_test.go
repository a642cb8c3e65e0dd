package node

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/executor"
	"postrider/executor/admin"
	"postrider/fold"
	"postrider/internal/record/control"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/internal/web/httpapi"
	"postrider/outbox"
)

var off = Broker{URL: BrokerOff}

const (
	anEvent  = `{"events": [{"type": "e"}]}`
	aMessage = `{"messages": [{"topic": "lamp", "data": 1}]}`
)

// loner is a node without connections, in a bubble. Its agent replies with the data of its input.
type loner struct {
	*Node
	t    *testing.T
	path string
	log  *testkit.Log
}

func withLoner(t *testing.T, test func(n *loner)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(&loner{t: t, path: newPath(t)}) })
}

func (n *loner) reopen(b Broker) {
	if n.Node != nil {
		must(n.t, n.Close())
	}

	obey := func(_ context.Context, s agent.Step) (agent.Effects, error) {
		if s.Input.Type != "do" {
			return agent.Effects{}, nil
		}
		return agent.DecodeEffects(s.Input.Data)
	}
	n.log = &testkit.Log{}
	n.Node = open(n.t, n.path, Options{
		Name: "n1", Broker: b, Logger: n.log.Logger(),
		Agents: map[string]agent.Agent{"a": agent.Func(obey)}, Unattended: []string{"a"},
		Routes:    map[string]Route{"quick": {Node: "n3", BestEffort: true}},
		Retention: Retention{KeepShipped: time.Minute, KeepFinished: time.Minute},
	})
}

func (n *loner) restart(b Broker) {
	n.reopen(b)
	start(n.t, n.Run)
}

func (n *loner) do(run, reply string) {
	must(n.t, wait(n.t, n.Node, send(n.t, n.Node, Input{Agent: "a", Run: run, Type: "do", Data: []byte(reply)})))
}

// want lets the node settle, and compares the rows of a query.
func (n *loner) want(query, want string) {
	n.t.Helper()
	<-time.After(5 * time.Second)
	rows, err := sqlite.Column[string](n.t.Context(), n.Store(), "test", query)
	if got := strings.Join(rows, "; "); err != nil || got != want {
		n.t.Errorf("%s: got %q, %v, want %q", query, got, err, want)
	}
}

func (n *loner) wantPending(runs string) {
	n.t.Helper()
	n.want("SELECT name FROM run WHERE id IN (SELECT run FROM branch WHERE shipped < exportable) ORDER BY name", runs)
}

func (n *loner) wantDegraded(want string) {
	n.t.Helper()
	for _, c := range n.http.checks {
		trouble, err := c.Run(n.t.Context())
		if (trouble != "") != (c.Name == want) || err != nil && !errors.Is(err, httpapi.ErrOmit) {
			n.t.Errorf("check %s reports %q, %v", c.Name, trouble, err)
		}
	}
}

func TestBrokerOffLetsRunsExpire(t *testing.T) {
	withLoner(t, func(n *loner) {
		n.reopen(Broker{})
		n.folds.Observe("default", 0, &control.Sync{Fold: "former", Consumes: &control.Scope{Parts: []int{0}}})
		must(n.t, n.folds.Refresh(n.t.Context()))
		n.want("SELECT name FROM fold", "former")

		n.restart(off)
		n.do("order", `{"events": [{"type": "e"}], "next": "done"}`)
		n.wantPending("")
		n.want("SELECT name FROM fold", "")

		// Retention follows the machine's uptime, which a bubble does not advance.
		must(n.t, n.Store().Write(n.t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
			_, _, err := tx.Exec(ctx, "INSERT INTO age SELECT 1, head_id, 1, ship_seq FROM branch")
			return err
		}))
		n.restart(off)
		<-time.After(2 * time.Minute)
		n.want("SELECT name FROM run UNION ALL SELECT type FROM outbox", "")
		n.wantDegraded("")
		for _, check := range n.progressChecks() {
			must(n.t, check())
		}
	})
}

func TestBrokerOffMakesDeadLettersThatSayWhy(t *testing.T) {
	withLoner(t, func(n *loner) {
		n.restart(off)
		n.do("r", aMessage)
		n.do("r", `{"commands": [{"agent": "b@n2", "run": "x", "type": "t", "id": "ask:1"}]}`)
		n.do("r", `{"commands": [{"agent": "quick", "run": "x", "type": "t"}]}`)
		n.wantPending("")

		const causes = "SELECT first_error FROM dead WHERE requeued_us IS NULL ORDER BY record"
		const want = "the node runs with --broker off and has no --device-broker; " +
			"the node runs with --broker off, so it cannot reach node n2; " +
			"the node runs with --broker off, so it cannot reach node n3"
		n.want(causes, want)
		n.want("SELECT count(*) FROM inbox WHERE run_name = 'r' AND type <> 'do'", "1") // the asker does not wait

		_, err := admin.RequeueRecords(n.t.Context(), n.Store(), admin.Selection{All: true}, "")
		must(n.t, err)
		n.want(causes, want)
	})
}

func TestBacklogFromBeforeBrokerOffWaitsForARelease(t *testing.T) {
	withLoner(t, func(n *loner) {
		n.restart(off) // its mark must not outlast the next start
		n.restart(Broker{})
		n.do("old", aMessage)
		if _, err := admin.ReleaseBacklog(n.t.Context(), n.Store()); !errors.Is(err, ErrConflict) {
			n.t.Errorf("a release for a node that awaits a relay: %v", err)
		}

		n.restart(off)
		n.do("new", anEvent)
		n.wantPending("old")
		n.wantDegraded("")
		if n.log.Count("postrider outbox release") != 1 {
			n.t.Errorf("the log does not say what to do:\n%s", n.log)
		}

		n.do("old", anEvent)
		_, err := admin.Rewind(n.t.Context(), n.Store(), "default", "old", 1, "")
		must(n.t, err)
		n.want("SELECT count(*) FROM branch WHERE shipped < exportable", "2")
		n.wantDegraded("backlog")

		_, err = admin.ReleaseBacklog(n.t.Context(), n.Store())
		must(n.t, err)
		n.wantPending("")
		n.want("SELECT count(*) FROM dead", "1")
		n.wantDegraded("")
	})
}

func TestUnsettledRecordsAreNoBacklogAfterARestart(t *testing.T) {
	withLoner(t, func(n *loner) {
		n.reopen(off)
		lock, err := sqlite.TakeLock(n.path+".relay", "test") // leaves the records as a kill would
		must(n.t, err)
		start(n.t, n.Run)
		n.do("r", anEvent)
		n.wantPending("r")
		must(n.t, errors.Join(n.Close(), lock.Release()))

		n.restart(off)
		n.wantPending("")
	})
}

func TestRestoreKeepsTheBacklogFromBeforeBrokerOff(t *testing.T) {
	withLoner(t, func(n *loner) {
		n.restart(off)
		n.do("old", anEvent)
		n.wantPending("")
		n.restart(Broker{})
		n.do("old", aMessage)
		n.restart(off)
		n.do("new", anEvent)
		must(n.t, n.Close())

		restored, err := sqlite.Restore(n.t.Context(), n.path, n.path, executor.RenewRestored, sqlite.RestoreOptions{})
		if err != nil || restored.NewKeys == 0 {
			n.t.Fatalf("the restore has moved no record: %v", err)
		}
		n.restart(off)
		n.wantPending("old")
		n.want("SELECT count(*) FROM dead", "0")
	})
}

func TestHomeWithoutAFleetCanJoinOneLater(t *testing.T) {
	g, fleet, local := newGateway(t), newSite(t), newSite(t)
	g.restart(off, local.broker())
	g.awaitCheck("device", "")
	local.press("a")
	local.press("b")
	local.expect("lamp", "a b")
	g.awaitStats("the reports are dead letters", func(s outbox.Stats) bool { return s.Pending == 0 && s.Dead == 2 })
	g.awaitCheck("relay", "")

	g.restart(fleet.broker(), local.broker())
	g.awaitCheck("inbound", "")
	path := filepath.Join(t.TempDir(), "fold.db")
	f, err := fold.Open(t.Context(), path, fold.Options{Store: sqlite.Options{Create: true}})
	must(t, err)
	defer f.Close()
	o := FoldOptions{Broker: fleet.broker(), Logger: g.o.Logger}
	start(t, func(ctx context.Context) error { return RunFold(ctx, path, o) })
	testkit.Eventually(t, "the fold has both events", func() bool {
		var n int
		must(t, f.Reader().QueryRow("SELECT count(*) FROM record WHERE type = 'pressed'").Scan(&n))
		return n == 2
	})

	_, err = admin.RequeueRecords(t.Context(), g.Store(), admin.Selection{Rows: []int64{3}}, "")
	must(t, err)
	fleet.expect("report", "a")
	local.expect("lamp", "a b")
}

func TestBrokerOffRefusesOptionsWithoutEffect(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(*Options){
		"no credentials":    func(o *Options) { o.Broker.User = "u" },
		"batches":           func(o *Options) { o.Batch = time.Minute },
		"cannot be public":  func(o *Options) { o.Messaging.Public = []string{"a"} },
		"subscription to x": func(o *Options) { o.Messaging.Subscriptions = []Subscription{{Filter: "x", Agent: "a"}} },
		"device status":     func(o *Options) { o.Messaging.DeviceStatus = "status" },
		"no other address":  func(o *Options) { o.Broker.URL = "off,localhost:1" },
		"DeviceBroker":      func(o *Options) { o.DeviceBroker = off },
	} {
		o := echoOptions(t)
		o.Broker = off
		change(&o)
		if _, err := Open(t.Context(), newPath(t), o); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}
