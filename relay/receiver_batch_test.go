package relay

import (
	"log/slog"
	"slices"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/internal/mqtt"
	"postrider/internal/record"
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

func TestBatchesCountDecodedEvents(t *testing.T) {
	t.Parallel()
	topic := record.Topics{Root: "site"}.Events("acme", "n2", "r1")
	v := &Receiver{ingress: &ingress.Ingress{Node: "n1", Rules: []ingress.Rule{{Filter: "site/#", Agent: "a"}}}}

	for events, want := range map[int]int{
		1:                     maxBatchBytes / record.MaxBatchBytes,
		record.MaxBatchEvents: maxBatchMessages / record.MaxBatchEvents,
	} {
		frame, err := record.AppendBatch(nil, slices.Repeat([][]byte{[]byte("{}")}, events))
		if err != nil {
			t.Fatal(err)
		}

		var b inboundBatch
		for !b.full() {
			b.add(v, mqtt.Message{Topic: topic, Payload: frame, Size: len(frame)})
		}
		if len(b.acks) != want || len(b.inputs) != want*events {
			t.Errorf("a commit has %d messages and %d inputs, want %d of %d each", len(b.acks), len(b.inputs), want, events)
		}
	}
}
