package relay_test

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"postrider/agent"
	"postrider/fold"
	"postrider/internal/mqtt"
	"postrider/internal/mqtttest"
	"postrider/internal/record"
	"postrider/internal/testkit"
	"postrider/relay"
)

// world is a broker with a fold, and the one run of a node whose databases come and go.
type world struct {
	t      *testing.T
	broker string
	fold   *consumer
	run    runKey
}

func newWorld(t *testing.T) *world {
	t.Helper()
	w := &world{t, startBroker(t).URL(), newFold(t), runKey{"default", "r"}}
	w.fold.consume(w.broker, syncNever)
	return w
}

// live opens a database and has its agent export one event for each input.
func (w *world) live(path string) *node {
	w.t.Helper()
	return openNode(w.t, path, map[string]agent.Agent{"worker": agent.Func(func(_ context.Context, s agent.Step) (agent.Effects, error) {
		return agent.Effects{Events: []agent.Event{{Type: s.Input.Type, Data: []byte("{}")}}}, nil
	})})
}

func (w *world) steps(n *node, count int, typ string) {
	w.t.Helper()
	n.submit("worker", typ, "null", slices.Repeat([]runKey{w.run}, count)...)
	n.await([]runKey{w.run}, "idle")
}

// relay ships n's records as the program does, with the node's state at the broker.
func (w *world) relay(n *node) (r *relay.Relay, stop func()) {
	w.t.Helper()
	return w.relayOf(n, n.identity())
}

func (w *world) relayOf(n *node, known relay.Copy) (r *relay.Relay, stop func()) {
	w.t.Helper()
	r = newRelay(n.box, w.broker, nil, relay.Options{Birth: newBirth(n.box, w.broker, known)})
	return r, n.runRelay(r)
}

// ship runs a relay until nothing is left.
func (w *world) ship(n *node) {
	w.t.Helper()
	_, stop := w.relay(n)
	n.awaitShipped()
	stop()
}

// agree waits until the fold shows the run as the node has it, and wants no gap and no conflict.
func (w *world) agree(n *node) *fold.Verification {
	w.t.Helper()
	want := string(n.lineage(w.run).AppendJSON(nil))
	testkit.Eventually(w.t, "the fold shows what the node has", func() bool {
		shown, err := w.fold.Show(w.t.Context(), w.run.tenant, w.run.run, "")
		return err == nil && string(shown.AppendJSON(nil)) == want
	})
	v := w.fold.verify()
	if !v.OK() {
		w.t.Errorf("fold: %+v", v)
	}
	return v
}

// The world has LSNs 1 to 100 when the backup of LSN 60 comes back and goes on: under 61 to 100 there are other records
// now, and the consumer ends with those, and says what it abandoned.
func TestRestoredNodeTakesItsConsumersAlong(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	path := filepath.Join(t.TempDir(), "node.db")
	n := w.live(path)
	w.steps(n, 59, "old") // after run.started
	saved := backup(t, n)
	w.steps(n, 40, "lost")
	w.ship(n)
	if v := w.agree(n); v.Records != 100 {
		t.Fatalf("%+v", v)
	}
	n.end()

	out := restore(t, saved, path)
	n = w.live(path)
	w.steps(n, 40, "new")
	w.ship(n)
	if v := w.agree(n); v.Abandoned != 40 || v.Records != 142 {
		t.Errorf("%+v, want 40 abandoned of 142", v)
	}
	shown := n.lineage(w.run)
	if len(shown.Records) != 102 || shown.Records[59].Type != "old" || shown.Records[60].Type != record.TypeBranchOpened || shown.Records[62].Type != "new" {
		t.Errorf("%d records, from 60: %+v", len(shown.Records), shown.Records[59:63])
	}
	var told struct {
		Epoch       int64 `json:"epoch"`
		BackupEpoch int64 `json:"backup_epoch"`
	}
	if r := shown.Records[61]; r.Type != record.TypeNodeRestored || json.Unmarshal(r.Data, &told) != nil || told.Epoch != out.Epoch || told.BackupEpoch != out.BackupEpoch {
		t.Errorf("%s %s, want %+v", r.Type, r.Data, out)
	}
}

// A rewind that the backup does not know was exported with a higher gen than the backup has.
func TestRestoredLineWinsOverALaterRewind(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	path := filepath.Join(t.TempDir(), "node.db")
	n := w.live(path)
	w.steps(n, 5, "old")
	n.rewind(w.run, 3)
	w.steps(n, 2, "old")
	saved := backup(t, n) // at gen 2
	for range 3 {
		n.rewind(w.run, 4)
		w.steps(n, 2, "lost")
	}
	w.ship(n)
	w.agree(n)
	n.end()
	restore(t, saved, path)
	n = w.live(path)
	w.steps(n, 1, "new")
	w.ship(n)
	if v := w.agree(n); v.Abandoned < 3 {
		t.Errorf("%+v", v)
	}
	if list := n.lineage(w.run).Records; list[len(list)-1].Type != "new" || n.count("SELECT max(gen) FROM branch") != 3 {
		t.Errorf("ends with %+v", list[len(list)-1])
	}
}

// refuses waits until a relay says that it ships nothing, and why; the node's steps go on.
func (w *world) refuses(n *node, r *relay.Relay) {
	w.t.Helper()
	testkit.Eventually(w.t, "the relay refuses", func() bool {
		trouble, err := r.Health()
		return err == nil && strings.Contains(trouble, "postrider restore")
	})
	before := n.stats()
	w.steps(n, 1, "on")
	if s := n.stats(); s.Pending <= before.Pending || s.Shipped != before.Shipped {
		w.t.Errorf("%+v, was %+v", s, before)
	}
}

// Two machines have the same database. The one that knows less ships nothing, until it is restored; then the other does.
func TestCopyOnAnotherMachineShipsNothing(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	first := w.live(filepath.Join(t.TempDir(), "node.db"))
	w.steps(first, 5, "old")
	w.ship(first)
	path := backup(t, first)
	second := w.live(path)
	r, stop := w.relay(second)
	w.refuses(second, r)

	w.steps(first, 5, "old")
	w.ship(first)
	w.agree(first)
	stop()
	second.end()
	restore(t, path, path)
	second = w.live(path)
	w.ship(second)
	w.agree(second)
	r, _ = w.relay(first)
	w.refuses(first, r)
	w.agree(second)
}

// A folder that was copied while its node runs has the epoch file too. It must not take the node's place; once that is gone, as
// after a move to another machine, it goes on.
func TestCopyOfTheFolderLeavesItsNodeAlone(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	n := w.live(filepath.Join(t.TempDir(), "node.db"))
	w.steps(n, 5, "old")
	_, stop := w.relay(n)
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
	second := w.live(folder())
	r, stopSecond := w.relay(second)
	w.refuses(second, r)
	w.steps(n, 5, "old")
	n.awaitShipped()
	w.agree(n)
	stopSecond()

	moved := folder()
	stop()
	n.end()
	third := w.live(moved)
	w.steps(third, 5, "new")
	w.ship(third)
	w.agree(third)
	n = w.live(n.store.Path())
	r, _ = w.relay(n)
	w.refuses(n, r)
}

// An older copy in the place of the database is known by the file beside it, and, where that was copied with it, by the broker.
func TestOlderCopyShipsNothing(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	path := filepath.Join(t.TempDir(), "node.db")
	n := w.live(path)
	w.steps(n, 5, "old")
	saved := backup(t, n)
	id := n.identity()
	w.steps(n, 5, "old")
	w.ship(n)
	n.end()
	for _, known := range []relay.Copy{{Instance: id.Instance}, {Instance: id.Instance, Older: "it has fewer commits"}} {
		older := w.live(saved)
		r, stop := w.relayOf(older, known)
		w.refuses(older, r)
		stop()
		older.end()
	}
	n = w.live(path)
	w.steps(n, 5, "old") // it is healthy, and did not get a rival
	w.ship(n)
	w.agree(n)
}

// state is what the broker retains of the node.
func (w *world) state() (b record.Birth) {
	w.t.Helper()
	payload, err := mqtt.Retained(w.t.Context(), relay.MQTTOptions(w.broker, "test"), record.Topics{Root: root}.NodeState(nodeName))
	if err == nil {
		b, err = record.ParseBirth(payload)
	}
	if err != nil {
		w.t.Fatalf("%q: %v", payload, err)
	}
	return b
}

// After a cut the last will stands at the broker, and the node goes on.
func TestNodeGoesOnAfterItsOwnWill(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	p := mqtttest.NewProxy(t, strings.TrimPrefix(w.broker, "tcp://"))
	direct := w.broker
	w.broker = p.URL()
	n := w.live(filepath.Join(t.TempDir(), "node.db"))
	r, stop := w.relay(n)
	w.broker = direct
	w.steps(n, 3, "old")
	n.awaitShipped()
	if b := w.state(); !b.Online || b.Node != nodeName || b.Epoch == 0 || b.Instance == "" {
		t.Errorf("%+v", b)
	}
	p.Refuse(true)
	p.Cut()
	testkit.Eventually(t, "the will stands", func() bool { return !w.state().Online })
	w.steps(n, 3, "new")
	p.Refuse(false)
	n.awaitShipped()
	awaitUp(t, r)
	stop()
	w.agree(n)
	if b := w.state(); b.Online || b.ShipSeq != n.count("SELECT max(seq) FROM ship_log") {
		t.Errorf("at the end: %+v", b)
	}
}
