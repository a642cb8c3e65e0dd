package relay_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor"
	"postrider/internal/cli/bench"
	"postrider/internal/sqlite"
	"postrider/internal/test/benchtest"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// BenchmarkReportSlowLink raises alarms while another run's backlog drains through a slow proxy to Mosquitto. It reports
// the longest wait of an alarm, as the bytes that passed meanwhile divided by the link's rate, and the use of the link.
func BenchmarkReportSlowLink(b *testing.B) {
	const pending, duration = 3000, 40 * time.Second
	link := mqtttest.NewProxy(b, strings.TrimPrefix(benchtest.Mosquitto(b), "tcp://"))
	link.Throttle(meteredLink)
	link.Delay(meteredRoundTrip / 2)

	var carried, carriedAtAlarm atomic.Int64
	link.OnPublish(func(p mqtttest.Packet) mqtttest.Action {
		total := carried.Add(int64(len(p.Raw)))
		if strings.Contains(string(p.Payload()), `"overheated"`) {
			carriedAtAlarm.Store(total)
		}
		return mqtttest.Pass
	})

	n := benchtest.Backlog(b, 1, pending, sqlite.Options{})
	shipper := benchRelay(n, link.URL())
	raise := agent.Func(func(context.Context, agent.Step) (agent.Effects, error) {
		return agent.Effects{Events: []agent.Event{{Type: "overheated"}}}, nil
	})
	agents := map[string]agent.Agent{bench.AgentName: raise}
	e := executor.New(n.Store, bench.NodeName, agents, executor.Options{Notify: shipper.Notify})
	alarm := executor.Input{
		Tenant: "default", Agent: bench.AgentName, Run: "alarms", Type: "go", Source: "go", Data: []byte("{}"),
	}

	var longestWait, use float64
	measure := func(ctx context.Context) error {
		testkit.Eventually(b, "the first record", func() bool { return carried.Load() > 0 })
		began, first := time.Now(), carried.Load()

		for time.Since(began) < duration {
			before := carried.Load()
			if _, err := e.Submit(ctx, alarm); err != nil {
				return err
			}
			testkit.Eventually(b, "the alarm", func() bool { return carriedAtAlarm.Load() > before })
			longestWait = max(longestWait, float64(carriedAtAlarm.Load()-before)/meteredLink)
		}

		use = float64(carried.Load()-first) / time.Since(began).Seconds() / meteredLink
		return nil
	}
	benchtest.Must(b, bench.RunWithBackground(b.Context(), shipper.Run, func(ctx context.Context) error {
		return bench.RunWithBackground(ctx, e.Run, measure)
	}))
	if c := link.Counts(); c.Connects != 1 || c.Publishes >= pending {
		b.Fatalf("%d records over %d connections, want one connection and a remaining backlog", c.Publishes, c.Connects)
	}

	b.Run("wait", func(b *testing.B) { b.ReportMetric(longestWait, "s") })
	b.Run("use", func(b *testing.B) { b.ReportMetric(100*use, "%") })
}
