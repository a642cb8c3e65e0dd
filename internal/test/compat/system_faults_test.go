//go:build faults

package compat

import (
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/test/benchtest"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/released"
	"postrider/internal/test/testkit"
)

// system is Mosquitto, a device that publishes readings, a node that turns each reading into a step of a Python agent with
// one event, and a fold.
type system struct {
	binary
	node, fold *process
	runs, sent int
	device     *mqtt.Client
	folded     released.Database
	nodeBytes  atomic.Int64 // MQTT bytes to and from the node, if it is metered
}

type systemOptions struct {
	runs    int
	metered bool // connect the node through a proxy that counts bytes
}

// startSystem returns when the fold has stored the event of one reading for each run.
func startSystem(b *testing.B, o systemOptions) *system {
	b.Helper()
	bin := current(b, b.TempDir())
	s := &system{binary: bin, runs: o.runs}
	broker := benchtest.Mosquitto(b, "max_queued_messages 0") // the default limit would drop readings
	nodeBroker := broker
	if o.metered {
		proxy := mqtttest.NewProxy(b, strings.TrimPrefix(broker, "tcp://"))
		proxy.OnPacket(func(p mqtttest.Packet, _ bool) mqtttest.Action {
			s.nodeBytes.Add(int64(len(p.Raw)))
			return mqtttest.Pass
		})
		nodeBroker = proxy.URL()
	}
	agent, err := filepath.Abs(repoRoot + "/testdata/agents/counter.py")
	must(b, err)
	s.fold = bin.start("fold --broker " + broker)
	s.fold.awaitHealthy()
	s.node = bin.start("serve --node n1 --agent a=exec:" + agent + " --subscribe sensors/+=a/{1} --broker " + nodeBroker)
	s.node.awaitHealthy()
	s.folded = bin.open(foldDB)
	b.Cleanup(func() { s.folded.Close() })
	s.device = dialDevice(b, broker)
	s.send(o.runs)
	s.awaitEvents()
	return s
}

func dialDevice(b *testing.B, broker string) *mqtt.Client {
	device, err := mqtt.Dial(b.Context(), mqtt.Options{
		Broker: broker, ClientID: "device", PingTimeout: testkit.Timeout, WriteTimeout: testkit.Timeout,
	})
	must(b, err)
	b.Cleanup(device.Close)
	return device
}

// awaitHealthy waits until no readiness check is degraded, which includes having all subscriptions.
func (p *process) awaitHealthy() {
	p.t.Helper()
	p.await("all subscriptions", func() bool { _, text := p.request("GET /readyz", ""); return !strings.Contains(text, "degraded") })
}

// send publishes readings at QoS 1, round robin over the runs, and returns when the broker has acknowledged them.
func (s *system) send(readings int) {
	s.t.Helper()
	publishMany(s.t, readings, func() mqtt.Delivery {
		seq := s.sent
		s.sent++
		return s.device.Publish(fmt.Sprint("sensors/s", seq%s.runs), false, fmt.Appendf(nil, `{"seq":%d,"celsius":21.5}`, seq))
	})
}

// publishMany calls publish n times, with up to 256 messages in flight, and waits for their PUBACKs.
func publishMany(t testing.TB, n int, publish func() mqtt.Delivery) {
	t.Helper()
	var window [256]mqtt.Delivery
	for i := range n + len(window) {
		slot := &window[i%len(window)]
		if i >= len(window) {
			testkit.Receive(t, "a PUBACK", (*slot).Done())
			must(t, (*slot).Error())
		}
		if i < n {
			*slot = publish()
		}
	}
}

// awaitEvents returns the time at which the fold had stored the event of every reading. It then checks that each run has
// counted each of its readings once.
func (s *system) awaitEvents() (stored time.Time) {
	s.t.Helper()
	// Each run also has a run.started event. The deadline is renewed after any progress, so a slow machine does not miss it.
	for records, want := 0, s.sent+s.runs; records < want; {
		before := records
		testkit.EventuallyEvery(s.t, 5*time.Millisecond, fmt.Sprintf("the fold to store more than %d of %d events", before, want), func() bool {
			must(s.t, s.folded.QueryRow("SELECT coalesce(max(id), 0) FROM record").Scan(&records))
			return records > before
		})
	}
	stored = time.Now()
	var events, counted, runs int
	must(s.t, s.folded.QueryRow(`SELECT sum(events), sum(n), count(*) FROM
		(SELECT count(*) events, max(CAST(data AS TEXT) ->> 'n') n FROM record WHERE type = 'counted' GROUP BY branch)`).Scan(&events, &counted, &runs))
	if events != s.sent || counted != s.sent || runs != s.runs {
		s.t.Fatalf("the fold has %d events of %d runs, which counted to %d; want %d readings of %d runs", events, runs, counted, s.sent, s.runs)
	}
	return stored
}
