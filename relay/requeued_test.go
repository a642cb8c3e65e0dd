package relay_test

import (
	"context"
	"testing"

	"postrider/executor"
	"postrider/fold"
	"postrider/internal/sqlite"
	"postrider/internal/testkit"
	"postrider/outbox"
)

// marked is a node with one run whose events 2 and 4 are dead letters, and a fold that has their marks.
func marked(t *testing.T) (m *mile, c *consumer, keys []runKey, stopFold func()) {
	t.Helper()
	m, c, keys = newMile(t), newFold(t), someRuns(1, 1)
	m.feed(keys, 2, "go")
	m.await(keys, "idle")
	for _, lsn := range []int64{2, 4} { // one branch: ids are as dense as LSNs
		if err := m.store.Write(m.ctx, func(ctx context.Context, tx *sqlite.Tx) error { return outbox.Bury(ctx, tx, 1, lsn, lsn, false) }); err != nil {
			t.Fatal(err)
		}
	}
	stopFold = c.consume(m.broker, syncFast)
	m.ship()
	m.awaitShipped()
	m.sound(c, "two marks, and heads of all", func(v *fold.Verification) bool {
		return v.Marks == 2 && c.count("SELECT count(*) FROM branch WHERE heads_lsn = 5") == 1
	})
	return m, c, keys, stopFold
}

func (c *consumer) count(query string) (n int64) {
	c.t.Helper()
	if err := c.Reader().QueryRowContext(c.t.Context(), query).Scan(&n); err != nil {
		c.t.Fatal(err)
	}
	return n
}

// The loss of a requeued event leaves no gap, since its mark is there. It comes all the same, and nobody has to ask for that.
func TestRequeuedEventThatIsLostReplacesItsMark(t *testing.T) {
	t.Parallel()
	m, c, keys, _ := marked(t)
	m.lose(isEvent)
	if _, err := executor.RequeueRecords(m.ctx, m.store, executor.Selection{Tenant: keys[0].tenant, Run: keys[0].run}, "mended"); err != nil {
		t.Fatal(err)
	}
	m.agree(c, keys)
}

// All marks are asked for again, but not for ever: one has been removed here, and a rewind has taken back the other.
func TestMarksThatNothingCanReplaceAreLeftAlone(t *testing.T) {
	t.Parallel()
	m, c, keys, stop := marked(t)
	m.rewind(keys[0], 1)
	m.write("UPDATE branch SET gone_lsn = 2 WHERE id = 1")
	stop()
	if n, err := c.RetryMarks(t.Context()); n != 2 || err != nil {
		t.Fatalf("%d marks are asked for again, %v", n, err)
	}
	c.consume(m.broker, syncFast)
	testkit.Eventually(t, "the fold asks no more", func() bool { return c.count("SELECT count(*) FROM vain") == 0 })
}
