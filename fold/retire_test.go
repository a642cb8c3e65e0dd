package fold

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/test/testkit"
)

func retire(t *testing.T, f *Fold, node string) Retirement {
	t.Helper()
	r, err := f.Retire(t.Context(), node)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func isRetired(t *testing.T, f *Fold, node string) bool {
	t.Helper()
	nodes, _, err := f.FindNodes(t.Context(), NodeFilter{Name: node}, "", 1)
	if err != nil || len(nodes) != 1 {
		t.Fatalf("found %v, %v", nodes, err)
	}
	return nodes[0].Status == "retired"
}

// silence gives node n1 a silent alarm in a tenant.
func (s *presenceSim) silence(tenant string) {
	s.t.Helper()
	if err := s.f.storeAlarms(s.t.Context(), nil, alarmTable{{nodeTenant{"n1", tenant}, silentAlarm}: {}}); err != nil {
		s.t.Fatal(err)
	}
}

func headsOfN1(seq int64) Arrived {
	return headsMessage("r1", control.Heads{Node: "n1", DB: monitoredDB, Epoch: 1, Seq: seq})
}

func TestRetireRefusesANodeThatMayBeRunning(t *testing.T) {
	online := func(s *presenceSim) { s.receive(10, stateOf(monitoredDB, true, 3)); s.tick(1) }
	offline := func(s *presenceSim) { s.receive(20, stateOf(monitoredDB, false, 3)); s.tick(1) }
	silent := func(s *presenceSim) { s.silence("acme") }
	disconnect := func(s *presenceSim) { s.recorder.setConnected(false); s.tick(1) }
	reconnect := func(s *presenceSim) { s.recorder.setConnected(true); s.tick(1) }
	unrecorded := func(s *presenceSim) { s.receive(30, stateOf(monitoredDB, true, 3)) }
	legacy := func(s *presenceSim) { s.receive(10, asRetained(stateOf("", true, 3))); s.tick(1) }
	deleted := func(s *presenceSim) {
		s.receive(40, Arrive(record.Topics{}, record.Topics{}.NodeState("n1"), nil))
		s.tick(1)
	}
	answers := func(s *presenceSim) { s.receive(11, headsOfN1(3)); s.tick(presenceInterval) }
	justAnswered := func(s *presenceSim) {
		s.receive(time.Now().Add(time.Hour).Unix(), headsOfN1(3))
		s.tick(presenceInterval)
	}

	answeredLastProbe := func(s *presenceSim) {
		s.receive(time.Now().Add(-10*time.Minute).Unix(), headsOfN1(3))
		s.tick(presenceInterval)
	}
	silentElsewhere := func(s *presenceSim) { s.silence("other") }

	type steps = []func(*presenceSim)
	for name, c := range map[string]struct {
		steps           steps
		status, refusal string
	}{
		"online":                    {steps{online, answers}, "", "has not failed to answer"},
		"first seen within a tick":  {steps{unrecorded}, "", "has not failed to answer"},
		"back within a tick":        {steps{online, offline, unrecorded}, "", "has not failed to answer"},
		"0.1.0":                     {steps{legacy}, "", "has not failed to answer"},
		"online, fold disconnected": {steps{online, disconnect}, "", "the fold is not running"},
		"silent in another tenant":  {steps{online, answeredLastProbe, silentElsewhere}, "", "in tenant acme"},
		"the same, disconnected":    {steps{online, answers, silentElsewhere, disconnect}, "", "in tenant acme"},
		"silent, but answers again": {steps{online, silent, justAnswered}, "", "sent a message"},
		"answers without a state":   {steps{justAnswered}, "", "has no state"},
		"answers, state lost":       {steps{online, reconnect, justAnswered}, "", "has no state"},

		"offline":                    {steps{online, offline}, "offline", ""},
		"offline, fold disconnected": {steps{online, offline, disconnect}, "unknown", ""},
		"silent":                     {steps{online, answers, silent}, "silent", ""},
		"silent, has left a tenant":  {steps{online, answers, silentElsewhere}, "silent", ""},
		"silent, fold disconnected":  {steps{online, silent, disconnect}, "unknown", ""},
		"broker has lost the state":  {steps{online, reconnect}, "unknown", ""},
		"0.1.0, state deleted":       {steps{legacy, deleted}, "unknown", ""},
	} {
		t.Run(name, func(t *testing.T) {
			s := newPresenceSim(t)
			s.tick(1)
			for _, step := range c.steps {
				step(s)
			}

			r, err := s.f.Retire(t.Context(), "n1")
			refused := errors.Is(err, ErrNodeOnline) && strings.Contains(err.Error(), c.refusal)
			if c.refusal != "" && !refused || c.refusal == "" && err != nil || r.Status != c.status {
				t.Errorf("status %q, error %v; want %q, %q", r.Status, err, c.status, c.refusal)
			}
			if got := isRetired(t, s.f, "n1"); got != (c.refusal == "") {
				t.Errorf("retired: %v", got)
			}
		})
	}
}

func TestRetireSuggestsASimilarName(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	applyMessages(t, f, birthMessage(control.Birth{Node: "Edge-1", Epoch: 1}))

	for name, suggested := range map[string]bool{
		"edge-1": true, " Edge-1\n": true, "edge_1": true, "edge 1": true, "edge": false, "": false, "%": false,
	} {
		_, err := f.Retire(t.Context(), name)
		if !errors.Is(err, ErrUnknownNode) || strings.Contains(err.Error(), "did you mean Edge-1?") != suggested {
			t.Errorf("%q: %v", name, err)
		}
	}
}

func TestOnlyASignOfLifeEndsARetirement(t *testing.T) {
	for name, c := range map[string]struct {
		message Arrived
		returns bool
	}{
		"live state":            {stateOf(monitoredDB, true, 3), true},
		"heads":                 {headsOfN1(3), true},
		"answer to a probe":     {headsMessage("r1", control.Heads{Node: "n1", DB: monitoredDB, Epoch: 1, Probe: true}), true},
		"retained, has shipped": {asRetained(stateOf(monitoredDB, true, 4)), true},
		"retained, other file":  {asRetained(stateOf("0123456789ab", true, 1)), true},

		"retained, unchanged": {asRetained(stateOf(monitoredDB, true, 3)), false},
		"retained, older":     {asRetained(stateOf(monitoredDB, true, 2)), false},
		"will":                {stateOf(monitoredDB, false, 9), false},
		"deleted state":       {Arrive(record.Topics{}, record.Topics{}.NodeState("n1"), nil), false},
		"queued event":        {committedAt(5, 1), false},
		"another node":        {birthMessage(control.Birth{Node: "n2", Epoch: 1, Online: true}), false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newPresenceSim(t)
			var log testkit.Log
			s.f.log = log.Logger()
			s.receive(10, stateOf(monitoredDB, true, 3))
			s.tick(1)
			s.silence("acme")
			retire(t, s.f, "n1")

			s.restart()
			s.recorder.setConnected(true)
			s.tick(1)
			s.receive(50, c.message)
			s.tick(1)

			logged := strings.Contains(log.String(), "a retired node has returned")
			if retired := isRetired(t, s.f, "n1"); retired == c.returns || logged != c.returns {
				t.Errorf("retired: %v, logged: %v", retired, logged)
			}
		})
	}
}

// The node came online while the fold was not running.
func TestRetainedOnlineStateEndsTheRetirementOfAnOfflineNode(t *testing.T) {
	s := newPresenceSim(t)
	s.receive(10, stateOf(monitoredDB, false, 3))
	s.tick(1)
	retire(t, s.f, "n1")

	s.receive(20, asRetained(stateOf(monitoredDB, true, 3)))
	if isRetired(t, s.f, "n1") {
		t.Error("the node is still retired")
	}
}

func TestRetireShowsWhatIsMissingAndCreatesNoHoles(t *testing.T) {
	s := newPresenceSim(t)
	if err := s.f.storeTopics(t.Context(), record.Topics{Root: "plant"}); err != nil {
		t.Fatal(err)
	}

	undelivered := new(ev("A", 4, 3)).Mark(record.Dead{Reason: record.Undelivered})
	heads := headsMessage("r1", control.Heads{Node: "n1", Epoch: 1, Seq: 5,
		Runs: []control.Head{{Run: "r1", Branch: ulid("A"), Gen: 1, Epoch: 1, Live: true, EventLSN: 6}}})
	s.receive(10, committedAt(1, 1), committedAt(3, 3), Arrived{Record: undelivered}, heads, stateOf("", false, 7))
	s.tick(1)
	before := dump(t, s.f)

	first := retire(t, s.f, "n1")
	got := fmt.Sprintf("%s unconfirmed=%d runs=%d parked=%d marks=%d undelivered=%d %v",
		first.Status, first.Unconfirmed, first.IncompleteRuns, first.Parked, first.Marks, first.Undelivered, first.Topics)
	for _, m := range first.Missing {
		got += fmt.Sprintf(" %s:%d", m.What, cmp.Or(m.Missing, m.LSN))
	}
	want := "offline unconfirmed=2 runs=1 parked=2 marks=1 undelivered=1 [plant/v1/nodes/n1/state plant/v1/nodes/n1/progress] " +
		"gap:2 tail:6 undelivered:4"
	if got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}

	again := retire(t, s.f, "n1")
	if again.Status != "retired" || !again.RetiredAt.Equal(first.RetiredAt) || !slices.Equal(again.Missing, first.Missing) {
		t.Errorf("the repetition returned %+v, and the first call %+v", again, first)
	}

	v := verify(t, s.f)
	mentioned := []RetiredNode{{Node: "n1", Gaps: 2, Undelivered: 1, Unconfirmed: 2}}
	if !v.OK() || v.Holes != 0 || v.RetiredNodes != 1 || !slices.Equal(v.Retired, mentioned) || dump(t, s.f) != before {
		t.Errorf("verification: %+v", *v)
	}
	if n := firstNode(t, s.f); n.Node != "" {
		t.Errorf("the retired node is listed: %+v", n)
	}

	if accepted, err := s.f.Accept(t.Context(), "n1"); err != nil || accepted != (Accepted{Gaps: 2, Undelivered: 1}) {
		t.Fatalf("accepted %+v, %v", accepted, err)
	}
	if r := retire(t, s.f, "n1"); r.Status != "retired" || r.Parked != 0 || len(r.Missing) != 0 {
		t.Errorf("after Accept: %+v", r)
	}
}

func TestRetiredNodeDoesNotDegradeTheFoldUntilItReturns(t *testing.T) {
	s := newMonitorSim(t, SubscriberOptions{})
	s.announce("n1", 5)
	s.events(ev("A", 1, 0), ev("A", 3, 2), new(ev("A", 4, 3)).Mark(record.Dead{Reason: record.Undelivered}))
	s.tick(busyFactor * (overdueAfter + checkInterval))
	for _, trouble := range []string{isSilent, isIncomplete, isUndelivered} {
		s.expect(trouble)
	}

	retire(t, s.f, "n1")
	s.tick(checkInterval)
	s.expect("")
	for _, name := range []string{"silent_nodes", "incomplete_runs", "undelivered_events"} {
		s.expectMetric("postrider_fold_"+name, 0)
	}

	s.restart(SubscriberOptions{})
	s.expect("")
	s.tick(2 * overdueAfter)
	s.expect("")

	s.answers = true
	s.announce("n1", 5)
	s.tick(overdueAfter + 2*checkInterval)
	s.expect(isIncomplete)
}

func TestLossOfARetiredNodeIsOnlyMentioned(t *testing.T) {
	s := newMonitorSim(t, SubscriberOptions{})
	s.events(ev("A", 1, 0))
	s.heads(0, 1, 1, false)
	s.heads(1, 5, 9, false)
	s.deleted(9)
	s.expectLost(1)

	if r := retire(t, s.f, "n1"); r.Lost != 1 || len(r.Missing) != 1 || r.Missing[0].What != "lost" {
		t.Errorf("retirement: %+v", r)
	}
	s.expectLost(0)
	if v := verify(t, s.f); !slices.Equal(v.Retired, []RetiredNode{{Node: "n1", Lost: 1}}) {
		t.Errorf("verification: %+v", *v)
	}
}

// Otherwise the node would take its missing events for delivered.
func TestGapOfAReturnedNodeIsNotConfirmed(t *testing.T) {
	s := newMonitorSim(t, SubscriberOptions{AskEvery: 4 * time.Second})
	s.announce("n1", 0)
	s.events(events(2)...)
	s.heads(0, 10, 2, false)
	s.expectConfirmed(10)

	s.heads(10, 20, 4, false)
	s.announce("n1", 20, goesOffline)
	s.tick(2 * checkInterval)
	s.m.s.recorder.observe([]Arrived{stateOf(monitoredDB, false, 20)}, 1)
	if err := s.m.s.recorder.flush(t.Context(), true); err != nil {
		t.Fatal(err)
	}
	retire(t, s.f, "n1")
	s.tick(2 * overdueAfter)

	s.sent = nil
	s.announce("n1", 20)
	s.expectConfirmed(10)
}

func TestRepairPausesWhileANodeIsRetired(t *testing.T) {
	t.Parallel()
	m := newRepairSim(t)
	m.ship(3, 2)
	m.drop = func(a *Arrived) bool { return a.resent }
	m.tick(2 * ticksPerAsk)
	if v := verify(t, m.f); v.Gaps != 3 || m.rangeRequests == 0 {
		t.Fatalf("%d gaps after %d requests", v.Gaps, m.rangeRequests)
	}

	// The device dies without a will, so its state stays online.
	m.drop = func(*Arrived) bool { return true }
	if err := m.f.storeAlarms(t.Context(), nil, alarmTable{{nodeTenant{"n", simTenant}, silentAlarm}: {}}); err != nil {
		t.Fatal(err)
	}
	retire(t, m.f, "n")
	m.rangeRequests = 0
	m.tick(2 * maxRetryTicks)
	if m.rangeRequests != 0 || !m.r.ranges.idle() {
		t.Errorf("%d requests to the retired node; idle: %v", m.rangeRequests, m.r.ranges.idle())
	}

	m.drop = nil
	m.announce(true)
	m.tick(5)
	m.expect(6, 0)
}

func TestRetiredNodeDoesNotHoldBackRetention(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	other := ev("B", 1, 0)
	other.Node = "n2"
	applyMessages(t, f, committedAt(1, 1), committedAt(3, 3), Arrived{Record: other})
	retire(t, f, "n1")

	if pruned, err := f.Prune(t.Context(), 0); pruned != 2 || err != nil {
		t.Errorf("pruned %d events, %v; want all but the parked one", pruned, err)
	}
	if r := retire(t, f, "n1"); r.Parked != 1 || len(r.Missing) != 1 {
		t.Errorf("after pruning: %+v", r)
	}
}

func TestVerifyListsOfflineNodesWithUnconfirmedShipments(t *testing.T) {
	s := newPresenceSim(t)
	after := func(what string, message Arrived, want ...string) {
		t.Helper()
		s.receive(10, message)
		s.tick(presenceInterval)
		if v := verify(t, s.f); !v.OK() || !slices.Equal(v.Unconfirmed, want) || v.UnconfirmedNodes != int64(len(want)) {
			t.Errorf("%s: %+v", what, *v)
		}
	}

	after("0.1.0", stateOf("", false, 3))
	after("online", stateOf(monitoredDB, true, 3))
	after("offline", stateOf(monitoredDB, false, 3), "n1")
	after("confirmed", headsOfN1(3))
	after("offline again", stateOf(monitoredDB, false, 4), "n1")
	retire(t, s.f, "n1")
	after("retired", stateOf(monitoredDB, false, 4))
}
