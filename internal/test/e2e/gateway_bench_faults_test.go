//go:build faults

package e2e

import (
	"context"
	"crypto/rand"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/agent"
	"postrider/internal/cli/bench"
	"postrider/internal/mqtt"
	"postrider/internal/sqlite"
	"postrider/internal/test/benchtest"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// benchGateway is the binary with a Python agent, two Mosquittos, a button and a lamp.
type benchGateway struct {
	b      *testing.B
	node   *exec.Cmd
	uplink *mqtttest.Proxy
	button *mqtt.Client
	lamp   *mqtt.Subscriber
}

// startGateway starts a node whose only run has that many pending events. With a backlog, its uplink carries 64 kbit/s.
func startGateway(b *testing.B, pending int, deviceBroker bool) *benchGateway {
	n, perStep := benchtest.Node(b, sqlite.Options{}), min(pending, 100)
	benchtest.Must(b, n.Feed(b.Context(), 1, pending/perStep))
	_, err := n.Steps(b.Context(), agent.Func(func(context.Context, agent.Step) (agent.Effects, error) {
		reading := agent.Event{Type: "reading", Data: []byte(`{"celsius":19.5}`)}
		return agent.Effects{Events: slices.Repeat([]agent.Event{reading}, perStep)}, nil
	}), 1, pending/perStep)
	benchtest.Must(b, err)

	var run string
	benchtest.Must(b, n.Store.Get(b.Context(), "SELECT name FROM run WHERE tenant = 'default'", nil, &run))
	benchtest.Must(b, n.Store.Close())

	local, http := benchtest.Mosquitto(b, "set_tcp_nodelay true"), mqtttest.Port(b)
	g := &benchGateway{b: b, uplink: mqtttest.NewProxy(b, strings.TrimPrefix(benchtest.Mosquitto(b), "tcp://"))}
	brokers := []string{"--broker", local}
	if deviceBroker {
		brokers = []string{"--broker", g.uplink.URL(), "--device-broker", local}
	}
	if pending > 2 {
		g.uplink.Throttle(8000)
		g.uplink.Delay(300 * time.Millisecond)
	}

	g.node = benchtest.Start(b, binary(b), append([]string{"serve", "--db", n.Store.Path(), "--listen", http,
		"--agent", bench.AgentName + "=exec:python3 ../../../testdata/agents/lamp.py " + filepath.Join(b.TempDir(), "pid"),
		"--subscribe", "home/button=" + bench.AgentName + "/" + run}, brokers...)...)
	testkit.Eventually(b, "the node is connected", func() bool {
		code, body, _ := testkit.Fetch(b.Context(), "http://"+http+"/readyz")
		return code == 200 && !strings.Contains(string(body), "degraded")
	})

	g.button, err = mqtt.Dial(b.Context(), mqtt.Options{Broker: local, ClientID: rand.Text()})
	benchtest.Must(b, err)
	b.Cleanup(g.button.Close)
	g.lamp, err = mqtt.Subscribe(b.Context(), mqtt.Options{Broker: local, ClientID: rand.Text()},
		mqtt.Subscription{Filters: []string{"home/lamp"}})
	benchtest.Must(b, err)
	b.Cleanup(g.lamp.Close)

	g.latency() // starts the agent
	return g
}

// latency returns the median time from button to lamp of 21 presses, in milliseconds.
func (g *benchGateway) latency() float64 {
	var times []float64
	for range 21 {
		<-time.After(53 * time.Millisecond)
		begin := time.Now()
		g.button.Publish("home/button", false, []byte("1"))
		testkit.Receive(g.b, "the lamp's message", g.lamp.C()).Ack()
		times = append(times, time.Since(begin).Seconds()*1e3)
	}
	slices.Sort(times)
	return times[len(times)/2]
}

// BenchmarkReportGateway compares the time from button to lamp with a failing uplink to that with an idle one.
//
// Nine rounds alternate between the two nodes. Memory is compared after 231 presses.
func BenchmarkReportGateway(b *testing.B) {
	idle := startGateway(b, 2, true)
	b.Run("memory", func(b *testing.B) {
		one := startGateway(b, 2, false)
		for range 10 {
			one.latency()
			idle.latency()
		}
		b.ReportMetric(peak(b, idle.node)-peak(b, one.node), "MiB")
	})

	b.Run("down", func(b *testing.B) {
		g := startGateway(b, 2, true)
		g.uplink.Refuse(true)
		g.uplink.Cut()
		benchtest.Compare(b, 9, "ms", g.latency, idle.latency)
	})
	b.Run("hanging", func(b *testing.B) {
		g := startGateway(b, 2, true)
		g.uplink.Stall(true)
		benchtest.Compare(b, 9, "ms", g.latency, idle.latency)
	})
	b.Run("draining", func(b *testing.B) {
		g := startGateway(b, 100_000, true)
		benchtest.Compare(b, 9, "ms", g.latency, idle.latency)
		if n := g.uplink.Counts().Pubacks; n < 100 || n > 10_000 {
			b.Fatalf("the uplink has carried %d records", n)
		}
	})
}
