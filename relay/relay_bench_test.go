package relay_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	paho "github.com/eclipse/paho.mqtt.golang" //nolint:depguard // the unwrapped client is the baseline

	"postrider/agent"
	"postrider/internal/bench"
	"postrider/internal/benchtest"
	"postrider/internal/mqtt"
	"postrider/internal/mqtttest"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/outbox"
	"postrider/relay"
)

func benchRelay(n *bench.Node, broker string) *relay.Relay {
	return n.Relay(mqtt.Options{Broker: broker, ClientID: "bench"}, record.Topics{}, relay.Options{})
}

// BenchmarkBarRelay measures the relay shipping 1,000,000 pending records of 1,000 branches to Mosquitto, with no subscribers.
// Timing starts when the relay starts, and a record counts once it is acknowledged in the outbox.
func BenchmarkBarRelay(b *testing.B) {
	const pending = 1_000_000
	broker := benchtest.Mosquitto(b)
	n := benchtest.Backlog(b, 1000, pending, sqlite.Options{})
	items, err := n.Box.Drain(b.Context(), "", &outbox.Cursor{}, 2048)
	benchtest.Must(b, err)
	drain := func(b *testing.B, long time.Duration) func() float64 {
		return func() float64 {
			defer benchtest.ResetShipped(b, n)
			rate, err := n.Drain(b.Context(), benchRelay(n, broker), long)
			benchtest.Must(b, err)
			return rate
		}
	}
	b.Run("stock", func(b *testing.B) { // ships the whole backlog
		benchtest.Compare(b, 3, "records/s", drain(b, 10*time.Minute), func() float64 { return stock(b, broker, items, pending) })
	})
	b.Run("naive", func(b *testing.B) {
		benchtest.Compare(b, 5, "records/s", drain(b, 2*time.Second), func() float64 { return naive(b, broker, n, items) })
	})
	b.Run("beside", func(b *testing.B) {
		const runs, long = 64, 2 * time.Second
		half, least := benchtest.StepRate(b, n, bench.Step, runs, 32768)/2, 1.
		steps := int(half * long.Seconds())
		benchtest.Compare(b, 11, "records/s", func() float64 {
			benchtest.Must(b, n.Feed(b.Context(), runs, steps))
			ended := make(chan error, 1)
			go func() {
				took, err := n.Steps(b.Context(), paced(half), 0, steps)
				least = min(least, long.Seconds()/took.Seconds())
				ended <- err
			}()
			defer func() { benchtest.Must(b, <-ended) }()
			return drain(b, long)()
		}, drain(b, long))
		b.ReportMetric(half, "steps/s")
		b.ReportMetric(least, "pace-kept") // worst round; shows whether the relay's speed came at the expense of the steps
	})
}

// paced returns an agent that takes rate steps per second, evenly spaced.
func paced(rate float64) agent.Func {
	var taken atomic.Int64
	begin := time.Now()
	return func(ctx context.Context, s agent.Step) (agent.Effects, error) {
		<-time.After(time.Until(begin.Add(time.Duration(float64(taken.Add(1)) / rate * float64(time.Second)))))
		return bench.Step(ctx, s)
	}
}

// BenchmarkBarLatency measures the 99th percentile of the time from sending an input to the commit of its step, at up to 500
// or 100 inputs per second. It compares a relay that is failing or shipping a backlog at full speed with a relay that ships
// only the records of these steps.
func BenchmarkBarLatency(b *testing.B) {
	const often = 2 * time.Millisecond
	const long, pending = 4 * time.Second, 1_000_000 // long enough for the relay to time out on a hanging broker and reconnect
	broker := benchtest.Mosquitto(b)
	p99 := func(b *testing.B, n *bench.Node, broker string, every time.Duration) (ms float64, sent int) {
		r := benchRelay(n, broker)
		benchtest.Must(b, bench.RunWithBackground(b.Context(), r.Run, func(ctx context.Context) error {
			took, err := n.Pace(ctx, every, long, r.Notify)
			if err == nil {
				ms, sent = took[len(took)*99/100].Seconds()*1e3, len(took)
			}
			return err
		}))
		return ms, sent
	}
	hanging := mqtttest.NewFake(b)
	hanging.OnPublish(func(mqtttest.FakePublish) mqtttest.Response { return mqtttest.Ignore })
	idle, backlogged := benchtest.Node(b, sqlite.Options{}), benchtest.Backlog(b, 1000, pending, sqlite.Options{})
	for _, c := range []struct {
		name, broker string
		every        time.Duration
	}{{"down", mqtttest.Port(b), often}, {"hanging", hanging.URL(), often}, {"draining", broker, often}, {"seldom", broker, 5 * often}} {
		b.Run(c.name, func(b *testing.B) {
			benchtest.Compare(b, 5, "p99-ms", func() float64 {
				benchtest.ResetShipped(b, backlogged)
				ms, sent := p99(b, backlogged, c.broker, c.every)
				shipped, err := backlogged.Shipped(b.Context())
				if err != nil || shipped >= pending || (shipped > 0) != (c.broker == broker) {
					b.Fatalf("benchmark setup: %d records shipped, so the relay was not failing or draining throughout: %v", shipped, err)
				}
				b.ReportMetric(float64(shipped)/long.Seconds(), "records/s")
				b.ReportMetric(float64(sent)/long.Seconds(), "inputs/s") // each input waits for the previous step, so a stall is one sample
				return ms
			}, func() float64 { ms, _ := p99(b, idle, broker, c.every); return ms })
		})
	}
}

// dialStock connects paho with its defaults, except for the settings that make a completed token imply a PUBACK. publish
// sends item i, wrapping around at the end of items.
func dialStock(b *testing.B, broker string, items []outbox.Item) (publish func(i int) paho.Token, hangUp func()) {
	var topics []string
	var payloads [][]byte
	for _, it := range items {
		topics, payloads = append(topics, record.Topics{}.Of(&it.Record)), append(payloads, it.AppendCloudEvent(nil))
	}
	c := paho.NewClient(paho.NewClientOptions().AddBroker(broker).SetClientID("stock").SetCleanSession(true).SetAutoReconnect(false))
	awaitToken(b, c.Connect())
	return func(i int) paho.Token { return c.Publish(topics[i%len(items)], 1, false, payloads[i%len(items)]) }, func() { c.Disconnect(100) }
}

func awaitToken(b *testing.B, t paho.Token) {
	if t != nil && t.Wait() && t.Error() != nil { // paho's keep-alive bounds the wait
		b.Fatal(t.Error())
	}
}

// stock returns the messages per second that paho publishes with a full window and no outbox.
func stock(b *testing.B, broker string, items []outbox.Item, messages int) float64 {
	publish, hangUp := dialStock(b, broker, items)
	defer hangUp()
	var window [outbox.Window]paho.Token
	begin := time.Now()
	for i := range messages + len(window) {
		if awaitToken(b, window[i%len(window)]); i < messages {
			window[i%len(window)] = publish(i)
		}
	}
	return float64(messages) / time.Since(begin).Seconds()
}

// naive returns the records per second of the simplest relay, which publishes, waits and commits one record at a time. The
// time to read and encode the records is not counted.
func naive(b *testing.B, broker string, n *bench.Node, items []outbox.Item) float64 {
	defer benchtest.ResetShipped(b, n)
	fence, err := n.Box.Lease(b.Context(), "naive")
	benchtest.Must(b, err)
	publish, hangUp := dialStock(b, broker, items)
	defer hangUp()
	begin := time.Now()
	for i, it := range items {
		awaitToken(b, publish(i))
		benchtest.Must(b, n.Box.Ack(b.Context(), fence, []outbox.Shipped{{Branch: it.Branch, LSN: it.LSN, Bytes: it.Bytes, Recorded: it.Recorded}}))
	}
	return float64(len(items)) / time.Since(begin).Seconds()
}
