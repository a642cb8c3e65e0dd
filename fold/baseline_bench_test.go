package fold_test

import (
	"context"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	paho "github.com/eclipse/paho.mqtt.golang" //nolint:depguard // the unwrapped client is the baseline

	"postrider/fold"
	"postrider/internal/cli/bench"
	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/test/benchtest"
	"postrider/internal/test/testkit"
	"postrider/relay"
)

// BenchmarkReportFold compares a fold with a subscriber that acknowledges manually and stores nothing. The events of 1,000 runs
// are queued in each subscriber's persistent mosquitto session beforehand, so that the publisher does not limit the rate.
func BenchmarkReportFold(b *testing.B) {
	const runs, records = 1000, 60_000 + 1000
	n := benchtest.Backlog(b, runs, records-runs, sqlite.Options{})
	for _, window := range []string{"20", "1024"} { // mosquitto's default, and the recommended setting
		b.Run("window="+window, func(b *testing.B) {
			broker := func() mqtt.Options {
				return mqtt.Options{Broker: benchtest.Mosquitto(b, "max_queued_messages 0", "max_inflight_messages "+window)}
			}
			ship := func(to mqtt.Options) {
				to.ClientID = "relay"
				benchtest.ResetShipped(b, n)
				_, err := n.Drain(b.Context(), n.Relay(to, record.Topics{}, relay.Options{}), time.Minute)
				benchtest.Must(b, err)
			}
			benchtest.Compare(b, 3, "records/s",
				func() float64 { return records / folded(b, broker(), ship, records).Seconds() },
				func() float64 { return records / received(b, broker(), ship, records).Seconds() })
		})
	}
}

func folded(b *testing.B, broker mqtt.Options, ship func(mqtt.Options), records int) (took time.Duration) {
	f, err := fold.Open(b.Context(), filepath.Join(b.TempDir(), "fold.db"), fold.Options{Store: sqlite.Options{Create: true}})
	benchtest.Must(b, err)
	defer f.Close()
	broker.SubscribeRate = 100 // at the default rate, subscribing takes about as long as the measurement
	sub, err := fold.NewSubscriber(f, fold.SubscriberOptions{Broker: broker})
	benchtest.Must(b, err)
	benchtest.Must(b, sub.Announce(b.Context()))
	ship(broker)
	begin := time.Now()
	benchtest.Must(b, bench.RunWithBackground(b.Context(), sub.Run, func(context.Context) error {
		testkit.Eventually(b, "all records are folded", func() (all bool) {
			benchtest.Must(b, f.Reader().QueryRow("SELECT max(id) IS ? FROM record", records).Scan(&all))
			return all
		})
		took = time.Since(begin)
		return nil
	}))
	return took
}

func received(b *testing.B, broker mqtt.Options, ship func(mqtt.Options), records int) time.Duration {
	broker.ClientID = "bare"
	session, err := mqtt.Subscribe(b.Context(), broker, mqtt.Subscription{Filters: []string{"#"}})
	benchtest.Must(b, err)
	session.Close()
	ship(broker)
	all := make(chan struct{})
	c := paho.NewClient(paho.NewClientOptions().AddBroker(broker.Broker).SetClientID(broker.ClientID).SetCleanSession(false).
		SetAutoAckDisabled(true).
		SetLogger(slog.New(slog.DiscardHandler)). // the default formats lines for each packet
		SetDefaultPublishHandler(func(_ paho.Client, m paho.Message) {
			m.Ack()
			if records--; records == 0 {
				close(all)
			}
		}))
	begin := time.Now()
	connected := c.Connect()
	defer c.Disconnect(100)
	select {
	case <-all:
	case <-time.After(time.Minute):
		b.Fatalf("not all records arrived; connect: %v", connected.Error())
	}
	return time.Since(begin)
}
