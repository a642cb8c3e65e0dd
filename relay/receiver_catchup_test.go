package relay_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/setup"
	"postrider/internal/sqlite"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/outbox"
	"postrider/relay"
)

func retain(t *testing.T, broker, topic, payload string) {
	t.Helper()
	c, err := mqtt.Dial(t.Context(), relay.MQTTOptions(broker, "retainer"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.Publish(topic, true, []byte(payload))
	testkit.Receive(t, "a PUBACK", c.Publish("barrier", false, nil).Done())
}

// household is a receiver that is restarted, behind a proxy and on a clock that only the test advances.
type household struct {
	*node
	broker   string
	proxy    *mqtttest.Proxy
	send     func(topic string, payloads ...string)
	retained map[string]bool
	maxAge   time.Duration
	halt     func()

	uptime   atomic.Int64
	failing  atomic.Bool
	failures atomic.Int64

	inputsMu sync.Mutex
	inputs   []ingress.Inbound
}

func newHousehold(t *testing.T) *household {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	h := &household{broker: b.URL(), proxy: mqtttest.NewProxy(t, b.Addr()), send: newPublisher(t, b.URL())}

	clocks := sqlite.Clocks{Boot: "one", Uptime: func() time.Duration { return time.Duration(h.uptime.Load()) }}
	store := testkit.OpenStore(t, filepath.Join(t.TempDir(), "node.db"), nodeName, sqlite.Options{Clocks: clocks})
	h.node = &node{t: t, ctx: t.Context(), store: store, box: outbox.New(store, nodeName)}
	return h
}

func (h *household) receive(_ context.Context, in []ingress.Inbound) ([]record.Outcome, error) {
	if h.failing.Load() {
		h.failures.Add(1)
		return nil, errors.New("the disk is full")
	}

	h.inputsMu.Lock()
	defer h.inputsMu.Unlock()
	h.inputs = append(h.inputs, in...)
	return slices.Repeat([]record.Outcome{record.Stored}, len(in)), nil
}

// boot starts a receiver, and waits until it has caught up or a commit has failed.
func (h *household) boot(rules ...string) {
	h.t.Helper()
	in := newIngress(h.t, append(rules, "end=end")...)
	in.RetainedTopics = h.retained

	h.write("DELETE FROM setup WHERE process = 'relay'")
	h.failures.Store(0)
	monitor := setup.NewMonitor(h.store, setup.Relay{Brokers: []setup.Broker{{Role: setup.Uplink}}}, slog.New(slog.DiscardHandler))
	v := h.receiver(h.proxy.URL(), in, h.receive, relay.ReceiverOptions{MaxAge: h.maxAge})
	h.halt = h.startRelay(h.broker, nil, relay.Options{Receiver: v, Monitor: monitor})

	testkit.Eventually(h.t, "the receiver has caught up", func() bool {
		b, _ := setup.ReadDevicesBroker(h.ctx, h.store)
		return b.CaughtUp && b.Receiving || h.failures.Load() > 0
	})
}

func (h *household) shutDown() {
	h.halt()
	awaitClosed(h.proxy)
}

// take returns the new inputs. The last one is a marker that it sends now.
func (h *household) take() (inputs []ingress.Inbound) {
	h.t.Helper()
	h.send("end", "")
	testkit.Eventually(h.t, "the marker arrives", func() bool {
		h.inputsMu.Lock()
		defer h.inputsMu.Unlock()
		inputs, h.inputs = append(inputs, h.inputs...), nil
		return len(inputs) > 0 && inputs[len(inputs)-1].Agent == "end"
	})
	return inputs
}

// expectAgents checks which agents have new inputs, in alphabetical order.
func (h *household) expectAgents(want string) {
	h.t.Helper()
	var agents []string
	inputs := h.take()
	for _, in := range inputs[:len(inputs)-1] {
		agents = append(agents, in.Agent)
	}
	if slices.Sort(agents); strings.Join(agents, " ") != want {
		h.t.Errorf("got inputs for %q, want %q", agents, want)
	}
}

func TestOnlyStatesGetRetainedMessages(t *testing.T) {
	h := newHousehold(t)
	h.retained = map[string]bool{"window": true, "bell": false}
	for _, topic := range []string{"hall/button", "window", "bell", agentTopic} {
		retain(t, h.broker, topic, "1")
	}
	rules := []string{"hall/button=door", "window=heating", "bell=chime"}

	h.boot(rules...)
	h.expectAgents("heating")
	h.shutDown()

	rules = append(rules, "hall/#=log", "hall/button=light")
	h.boot(rules...)
	h.expectAgents("heating")
	h.shutDown()

	clean, err := mqtt.Dial(t.Context(), relay.MQTTOptions(h.proxy.URL(), "inputs-of-n1"))
	if err != nil {
		t.Fatal(err)
	}
	clean.Close()
	awaitClosed(h.proxy)
	h.boot(rules...)
	h.expectAgents("heating")
}

func TestUncommittedRetainedMessageIsNotLost(t *testing.T) {
	h := newHousehold(t)
	h.retained = map[string]bool{"smoke": true}
	retain(t, h.broker, "smoke", "1")

	h.failing.Store(true)
	h.boot("smoke=alarm")
	h.shutDown()

	h.failing.Store(false)
	h.boot("smoke=alarm")
	h.expectAgents("alarm")
}

func TestRolledBackSessionIsRepaired(t *testing.T) {
	h := newHousehold(t)
	h.boot("old=log")
	h.shutDown()
	h.boot("smoke=alarm")
	testkit.Eventually(t, "the old filter is removed", func() bool {
		return h.count("SELECT count(*) FROM subscription WHERE filter = 'old'") == 0
	})
	h.shutDown()

	session, err := mqtt.Subscribe(t.Context(), relay.MQTTOptions(h.broker, "inputs-of-n1"), mqtt.Subscription{Filters: []string{"old"}})
	if err == nil {
		err = session.Unsubscribe(t.Context(), "smoke", "postrider/v1/+/agents/counter/inbox")
	}
	if err != nil {
		t.Fatal(err)
	}
	session.Close()

	var removed atomic.Bool
	h.proxy.OnPacket(func(p mqtttest.Packet, _ bool) mqtttest.Action {
		if p.Type == mqtttest.Unsubscribe && slices.Contains(p.Filters(), "old") {
			removed.Store(true)
		}
		return mqtttest.Pass
	})
	h.boot("smoke=alarm")
	h.send("smoke", "1")
	h.send(agentTopic, "1")
	h.expectAgents("alarm counter")
	testkit.Eventually(t, "the old filter is removed again", removed.Load)
}

func TestFilterThatIsRefusedLaterDegradesTheReceiver(t *testing.T) {
	h := newHousehold(t)
	v := h.receiver(h.proxy.URL(), newIngress(t, "smoke=alarm"), h.receive, relay.ReceiverOptions{})
	h.startReceiver(h.broker, v)
	awaitHealthy(t, v)

	h.proxy.OnPacket(func(p mqtttest.Packet, _ bool) mqtttest.Action {
		if p.Type != mqtttest.Subscribe || !slices.Contains(p.Filters(), "smoke") {
			return mqtttest.Pass
		}
		if trouble, _ := v.Health(); trouble == "" {
			t.Error("healthy before the SUBACK")
		}
		return mqtttest.DenyFilters
	})
	h.proxy.Cut()
	awaitTrouble(t, v, "refused the subscription")
}

func TestInputsSayHowTheyHaveWaited(t *testing.T) {
	h := newHousehold(t)
	h.maxAge, h.retained = time.Minute, map[string]bool{"window": true}
	h.boot("button=door", "window=heating")
	h.shutDown()

	h.send("button", "1")
	retain(t, h.broker, "window", "1")
	h.uptime.Add(int64(time.Hour))
	h.failing.Store(true) // a restart in the middle of the queue does not end the gap
	h.boot("button=door", "window=heating")
	h.shutDown()
	h.failing.Store(false)
	h.boot("button=door", "window=heating")

	var got []string
	for _, in := range h.take() {
		got = append(got, fmt.Sprintln(in.Agent, in.Gap, in.CatchingUp, in.State))
	}
	want := "door 1h0m0s true false\nheating 1h0m0s true true\nheating 0s true true\nend 0s false false\n"
	if strings.Join(got, "") != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestFailingCommitsCauseAGap(t *testing.T) {
	h := newHousehold(t)
	h.maxAge = time.Minute
	h.boot("button=door")

	h.failing.Store(true)
	h.send("button", "1")
	testkit.Eventually(t, "a commit fails", func() bool { return h.failures.Load() > 0 })
	h.uptime.Add(int64(time.Hour))
	before := h.failures.Load()
	testkit.Eventually(t, "a later commit fails", func() bool { return h.failures.Load() > before })
	h.failing.Store(false)

	if gap := h.take()[0].Gap; gap != time.Hour {
		t.Errorf("got a gap of %s, want an hour", gap)
	}
	testkit.Eventually(t, "messages are live again", func() bool { return h.take()[0].Gap == 0 })
}

func TestIdleReceiverWithAMaxAgePings(t *testing.T) {
	h := newHousehold(t)
	h.maxAge = 2500 * time.Millisecond
	h.boot("button=door")

	// Within the test's timeout, the keep-alive alone would send at most a few.
	for range 6 {
		before := h.proxy.Counts().Pings
		testkit.Eventually(t, "a ping", func() bool {
			h.uptime.Add(int64(10 * time.Millisecond))
			return h.proxy.Counts().Pings > before
		})
	}
}

func TestNodeWithoutMaxAgeSavesNoReception(t *testing.T) {
	h := newHousehold(t)
	h.boot()
	h.shutDown()
	if _, err := os.Stat(h.store.Path() + sqlite.ReceptionSuffix); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v, want no such file", err)
	}
}
