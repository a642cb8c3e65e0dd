package relay_test

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"postrider/fold"
	"postrider/internal/cli/bench"
	"postrider/internal/mqtt"
	"postrider/internal/mqtt/devbroker"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/test/benchtest"
	"postrider/outbox"
)

// BenchmarkReturn measures the time from the end of a broker outage until a fold has stored all of 100,000 pending events.
// It excludes the relay's reconnect backoff of up to 30 s. The events are 300 bytes each and belong to 100 runs.
func BenchmarkReturn(b *testing.B) {
	b.Run("broker=devbroker", func(b *testing.B) {
		broker, err := devbroker.Start("127.0.0.1:0", nil)
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(broker.Close)
		benchReturn(b, broker.URL())
	})
	b.Run("broker=mosquitto", func(b *testing.B) { benchReturn(b, benchtest.Mosquitto(b, "max_queued_messages 0")) })
	// By default, Mosquitto drops messages for a fold once 1,000 are queued.
	b.Run("broker=mosquitto-1000", func(b *testing.B) { benchReturn(b, benchtest.Mosquitto(b)) })
}

func benchReturn(b *testing.B, broker string) {
	const runs, pending = 100, 100_000
	n := benchtest.Backlog(b, runs, pending, sqlite.Options{})
	path := filepath.Join(b.TempDir(), "fold.db")
	f, err := fold.Open(b.Context(), path, fold.Options{Name: "bench", Store: sqlite.Options{Create: true}})
	if err != nil {
		b.Fatal(err)
	}
	defer f.Close()
	sub, err := fold.NewSubscriber(f, fold.SubscriberOptions{Broker: mqtt.Options{Broker: broker}, Topics: record.Topics{Root: root}})
	if err != nil {
		b.Fatal(err)
	}
	if err := sub.Announce(b.Context()); err != nil {
		b.Fatal(err)
	}
	began := time.Now()
	benchtest.Must(b, bench.RunWithBackground(b.Context(), sub.Run, func(ctx context.Context) error {
		return bench.RunWithBackground(ctx, newSyncRelay(outbox.New(n.Store, nodeName), nil, broker, broker, broker).Run, func(ctx context.Context) error {
			for held, deadline := 0, began.Add(5*time.Minute); held < runs+pending; time.Sleep(50 * time.Millisecond) {
				if err := f.Reader().QueryRowContext(ctx, "SELECT count(*) FROM record").Scan(&held); err != nil || time.Now().After(deadline) {
					b.Fatalf("only %d events stored after %s: %v", held, time.Since(began), err)
				}
			}
			b.ReportMetric(time.Since(began).Seconds(), "s")
			b.ReportMetric(pending/time.Since(began).Seconds(), "records/s")
			return nil
		})
	}))
}
