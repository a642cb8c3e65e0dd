package relay_test

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/agent"
	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/relay"
)

// namesake is one of several databases with the same node name. Its connections are wired as in package node.
type namesake struct {
	*node
	clientID string
	inbox    fakeInbox
	log      testkit.Log
	r        *relay.Relay
	v        *relay.Receiver
	stop     func()
}

// newNamesake returns a database with pending records. firstEpoch stands for its clock.
func newNamesake(t *testing.T, clientID string, firstEpoch int64) *namesake {
	t.Helper()
	n := &namesake{node: newNodeWithBacklog(t), clientID: clientID}
	n.write("UPDATE meta SET first_epoch = ?", firstEpoch)
	return n
}

func (n *namesake) start(broker string) {
	topics := record.Topics{Root: root}
	look := relay.MQTTOptions(broker, n.clientID+"-look")
	look.Prompt = false
	birth := relay.NewBirth(n.box, topics, look, n.identity(), nil, n.log.Logger())
	n.v = relay.NewReceiver(n.box, newIngress(n.t), relay.MQTTOptions(broker, n.clientID+"-in"), n.inbox.receive,
		relay.ReceiverOptions{Birth: birth, BackoffMax: 50 * time.Millisecond, Grace: testkit.Timeout, Logger: n.log.Logger()})
	n.r = relay.New(n.box, topics, func(ctx context.Context) (relay.Conn, error) {
		o := relay.MQTTOptions(broker, n.clientID)
		o.Will, o.KeepSession = birth.Will(), birth.KeepSession()
		c, err := mqtt.Dial(ctx, o)
		if err != nil {
			return nil, err
		}
		return c, nil
	}, relay.Options{Birth: birth, Receiver: n.v, BackoffMax: 300 * time.Millisecond, AckTimeout: testkit.Timeout, Grace: testkit.Timeout, Logger: n.log.Logger()})
	n.stop = n.runRelay(n.r)
}

func (n *namesake) awaitActive() {
	n.t.Helper()
	n.awaitShipped()
	awaitHealthy(n.t, n.r)
	awaitHealthy(n.t, n.v)
}

const nameInUse = "another database is online under this node's name"

func (n *namesake) waits() bool {
	relayTrouble, _ := n.r.Health()
	inboundTrouble, _ := n.v.Health()
	return strings.Contains(relayTrouble, nameInUse) && strings.Contains(inboundTrouble, nameInUse)
}

func (n *namesake) awaitWaiting() {
	n.t.Helper()
	testkit.Eventually(n.t, "the database waits for the name, and logs why", func() bool { return n.waits() && n.log.Count(nameInUse) > 0 })
}

// awaitInput waits for an input. A takeover may cause duplicates, which the real inbox discards.
func (n *namesake) awaitInput(want ...string) {
	n.t.Helper()
	testkit.Eventually(n.t, "input "+want[len(want)-1], func() bool { return slices.Contains(n.inbox.all(), want[len(want)-1]) })
	if got := slices.Compact(n.inbox.all()); !slices.Equal(got, want) {
		n.t.Errorf("%s has the inputs %v, want %v", n.clientID, got, want)
	}
}

// awaitOwnsState waits until the broker retains this database's online state.
func (n *namesake) awaitOwnsState(broker string) {
	n.t.Helper()
	w := restoreFixture{t: n.t, broker: broker}
	testkit.Eventually(n.t, "the state is retained", func() bool { b := w.retainedState(); return b.Online && b.Instance == n.identity().Instance })
}

// restricted returns a proxy that disconnects clients which use retained messages or wills.
func restricted(t *testing.T, broker string, noRetain, noWill bool) *mqtttest.Proxy {
	t.Helper()
	p := mqtttest.NewProxy(t, strings.TrimPrefix(broker, "tcp://"))
	p.OnPacket(func(packet mqtttest.Packet, up bool) mqtttest.Action {
		will, retained := false, up && packet.Retain() && packet.Type == mqtttest.Publish
		if packet.Type == mqtttest.Connect {
			_, rest, _ := strings.Cut(string(packet.Raw), "MQTT\x04")
			will, retained = rest[0]&0x04 != 0, rest[0]&0x20 != 0
		}
		if noRetain && retained || noWill && will {
			return mqtttest.CutBefore
		}
		return mqtttest.Pass
	})
	return p
}

// A second database waits while the first is online, takes over when it stops, and yields when it returns. The second one's
// clock is behind, so that it would look older.
func TestSecondDatabaseUnderOneName(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		secondID string
		bare     bool
	}{"own client IDs": {"second", false}, "one client ID": {"first", false}, "no retained messages or wills": {"second", true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			direct := mqtttest.StartBroker(t).URL()
			proxy, send := restricted(t, direct, c.bare, c.bare), newPublisher(t, direct)
			broker := proxy.URL()
			// With one client ID, an input that a database has not acknowledged when it stops would go to the other.
			publish := func(topic, payload string) {
				t.Helper()
				before := proxy.Counts().ClientPubacks
				send(topic, payload)
				proxy.Await("the input is acknowledged", func(c mqtttest.Counts) bool { return c.ClientPubacks > before })
			}
			first, second := newNamesake(t, "first", 1000), newNamesake(t, c.secondID, 10)
			first.start(broker)
			first.awaitActive()
			second.start(broker)
			second.awaitWaiting()
			publish(nodeTopic, orderEvent(1))
			first.awaitInput("1")
			second.feed(someRuns(1, 1), 1, "go")
			second.awaitStatus(someRuns(1, 1), "idle")
			if s := second.stats(); s.Shipped != 0 || first.log.Count("session ended") != 0 {
				t.Errorf("the second database has shipped, or disturbed the first: %+v\n%s", s, &first.log)
			}
			if !c.bare {
				first.awaitOwnsState(direct)
			}

			first.stop()
			second.awaitActive()
			publish(nodeTopic, orderEvent(2))
			second.awaitInput("2")

			first.start(broker)
			second.awaitWaiting()
			first.awaitActive()
			publish(nodeTopic, orderEvent(3))
			testkit.Eventually(t, "the first database has the input", func() bool { return slices.Contains(first.inbox.all(), "3") })
			if !c.bare {
				first.awaitOwnsState(direct)
			}

			first.stop()
			second.awaitActive()
			publish(nodeTopic, orderEvent(4))
			second.awaitInput("2", "4")
		})
	}
}

// The broker queues inputs for the newer database while it is stopped and the older one takes them.
func TestInputsThatTheOlderDatabaseTookAreNotTakenAgain(t *testing.T) {
	t.Parallel()
	broker := mqtttest.StartBroker(t).URL()
	publish, older, newer := newPublisher(t, broker), newNamesake(t, "older", 10), newNamesake(t, "newer", 20)
	for _, n := range []*namesake{older, newer} {
		n.start(broker)
		n.awaitActive()
		n.stop()
	}
	publish(nodeTopic, orderEvent(1))
	older.start(broker)
	older.awaitInput("1")
	older.awaitOwnsState(broker)
	older.stop()
	newer.start(broker)
	newer.awaitActive()
	publish(nodeTopic, orderEvent(2))
	newer.awaitInput("2")
}

// A session that both databases use holds only inputs that neither has taken.
func TestSharedSessionIsNotDiscarded(t *testing.T) {
	t.Parallel()
	broker := mqtttest.StartBroker(t).URL()
	older, newer := newNamesake(t, "gw", 10), newNamesake(t, "gw", 20)
	for _, n := range []*namesake{older, newer, older} {
		n.start(broker)
		n.awaitActive()
		n.stop()
	}
	publish := newPublisher(t, broker)
	publish(nodeTopic, orderEvent(1))
	newer.start(broker)
	newer.awaitActive()
	publish(nodeTopic, orderEvent(2))
	newer.awaitInput("1", "2")
}

func TestTwoDatabasesStartAtOnce(t *testing.T) {
	t.Parallel()
	broker := mqtttest.StartBroker(t).URL()
	a, b := newNamesake(t, "a", 10), newNamesake(t, "b", 10)
	a.start(broker)
	b.start(broker)
	testkit.Eventually(t, "one database waits and the other has shipped", func() bool {
		a, b = b, a
		return b.waits() && !a.waits() && a.stats().Pending == 0
	})
	a.awaitActive()
	a.awaitOwnsState(broker)
	newPublisher(t, broker)(nodeTopic, orderEvent(1))
	a.awaitInput("1")
	if got := b.inbox.all(); len(got) > 0 || !b.waits() {
		t.Errorf("the other database does not wait; its inputs: %v", got)
	}
}

// The state of a dead database does not block its replacement, and neither does its will replace the replacement's state.
func TestStaleStateOfAnotherDatabase(t *testing.T) {
	t.Parallel()
	broker := mqtttest.StartBroker(t).URL()
	c, err := mqtt.Dial(t.Context(), relay.MQTTOptions(broker, "dead"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	retain := func(online bool) {
		dead := control.Birth{Node: nodeName, DB: record.DatabaseID("dead"), Instance: "dead", Epoch: 1 << 40, FirstEpoch: 1, ShipSeq: 5, Online: online}
		c.Publish(record.Topics{}.NodeState(nodeName), true, dead.Append(nil))
		testkit.Receive(t, "a PUBACK", c.Publish("barrier", false, nil).Done())
	}
	retain(true)
	n := newNamesake(t, "new", 10)
	n.start(broker)
	n.awaitActive()
	retain(false)
	n.awaitOwnsState(broker)
}

// The will of a killed node has the ship sequence from the start of its session, so only the progress topic reveals a rollback
// to a snapshot from that session. The rollback then stays detected at a broker that knows nothing of it.
func TestRollbackStaysDetectedUntilRestore(t *testing.T) {
	t.Parallel()
	w := newRestoreFixture(t)
	direct, p := w.broker, mqtttest.NewProxy(t, strings.TrimPrefix(w.broker, "tcp://"))
	n := w.open(filepath.Join(t.TempDir(), "node.db"))
	w.broker = p.URL()
	_, stop := w.startRelay(n)
	w.broker = direct
	w.steps(n, 3, "old")
	n.awaitShipped()
	snapshot, id := backup(t, n), n.identity()
	w.steps(n, 3, "lost")
	n.awaitShipped()
	testkit.Eventually(t, "the progress is retained", func() bool {
		r := w.readPresence()
		return r.Progress != nil && r.Progress.ShipSeq == n.count("SELECT max(seq) FROM ship_log")
	})
	p.Refuse(true)
	p.Cut()
	testkit.Eventually(t, "the broker retains the will", func() bool { return !w.retainedState().Online })
	stop()

	for _, w.broker = range []string{direct, mqtttest.StartBroker(t).URL()} {
		n = w.open(snapshot)
		r, stop := w.startRelayAs(n, id)
		w.checkRefusesToShip(n, r)
		stop()
		if n.identity().Older == "" {
			t.Error("doctor would not see the evidence")
		}
		n.shutdown()
	}
	restore(t, snapshot, snapshot)
	w.ship(w.open(snapshot))
}

func TestBrokerWithoutRetainedMessagesOrWills(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ noRetain, noWill bool }{{true, false}, {false, true}, {true, true}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			t.Parallel()
			n := newNamesake(t, "n", 10)
			n.submit("mixed", "go", "null", runKey{"default", "retains"})
			n.awaitStatus([]runKey{{"default", "retains"}}, "idle")
			n.start(restricted(t, mqtttest.StartBroker(t).URL(), c.noRetain, c.noWill).URL())
			n.awaitActive()
			if dead := n.stats().Dead; dead != 0 || (n.log.Count("refuses retained") == 1) != c.noRetain || (n.log.Count("refuses wills") == 1) != c.noWill {
				t.Errorf("%d dead letters:\n%s", dead, &n.log)
			}
		})
	}
}

// A connection that fails once is no reason to give up the will.
func TestOneFailedConnectionKeepsTheWill(t *testing.T) {
	t.Parallel()
	p, n, cut := mqtttest.NewProxy(t, mqtttest.StartBroker(t).Addr()), newNamesake(t, "n", 10), false
	p.OnPacket(func(packet mqtttest.Packet, _ bool) mqtttest.Action {
		if packet.Type == mqtttest.Connect && strings.Contains(string(packet.Raw), "/state") && !cut {
			cut = true
			return mqtttest.CutBefore
		}
		return mqtttest.Pass
	})
	n.start(p.URL())
	n.awaitActive()
	if n.log.Count("refuses") > 0 {
		t.Error(&n.log)
	}
}

// withoutRetained returns the address of a broker that sends no retained messages.
func withoutRetained(t *testing.T, broker string) string {
	t.Helper()
	p := mqtttest.NewProxy(t, strings.TrimPrefix(broker, "tcp://"))
	p.OnPacket(func(packet mqtttest.Packet, up bool) mqtttest.Action {
		if !up && packet.Type == mqtttest.Publish && packet.Retain() {
			return mqtttest.Drop
		}
		return mqtttest.Pass
	})
	return p.URL()
}

// A sender that was offline during a restore repeats its commands, even if the broker does not send it the retained state. A new
// database that used the receiver's name in between gets none of them.
func TestSenderAsksForTheStateOfItsReceiver(t *testing.T) {
	t.Parallel()
	broker, dir := withoutRetained(t, mqtttest.StartBroker(t).URL()), t.TempDir()
	open := func(name, file string, agents map[string]agent.Agent) *peer {
		return openPeer(t, name, filepath.Join(dir, file), broker, agents)
	}
	hq, edge := open("hq", "hq.db", billing), open("edge", "edge.db", orders)
	hq.submit("billing", "go", "null", runKey{"default", "own"}) // a tenant that appeared after the restore would cause another birth
	hq.awaitStatus([]runKey{{"default", "own"}}, "idle")
	saved := backup(t, hq.node)
	edge.order("billing", 3)
	edge.awaitReceipts()
	// awaitReceipts forces retries, and a retry can cross its receipt. None may still be in flight when the next database subscribes.
	edge.stopRelay()
	edge.shutdown()
	awaitClosed(edge.proxy)
	hq.stopRelay()
	hq.shutdown()
	edge = open("edge", "edge.db", orders)

	empty := openDatabase(t, filepath.Join(dir, "empty.db"), "hq", nil)
	empty.write("UPDATE meta SET epoch = epoch + 100")
	other := open("hq", "empty.db", billing)
	awaitHealthy(t, other.relay.Load()) // the birth precedes the next receipt
	edge.order("billing", 1)
	edge.awaitReceipts()
	if n := other.count("SELECT count(*) FROM inbox"); n != 1 {
		t.Errorf("the new database got %d commands, want 1", n)
	}
	other.stopRelay()
	edge.stopRelay()
	edge.shutdown()

	restore(t, saved, filepath.Join(dir, "hq.db"))
	hq = open("hq", "hq.db", billing)
	awaitHealthy(t, hq.relay.Load()) // the sender misses the birth
	edge = open("edge", "edge.db", orders)
	edge.awaitCount(3, fmt.Sprint("SELECT count(*) FROM receipt WHERE epoch = ", hq.count("SELECT epoch FROM meta")))
}
