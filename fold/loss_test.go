package fold

import (
	"context"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

const lostFromN1 = "events of node n1 are permanently lost"

// deleted reports that node n1 has deleted run r1 up to lsn.
func (s *monitorSim) deleted(lsn int64) {
	h := control.Hole{Branch: ulid("A"), Gen: 1, Epoch: 1, From: 1, To: lsn, DB: monitoredDB}
	s.receive(record.Topics{}.Resend("acme", "wall", "n1", "r1"), h.Append(nil))
}

func (s *monitorSim) expectLost(ranges int64) {
	s.t.Helper()
	s.tick(checkInterval)
	if v := verify(s.t, s.f); v.Lost != ranges {
		s.t.Fatalf("verification is %+v, want %d lost ranges", *v, ranges)
	}

	s.expectMetric("postrider_fold_lost_ranges", float64(ranges))
	if ranges == 0 {
		s.expect("")
	} else {
		s.expect(lostFromN1)
	}
}

func TestLossIsReportedUntilItIsAccepted(t *testing.T) {
	s := newMonitorSim(t, SubscriberOptions{})
	var logged testkit.Log
	s.f.log = logged.Logger()
	s.events(ev("A", 1, 0), ev("A", 2, 1))
	s.heads(0, 1, 2, false)

	s.heads(1, 5, 9, false)
	s.deleted(9)
	s.expectLost(1)
	s.expectConfirmed(5) // so that the node recovers
	if logged.Count("from=3 to=9") != 1 {
		t.Errorf("log:\n%s", logged.String())
	}

	s.restart(SubscriberOptions{Tenant: "other"})
	s.expect("")
	s.restart(SubscriberOptions{})
	s.expect(lostFromN1)

	s.accept(Accepted{Lost: 1})
	s.events(ev("A", 10, 9))
	s.deleted(10)
	s.expectLost(0)

	s.heads(5, 6, 12, false)
	s.deleted(12)
	s.expectLost(1)
}

func TestWhichHolesAreLosses(t *testing.T) {
	t.Parallel()
	type step = func(*monitorSim)
	events := func(list ...record.Record) step { return func(s *monitorSim) { s.events(list...) } }
	heads := func(lsn int64) step { return func(s *monitorSim) { s.heads(0, lsn, lsn, false) } }
	hole := func(lsn int64) step { return func(s *monitorSim) { s.deleted(lsn) } }
	birth := func(seq int64, tenant string) step {
		return func(s *monitorSim) { s.announce("n1", seq, func(b *control.Birth) { b.Tenants = []string{tenant} }) }
	}
	otherHeads := func(h control.Heads) step {
		h.Node, h.DB, h.Seq = "n1", monitoredDB, 1
		topic := record.Topics{}.Heads("acme", record.Partition("acme", "r1"), "n1")
		return func(s *monitorSim) { s.receive(topic, h.Append(nil)) }
	}
	consume := func(tenant string) step { return func(s *monitorSim) { s.restart(SubscriberOptions{Tenant: tenant}) } }
	will := func(s *monitorSim) { s.announce("n1", 0, goesOffline) }
	retained := func(s *monitorSim) {
		b := control.Birth{Node: "n1", Instance: "i", Epoch: 1, Online: true, DB: monitoredDB}
		a := Arrive(record.Topics{}, record.Topics{}.NodeState("n1"), b.Append(nil))
		a.retained = true
		if _, err := s.f.Apply(s.t.Context(), []Arrived{a}); err != nil {
			s.t.Fatal(err)
		}
	}
	fresh, first := birth(0, "acme"), events(ev("A", 1, 0))
	listed := []control.Head{{Run: "r1", Branch: ulid("A"), Gen: 1, Epoch: 1, Live: true, EventLSN: 5}}

	for _, c := range []struct {
		name  string
		lost  int64
		steps []step
	}{
		{"node had shipped nothing", 1, []step{fresh, heads(5), hole(5)}},
		{"new tenant", 1, []step{birth(3, "other"), birth(5, "acme"), heads(5), hole(5)}},
		{"new run", 1, []step{otherHeads(control.Heads{Epoch: 1}), heads(5), hole(5)}},
		{"node known only by its events", 1, []step{first, events(ev("A", 6, 5)), hole(5)}},
		{"head after the hole", 1, []step{heads(5), hole(9), heads(9)}},
		{"event after the hole", 1, []step{heads(5), hole(9), events(ev("A", 10, 9))}},
		{"growing tail", 1, []step{fresh, heads(5), hole(5), heads(9), hole(9)}},
		{"two ranges", 2, []step{fresh, events(ev("A", 3, 2)), heads(5), hole(5)}},
		{"before a fork", 1, []step{fresh, first, events(opened("B", "A", 3, 3, gen(2, 1))), hole(5)}},
		{"undelivered event", 1, []step{fresh, first, events(mark(ev("A", 2, 1), record.Undelivered)), hole(2)}},
		{"some arrive late", 1, []step{fresh, first, heads(3), hole(3), events(ev("A", 3, 2))}},

		{"all arrive late", 0, []step{fresh, first, heads(3), hole(3), events(ev("A", 3, 2), ev("A", 2, 1))}},
		{"expired before the first heads", 0, []step{birth(5, "acme"), heads(5), hole(5)}},
		{"expired before the first event", 0, []step{events(ev("A", 6, 5)), hole(6), heads(6)}},
		{"later page of the first heads", 0, []step{otherHeads(control.Heads{Epoch: 1, Partial: true}), heads(5), hole(5)}},
		{"old will", 0, []step{will, heads(5), hole(5)}},
		{"old retained state", 0, []step{retained, heads(5), hole(5)}},
		{"tenant added to the fold", 0, []step{consume("other"), fresh, consume(""), heads(5), hole(5)}},
		{"only commands and messages", 0, []step{fresh, first, heads(6), hole(5), events(ev("A", 6, 1))}},
		{"undone by a rewind", 0, []step{fresh, first, heads(5), events(opened("B", "A", 1, 1, gen(2, 1))), hole(5)}},
		{"mark of a dead letter", 0, []step{fresh, first, events(mark(ev("A", 2, 1), "poison")), heads(2), hole(2)}},
		{"expired run in a restored backup", 0, []step{
			otherHeads(control.Heads{Epoch: 1, Expired: ulid("B")}), otherHeads(control.Heads{Epoch: 2, Runs: listed}), hole(5),
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newMonitorSim(t, SubscriberOptions{})
			for _, step := range c.steps {
				step(s)
			}
			s.expectLost(c.lost)
		})
	}
}

func TestHolesFromBeforeTheUpgradeAreNoLosses(t *testing.T) {
	t.Parallel()
	s := &monitorSim{t: t}
	path := t.TempDir() + "/fold.db"
	s.f = openAt(t, path, Options{})
	s.restart(SubscriberOptions{})
	s.events(ev("A", 1, 0))
	s.heads(0, 1, 5, false)
	s.deleted(5)
	s.exec("DROP TABLE loss", "DROP TABLE excused", "DROP TABLE joined", "PRAGMA user_version = 7")
	if err := s.f.Close(); err != nil {
		t.Fatal(err)
	}

	s.reg = prometheus.NewRegistry()
	s.f = openAt(t, path, Options{Metrics: s.reg})
	defer s.f.Close()
	s.restart(SubscriberOptions{})
	s.events(ev("A", 6, 5))
	s.deleted(6)
	s.expectLost(0)

	s.heads(1, 2, 9, false)
	s.deleted(9)
	s.expectLost(1)
}

func TestRetentionKeepsALossUntilItIsAccepted(t *testing.T) {
	s := newMonitorSim(t, SubscriberOptions{})
	s.announce("n1", 0)
	s.heads(0, 1, 5, false)
	s.deleted(5)
	s.exec("UPDATE branch SET gone_us = 0")

	for _, want := range []int64{1, 0} {
		s.tick(1)
		if err := s.f.forget(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
		if v := verify(t, s.f); v.Runs != want || v.Lost != want {
			t.Fatalf("verification is %+v, want %d runs and losses", *v, want)
		}
		s.accept(Accepted{Lost: want})
	}
}

func (s *monitorSim) exec(statements ...string) {
	s.t.Helper()
	for _, statement := range statements {
		err := s.f.store.Write(s.t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
			_, _, err := tx.Exec(ctx, statement)
			return err
		})
		if err != nil {
			s.t.Fatal(err)
		}
	}
}
