package fold

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/test/testkit"
	"postrider/internal/test/testsize"
)

// scanGaps checks all queued runs once, and dequeues the complete ones.
func (f *Fold) scanGaps(ctx context.Context) ([]missingRange, error) {
	runs, _, err := f.listGapChecks(ctx, -1)
	if err != nil {
		return nil, err
	}
	missing, err := f.findGaps(ctx, runs)
	if err != nil {
		return nil, err
	}
	var complete []gapCheck
	for i, d := range runs {
		if len(missing[i]) == 0 {
			complete = append(complete, d)
		}
	}
	return slices.Concat(missing...), f.dequeueGapChecks(ctx, complete)
}

const (
	simTenant = "acme"
	simPage   = 50 // heads per page
)

var simDB = record.DatabaseID("simulated")

// repairSim connects a requester to a simulated node and broker. Nothing runs concurrently, and time passes only in tick.
type repairSim struct {
	t   *testing.T
	f   *Fold
	r   *requester
	log testkit.Log

	heads   [record.Partitions][]control.Head
	events  map[string][]record.Record // by branch; any other branch has an event at each LSN
	shipped int64
	queue   []Arrived           // at the broker
	drop    func(*Arrived) bool // nil: the broker drops nothing
	batch   int                 // the most messages that the fold stores at once; 0: all
	stalled bool                // the broker delivers nothing

	rangeRequests, headsRequests, longestQueue int
}

func newRepairSim(t *testing.T) *repairSim {
	t.Helper()
	return newRepairSimOf(t, openNew(t, Options{}))
}

func newRepairSimOf(t *testing.T, f *Fold) *repairSim {
	t.Helper()
	m := &repairSim{t: t, f: f}
	s, err := NewSubscriber(m.f, SubscriberOptions{Logger: m.log.Logger()})
	if err != nil {
		t.Fatal(err)
	}
	m.r = newRequester(s, m.serve)
	if err := s.monitor.connected(t.Context()); err != nil {
		t.Fatal(err)
	}
	m.announce(true)
	return m
}

func (m *repairSim) announce(online bool) {
	b := control.Birth{Node: "n", Instance: "i", Epoch: 1, Online: online, Tenants: []string{simTenant}, DB: simDB, Direct: true}
	if err := m.r.s.store(m.t.Context(), []Arrived{birthMessage(b)}, m.r); err != nil {
		m.t.Fatal(err)
	}
}

// ship adds runs with the given number of events, none of which reach the fold.
func (m *repairSim) ship(runs int, events int64) {
	for range runs {
		m.shipped++
		h := control.Head{Run: fmt.Sprint("r", m.shipped), Branch: fmt.Sprintf("%026d", m.shipped), Gen: 1, Epoch: 1, Live: true, EventLSN: events, ShipSeq: m.shipped}
		part := record.Partition(simTenant, h.Run)
		m.heads[part] = append(m.heads[part], h)
	}
}

func (m *repairSim) send(topic string, payload []byte) {
	a := Arrive(record.Topics{}, topic, payload)
	if a.Err != nil {
		m.t.Fatal(a.Err)
	}
	if m.drop == nil || !m.drop(&a) {
		m.queue = append(m.queue, a)
		m.longestQueue = max(m.longestQueue, len(m.queue))
	}
}

// serve replies to a sync request.
func (m *repairSim) serve(topic string, payload []byte) error {
	topics := record.Topics{}
	where, _ := topics.Parse(topic)
	q, err := control.ParseSync(payload)
	if err != nil || len(payload) > record.MaxControlBytes {
		m.t.Fatalf("request of %d bytes: %v", len(payload), err)
	}
	if where.Node != "n" {
		m.t.Fatalf("request on topic %s", topic)
	}
	for i, part := range q.CheckedParts() {
		m.sendHeads(part, q.Confirmed[0].Seqs[i])
	}
	if q.Probe != nil {
		h := control.Heads{Node: "n", Epoch: 1, After: m.shipped, Seq: m.shipped, DB: simDB, Probe: true}
		m.send(topics.Heads(simTenant, 0, "n"), h.Append(nil))
	}
	if q.Paged {
		m.sendHeads(q.Part, append(q.After, control.Cursor{})[0].Seq)
	}
	for _, g := range q.Ranges {
		m.rangeRequests++
		topic := topics.Resend(simTenant, q.Fold, "n", g.Run)
		for lsn := g.From; lsn <= g.To; lsn++ {
			e := record.Record{Kind: record.Event, Node: "n", DB: simDB, Key: record.BranchKey{Tenant: simTenant, Run: g.Run, Branch: g.Branch},
				Gen: 1, Epoch: 1, LSN: lsn, PrevLSN: lsn - 1, Type: "e"}
			if listed := m.events[g.Branch]; listed != nil {
				i := slices.IndexFunc(listed, func(e record.Record) bool { return e.LSN == lsn })
				if i < 0 {
					continue
				}
				e = listed[i]
			}
			if g.Mark {
				e = e.Mark(record.Dead{Reason: record.Undelivered})
			}
			m.send(topic, e.AppendCloudEvent(nil))
		}
		m.send(topic, (&control.Answered{Branch: g.Branch, From: g.From, To: g.To}).Append(nil))
	}
	return nil
}

// sendHeads sends one page.
func (m *repairSim) sendHeads(part int, after int64) {
	m.headsRequests++
	h := control.Heads{Node: "n", Epoch: 1, After: max(after, 0), Seq: m.shipped, DB: simDB}
	h.Runs = slices.DeleteFunc(slices.Clone(m.heads[part]), func(b control.Head) bool { return b.ShipSeq <= h.After })
	if h.More = len(h.Runs) > simPage; h.More {
		h.Runs, h.Seq = h.Runs[:simPage], h.Runs[simPage-1].ShipSeq
	}
	for _, piece := range h.Split() {
		if len(piece.Runs) > 0 {
			m.send(record.Topics{}.Heads(simTenant, part, "n"), piece.Append(nil))
		}
	}
}

// tick lets seconds pass. In each, the fold and the node exchange messages until both are idle.
func (m *repairSim) tick(seconds int) {
	m.t.Helper()
	must := func(err error) {
		m.t.Helper()
		if err != nil {
			m.t.Fatal(err)
		}
	}
	for range seconds {
		must(m.r.step(m.t.Context(), true))
		must(m.r.s.monitor.tick(m.t.Context(), m.serve))
		for len(m.queue) > 0 && !m.stalled || len(m.r.wake) > 0 {
			if batch := m.queue; !m.stalled {
				batch = batch[:min(len(batch), cmp.Or(m.batch, len(batch)))]
				m.queue = m.queue[len(batch):]
				must(m.r.s.store(m.t.Context(), batch, m.r))
			}
			select {
			case <-m.r.wake:
				must(m.r.step(m.t.Context(), false))
			default:
			}
		}
	}
}

func (m *repairSim) expect(records, marks int64) {
	m.t.Helper()
	if v := verify(m.t, m.f); v.OK() != (marks == 0) || v.Gaps+v.Conflicts != 0 || v.Undelivered != marks || v.Records != records || v.Marks != marks {
		m.t.Fatalf("after %d s: %d records, %d marks, %d gaps; want %d records and %d marks", m.r.tick, v.Records, v.Marks, v.Gaps, records, marks)
	}
}

// The work is linear in the number of runs, needs no more ticks for more runs, and never overflows a queue of 1,000 messages.
func TestCatchUpRequestsEachRunOnce(t *testing.T) {
	t.Parallel()
	for _, runs := range []int{100, 1000} {
		m := newRepairSim(t)
		m.ship(runs, 3)
		m.tick(4)
		m.expect(int64(3*runs), 0)
		m.tick(10)
		if m.rangeRequests != runs || m.r.ranges.checks != 2*runs || m.longestQueue > maxWindow {
			t.Errorf("%d runs: %d requests, %d checks, %d messages queued at once", runs, m.rangeRequests, m.r.ranges.checks, m.longestQueue)
		}
		if most := 4*record.Partitions + runs/simPage; m.headsRequests > most {
			t.Errorf("%d runs: %d heads requests, want at most %d", runs, m.headsRequests, most)
		}
		if left, _, err := m.f.listGapChecks(t.Context(), -1); len(left) > 0 || len(m.r.ranges.nodes["n"].runs) > 0 || err != nil {
			t.Errorf("%d runs: %d are still queued and %d open: %v", runs, len(left), len(m.r.ranges.nodes["n"].runs), err)
		}
	}
}

func TestLongGapIsRequestedInPieces(t *testing.T) {
	t.Parallel()
	m := newRepairSim(t)
	m.ship(1, 2000)
	m.tick(4)
	m.expect(2000, 0)
	if m.longestQueue > maxWindow || m.r.ranges.checks > 4 {
		t.Errorf("%d messages queued at once, %d checks", m.longestQueue, m.r.ranges.checks)
	}
}

func TestGapsOfAnOfflineNodeCostNothing(t *testing.T) {
	t.Parallel()
	m := newRepairSim(t)
	runs := testsize.Full(checksPerQuery+1, 200)
	m.ship(runs, 2)
	m.tick(2)
	m.announce(false)
	m.tick(300)
	if m.rangeRequests != 0 || m.r.ranges.checks != runs {
		t.Errorf("%d requests and %d checks for %d runs", m.rangeRequests, m.r.ranges.checks, runs)
	}
	m.announce(true)
	m.tick(3)
	m.expect(int64(2*runs), 0)
}

// Whichever heads message is lost, the fold does not wait for its periodic request.
func TestLostHeadsAreRequestedAgain(t *testing.T) {
	t.Parallel()
	for lost := 1; lost <= 7; lost++ {
		m, sent := newRepairSim(t), 0
		m.ship(1, 1)
		part := record.Partition(simTenant, "r1")
		for len(m.heads[part]) < 2*simPage+30 {
			m.ship(1, 1)
		}
		kept := m.heads[part]
		clear(m.heads[:])
		m.heads[part] = kept
		m.drop = func(a *Arrived) bool {
			if a.control == nil || a.control.heads == nil {
				return false
			}
			sent++
			return sent == lost
		}
		m.tick(12)
		m.expect(int64(len(m.heads[part])), 0)
	}
}

func TestDroppedEventIsMarkedWithinSeconds(t *testing.T) {
	t.Parallel()
	for name, lsn := range map[string]int64{"in the middle": 2, "at the end": 3} {
		t.Run(name, func(t *testing.T) {
			m := newRepairSim(t)
			m.ship(20, 3)
			m.drop = func(a *Arrived) bool { return a.Record.LSN == lsn && !a.Record.IsMark() }
			m.tick(15)
			m.expect(60, 20)
			if n := strings.Count(m.log.String(), "keeps dropping an event"); n != 20 {
				t.Errorf("%d log lines, want one for each event", n)
			}
		})
	}
}

func TestSlowLinkCausesNoMarks(t *testing.T) {
	t.Parallel()
	m := newRepairSim(t)
	m.ship(10, 3)
	m.tick(2)
	m.stalled = true
	m.tick(600)
	if m.rangeRequests > 100 {
		t.Errorf("%d requests for 10 runs", m.rangeRequests)
	}
	m.stalled = false
	m.tick(200)
	m.expect(30, 0)
}

// For a minute, so much else arrives that the broker drops every resent event.
func TestOverflowCausesNoMarks(t *testing.T) {
	t.Parallel()
	m := newRepairSim(t)
	m.ship(1, 3)
	m.drop = func(a *Arrived) bool {
		if a.control == nil {
			m.r.observe(make([]Arrived, 1000))
		}
		return a.control == nil
	}
	m.tick(60)
	m.drop = nil
	m.tick(60)
	m.expect(3, 0)
}

// A busy fold is slow to request a mark, but not to report the event.
func TestBusyFoldReportsADroppedEventWithinAMinute(t *testing.T) {
	t.Parallel()
	m := newRepairSim(t)
	monitor, others := &m.r.s.monitor, make([]Arrived, maxBatch)
	m.ship(1, 3)
	m.drop = func(a *Arrived) bool {
		m.r.observe(others)
		return a.Record.LSN == 2
	}
	busyFor := func(seconds int) {
		for range seconds {
			m.tick(1)
			monitor.observe(others, Result{})
		}
	}
	if busyFor(8); monitor.health() != "" {
		t.Errorf("after the first failed resends, health is %q", monitor.health())
	}
	if busyFor(22); !strings.Contains(monitor.health(), "events stay missing from node n ") {
		t.Errorf("after 30 s, health is %q", monitor.health())
	}
	m.drop = nil
	if busyFor(30); monitor.health() != "" {
		t.Errorf("after the event has arrived, health is %q", monitor.health())
	}
	m.expect(3, 0)
}

func TestSmallBrokerQueueCausesNoMarks(t *testing.T) {
	t.Parallel()
	m := newRepairSim(t)
	m.ship(500, 3)
	m.drop = func(*Arrived) bool { return len(m.queue) >= 100 }
	m.tick(50)
	m.expect(1500, 0)
}

func TestRestoreTriggersAHeadsRequest(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	s, err := NewSubscriber(f, SubscriberOptions{})
	if err != nil {
		t.Fatal(err)
	}
	var cursors []control.Cursor
	r := newRequester(s, func(topic string, payload []byte) error {
		q, err := control.ParseSync(payload)
		if topic == s.o.Topics.DirectSync("acme", "n1") && q.Part == record.Partition("acme", "r1") {
			cursors = append(cursors, q.After...)
		}
		return err
	})
	apply(t, f, ev("A", 1, 0, db("a")))
	birth := control.Birth{Node: "n1", DB: strings.Repeat("a", 12), Epoch: 2, BackupEpoch: 1, Online: true}
	applyMessages(t, f, birthMessage(birth))
	s.presence.update(&birth)
	if err := r.step(t.Context(), true); err != nil || !slices.Equal(cursors, []control.Cursor{{Node: "n1", DB: birth.DB, Epoch: 1}}) {
		t.Fatalf("the fold asked with the cursors %+v: %v", cursors, err)
	}
	applyMessages(t, f, restoredHeads(false))
	if keys, err := f.listUndecided(t.Context()); len(keys) > 0 || err != nil {
		t.Errorf("after the reply, the fold still waits for %+v: %v", keys, err)
	}
}
