package fold

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"postrider/internal/record"
	"postrider/internal/record/control"
)

// idleSim runs the loops of a subscriber on a fake clock, with a simulated node n1 that has the run r1 in tenant acme. The
// node announces nothing but its birth, so the fold learns of events only through its own requests.
type idleSim struct {
	t       *testing.T
	s       *Subscriber
	r       *requester
	arrived chan Arrived

	mu        sync.Mutex
	seq       int64 // the ship sequence number, and the last LSN of r1
	confirmed int64
	lose      func(*control.Sync) bool // may be nil
	offline   bool
	traffic   idleTraffic
}

// idleTraffic counts what the node receives.
type idleTraffic struct{ polls, sharedChecks, cursorRequests, bytes int }

var idlePart = record.Partition("acme", "r1")

// inIdleSim calls test when the fold has stored one event and has sent its first polls.
func inIdleSim(t *testing.T, test func(*testing.T, *idleSim)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, err := NewSubscriber(openNew(t, Options{Name: "wall"}), SubscriberOptions{})
		if err != nil {
			t.Fatal(err)
		}
		m := &idleSim{t: t, s: s, seq: 1, arrived: make(chan Arrived, 100)}
		m.r = newRequester(s, m.serve)
		ctx, cancel := context.WithCancel(t.Context())
		var loops sync.WaitGroup
		defer loops.Wait()
		defer cancel()
		if err := s.monitor.connected(ctx); err != nil {
			t.Fatal(err)
		}
		s.recorder.setConnected(true)
		loops.Go(func() { s.recorder.run(ctx, time.Second) })
		loops.Go(func() { s.monitor.run(ctx, m.serve) })
		loops.Go(func() { m.r.run(ctx, nil) })
		loops.Go(func() { m.r.sync.discover(ctx) })
		loops.Go(func() { m.receive(ctx) })
		m.announce(true)
		m.pass(150 * time.Second)
		m.expect(1)
		test(t, m)
	})
}

func (m *idleSim) receive(ctx context.Context) {
	for {
		select {
		case a := <-m.arrived:
			if err := m.s.store(ctx, []Arrived{a}, m.r); err != nil && ctx.Err() == nil {
				m.t.Error(err)
			}
		case <-ctx.Done():
			return
		}
	}
}

func (m *idleSim) send(topic string, payload []byte) {
	m.arrived <- Arrive(record.Topics{}, topic, payload)
}

func (m *idleSim) announce(online bool) {
	m.change(func() { m.offline = !online })
	b := control.Birth{Node: "n1", Instance: "i", Epoch: 1, ShipSeq: 1, Online: online, Tenants: []string{"acme"}, DB: monitoredDB,
		Direct: true}
	m.send(record.Topics{}.NodeState("n1"), b.Append(nil))
}

func (m *idleSim) event(lsn int64) []byte {
	e := ev("A", lsn, lsn-1, justRecorded)
	e.DB = monitoredDB
	return e.AppendCloudEvent(nil)
}

func (m *idleSim) serve(topic string, payload []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	topics := record.Topics{}
	where, _ := topics.Parse(topic)
	q, err := control.ParseSync(payload)
	if err != nil {
		m.t.Error(err)
	}
	if m.lose != nil && m.lose(&q) {
		return nil
	}
	m.traffic.bytes += len(topic) + len(payload)
	h := control.Heads{Node: "n1", DB: monitoredDB, Epoch: 1, Seq: m.seq}
	if slices.Contains(q.Probe, "n1") {
		probed := h
		probed.After, probed.Probe = m.seq, true
		m.send(topics.Heads("acme", where.Part, "n1"), probed.Append(nil))
	}
	for _, c := range q.Confirmed {
		m.confirmed = c.Seqs[idlePart]
	}
	for _, g := range q.Ranges {
		for lsn := g.From; lsn <= g.To && g.Node == "n1"; lsn++ {
			m.send(topics.Resend("acme", q.Fold, "n1", "r1"), m.event(lsn))
		}
		if g.Node == "n1" {
			m.send(topics.Resend("acme", q.Fold, "n1", "r1"), (&control.Answered{Branch: g.Branch, From: g.From, To: g.To}).Append(nil))
		}
	}
	if !q.WantsHeads("n1") {
		return nil
	}
	parts := []int{max(where.Part, q.Part)}
	if q.Check != 0 {
		parts, h.After = q.CheckedParts(), m.confirmed
	}
	switch {
	case q.Confirmed != nil:
		m.traffic.polls++
	case q.Check != 0:
		m.traffic.sharedChecks++
	default:
		m.traffic.cursorRequests++
	}
	for _, c := range q.After {
		h.After = c.Seq
	}
	if slices.Contains(parts, idlePart) && h.After < m.seq && !m.offline {
		h.Runs = []control.Head{{Run: "r1", Branch: ulid("A"), Gen: 1, Epoch: 1, Live: true, EventLSN: m.seq}}
		m.send(topics.Heads("acme", idlePart, "n1"), h.Append(nil))
	}
	return nil
}

func (m *idleSim) change(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

// pass lets time pass, and returns the traffic during it.
func (m *idleSim) pass(d time.Duration) (traffic idleTraffic) {
	m.change(func() { m.traffic = idleTraffic{} })
	<-time.After(d)
	synctest.Wait()
	m.change(func() { traffic = m.traffic })
	return traffic
}

// expect checks that the fold is healthy and has all events, and that the node knows that.
func (m *idleSim) expect(events int64) {
	m.t.Helper()
	var confirmed int64
	m.change(func() { confirmed = m.confirmed })
	v := verify(m.t, m.s.fold)
	if !v.OK() || v.Records != events || monitoredDB != "" && confirmed != events || m.s.monitor.health() != "" {
		m.t.Fatalf("%d events stored and %d confirmed, want %d; health %q; %+v", v.Records, confirmed, events, m.s.monitor.health(), *v)
	}
}

func (m *idleSim) commits() (n int64) {
	m.t.Helper()
	if err := m.s.fold.store.Get(m.t.Context(), "SELECT commit_seq FROM meta", nil, &n); err != nil {
		m.t.Fatal(err)
	}
	return n
}

func TestIdleFoldSendsOnePollAMinuteAndOneSharedCheckAnHour(t *testing.T) {
	inIdleSim(t, func(t *testing.T, m *idleSim) {
		got := m.pass(time.Hour)
		if got.polls < 60 || got.polls > 66 || got.sharedChecks != 1 || got.cursorRequests != 0 || got.bytes > 21_000 {
			t.Errorf("in one hour, with up to six probes: %+v", got)
		}
		m.expect(1)
	})
}

func TestIdleFoldSleepsAndWritesNothing(t *testing.T) {
	inIdleSim(t, func(t *testing.T, m *idleSim) {
		// Each counter advances in every tick that its loop runs. The recorder adds the ticks of a sleep only when it wakes.
		ticks := func() [3]int {
			m.s.monitor.mu.Lock()
			defer m.s.monitor.mu.Unlock()
			m.s.recorder.mu.Lock()
			defer m.s.recorder.mu.Unlock()
			m.r.mu.Lock() // the requester takes it before it counts its next tick
			defer m.r.mu.Unlock()
			return [...]int{m.r.tick, m.s.monitor.quiet, m.s.recorder.ticks}
		}
		before, commits := ticks(), m.commits()
		m.pass(5 * time.Minute)
		for i, after := range ticks() {
			if n := after - before[i]; n > 10 {
				t.Errorf("the %s ticked %d times in five minutes", [...]string{"requester", "monitor", "recorder"}[i], n)
			}
		}
		if n := m.commits() - commits; n != 0 {
			t.Errorf("%d commits in five minutes", n)
		}
	})
}

func TestIdleFoldFindsALostLastEventAtTheNextPoll(t *testing.T) {
	inIdleSim(t, func(t *testing.T, m *idleSim) {
		for m.pass(time.Second).polls == 0 {
		}
		m.change(func() { m.seq++ })
		m.pass(75 * time.Second)
		m.expect(2)
	})
}

func TestSleepingFoldRepairsAGapWithinSeconds(t *testing.T) {
	inIdleSim(t, func(t *testing.T, m *idleSim) {
		m.change(func() { m.seq = 3 })
		m.send(record.Topics{}.Of(new(ev("A", 3, 2))), m.event(3))
		m.pass(4 * time.Second)
		if v := verify(t, m.s.fold); !v.OK() || v.Records != 3 {
			t.Fatalf("after 4 s: %+v", *v)
		}
		m.pass(75 * time.Second)
		m.expect(3)
	})
}

func TestLostPollsAreRepeated(t *testing.T) {
	inIdleSim(t, func(t *testing.T, m *idleSim) {
		m.change(func() { m.seq, m.lose = 2, func(q *control.Sync) bool { return q.Consumes != nil } })
		m.pass(5 * time.Minute)
		m.change(func() { m.lose = nil })
		m.pass(75 * time.Second)
		m.expect(2)
	})
}

// The node comes back with the confirmations of an earlier fold database.
func TestConnectingNodeIsPolledAtOnce(t *testing.T) {
	inIdleSim(t, func(t *testing.T, m *idleSim) {
		m.announce(false)
		if got := m.pass(2 * time.Minute); got.bytes > 0 {
			t.Errorf("while the node is offline: %+v", got)
		}
		m.change(func() { m.seq, m.confirmed = 2, 2 })
		m.announce(true)
		m.pass(20 * time.Second)
		m.expect(2)
	})
}

func TestSleepingFoldReportsASilentNode(t *testing.T) {
	inIdleSim(t, func(t *testing.T, m *idleSim) {
		m.change(func() { m.lose = func(q *control.Sync) bool { return len(q.Probe) > 0 } })
		m.pass((idleProbe - 150) * time.Second)
		m.expect(1)
		m.pass((silentAfter + 2*checkInterval) * time.Second)
		if got := m.s.monitor.health(); !strings.Contains(got, isSilent) {
			t.Fatalf("health is %q", got)
		}

		m.change(func() { m.seq, m.lose = 2, nil })
		m.pass(30 * time.Second)
		m.expect(2)
	})
}

func TestSleepingFoldRecordsAWillAtOnce(t *testing.T) {
	inIdleSim(t, func(t *testing.T, m *idleSim) {
		m.announce(false)
		m.pass(2 * time.Second)
		if nodes, _, err := m.s.fold.Nodes(t.Context(), "", 1); err != nil || len(nodes) != 1 || nodes[0].Announced != "offline" {
			t.Errorf("got %+v, %v", nodes, err)
		}
	})
}

// A poll is answered with the first page after the confirmation, which may end before the fold's cursor.
func TestUnfinishedListingIsRequestedInEveryRound(t *testing.T) {
	inIdleSim(t, func(t *testing.T, m *idleSim) {
		m.send(record.Topics{}.Heads("acme", idlePart, "n1"), (&control.Heads{Node: "n1", DB: monitoredDB, Epoch: 1, Seq: 1, More: true}).Append(nil))
		m.pass(3 * time.Minute) // the retries end
		if got := m.pass(2 * time.Minute); got.polls != 2 || got.cursorRequests != 2 {
			t.Errorf("got %+v", got)
		}

		m.announce(false)
		m.send(record.Topics{}.Heads("acme", idlePart, "n1"), (&control.Heads{Node: "n1", DB: monitoredDB, Epoch: 1, Seq: 2, More: true}).Append(nil))
		if got := m.pass(3 * time.Minute); got.bytes > 0 {
			t.Errorf("while the node is offline: %+v", got)
		}
	})
}
