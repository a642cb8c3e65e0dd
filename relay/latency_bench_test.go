package relay_test

import (
	"context"
	"errors"
	"slices"
	"sync"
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

// The load of BenchmarkReportLatency. A round is long enough for the relay to time out on a hanging broker and reconnect.
const (
	inputInterval = 10 * time.Millisecond
	roundInputs   = 400
)

// BenchmarkReportLatency measures the 99th percentile of the time from an input to the commit of its step. It compares a relay that
// is failing or draining a backlog with a relay that ships only the records of these steps. The case "rate" compares the drain
// rate under the same inputs with the rate without them.
//
// The median hardly changes with a backlog. The slowest inputs wait for a WAL checkpoint, for the garbage collector, or
// for a 4 ms time slice of the kernel, if the broker shares two cores with the node. The commit-to-fold latency of
// postrider bench is a different measurement, and excludes the fold's fsync.
func BenchmarkReportLatency(b *testing.B) {
	const pending = 400_000
	broker, hanging := benchtest.Mosquitto(b), mqtttest.NewFake(b)
	hanging.OnPublish(func(mqtttest.FakePublish) mqtttest.Response { return mqtttest.Ignore })
	idle, backlogged := benchtest.Node(b, sqlite.Options{}), benchtest.Backlog(b, 1000, pending, sqlite.Options{})
	withBacklog := func(b *testing.B, to string, inputs int) round {
		benchtest.ResetShipped(b, backlogged)
		r := runRound(b, backlogged, to, inputs)
		if r.shipped >= pending || (r.shipped > 0) != (to == broker) {
			b.Fatalf("%d records were shipped, so the relay was not failing or draining throughout", r.shipped)
		}
		return r
	}
	for _, c := range []struct{ name, broker string }{{"down", mqtttest.Port(b)}, {"hanging", hanging.URL()}, {"draining", broker}} {
		b.Run(c.name, func(b *testing.B) {
			benchtest.Compare(b, 5, "p99-ms",
				func() float64 { return withBacklog(b, c.broker, roundInputs).p99() },
				func() float64 { return runRound(b, idle, broker, roundInputs).p99() })
		})
	}
	b.Run("rate", func(b *testing.B) {
		benchtest.Compare(b, 3, "records/s",
			func() float64 { return withBacklog(b, broker, roundInputs).drainRate() },
			func() float64 { return withBacklog(b, broker, 0).drainRate() })
	})
}

type round struct {
	latencies []time.Duration
	shipped   int64
	took      time.Duration
}

func (r round) p99() float64 {
	return slices.Sorted(slices.Values(r.latencies))[len(r.latencies)*99/100].Seconds() * 1e3
}

func (r round) drainRate() float64 { return float64(r.shipped) / r.took.Seconds() }

// runRound runs a relay and an executor, and sends inputs to one run in an open loop: each is sent at its scheduled time, even if
// earlier ones are still waiting. Latency counts from that time, so a stall affects every input that is due during it.
func runRound(b *testing.B, n *bench.Node, broker string, inputs int) (r round) {
	steps := func() (total int) {
		benchtest.Must(b, n.Store.Get(b.Context(), "SELECT coalesce(sum(head_step), 0) FROM branch", nil, &total))
		return total
	}
	before := steps()
	shipper, committed := benchRelay(n, broker), make(chan time.Time, inputs)
	e := executor.New(n.Store, bench.NodeName, map[string]agent.Agent{bench.AgentName: bench.Step}, executor.Options{Notify: func() {
		select {
		case committed <- time.Now():
		default:
		}
		shipper.Notify()
	}})
	load := func(ctx context.Context) error {
		testkit.Eventually(b, "the executor to start", func() bool { return e.Health() == nil })
		shippedBefore, err := n.Shipped(ctx)
		if err != nil {
			return err
		}
		begin, errs := time.Now(), make([]error, inputs)
		due := func(i int) time.Time { return begin.Add(time.Duration(i) * inputInterval) }
		var senders sync.WaitGroup
		for i := range inputs {
			<-time.After(time.Until(due(i)))
			senders.Go(func() {
				_, errs[i] = e.Submit(ctx, executor.Input{Tenant: "default", Agent: bench.AgentName, Run: "paced", Type: "go", Data: []byte(`{"go":1}`), Source: "go"})
			})
		}
		senders.Wait()
		if err := errors.Join(errs...); err != nil {
			return err
		}
		for i := range inputs {
			r.latencies = append(r.latencies, testkit.Receive(b, "a step", committed).Sub(due(i)))
		}
		if stepped := steps() - before; stepped != inputs {
			b.Errorf("%d steps were committed after %d notifications", stepped, inputs)
		}
		<-time.After(time.Until(due(roundInputs)))
		shipped, err := n.Shipped(ctx)
		r.shipped, r.took = shipped-shippedBefore, time.Since(begin)
		return err
	}
	benchtest.Must(b, bench.RunWithBackground(b.Context(), shipper.Run, func(ctx context.Context) error { return bench.RunWithBackground(ctx, e.Run, load) }))
	return r
}
