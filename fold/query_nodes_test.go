package fold

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/sqlite"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// presenceSim drives a presenceRecorder without a broker.
type presenceSim struct {
	t        *testing.T
	f        *Fold
	lock     *sqlite.Lock
	recorder *presenceRecorder
}

func newPresenceSim(t *testing.T) *presenceSim {
	t.Parallel()
	f := openNew(t, Options{})
	lock, err := sqlite.TakeLock(f.store.Path()+".fold", "test")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = lock.Release() })
	s := &presenceSim{t: t, f: f, lock: lock}
	s.restart()
	s.recorder.setConnected(true)
	return s
}

func (s *presenceSim) restart() { s.recorder = &presenceRecorder{fold: s.f, scope: fullScope} }

func (s *presenceSim) receive(second int64, batch ...Arrived) {
	applyMessages(s.t, s.f, batch...)
	s.recorder.observe(batch, second*1e6)
}

// tick returns the number of transactions that n ticks commit.
func (s *presenceSim) tick(n int) int64 {
	s.t.Helper()
	var before, after int64
	err := s.f.store.Get(s.t.Context(), "SELECT commit_seq FROM meta", nil, &before)
	for ; n > 0 && err == nil; n-- {
		err = s.recorder.flush(s.t.Context(), false)
	}
	if err == nil {
		err = s.f.store.Get(s.t.Context(), "SELECT commit_seq FROM meta", nil, &after)
	}
	if err != nil {
		s.t.Fatal(err)
	}
	return after - before
}

// expect compares node n1, after some ticks, with "status/announced seen=SECOND delay=DURATION unconfirmed=N".
func (s *presenceSim) expect(ticks int, want string) {
	s.t.Helper()
	s.tick(ticks)
	n := firstNode(s.t, s.f)
	if got := fmt.Sprintf("%s/%s seen=%d delay=%v unconfirmed=%d", n.Status, n.Announced, max(n.LastSeen.Unix(), 0), n.Delay, n.Unconfirmed); got != want {
		s.t.Errorf("got  %s\nwant %s", got, want)
	}
}

func firstNode(t *testing.T, f *Fold) NodeInfo {
	t.Helper()
	nodes, _, err := f.Nodes(t.Context(), "", 1)
	if err != nil {
		t.Fatal(err)
	}
	return append(nodes, NodeInfo{})[0]
}

func stateOf(db string, online bool, shipSeq int64) Arrived {
	return birthMessage(control.Birth{Node: "n1", DB: db, Epoch: 1, Online: online, ShipSeq: shipSeq})
}

func asRetained(a Arrived) Arrived {
	a.retained = true
	return a
}

func committedAt(second, lsn int64) Arrived {
	return Arrived{Record: ev("A", lsn, lsn-1, recordedAt(second*1e6))}
}

func TestOnlyLiveMessagesCountAsSeen(t *testing.T) {
	s := newPresenceSim(t)
	s.receive(10, asRetained(stateOf("", true, 0)))
	s.expect(1, "online/online seen=0 delay=<nil> unconfirmed=0")
	s.receive(20, committedAt(15, 1))
	s.expect(presenceInterval, "online/online seen=15 delay=5s unconfirmed=0")
	s.receive(30, stateOf("", true, 0))
	s.expect(presenceInterval, "online/online seen=30 delay=5s unconfirmed=0")
	s.receive(40, committedAt(100, 2)) // the node's clock is ahead
	s.expect(presenceInterval, "online/online seen=40 delay=-1m0s unconfirmed=0")
	s.receive(50, committedAt(100, 2), asRetained(stateOf("", true, 0)))
	if n := s.tick(2 * presenceInterval); n != 0 {
		t.Errorf("redeliveries caused %d writes", n)
	}
	s.receive(60, stateOf("", false, 0))
	s.expect(1, "offline/offline seen=40 delay=-1m0s unconfirmed=0")
}

func TestStatusIsUnknownUnlessTheFoldIsListening(t *testing.T) {
	s := newPresenceSim(t)
	const rest = "/online seen=10 delay=<nil> unconfirmed=0"
	s.receive(10, stateOf(monitoredDB, true, 0))
	s.expect(1, "online"+rest)
	s.recorder.setConnected(false)
	s.expect(1, "unknown"+rest)
	for _, interrupt := range []func(){func() {}, s.restart} {
		interrupt()
		s.recorder.setConnected(true)
		s.expect(1, "unknown"+rest) // the node may have gone in the meantime
		s.receive(20, asRetained(stateOf(monitoredDB, true, 0)))
		s.expect(1, "online"+rest)
	}
	if err := s.f.storeAlarms(t.Context(), nil, alarmTable{{nodeTenant{"n1", "acme"}, silentAlarm}: {}}); err != nil {
		t.Fatal(err)
	}
	s.expect(0, "silent"+rest)
	if err := s.lock.Release(); err != nil { // as if the fold were killed
		t.Fatal(err)
	}
	s.expect(0, "unknown"+rest)
}

func TestShipmentsAreUnconfirmedUntilHeadsCoverThem(t *testing.T) {
	s := newPresenceSim(t)
	s.receive(10, stateOf(monitoredDB, true, 7))
	s.expect(1, "online/online seen=10 delay=<nil> unconfirmed=7")
	s.receive(20, headsMessage("r1", control.Heads{Node: "n1", DB: monitoredDB, Epoch: 1, After: 2, Seq: 5}), stateOf("0123456789ab", false, 99))
	s.expect(presenceInterval, "online/online seen=20 delay=<nil> unconfirmed=2")
	s.restart()
	s.recorder.setConnected(true)
	s.receive(30, asRetained(stateOf(monitoredDB, false, 1))) // a will has the number from the start of its session
	s.expect(1, "offline/offline seen=20 delay=<nil> unconfirmed=2")
	s.receive(40, stateOf("0123456789ab", true, 1))
	s.expect(1, "online/online seen=40 delay=<nil> unconfirmed=1")
	s.receive(50, Arrive(record.Topics{}, record.Topics{}.NodeState("n1"), nil))
	s.expect(1, "unknown/ seen=40 delay=<nil> unconfirmed=1")
}

func TestPresenceOfABusyNodeIsThrottled(t *testing.T) {
	s := newPresenceSim(t)
	var writes int64
	for lsn := int64(1); lsn <= 2*presenceInterval; lsn++ {
		s.receive(lsn, committedAt(lsn, lsn))
		writes += s.tick(1)
	}
	if writes != 2 {
		t.Errorf("%d writes in two intervals", writes)
	}
	s.expect(1, "unknown/ seen=30 delay=0s unconfirmed=0")
	if n := s.tick(10 * presenceInterval); n != 0 {
		t.Errorf("an idle fold wrote %d times", n)
	}
}

func TestSubscriberRecordsPresence(t *testing.T) {
	s, broker := newPresenceSim(t), mqtttest.StartBroker(t)
	node, err := mqtt.Dial(t.Context(), clientOptions(broker.URL(), "n1"))
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	announce := func() {
		birth := control.Birth{Node: "n1", Instance: "i", Epoch: 1, Online: true}
		testkit.Receive(t, "the PUBACK", node.Publish(record.Topics{}.NodeState("n1"), true, birth.Append(nil)).Done())
	}
	announce()
	o := subscriberOptions(broker.URL())
	o.CheckEvery = 5 * time.Millisecond
	stop := subscribe(t, s.f, o)
	testkit.Eventually(t, "the node is online", func() bool { return firstNode(t, s.f).Status == "online" })
	s.expect(0, "online/online seen=0 delay=<nil> unconfirmed=0")
	announce()
	testkit.Eventually(t, "the node was seen", func() bool { return !firstNode(t, s.f).LastSeen.IsZero() })
	stop()
	if n := firstNode(t, s.f); n.Status != "unknown" {
		t.Errorf("after the subscriber has stopped: %+v", n)
	}
}

func TestSearchFindsNodesAsPeopleTypeThem(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	for _, name := range []string{"Plant-7-oven", "plant-70-pump", "plant_7", "plantX7"} {
		applyMessages(t, f, birthMessage(control.Birth{Node: name, Epoch: 1}))
	}

	for search, want := range map[string]string{
		"PLANT-7":         "Plant-7-oven plant-70-pump",
		" oven\tplant ":   "Plant-7-oven",
		"“plant–70”":      "plant-70-pump",
		"t_7":             "plant_7",
		"%":               "",
		"'; DROP TABLE x": "",
	} {
		nodes, _, err := f.FindNodes(t.Context(), NodeFilter{Search: search}, "", 10)
		var names []string
		for _, n := range nodes {
			names = append(names, n.Node)
		}
		if got := strings.Join(names, " "); got != want || err != nil {
			t.Errorf("%q finds %q, %v; want %q", search, got, err, want)
		}
	}
}
