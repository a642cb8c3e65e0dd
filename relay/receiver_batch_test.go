package relay

import (
	"log/slog"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/internal/mqtt"
	"postrider/internal/record/ingress"
)

// Batches are limited in bytes to bound memory use, and in messages to bound the duration of a commit.
func TestBatchesAreBounded(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name     string
		messages int
		bytes    int // per message
		taken    int
	}{
		{"large", 40, 1 << 20, maxBatchBytes >> 20},
		{"larger than the bound", 3, maxBatchBytes + 1, 1},
		{"just below the bound", 3, maxBatchBytes - 1, 2},
		{"small", 2 * maxBatchMessages, 1, maxBatchMessages},
		{"few", 3, 1, 3},
	} {
		t.Run(c.name, func(t *testing.T) {
			v := &Receiver{ingress: &ingress.Ingress{Node: "n1"}, log: slog.New(slog.DiscardHandler), unmatched: prometheus.NewCounter(prometheus.CounterOpts{Name: "n_total", Help: "n"})}
			queue := make(chan mqtt.Message, c.messages)
			for range c.messages {
				queue <- mqtt.Message{Topic: "t", Payload: make([]byte, c.bytes), Ack: func() {}}
			}
			var b inboundBatch
			b.add(v, <-queue)
			b.fill(v, queue)
			if len(b.acks) != c.taken || len(queue) != c.messages-c.taken {
				t.Errorf("batched %d of %d messages, want %d", len(b.acks), c.messages, c.taken)
			}
		})
	}
}
