package relay_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"postrider/executor/admin"
	"postrider/fold"
	"postrider/internal/sqlite"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/outbox"
	"postrider/relay"
)

// newDeadLetterFixture returns a node with one run whose events 2 and 4 are dead letters, and a fold that has their marks.
func newDeadLetterFixture(t *testing.T) (m *syncFixture, c *consumer, keys []runKey, stopFold func()) {
	t.Helper()
	m, c, keys = newSyncFixture(t), newFold(t), someRuns(1, 1)
	m.feed(keys, 2, "go")
	m.awaitStatus(keys, "idle")
	for _, lsn := range []int64{2, 4} { // with a single branch, row IDs equal LSNs
		if err := m.store.Write(m.ctx, func(ctx context.Context, tx *sqlite.Tx) error { return outbox.Bury(ctx, tx, 1, lsn, lsn, false) }); err != nil {
			t.Fatal(err)
		}
	}
	stopFold = c.consume(m.broker, syncFast)
	m.ship()
	m.awaitShipped()
	m.awaitVerified(c, "the fold has two marks and heads up to LSN 5", func(v *fold.Verification) bool {
		return v.Marks == 2 && c.count("SELECT count(*) FROM branch WHERE heads_lsn = 5") == 1
	})
	return m, c, keys, stopFold
}

// A lost requeued event leaves no gap, because its mark fills its place. The fold still gets the event, without operator action.
func TestRequeuedEventThatIsLostReplacesItsMark(t *testing.T) {
	t.Parallel()
	m, c, keys, _ := newDeadLetterFixture(t)
	m.lose(isEvent)
	if _, err := admin.RequeueRecords(m.ctx, m.store, admin.Selection{Tenant: keys[0].tenant, Run: keys[0].run}, "mended"); err != nil {
		t.Fatal(err)
	}
	m.awaitConverged(c, keys)
}

// The fold requests all marked events again, and stops if they cannot be resent. Here one event has been removed, and a
// rewind has abandoned the other.
func TestFoldStopsRequestingUnrecoverableEvents(t *testing.T) {
	t.Parallel()
	m, c, keys, stop := newDeadLetterFixture(t)
	m.rewind(keys[0], 1)
	m.write("UPDATE branch SET gone_lsn = 2 WHERE id = 1")
	stop()
	if n, err := c.RetryMarks(t.Context()); n != 2 || err != nil {
		t.Fatalf("RetryMarks = %d, %v; want 2, nil", n, err)
	}
	c.consume(m.broker, syncFast)
	testkit.Eventually(t, "the fold stops requesting the marked events", func() bool { return c.count("SELECT count(*) FROM vain") == 0 })
}

// Requeued dead letters replace their marks at the consumer, even if the relay is killed meanwhile. None is lost, and none
// counts twice. A dropped record remains a mark.
func TestRequeuedRecordsReplaceTheirMarks(t *testing.T) {
	w := newRestoreFixture(t)
	n := w.open(t.TempDir() + "/node.db")
	w.steps(n, 150, "e")
	err := n.store.Write(n.ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		for lsn := int64(2); lsn <= 151; lsn++ { // with a single branch, row IDs equal LSNs
			if err := outbox.Bury(ctx, tx, 1, lsn, lsn, false); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	w.ship(n)
	if s := n.stats(); s.Dead != 150 || s.Shipped != 1 {
		t.Fatalf("after the marks: %+v", s)
	}
	all := admin.Selection{Tenant: w.run.tenant, Run: w.run.run}
	for i := range 2 { // the second requeue changes nothing
		if done, err := admin.RequeueRecords(n.ctx, n.store, all, "mended"); err != nil || len(done) != 150 {
			t.Fatalf("requeue %d: %d, %v", i, len(done), err)
		}
	}
	for range 2 {
		left := n.stats().Dead
		proxy, sent := mqtttest.NewProxy(t, strings.TrimPrefix(w.broker, "tcp://")), 0
		proxy.OnPublish(func(mqtttest.Packet) mqtttest.Action {
			if sent++; sent > 50 { // leave some records for the next relay, however late the kill happens
				return mqtttest.Drop
			}
			return mqtttest.Pass
		})
		kill := startRelayProcess(t, n.store.Path(), proxy.URL())
		testkit.Eventually(t, "some requeued records are sent", func() bool { return n.count("SELECT count(*) FROM dead") < left })
		kill()
	}
	w.steps(n, 1, "last")
	_, stop := w.startRelay(n)
	n.awaitCount(0, "SELECT count(*) FROM dead")
	testkit.Eventually(t, "no dead letters remain", func() bool { return n.stats().Dead == 0 })
	stop()
	if v := w.awaitConverged(n); v.Records != 152 {
		t.Errorf("the fold has %d records, want 152", v.Records)
	}
	if c := n.count("SELECT count(*) FROM audit WHERE action = 'requeue' AND detail = 'mended'"); c != 150 {
		t.Errorf("got %d audit entries, want 150", c)
	}
}

// A record that cannot be requeued is rejected with a reason. A dropped record no longer counts as dead, and its branch
// continues.
func TestDeadLettersThatCannotBeRequeued(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newTrialNode(t, &simBroker{})
		n.steps("r", "bad", "bad", "bad")
		n.steps("held", "message")
		deadLetter := func(branch, lsn, id int64) {
			err := n.store.Write(n.ctx, func(ctx context.Context, tx *sqlite.Tx) error { return outbox.Bury(ctx, tx, branch, lsn, id, false) })
			if err != nil {
				t.Fatal(err)
			}
		}
		deadLetter(1, 2, 2)
		deadLetter(1, 4, 4)
		n.broker.OnPublish(func(p mqtttest.FakePublish) mqtttest.Response {
			if hasType(p, "message") {
				return mqtttest.Close
			}
			return mqtttest.Ack
		})
		stop := n.ship(relay.Options{HoldPoison: true})
		testkit.Eventually(t, "a message is held", func() bool {
			return n.stats().Pending == 1 && n.count("SELECT count(*) FROM branch WHERE hold_us > 0") == 1
		})
		held := n.count("SELECT id FROM outbox WHERE kind = 3")
		n.rewind(runKey{"t", "r"}, 1)
		try := func(do func(context.Context, *sqlite.Store, admin.Selection, string) ([]admin.Handled, error), row int64) string {
			if _, err := do(n.ctx, n.store, admin.Selection{Tenant: "t", Rows: []int64{row}}, ""); err != nil {
				return err.Error()
			}
			return "done"
		}
		for _, c := range []struct {
			got, want string
		}{
			{try(admin.RequeueRecords, 4), "a rewind abandoned it"},
			{try(admin.RequeueRecords, 3), "is shipped, not dead"},
			{try(admin.RequeueRecords, held), "it is holding up its branch"},
			{try(admin.DropRecords, 1), "is shipped, not dead"},
			{try(admin.DropRecords, 4), "done"},
			{try(admin.DropRecords, 4), "done"},
			{try(admin.RequeueRecords, 4), "is dropped, not dead"},
			{try(admin.DropRecords, held), "done"},
			{try(admin.RequeueRecords, 2), "done"},
		} {
			if !strings.Contains(c.got, c.want) {
				t.Errorf("got %q, want it to contain %q", c.got, c.want)
			}
		}
		n.awaitShipped()
		testkit.Eventually(t, "the requeued record on the live lineage is sent", func() bool { return n.stats().Dead == 0 })
		stop()
		if s := n.stats(); s.Dropped != 2 || s.Dead != 0 {
			t.Errorf("%+v", s)
		}
	})
}
