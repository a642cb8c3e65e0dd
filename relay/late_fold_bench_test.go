package relay_test

import (
	"context"
	"flag"
	"path/filepath"
	"testing"
	"time"

	"postrider/fold"
	"postrider/internal/cli/bench"
	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/retry"
	"postrider/internal/sqlite"
	"postrider/internal/test/benchtest"
	"postrider/internal/test/testkit"
	"postrider/relay"
)

var lateRuns = flag.Int("late-runs", 50_000, "number of runs in BenchmarkReportLateFold")

// BenchmarkReportLateFold measures a new fold that subscribes after a node has shipped many runs of one step, so that it must
// request every event. Mosquitto has its default settings. The time runs from the fold's start until it has stored all events.
//
// "rate" compares that with a fold for which the same events are already queued at the broker, as in BenchmarkReportFold. Only
// that baseline has an unlimited queue, so that it needs no gap repair. "growth" compares the time with that for a tenth of
// the runs.
func BenchmarkReportLateFold(b *testing.B) {
	const eventsPerRun = 3
	runs := *lateRuns
	many, events := benchtest.Backlog(b, runs, 2*runs, sqlite.Options{}), runs*eventsPerRun
	b.Run("rate", func(b *testing.B) {
		benchtest.Compare(b, 1, "records/s",
			func() float64 { return float64(events) / foldLate(b, many, events).Seconds() },
			func() float64 { return float64(events) / foldQueued(b, many, events).Seconds() })
	})
	b.Run("growth", func(b *testing.B) {
		few := benchtest.Backlog(b, runs/10, 2*(runs/10), sqlite.Options{})
		benchtest.Compare(b, 1, "s",
			func() float64 { return foldLate(b, many, events).Seconds() },
			func() float64 { return foldLate(b, few, runs/10*eventsPerRun).Seconds() })
	})
}

func foldLate(b *testing.B, n *bench.Node, events int) (took time.Duration) {
	broker := benchtest.Mosquitto(b)
	shipAll(b, n, broker)
	f, sub := newBenchFold(b, broker)
	defer f.Close()
	birth := newBirth(n.Box, broker, relay.Copy{Instance: "i"})
	receiver := relay.NewReceiver(n.Box, &ingress.Ingress{Topics: record.Topics{Root: root}, Node: n.Box.Node()}, relay.MQTTOptions(broker, "inputs"),
		(&fakeInbox{}).receive, relay.ReceiverOptions{Birth: birth})
	r := newRelay(n.Box, broker, nil, relay.Options{Birth: birth, Receiver: receiver})
	benchtest.Must(b, bench.RunWithBackground(b.Context(), r.Run, func(context.Context) error {
		testkit.Eventually(b, "the node is connected", func() bool {
			trouble, err := r.Health()
			inbound, inboundErr := receiver.Health()
			return trouble+inbound == "" && err == nil && inboundErr == nil
		})
		took = timeFold(b, f, sub, events)
		return nil
	}))
	return took
}

func foldQueued(b *testing.B, n *bench.Node, events int) time.Duration {
	broker := benchtest.Mosquitto(b, "max_queued_messages 0")
	f, sub := newBenchFold(b, broker)
	defer f.Close()
	benchtest.Must(b, sub.Announce(b.Context()))
	shipAll(b, n, broker)
	return timeFold(b, f, sub, events)
}

func shipAll(b *testing.B, n *bench.Node, broker string) {
	benchtest.ResetShipped(b, n)
	_, err := n.Drain(b.Context(), n.Relay(mqtt.Options{Broker: broker, ClientID: "relay"}, record.Topics{Root: root}, relay.Options{}), time.Minute)
	benchtest.Must(b, err)
}

func newBenchFold(b *testing.B, broker string) (*fold.Fold, *fold.Subscriber) {
	f, err := fold.Open(b.Context(), filepath.Join(b.TempDir(), "fold.db"), fold.Options{Name: "bench", Store: sqlite.Options{Create: true}})
	benchtest.Must(b, err)
	// At the default rate, subscribing takes a second, which would make the short baseline look slower.
	sub, err := fold.NewSubscriber(f, fold.SubscriberOptions{Broker: mqtt.Options{Broker: broker, SubscribeRate: 100}, Topics: record.Topics{Root: root}})
	benchtest.Must(b, err)
	return f, sub
}

// timeFold runs the subscriber and returns how long it takes to store the given number of events.
func timeFold(b *testing.B, f *fold.Fold, sub *fold.Subscriber, events int) (took time.Duration) {
	began := time.Now()
	benchtest.Must(b, bench.RunWithBackground(b.Context(), sub.Run, func(ctx context.Context) error {
		for held := 0; held < events; retry.Sleep(ctx, 10*time.Millisecond) {
			if err := f.Reader().QueryRowContext(ctx, "SELECT coalesce(max(id), 0) FROM record").Scan(&held); err != nil || time.Since(began) > 10*time.Minute {
				b.Fatalf("only %d of %d events stored after %s: %v", held, events, time.Since(began), err)
			}
		}
		took = time.Since(began)
		return nil
	}))
	return took
}
