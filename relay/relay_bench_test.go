package relay_test

import (
	"log/slog"
	"testing"
	"time"

	paho "github.com/eclipse/paho.mqtt.golang" //nolint:depguard // the unwrapped client is the baseline

	"postrider/internal/cli/bench"
	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/test/benchtest"
	"postrider/outbox"
	"postrider/relay"
)

func benchRelay(n *bench.Node, broker string) *relay.Relay {
	return n.Relay(mqtt.Options{Broker: broker, ClientID: "bench"}, record.Topics{}, relay.Options{})
}

// BenchmarkReportRelay compares the relay, shipping a backlog of 1,000 branches to Mosquitto without subscribers, with paho publishing
// as many messages. Timing starts when the relay starts, and a record counts once it is acknowledged in the outbox.
func BenchmarkReportRelay(b *testing.B) {
	const pending = 250_000
	broker := benchtest.Mosquitto(b)
	n := benchtest.Backlog(b, 1000, pending, sqlite.Options{})
	items, err := n.Box.Drain(b.Context(), "", &outbox.Cursor{}, 2048)
	benchtest.Must(b, err)
	benchtest.Compare(b, 5, "records/s", func() float64 {
		defer benchtest.ResetShipped(b, n)
		rate, err := n.Drain(b.Context(), benchRelay(n, broker), 10*time.Minute)
		benchtest.Must(b, err)
		return rate
	}, func() float64 { return stock(b, broker, items, pending) })
}

// dialStock connects paho with its defaults, except for the settings that make a completed token imply a PUBACK. It also
// replaces the default logger, which formats lines for each packet. publish sends item i, wrapping around at the end of items.
func dialStock(b *testing.B, broker string, items []outbox.Item) (publish func(i int) paho.Token, hangUp func()) {
	var topics []string
	var payloads [][]byte
	for _, it := range items {
		topics, payloads = append(topics, record.Topics{}.Of(&it.Record)), append(payloads, it.AppendCloudEvent(nil))
	}
	c := paho.NewClient(paho.NewClientOptions().AddBroker(broker).SetClientID("stock").SetCleanSession(true).
		SetAutoReconnect(false).SetLogger(slog.New(slog.DiscardHandler)))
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
