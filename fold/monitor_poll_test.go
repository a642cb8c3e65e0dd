package fold

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/test/testkit"
)

// announceFleet stores the births of nodes named node-0, node-1 and so on.
func (s *monitorSim) announceFleet(nodes int) {
	s.t.Helper()
	var births []Arrived
	for i := range nodes {
		births = append(births, birthMessage(control.Birth{Node: fmt.Sprint("node-", i), Instance: "i", Epoch: 1,
			Online: true, Tenants: []string{"acme"}, DB: monitoredDB, Direct: true}))
	}
	if err := s.m.s.store(s.t.Context(), births, newRequester(s.m.s, nil)); err != nil {
		s.t.Fatal(err)
	}
}

// answerProbes lets the nodes of announceFleet answer, without the cost of storing their messages.
func (s *monitorSim) answerProbes(nodes int) {
	for i := range nodes {
		s.m.poller.heads("acme", &control.Heads{Node: fmt.Sprint("node-", i), DB: monitoredDB, Epoch: 1})
	}
}

// during returns the requests of the following ticks.
func (s *monitorSim) during(ticks int) []sentSync {
	s.t.Helper()
	s.sent = nil
	s.tick(ticks)
	return s.sent
}

func TestEachNodeGetsOnlyItsOwnPollAndThePollsAreSpread(t *testing.T) {
	s := newMonitorSim(t, SubscriberOptions{})
	const nodes = 600
	s.announceFleet(nodes)
	s.answerProbes(nodes)
	s.tick(90)

	perNode, perTick := map[string]int{}, map[int]int{}
	for _, m := range s.during(120) {
		if m.topic.Kind != record.DirectSyncTopic || len(m.Confirmed) != 1 || m.Confirmed[0].Node != m.topic.Node ||
			m.Check != 0xffff || m.Round != 0 {
			t.Fatalf("got %+v", m)
		}
		perNode[m.topic.Node]++
		perTick[m.tick]++
	}

	for i := range nodes {
		if n := perNode[fmt.Sprint("node-", i)]; n != 2 {
			t.Fatalf("node-%d got %d polls in two minutes", i, n)
		}
	}
	for tick, n := range perTick {
		if n > 3*nodes/60 {
			t.Errorf("%d polls in tick %d", n, tick)
		}
	}
}

// The monitor ticks on its own goroutine, so it may poll a node before Subscriber.store has returned.
func TestNodeIsPolledOnItsOwnTopicAsSoonAsTheMonitorKnowsIt(t *testing.T) {
	s := newMonitorSim(t, SubscriberOptions{})
	sub := s.m.s
	birth := control.Birth{Node: "n1", Instance: "i", Epoch: 1, Online: true, Tenants: []string{"acme"},
		DB: monitoredDB, Direct: true}

	var receiver sync.WaitGroup
	defer receiver.Wait()
	sub.recorder.mu.Lock() // stops the receiver after it has told the monitor
	defer sub.recorder.mu.Unlock()
	receiver.Go(func() {
		if err := sub.store(t.Context(), []Arrived{birthMessage(birth)}, newRequester(sub, nil)); err != nil {
			t.Error(err)
		}
	})
	testkit.Eventually(t, "the monitor knows the node", func() bool {
		s.m.mu.Lock()
		defer s.m.mu.Unlock()
		return s.m.poller.nodes["n1"] != nil
	})

	if got := s.during(1); len(got) != 1 || got[0].topic.Kind != record.DirectSyncTopic {
		t.Errorf("got %d requests, want one on the node's topic: %+v", len(got), got[:min(len(got), 1)])
	}
}

// A new node answers with heads for each partition. A node that waits for its turn is not silent.
func TestFirstPollsArePaced(t *testing.T) {
	s := newMonitorSim(t, SubscriberOptions{})
	const perTick = firstRepliesPerStep/(1+record.Partitions) + 1
	const nodes = perTick * (silentAfter + 2*checkInterval)
	s.announceFleet(nodes)

	polled := map[string]bool{}
	for len(polled) < nodes {
		before := len(polled)
		for _, m := range s.during(1) {
			polled[m.topic.Node] = true
			s.m.poller.heads("acme", &control.Heads{Node: m.topic.Node, DB: monitoredDB, Epoch: 1})
		}
		if got := len(polled) - before; got != perTick || len(s.m.poller.silent) > 0 {
			t.Fatalf("tick %d: %d first polls, %d silent nodes", s.m.ticks, got, len(s.m.poller.silent))
		}
	}
}

func TestFirstPollsWaitForAFoldThatIsBehind(t *testing.T) {
	s := newMonitorSim(t, SubscriberOptions{})
	const perTick = firstRepliesPerStep/(1+record.Partitions) + 1
	s.announceFleet(20 * perTick)

	polls := map[string]int{}
	for range 2 * followUp {
		s.m.observe(make([]Arrived, maxBatch), Result{})
		for _, m := range s.during(1) {
			if polls[m.topic.Node]++; polls[m.topic.Node] > 1 {
				t.Fatalf("%s is polled again before its reply has arrived", m.topic.Node)
			}
		}
	}
	if len(polls) <= 2*perTick || len(polls) > 4*perTick {
		t.Errorf("%d first polls in %d s without a reply", len(polls), 2*followUp)
	}
}

func TestNodeWithoutAStateIsPolledWhileItAnswers(t *testing.T) {
	s := newMonitorSim(t, SubscriberOptions{})
	s.answers = true
	s.events(ev("A", 1, 0, justRecorded))
	s.heads(0, 7, 1, false)

	first := s.during(followUp + 1)
	if len(first) != firstPolls {
		t.Fatalf("got %+v", first)
	}
	for _, m := range first {
		if m.topic.Kind != record.DirectSyncTopic || !m.Announce {
			t.Errorf("while its state may only be late, the fold sends %+v", m)
		}
	}

	s.tick(10 * 60)
	got := s.during(60)
	if len(got) != 1 || got[0].topic.Kind != record.DirectSyncTopic || got[0].Announce || got[0].Confirmed[0].Seqs[idlePart] != 7 {
		t.Errorf("in one minute: %+v", got)
	}

	s.answers = false
	if got := s.during(20 * 60); len(got) != unannouncedPolls {
		t.Errorf("%d polls after it has stopped answering", len(got))
	}
	s.expect("")
}

// The node must know the fold before it ships, and must learn that a fold no longer consumes its tenants.
func TestNodeWithoutRunsInTheScopeGetsOnlyTheFirstPolls(t *testing.T) {
	s := newMonitorSim(t, SubscriberOptions{Tenant: "acme"})
	s.announce("n1", 5, func(b *control.Birth) { b.Tenants = []string{"other"} })
	got := s.during(10 * 60)
	if len(got) != firstPolls || got[0].Consumes.Tenant != "acme" {
		t.Fatalf("got %+v", got)
	}

	s.announce("n1", 5)
	if got := s.during(1); len(got) != 1 {
		t.Errorf("after its first run in the tenant: %+v", got)
	}
}

func TestRetiredNodeIsNeitherPolledNorSilentUntilItReturns(t *testing.T) {
	s := newMonitorSim(t, SubscriberOptions{})
	s.announce("n1", 5)
	s.tick(silentAfter + checkInterval)
	s.expect(isSilent)

	s.exec("INSERT INTO retired (node, at_us) SELECT id, 0 FROM node")
	s.tick(2 * checkInterval)
	if got := s.during(2 * 60); len(got) > 0 {
		t.Errorf("got %+v", got)
	}
	s.expect("")

	s.exec("DELETE FROM retired")
	if got := s.during(checkInterval + 1); len(got) == 0 || got[0].Probe == nil {
		t.Errorf("after its return: %+v", got)
	}
}

func TestPollsStateARoundThatExceedsAMinute(t *testing.T) {
	for name, c := range map[string]struct {
		o    SubscriberOptions
		want int64
	}{
		"interval": {SubscriberOptions{AskEvery: 10 * time.Minute}, 600},
		"rate":     {SubscriberOptions{Broker: mqtt.Options{Limits: mqtt.Limits{Rate: 2}}}, 150},
	} {
		t.Run(name, func(t *testing.T) {
			s := newMonitorSim(t, c.o)
			s.announceFleet(300)
			if got := s.during(1)[0].Round; got != c.want {
				t.Errorf("the round is %d s, want %d", got, c.want)
			}
		})
	}
}

func TestFoldThatIsBehindDoesNotRepeatItsProbes(t *testing.T) {
	s := newMonitorSim(t, SubscriberOptions{})
	s.announce("n1", 5)
	for range 50 {
		s.m.observe(make([]Arrived, maxBatch), Result{})
		s.tick(1)
	}
	if s.probes() != 1 {
		t.Errorf("%d probes in 50 s", s.probes())
	}
}

func TestSharedCheckGoesToALargeFleetOnlyForANodeWithoutAState(t *testing.T) {
	s := newMonitorSim(t, SubscriberOptions{})
	checks := func(early bool) (topics []string) {
		sender := syncSender{s.m.s, func(topic string, _ []byte) error {
			topics = append(topics, topic)
			return nil
		}}
		if err := sender.checkUnannounced(t.Context(), early); err != nil {
			t.Fatal(err)
		}
		return topics
	}
	want := []string{record.Topics{}.Sync("acme", 0)}

	s.announceFleet(smallFleet)
	if got := checks(true); !slices.Equal(got, want) {
		t.Errorf("in a small fleet: %v", got)
	}

	s.announceFleet(smallFleet + 1)
	if got := checks(false); len(got) > 0 {
		t.Errorf("in a large fleet: %v", got)
	}

	s.heads(0, 1, 1, false)
	if early, later := checks(true), checks(false); len(early) > 0 || !slices.Equal(later, want) {
		t.Errorf("with a node without a state: %v, and later %v", early, later)
	}
}

func TestRangesGoToTheirNodesTopic(t *testing.T) {
	s := newMonitorSim(t, SubscriberOptions{})
	s.announce("new", 1)

	got := map[string][]string{}
	sender := syncSender{s.m.s, func(topic string, payload []byte) error {
		m, err := control.ParseSync(payload)
		for _, g := range m.Ranges {
			key := fmt.Sprint(topic, " ", m.Part)
			got[key] = append(got[key], g.Node)
		}
		return err
	}}

	var ranges []control.Range
	for _, node := range []string{"new", "unknown"} {
		ranges = append(ranges, control.Range{Node: node, Run: "r1", Branch: ulid("A"), From: 1, To: 1})
	}
	if err := sender.requestRanges(partition{"acme", 3}, ranges); err != nil {
		t.Fatal(err)
	}

	const want = "map[postrider/v1/acme/sync/to-new 3:[new] postrider/v1/acme/sync/to-unknown 3:[unknown]]"
	if fmt.Sprint(got) != want {
		t.Errorf("got %v", got)
	}
}
