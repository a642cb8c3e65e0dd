package relay_test

import (
	"testing"

	"postrider/executor/admin"
	"postrider/fold"
	"postrider/internal/test/testkit"
)

// finish rewinds, completes and ships the only run of a tenant.
func (m *syncFixture) finish() runKey {
	m.t.Helper()
	keys := someRuns(1, 1)
	m.feed(keys, 3, "go")
	m.awaitStatus(keys, "idle")
	m.rewind(keys[0], 2)
	m.feed(keys, 2, "end")
	m.awaitStatus(keys, "done")
	stop := m.ship()
	m.awaitShipped()
	stop()
	return keys[0]
}

func (m *syncFixture) remove(k runKey) {
	m.t.Helper()
	if _, err := admin.RemoveRun(m.ctx, m.store, k.tenant, k.run, "test"); err != nil {
		m.t.Fatal(err)
	}
}

// A fold has the only copy of a removed run, so a restore of the node must not abandon any of it.
func TestRestoreKeepsARemovedRunAtTheFold(t *testing.T) {
	t.Parallel()
	m, c, w := newSyncFixture(t), newFold(t), &restoreFixture{t: t, run: runKey{"other", "r"}}
	c.consume(m.broker, syncFast)
	k := m.finish()
	m.awaitConverged(c, []runKey{k})
	want := c.showAll([]runKey{k})[k]
	m.remove(k)
	saved, path := backup(t, m.node), m.store.Path()
	m.shutdown()
	restore(t, saved, path)
	m.node = w.open(path)
	w.steps(m.node, 1, "new")
	m.ship()
	m.awaitConverged(c, []runKey{w.run}) // the fold has seen the new epoch
	testkit.Eventually(t, "the fold shows the removed run unchanged", func() bool { return c.showAll([]runKey{k})[k] == want })
	m.awaitVerified(c, "nothing is abandoned", func(v *fold.Verification) bool { return v.Abandoned == 0 })
}

// A run that is removed before it reaches a fold is counted as a hole, even if its tenant has no other run.
func TestLostRunThatWasRemovedIsAHole(t *testing.T) {
	t.Parallel()
	m, c := newSyncFixture(t), newFold(t)
	k := m.finish()
	live := m.show(k).Branches[1]
	m.remove(k)
	m.ship()
	c.consume(m.broker, syncFast)
	m.awaitVerified(c, "a hole", func(v *fold.Verification) bool { return v.Holes == 1 })
	all, err := c.Branches(t.Context(), k.tenant, k.run, "")
	if err != nil || len(all.Branches) != 2 || !all.Branches[1].Live || all.Branches[1].ForkLSN != live.ForkLSN {
		t.Errorf("%+v, %v; the live branch was %+v", all, err, live)
	}
}
