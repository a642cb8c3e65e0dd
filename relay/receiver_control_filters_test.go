package relay_test

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/relay"
)

const (
	syncWildcard  = "+/sync/+"
	stateWildcard = "nodes/+/state"
)

// filterFixture is a node behind a proxy that tracks the filters of its session, without their common prefix.
type filterFixture struct {
	*node
	broker string
	proxy  *mqtttest.Proxy
	log    testkit.Log
	inbox  fakeInbox

	mu      sync.Mutex
	session map[string]bool
	most    int                                 // filters that the session has had at once
	gaps    int                                 // UNSUBSCRIBEs that left the session without its sync requests
	acl     func(filter string) mqtttest.Action // nil allows all
}

func newFilterFixture(t *testing.T) *filterFixture {
	t.Helper()
	b := mqtttest.StartBroker(t)
	f := &filterFixture{node: newDatabase(t), broker: b.URL(), proxy: mqtttest.NewProxy(t, b.Addr()), session: map[string]bool{}}
	f.proxy.OnPacket(func(p mqtttest.Packet, up bool) mqtttest.Action {
		if up && (p.Type == mqtttest.Subscribe || p.Type == mqtttest.Unsubscribe) {
			return f.track(p)
		}
		return mqtttest.Pass
	})
	return f
}

func (f *filterFixture) track(p mqtttest.Packet) mqtttest.Action {
	f.mu.Lock()
	defer f.mu.Unlock()

	filters := p.Filters()
	for i := range filters {
		filters[i] = strings.TrimPrefix(filters[i], "postrider/v1/")
		if f.acl != nil && p.Type == mqtttest.Subscribe && f.acl(filters[i]) != mqtttest.Pass {
			return f.acl(filters[i])
		}
	}

	reachable := func() bool { return f.session[syncWildcard] || f.session["+/sync/to-n1"] && f.session["+/sync/15"] }
	before := reachable()
	for _, filter := range filters {
		if f.session[filter] = true; p.Type == mqtttest.Unsubscribe {
			delete(f.session, filter)
		}
	}
	if f.most = max(f.most, len(f.session)); before && !reachable() {
		f.gaps++
	}
	return mqtttest.Pass
}

// start runs a receiver with a number of --subscribe rules.
func (f *filterFixture) start(rules int) (v *relay.Receiver, stop func()) {
	var list []string
	for i := range rules {
		list = append(list, fmt.Sprintf("sensor%d=counter", i))
	}
	v = f.receiver(f.proxy.URL(), newIngress(f.t, list...), f.inbox.receive, relay.ReceiverOptions{Logger: f.log.Logger()})
	return v, f.startReceiver(f.broker, v)
}

// await waits until the session has exactly these control filters.
func (f *filterFixture) await(filters ...[]string) {
	f.t.Helper()
	want := slices.Sorted(slices.Values(slices.Concat(filters...)))
	var got []string
	defer func() {
		if f.t.Failed() {
			f.t.Logf("the session has %q\n%s", got, &f.log)
		}
	}()

	testkit.Eventually(f.t, fmt.Sprint("the filters ", want), func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		got = slices.DeleteFunc(slices.Sorted(maps.Keys(f.session)), func(s string) bool {
			return !strings.Contains(s, "/sync/") && !strings.HasSuffix(s, "/state")
		})
		return slices.Equal(got, want)
	})

	f.mu.Lock()
	defer f.mu.Unlock()
	if f.most > 50 {
		f.t.Errorf("the session had %d filters", f.most)
	}
}

// route replaces the node's routes, and returns the filters for the states of their nodes and of the node itself.
func (f *filterFixture) route(prefix string, n int) (states []string) {
	f.write("DELETE FROM route")
	for i := range n {
		f.write("INSERT INTO route (agent, node, best_effort) VALUES (?1, ?1, 0)", fmt.Sprint(prefix, i))
		states = append(states, fmt.Sprintf("nodes/%s%d/state", prefix, i))
	}
	return append(states, "nodes/n1/state")
}

func exactSyncFilters() []string {
	filters := []string{"+/sync/to-n1"}
	for part := range record.Partitions {
		filters = append(filters, fmt.Sprint("+/sync/", part))
	}
	return filters
}

// subscribeEarlier leaves filters in the session, and in the database's record of it, as an earlier process would.
func (f *filterFixture) subscribeEarlier(filters ...string) {
	f.t.Helper()
	conn, err := mqtt.Subscribe(f.t.Context(), relay.MQTTOptions(f.proxy.URL(), "inputs-of-n1"), mqtt.Subscription{Filters: filters})
	testkit.Must(f.t, err)
	conn.Close()
	_, _, err = f.box.Subscribing(f.t.Context(), f.proxy.Addr(), filters)
	testkit.Must(f.t, err)
}

func TestExactFiltersReplaceTheWildcardsWithoutAGap(t *testing.T) {
	t.Parallel()
	f, topics := newFilterFixture(t), record.Topics{}
	f.subscribeEarlier(topics.SyncFilter(""), topics.NodeStateFilter())

	states := f.route("hq", 2)
	f.start(0)
	f.await(exactSyncFilters(), states)
	if f.gaps > 0 {
		t.Error("the wildcard was removed before the exact filters were subscribed")
	}
}

// Without the filter, the broker would drop what a program still publishes to the legacy inbox.
func TestLegacyInboxStaysInTheSession(t *testing.T) {
	t.Parallel()
	f := newFilterFixture(t)
	f.subscribeEarlier(record.Topics{}.LegacyInboxFilter(nodeName), "stale")
	f.route("hq", 26) // the legacy filters leave room for 25
	f.start(0)
	f.await(exactSyncFilters(), []string{stateWildcard})
	testkit.Eventually(t, "the stale filter is removed", func() bool { return f.log.Count("removed subscriptions") == 1 })

	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.session["+/nodes/n1/inbox"] || f.session["stale"] {
		t.Errorf("the session has %v", f.session)
	}
}

// A script may start a fold or a peer as soon as the node is ready, and their first requests must not be lost.
func TestReceiverIsDegradedUntilAllSubscriptionsAreAnswered(t *testing.T) {
	t.Parallel()
	for _, unanswered := range []string{"nodes/n1/receipts/+", "+/sync/to-n1", "nodes/n1/state"} {
		t.Run(unanswered, func(t *testing.T) {
			t.Parallel()
			f := newFilterFixture(t)
			var withhold atomic.Bool
			var withheld atomic.Int64
			f.acl = func(filter string) mqtttest.Action {
				if filter == unanswered && withhold.Load() {
					withheld.Add(1)
					return mqtttest.Drop
				}
				return mqtttest.Pass
			}
			v, _ := f.start(0)
			f.await(exactSyncFilters(), []string{"nodes/n1/state"})
			awaitHealthy(t, v)

			withhold.Store(true)
			f.proxy.Cut()
			testkit.Eventually(t, "the next connection subscribes", func() bool { return withheld.Load() > 0 })
			newPublisher(t, f.broker)(nodeTopic, orderEvent(1))
			f.inbox.await(t, "1")
			if trouble, err := v.Health(); trouble != "not subscribed to all topics yet" || err != nil {
				t.Errorf("Health = %q, %v", trouble, err)
			}
		})
	}
}

// The filters of one process must neither stay in the session nor take the room of those of the next.
func TestSessionStaysWithinFiftySubscriptions(t *testing.T) {
	t.Parallel()
	f := newFilterFixture(t)
	for _, c := range []struct {
		peers              string
		routes, rules      int
		allSync, allStates bool
	}{
		{peers: "a", routes: 27},
		{peers: "b", routes: 27},
		{peers: "b", routes: 28, allStates: true},
		{peers: "c", routes: 27},
		{peers: "c", routes: 1, rules: 28, allSync: true},
		{},
	} {
		requests, states := exactSyncFilters(), f.route(c.peers, c.routes)
		if c.allSync {
			requests = []string{syncWildcard}
		}
		if c.allStates {
			states = []string{stateWildcard}
		}

		_, stop := f.start(c.rules)
		f.await(requests, states)
		stop()
	}
	if f.log.Count("would exceed the limit of 50") < 2 {
		t.Errorf("log:\n%s", &f.log)
	}
}

func TestWildcardsReplaceRefusedFilters(t *testing.T) {
	t.Parallel()
	exact := func(filter string) bool {
		return filter != syncWildcard && strings.Contains(filter, "/sync/") || filter == "nodes/n1/state"
	}
	for name, refusal := range map[string]mqtttest.Action{"refusal": mqtttest.DenyFilters, "disconnect": mqtttest.CutBefore} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFilterFixture(t)
			f.acl = func(filter string) mqtttest.Action {
				if exact(filter) {
					return refusal
				}
				return mqtttest.Pass
			}

			v, _ := f.start(0)
			f.await([]string{syncWildcard, stateWildcard})
			awaitHealthy(t, v)
			newPublisher(t, f.broker)(nodeTopic, orderEvent(1))
			f.inbox.await(t, "1")
			if f.log.Count("grows with the fleet") != 2 || f.proxy.Counts().Subscribes != f.proxy.Counts().Connects {
				t.Errorf("%d SUBSCRIBEs for inputs; log:\n%s", f.proxy.Counts().Subscribes, &f.log)
			}
		})
	}
}

// An outage closes two connections at the wrong moment, and the ACL allows only the exact filters.
func TestExactFiltersReturnIfTheWildcardsAreNoBetter(t *testing.T) {
	t.Parallel()
	f := newFilterFixture(t)
	recovered := false
	f.acl = func(filter string) mqtttest.Action {
		recovered = recovered || filter == syncWildcard
		if filter == syncWildcard || filter == "+/sync/to-n1" && !recovered {
			return mqtttest.CutBefore
		}
		return mqtttest.Pass
	}
	f.start(0)
	f.await(exactSyncFilters(), []string{"nodes/n1/state"})
}

func TestNodeReceivesOnlyItsOwnControlTraffic(t *testing.T) {
	t.Parallel()
	b, topics := mqtttest.StartBroker(t), record.Topics{}
	openPeer(t, "hq", filepath.Join(t.TempDir(), "hq.db"), b.URL(), billing)
	edge := openPeer(t, "edge", filepath.Join(t.TempDir(), "edge.db"), b.URL(), orders)
	var received testkit.Log
	edge.proxy.OnPacket(func(p mqtttest.Packet, up bool) mqtttest.Action {
		if !up && p.Type == mqtttest.Publish {
			fmt.Fprintln(&received, p.Topic())
		}
		return mqtttest.Pass
	})

	edge.order("billing", 1) // no route names hq
	edge.awaitReceipts()
	testkit.Eventually(t, "the receiver's state", func() bool { return received.Count(topics.NodeState("hq")) > 0 })

	publish, poll := newPublisher(t, b.URL()), string((&control.Sync{Fold: "wall", Check: 1}).Append(nil))
	publish(topics.NodeState("other"), string((&control.Birth{Node: "other", Instance: "i", Epoch: 1}).Append(nil)))
	publish(topics.DirectSync("default", "other"), poll)
	publish(topics.DirectSync("default", "edge"), poll)
	testkit.Eventually(t, "the node's poll", func() bool { return received.Count("sync/to-edge") > 0 })
	if received.Count("other") > 0 {
		t.Errorf("the node received:\n%s", &received)
	}
}

func TestRestartedSenderFindsTheRestoreOfItsReceiver(t *testing.T) {
	t.Parallel()
	broker, dir := mqtttest.StartBroker(t).URL(), t.TempDir()
	edgePath, hqPath := filepath.Join(dir, "edge.db"), filepath.Join(dir, "hq.db")
	hq, edge := openPeer(t, "hq", hqPath, broker, billing), openPeer(t, "edge", edgePath, broker, orders)
	saved := backup(t, hq.node)
	edge.order("billing", 3)
	edge.awaitReceipts()
	for _, p := range []*peer{edge, hq} {
		p.stopRelay()
		p.shutdown()
	}

	restore(t, saved, hqPath)
	hq = openPeer(t, "hq", hqPath, broker, billing)
	awaitHealthy(t, hq.relay.Load())
	openPeer(t, "edge", edgePath, broker, orders)
	hq.awaitCount(3, "SELECT count(*) FROM inbox")
}
