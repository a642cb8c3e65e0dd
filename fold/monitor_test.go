package fold

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/internal/record"
	"postrider/internal/record/control"
)

var monitoredDB = record.DatabaseID("n1")

// monitorSim drives the monitor of a fold tick by tick. Its nodes have the tenant acme and epoch 1.
type monitorSim struct {
	t       *testing.T
	f       *Fold
	reg     *prometheus.Registry
	m       *monitor
	sent    []sentSync
	answers bool // the nodes answer probes
}

// sentSync is a request that the fold has published.
type sentSync struct {
	control.Sync
	topic record.Topic
	tick  int
}

func newMonitorSim(t *testing.T, o SubscriberOptions) *monitorSim {
	t.Parallel()
	s := &monitorSim{t: t, reg: prometheus.NewRegistry()}
	s.f = openNew(t, Options{Metrics: s.reg})
	s.restart(o)
	return s
}

func (s *monitorSim) restart(o SubscriberOptions) {
	s.t.Helper()
	sub, err := NewSubscriber(s.f, o)
	if err == nil {
		s.m, s.sent = &sub.monitor, nil
		err = s.m.connected(s.t.Context())
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *monitorSim) receive(topic string, payload []byte) {
	s.t.Helper()
	batch := []Arrived{Arrive(record.Topics{}, topic, payload)}
	result, err := s.f.Apply(s.t.Context(), batch)
	if err != nil || result.Malformed > 0 {
		s.t.Fatalf("apply %s: %v, %v", payload, err, batch[0].Err)
	}
	if t := batch[0].control; t != nil && t.birth != nil {
		s.m.s.presence.update(t.birth)
	}
	s.m.observe(batch, result)
}

func (s *monitorSim) announce(node string, shipSeq int64, change ...func(*control.Birth)) {
	b := control.Birth{Node: node, Instance: "i", Epoch: 1, ShipSeq: shipSeq, Online: true, Tenants: []string{"acme"},
		DB: monitoredDB, Direct: true}
	for _, c := range change {
		c(&b)
	}
	s.receive(record.Topics{}.NodeState(node), b.Append(nil))
}

func goesOffline(b *control.Birth) { b.Online, b.Tenants = false, nil }

func justRecorded(r *record.Record) { r.Recorded = time.Now().UnixMicro() }

func (s *monitorSim) events(records ...record.Record) {
	for _, r := range records {
		r.DB = monitoredDB
		s.receive(record.Topics{}.Of(&r), r.AppendCloudEvent(nil))
	}
}

// heads reports that run r1 of node n1 was shipped up to lsn in the shipments (after, seq].
func (s *monitorSim) heads(after, seq, lsn int64, partial bool) {
	h := control.Heads{Node: "n1", DB: monitoredDB, Epoch: 1, After: after, Seq: seq, Partial: partial,
		Runs: []control.Head{{Run: "r1", Branch: ulid("A"), Gen: 1, Epoch: 1, Live: true, EventLSN: lsn}}}
	s.receive(record.Topics{}.Heads("acme", record.Partition("acme", "r1"), "n1"), h.Append(nil))
}

func (s *monitorSim) tick(n int) {
	s.t.Helper()
	for range n {
		if _, err := s.f.scanGaps(s.t.Context()); err != nil { // as the requester does
			s.t.Fatal(err)
		}
		var probed []string
		err := s.m.tick(s.t.Context(), func(topic string, payload []byte) error {
			where, topicErr := record.Topics{}.Parse(topic)
			m, err := control.ParseSync(payload)
			if err != nil || topicErr != nil {
				s.t.Errorf("request %s: %v, %v", payload, topicErr, err)
			}
			s.sent, probed = append(s.sent, sentSync{m, where, s.m.ticks}), append(probed, m.Probe...)
			return nil
		})
		if err != nil {
			s.t.Fatal(err)
		}
		for _, node := range probed {
			if s.answers {
				s.receive(record.Topics{}.Heads("acme", 0, node), (&control.Heads{Node: node, DB: monitoredDB, Epoch: 1, Probe: true}).Append(nil))
			}
		}
	}
}

func (s *monitorSim) probes() (n int) {
	for _, m := range s.sent {
		n += len(m.Probe)
	}
	return n
}

// expect checks that the fold is healthy if want is empty, and otherwise that it is degraded and fails verification.
func (s *monitorSim) expect(want string) {
	s.t.Helper()
	if got := s.m.health(); (got == "") != (want == "") || !strings.Contains(got, want) {
		s.t.Fatalf("health is %q, want %q", got, want)
	}
	if v := verify(s.t, s.f); v.OK() != (want == "") {
		s.t.Fatalf("verification is %+v, want %q", *v, want)
	}
}

func (s *monitorSim) expectMetric(name string, want float64) {
	s.t.Helper()
	if got := metric(s.t, s.reg, name); got != want {
		s.t.Errorf("%s is %v, want %v", name, got, want)
	}
}

// expectConfirmed checks the last position that the fold sent for the partition of run r1.
func (s *monitorSim) expectConfirmed(want int64) {
	s.t.Helper()
	s.tick(2*checkInterval + s.m.poller.interval)
	for _, m := range slices.Backward(s.sent) {
		if len(m.Confirmed) > 0 {
			if got := m.Confirmed[0].Seqs[record.Partition("acme", "r1")]; got != want {
				s.t.Fatalf("the fold confirms %d, want %d", got, want)
			}
			return
		}
	}
	s.t.Fatal("the fold confirms nothing")
}

func (s *monitorSim) accept(want Accepted) {
	s.t.Helper()
	if got, err := s.f.Accept(s.t.Context(), "n1"); got != want || err != nil {
		s.t.Fatalf("accepted %+v, %v; want %+v", got, err, want)
	}
	s.tick(checkInterval)
}

const (
	isSilent      = "no answer to probes from node n1"
	isIncomplete  = "events stay missing from node n1"
	isUndelivered = "does not deliver some events of node n1"
)

func TestSilentNodeDegradesTheFoldUntilItAnswers(t *testing.T) {
	s := newMonitorSim(t, SubscriberOptions{})
	s.announce("n1", 5)
	s.tick(silentAfter - 1)
	s.expect("")
	if s.probes() < 3 {
		t.Errorf("only %d probes before the alarm", s.probes())
	}
	s.tick(checkInterval)
	s.expect(isSilent)
	s.expectMetric("postrider_fold_silent_nodes", 1)

	s.restart(SubscriberOptions{})
	s.expect(isSilent)
	s.announce("n1", 5)
	s.tick(2 * silentAfter)
	s.expect(isSilent)

	s.answers = true
	s.tick(silentRetry + recoveryOverlap + checkInterval)
	s.expect("")
	s.expectMetric("postrider_fold_silent_nodes", 0)

	s.answers = false // the access rules change while the node is online
	s.announce("n1", 6)
	s.tick(silentAfter + checkInterval)
	s.expect(isSilent)
}

// The events that a silent node has shipped are still missing when it goes offline.
func TestSilenceOutlastsTheConnectionIfShipmentsAreUnaccountedFor(t *testing.T) {
	s := newMonitorSim(t, SubscriberOptions{})
	s.announce("n1", 5)
	s.tick(silentAfter + checkInterval)
	s.announce("n1", 5, goesOffline)
	s.tick(2 * silentAfter)
	s.expect(isSilent)

	s.answers = true
	s.announce("n1", 5)
	s.tick(silentRetry + recoveryOverlap + checkInterval)
	s.expect("")

	s.answers = false // the link dies after the fold has heard of every shipment, and the will is late
	s.tick(idleProbe + silentAfter + checkInterval)
	s.expect(isSilent)
	s.announce("n1", 5, goesOffline)
	s.tick(checkInterval)
	s.expect("")
}

func TestSilenceEndsWithTheNodesState(t *testing.T) {
	for name, end := range map[string]func(*monitorSim){
		"deleted":     func(s *monitorSim) { s.receive(record.Topics{}.NodeState("n1"), nil) },
		"broker lost": func(s *monitorSim) { s.restart(SubscriberOptions{}); s.tick(silentAfter) },
		"other scope": func(s *monitorSim) { s.restart(SubscriberOptions{Tenant: "other"}) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newMonitorSim(t, SubscriberOptions{})
			s.announce("n1", 5)
			s.tick(silentAfter + checkInterval)
			s.expect(isSilent)
			end(s)
			s.tick(checkInterval)
			s.expect("")
		})
	}
}

func TestAcceptedSilenceLastsUntilTheNodeShips(t *testing.T) {
	s := newMonitorSim(t, SubscriberOptions{})
	s.announce("n1", 5)
	s.tick(silentAfter + checkInterval)
	s.accept(Accepted{Silent: true})
	s.restart(SubscriberOptions{})
	s.announce("n1", 5)
	s.tick(2 * silentAfter)
	s.expect("")
	s.announce("n1", 6)
	s.tick(checkInterval)
	s.expect(isSilent)
}

func TestNodesThatCannotAnswerAreNotProbed(t *testing.T) {
	s := newMonitorSim(t, SubscriberOptions{Tenant: "acme"})
	s.announce("empty", 0, func(b *control.Birth) { b.Tenants = nil })
	s.announce("foreign", 5, func(b *control.Birth) { b.Tenants = []string{"other"} })
	s.announce("offline", 5)
	s.announce("offline", 5, goesOffline)
	s.tick(2 * silentAfter)
	s.expect("")
	if s.probes() > 0 {
		t.Errorf("%d probes", s.probes())
	}
}

func TestQuietFleetIsProbedOnceAndCausesNoWrites(t *testing.T) {
	s := newMonitorSim(t, SubscriberOptions{})
	const nodes = 100
	s.answers = true
	for i := range nodes {
		s.announce(fmt.Sprint("node-", i), 5)
	}
	s.tick(2 * probeRetry)
	commits := func() (n int64) {
		if err := s.f.store.Get(t.Context(), "SELECT commit_seq FROM meta", nil, &n); err != nil {
			t.Fatal(err)
		}
		return n
	}
	before := commits()
	s.tick(2 * s.m.poller.interval)
	s.expect("")
	if s.probes() != nodes || commits() != before {
		t.Errorf("%d probes and %d writes", s.probes(), commits()-before)
	}
}

func TestAnswerMayWaitBehindEvents(t *testing.T) {
	for name, change := range map[string]func(*record.Record){
		"slow link":   justRecorded,
		"catching up": func(r *record.Record) { r.Node, r.Recorded = "n2", time.Now().Add(-time.Hour).UnixMicro() },
	} {
		t.Run(name, func(t *testing.T) {
			s := newMonitorSim(t, SubscriberOptions{})
			s.announce("n1", 5)
			for lsn := int64(1); lsn < silentAfter; lsn++ {
				s.events(ev("A", lsn, lsn-1, change))
				s.tick(checkInterval)
			}
			s.expect("")
			s.tick(silentAfter + 3*checkInterval)
			s.expect(isSilent)
		})
	}
}

func TestEventsThatStayMissingDegradeTheFold(t *testing.T) {
	for name, lose := range map[string]func(*monitorSim){
		"gap":   func(s *monitorSim) { s.events(ev("A", 1, 0, justRecorded), ev("A", 3, 2, justRecorded)) },
		"tail":  func(s *monitorSim) { s.events(ev("A", 1, 0, justRecorded)); s.heads(0, 1, 3, false) },
		"start": func(s *monitorSim) { s.events(ev("A", 3, 2, justRecorded)) },
	} {
		for _, end := range []string{"repaired", "accepted", "other tenant", "other partition"} {
			t.Run(name+" "+end, func(t *testing.T) {
				s := newMonitorSim(t, SubscriberOptions{})
				lose(s)
				if s.tick(overdueAfter); s.m.health() != "" {
					t.Fatalf("degraded during a normal repair: %s", s.m.health())
				}
				s.tick(2 * checkInterval)
				s.expect(isIncomplete)
				s.expectMetric("postrider_fold_incomplete_runs", 1)
				s.restart(SubscriberOptions{})
				s.expect(isIncomplete)
				switch end {
				case "repaired":
					s.events(events(3)...)
				case "accepted":
					s.accept(Accepted{Gaps: 1})
					if got := show(t, s.f, "r1"); name != "tail" && !strings.HasSuffix(got, "A.3") {
						t.Errorf("the fold shows %s", got)
					}
				case "other tenant":
					s.restart(SubscriberOptions{Tenant: "other"})
				default:
					s.restart(SubscriberOptions{Partitions: []int{(record.Partition("acme", "r1") + 1) % record.Partitions}})
				}
				s.tick(checkInterval)
				s.expect("")
				s.tick(overdueAfter + 2*checkInterval)
				s.expect("")
			})
		}
	}
}

func TestHeldEventsDoNotDelayAlarms(t *testing.T) {
	for age, want := range map[time.Duration]bool{time.Hour: true, 2 * time.Hour: false} {
		t.Run(age.String(), func(t *testing.T) {
			s := newMonitorSim(t, SubscriberOptions{})
			s.answers = true
			s.announce("n2", 0, func(b *control.Birth) { b.SetHold(time.Hour) })
			s.events(ev("A", 1, 0, justRecorded), ev("A", 3, 2, justRecorded))

			for lsn := int64(1); lsn <= overdueAfter/checkInterval+3; lsn++ {
				s.events(ev("B", lsn, lsn-1, func(r *record.Record) { r.Node, r.Recorded = "n2", time.Now().Add(-age).UnixMicro() }))
				s.tick(checkInterval)
			}
			if got := s.m.health(); strings.Contains(got, isIncomplete) != want {
				t.Errorf("health is %q; want an alarm: %t", got, want)
			}
		})
	}
}

func TestRepairThatMakesProgressIsNotOverdue(t *testing.T) {
	s := newMonitorSim(t, SubscriberOptions{})
	s.heads(0, 1, 1000, false)
	for lsn := int64(1); lsn < overdueAfter; lsn++ {
		r := ev("A", lsn, lsn-1, justRecorded)
		s.receive(record.Topics{}.Resend("acme", s.f.name, "n1", "r1"), r.AppendCloudEvent(nil))
		if s.tick(checkInterval); s.m.health() != "" {
			t.Fatalf("degraded after %d events: %s", lsn, s.m.health())
		}
	}
	s.tick(overdueAfter + 3*checkInterval)
	s.expect(isIncomplete)
}

func TestUndeliveredEventDegradesTheFold(t *testing.T) {
	for name, end := range map[string]func(*monitorSim){
		"delivered": func(s *monitorSim) { s.events(ev("A", 3, 2)) },
		"accepted":  func(s *monitorSim) { s.accept(Accepted{Undelivered: 1}) },
		"rewound":   func(s *monitorSim) { s.events(opened("B", "A", 2, 2, gen(2, 1))) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newMonitorSim(t, SubscriberOptions{})
			s.events(ev("A", 1, 0), mark(ev("A", 2, 1), "poison"))
			s.tick(checkInterval)
			s.expect("")
			s.events(mark(ev("A", 3, 2), record.Undelivered))
			s.tick(checkInterval)
			s.expect(isUndelivered)
			s.expectMetric("postrider_fold_undelivered_events", 1)
			end(s)
			s.tick(checkInterval)
			s.expect("")
		})
	}
}

func TestFoldConfirmsOnlyWhatItHolds(t *testing.T) {
	o := SubscriberOptions{AskEvery: 4 * time.Second}
	s := newMonitorSim(t, o)
	s.announce("n1", 0)
	s.expectConfirmed(0)
	s.events(events(2)...)
	s.heads(0, 10, 2, false)
	s.expectConfirmed(10)

	s.heads(10, 20, 4, false)
	s.expectConfirmed(10)
	s.restart(o)
	s.announce("n1", 0)
	s.expectConfirmed(control.Unchanged)
	s.events(ev("A", 3, 2), mark(ev("A", 4, 3), record.Undelivered))
	s.expectConfirmed(control.Unchanged)
	s.events(ev("A", 4, 3))
	s.expectConfirmed(20)

	s.heads(20, 30, 4, true) // the rest of the reply may list a branch that was also shipped before 30
	s.expectConfirmed(20)
	s.heads(30, 40, 4, false)
	s.expectConfirmed(40)

	s.announce("n1", 40, func(b *control.Birth) { b.Epoch, b.BackupEpoch = 2, 1 })
	s.expectConfirmed(0)
}

// Brief gaps keep a busy run in the queue of gap checks. Its node is degraded after five minutes without a confirmation.
func TestBusyRunIsConfirmedWhileTheFoldCatchesUp(t *testing.T) {
	s := newMonitorSim(t, SubscriberOptions{})
	s.announce("n1", 0)

	for _, e := range events(15) { // a minute of old events, in which the requester never finishes with the run
		s.heads(e.LSN-1, e.LSN, e.LSN, false)
		s.events(e)
		for range checkInterval {
			if err := s.m.tick(t.Context(), func(string, []byte) error { return nil }); err != nil {
				t.Fatal(err)
			}
		}
	}

	if got := s.m.open.confirmed(nodeTenant{"n1", "acme"}, monitoredDB, 1, []int{idlePart}).Seqs[0]; got < 1 {
		t.Errorf("the fold has confirmed shipment %d of 15", got)
	}
}
