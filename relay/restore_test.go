package relay_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"postrider/agent"
	"postrider/fold"
	"postrider/internal/mqtt/presence"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/relay"
)

// restoreFixture is a broker and a fold that outlive the databases of a node with one run.
type restoreFixture struct {
	t      *testing.T
	broker string
	fold   *consumer
	run    runKey
}

func newRestoreFixture(t *testing.T) *restoreFixture {
	t.Helper()
	w := &restoreFixture{t, mqtttest.StartBroker(t).URL(), newFold(t), runKey{"default", "r"}}
	w.fold.consume(w.broker, syncNever)
	return w
}

// open opens a database whose agent emits one event for each input.
func (w *restoreFixture) open(path string) *node {
	w.t.Helper()
	return openNode(w.t, path, map[string]agent.Agent{"worker": agent.Func(func(_ context.Context, s agent.Step) (agent.Effects, error) {
		return agent.Effects{Events: []agent.Event{{Type: s.Input.Type, Data: []byte("{}")}}}, nil
	})})
}

func (w *restoreFixture) steps(n *node, count int, typ string) {
	w.t.Helper()
	n.submit("worker", typ, "null", slices.Repeat([]runKey{w.run}, count)...)
	n.awaitStatus([]runKey{w.run}, "idle")
}

// startRelay ships n's records as the postrider command does, with the node's state retained at the broker.
func (w *restoreFixture) startRelay(n *node) (r *relay.Relay, stop func()) {
	w.t.Helper()
	return w.startRelayAs(n, n.identity())
}

func (w *restoreFixture) startRelayAs(n *node, known relay.Copy) (r *relay.Relay, stop func()) {
	w.t.Helper()
	r = newRelay(n.box, w.broker, nil, relay.Options{Birth: newBirth(n.box, w.broker, known)})
	return r, n.runRelay(r)
}

// ship runs a relay until no records are pending.
func (w *restoreFixture) ship(n *node) {
	w.t.Helper()
	_, stop := w.startRelay(n)
	n.awaitShipped()
	stop()
}

// awaitConverged waits until the fold shows the same run as the node, and requires that there are no gaps or conflicts.
func (w *restoreFixture) awaitConverged(n *node) *fold.Verification {
	w.t.Helper()
	want := string(n.lineage(w.run).AppendJSON(nil))
	testkit.Eventually(w.t, "the fold shows the node's lineage", func() bool {
		shown, err := w.fold.Show(w.t.Context(), w.run.tenant, w.run.run, "")
		return err == nil && string(shown.AppendJSON(nil)) == want
	})
	v := w.fold.verify()
	if !v.OK() {
		w.t.Errorf("fold: %+v", v)
	}
	return v
}

// Consumers have LSNs 1 to 100 when the node is restored from a backup at LSN 60 and continues. LSNs 61 to 100 then hold
// different records. The consumer ends up with the new records and reports the old ones as abandoned.
func TestConsumersFollowARestoredNode(t *testing.T) {
	t.Parallel()
	w := newRestoreFixture(t)
	path := filepath.Join(t.TempDir(), "node.db")
	n := w.open(path)
	w.steps(n, 59, "old") // after run.started
	saved := backup(t, n)
	w.steps(n, 40, "lost")
	w.ship(n)
	if v := w.awaitConverged(n); v.Records != 100 {
		t.Fatalf("%+v", v)
	}
	n.shutdown()

	out := restore(t, saved, path)
	n = w.open(path)
	w.steps(n, 40, "new")
	w.ship(n)
	if v := w.awaitConverged(n); v.Abandoned != 40 || v.Records != 142 {
		t.Errorf("%+v, want 40 abandoned of 142", v)
	}
	shown := n.lineage(w.run)
	if len(shown.Records) != 102 || shown.Records[59].Type != "old" || shown.Records[60].Type != record.TypeBranchOpened || shown.Records[62].Type != "new" {
		t.Errorf("got %d records, want 102; records 60 to 63: %+v", len(shown.Records), shown.Records[59:63])
	}
	var restored struct {
		Epoch       int64 `json:"epoch"`
		BackupEpoch int64 `json:"backup_epoch"`
	}
	if r := shown.Records[61]; r.Type != record.TypeNodeRestored || json.Unmarshal(r.Data, &restored) != nil || restored.Epoch != out.Epoch || restored.BackupEpoch != out.BackupEpoch {
		t.Errorf("%s %s, want %+v", r.Type, r.Data, out)
	}
}

// A rewind after the backup was published with a higher branch generation than the backup has. The restored branch still wins.
func TestRestoredBranchWinsOverALaterRewind(t *testing.T) {
	t.Parallel()
	w := newRestoreFixture(t)
	path := filepath.Join(t.TempDir(), "node.db")
	n := w.open(path)
	w.steps(n, 5, "old")
	n.rewind(w.run, 3)
	w.steps(n, 2, "old")
	saved := backup(t, n) // at gen 2
	for range 3 {
		n.rewind(w.run, 4)
		w.steps(n, 2, "lost")
	}
	w.ship(n)
	w.awaitConverged(n)
	n.shutdown()
	restore(t, saved, path)
	n = w.open(path)
	w.steps(n, 1, "new")
	w.ship(n)
	if v := w.awaitConverged(n); v.Abandoned < 3 {
		t.Errorf("%+v", v)
	}
	if list := n.lineage(w.run).Records; list[len(list)-1].Type != "new" || n.count("SELECT max(gen) FROM branch") != 3 {
		t.Errorf("the lineage ends with %+v, want a new event and 3 generations", list[len(list)-1])
	}
}

// checkRefusesToShip waits until the relay reports a stale copy, and checks that steps continue while nothing is shipped.
func (w *restoreFixture) checkRefusesToShip(n *node, r *relay.Relay) {
	w.t.Helper()
	testkit.Eventually(w.t, "the relay reports a stale copy", func() bool {
		trouble, err := r.Health()
		return err == nil && strings.Contains(trouble, "postrider restore")
	})
	before := n.stats()
	w.steps(n, 1, "on")
	if s := n.stats(); s.Pending <= before.Pending || s.Shipped != before.Shipped {
		w.t.Errorf("%+v, was %+v", s, before)
	}
}

// Two machines have copies of one database. The copy that is behind ships nothing until it is restored. After that, the other
// copy ships nothing.
func TestCopyOnAnotherMachineShipsNothing(t *testing.T) {
	t.Parallel()
	w := newRestoreFixture(t)
	first := w.open(filepath.Join(t.TempDir(), "node.db"))
	w.steps(first, 5, "old")
	w.ship(first)
	path := backup(t, first)
	second := w.open(path)
	r, stop := w.startRelay(second)
	w.checkRefusesToShip(second, r)

	w.steps(first, 5, "old")
	w.ship(first)
	w.awaitConverged(first)
	stop()
	second.shutdown()
	restore(t, path, path)
	second = w.open(path)
	w.ship(second)
	w.awaitConverged(second)
	r, _ = w.startRelay(first)
	w.checkRefusesToShip(first, r)
	w.awaitConverged(second)
}

// A directory that was copied while its node is running includes the epoch file. The copy must not replace the running node.
// A copy does take over if the original has stopped, as after a move to another machine.
func TestCopiedDirectoryDoesNotDisplaceTheRunningNode(t *testing.T) {
	t.Parallel()
	w := newRestoreFixture(t)
	n := w.open(filepath.Join(t.TempDir(), "node.db"))
	w.steps(n, 5, "old")
	_, stop := w.startRelay(n)
	n.awaitShipped()
	folder := func() string {
		path := backup(t, n)
		b, err := os.ReadFile(n.store.Path() + ".epoch")
		if err == nil {
			err = os.WriteFile(path+".epoch", b, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		return path
	}
	second := w.open(folder())
	r, stopSecond := w.startRelay(second)
	w.checkRefusesToShip(second, r)
	w.steps(n, 5, "old")
	n.awaitShipped()
	w.awaitConverged(n)
	stopSecond()

	moved := folder()
	stop()
	n.shutdown()
	third := w.open(moved)
	w.steps(third, 5, "new")
	w.ship(third)
	w.awaitConverged(third)
	n = w.open(n.store.Path())
	r, _ = w.startRelay(n)
	w.checkRefusesToShip(n, r)
}

// An older copy that replaces the database is detected by the epoch file or, if that file was replaced too, by the state
// retained at the broker.
func TestOlderCopyShipsNothing(t *testing.T) {
	t.Parallel()
	w := newRestoreFixture(t)
	path := filepath.Join(t.TempDir(), "node.db")
	n := w.open(path)
	w.steps(n, 5, "old")
	saved := backup(t, n)
	id := n.identity()
	w.steps(n, 5, "old")
	w.ship(n)
	n.shutdown()
	for _, known := range []relay.Copy{{Instance: id.Instance}, {Instance: id.Instance, Older: "it has fewer commits"}} {
		older := w.open(saved)
		r, stop := w.startRelayAs(older, known)
		w.checkRefusesToShip(older, r)
		stop()
		older.shutdown()
	}
	n = w.open(path)
	w.steps(n, 5, "old") // the original still ships; the older copies have not displaced it
	w.ship(n)
	w.awaitConverged(n)
}

var lookClients atomic.Int64

// readPresence returns what the broker knows about the node.
func (w *restoreFixture) readPresence() presence.Report {
	w.t.Helper()
	r, err := presence.Read(w.t.Context(), presence.Query{Broker: relay.MQTTOptions(w.broker, fmt.Sprint("test-", lookClients.Add(1))),
		Self: presence.Self{Birth: control.Birth{Node: nodeName}}, RetainedOnly: true})
	if err != nil {
		w.t.Fatal(err)
	}
	return r
}

// retainedState returns the node state that the broker retains.
func (w *restoreFixture) retainedState() control.Birth {
	w.t.Helper()
	r := w.readPresence()
	if r.Retained == nil {
		w.t.Fatalf("no state is retained: %+v", r)
	}
	return *r.Retained
}

// After a lost connection, the broker retains the node's will. The node still continues to ship.
func TestNodeKeepsShippingAfterItsOwnWill(t *testing.T) {
	t.Parallel()
	w := newRestoreFixture(t)
	p := mqtttest.NewProxy(t, strings.TrimPrefix(w.broker, "tcp://"))
	direct := w.broker
	w.broker = p.URL()
	n := w.open(filepath.Join(t.TempDir(), "node.db"))
	r, stop := w.startRelay(n)
	w.broker = direct
	w.steps(n, 3, "old")
	n.awaitShipped()
	if b := w.retainedState(); !b.Online || b.Node != nodeName || b.Epoch == 0 || b.Instance == "" {
		t.Errorf("%+v", b)
	}
	p.Refuse(true)
	p.Cut()
	testkit.Eventually(t, "the broker retains the will", func() bool { return !w.retainedState().Online })
	w.steps(n, 3, "new")
	p.Refuse(false)
	n.awaitShipped()
	awaitHealthy(t, r)
	stop()
	w.awaitConverged(n)
	if b := w.retainedState(); b.Online || b.ShipSeq != n.count("SELECT max(seq) FROM ship_log") {
		t.Errorf("retained state after shutdown: %+v", b)
	}
}
