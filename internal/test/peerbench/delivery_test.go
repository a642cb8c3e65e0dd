//go:build linux

package peerbench

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	paho "github.com/eclipse/paho.mqtt.golang" //nolint:depguard // the peers and the subscriber use it as their users would
	"golang.org/x/sync/errgroup"

	"postrider/internal/test/benchtest"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// An order is a row and a message with the same text.
const (
	orderFile   = "orders.db" // in the working directory of an engine's process
	orderTable  = "CREATE TABLE orders (id INTEGER PRIMARY KEY, body TEXT NOT NULL) STRICT;"
	insertOrder = "INSERT INTO orders (body) VALUES (?)"
	orderTopic  = "orders/created"
	orderSize   = 100
)

// shop is an engine's way to store orders and publish them.
type shop struct {
	db *sql.DB

	// place returns when the order's transaction is durable.
	place func(ctx context.Context, id int64, body string) error

	// startPublisher is called for each round, because a peer that kept polling would take CPU time from the other engines.
	// Stop returns when the publisher has stored its progress.
	startPublisher func() (stop func())
}

// delivery is the result of a round, in which the subscriber has received every message.
type delivery struct {
	Messages       int
	Took, P50, P99 time.Duration
}

// serveOrders runs in an engine's process, with the broker and the subscriber. It reads requests from stdin, and writes the
// results to file descriptor 3.
func serveOrders(b *testing.B, name string) {
	broker := mqtttest.StartBroker(b).URL()
	orders := subscribe(b, broker)

	var s shop
	switch name {
	case "outbox":
		s = openOutboxShop(b, broker)
	case "river":
		s = openRiverShop(b, broker)
	default:
		s = openPostriderShop(b, broker, name == "rowkey")
	}

	results := json.NewEncoder(os.NewFile(3, "results"))
	for {
		var clients int
		var duration time.Duration
		_, err := fmt.Scanln(&clients, &duration)
		if errors.Is(err, io.EOF) {
			break
		}
		benchtest.Must(b, err)

		stop := s.startPublisher()
		d, err := orders.deliver(b.Context(), s, clients, duration)
		stop()
		benchtest.Must(b, err)
		benchtest.Must(b, results.Encode(d))
	}

	var rows int64
	benchtest.Must(b, s.db.QueryRowContext(b.Context(), "SELECT count(*) FROM orders").Scan(&rows))
	if placed := orders.lastID.Load(); rows != placed {
		b.Fatalf("%s has stored %d of %d orders", name, rows, placed)
	}
}

// tracker follows each order from the start of its transaction to a subscriber.
type tracker struct {
	lastID  atomic.Int64
	drained chan struct{} // signals that pending has become empty

	mu        sync.Mutex
	pending   map[string]time.Time // the start, by payload
	latencies []time.Duration      // of this round
}

func subscribe(b *testing.B, broker string) *tracker {
	t := &tracker{drained: make(chan struct{}, 1), pending: map[string]time.Time{}}
	benchtest.Must(b, await(b.Context(), connect(b, broker, "subscriber").Subscribe(orderTopic, 1, t.receive)))
	return t
}

func (t *tracker) receive(_ paho.Client, m paho.Message) {
	t.mu.Lock()
	defer t.mu.Unlock()

	begin, ok := t.pending[string(m.Payload())]
	if !ok { // a duplicate
		return
	}
	delete(t.pending, string(m.Payload()))
	t.latencies = append(t.latencies, time.Since(begin))

	if len(t.pending) == 0 {
		select {
		case t.drained <- struct{}{}:
		default:
		}
	}
}

// deliver lets each client place one order after another until the duration is over, and waits for all their messages.
func (t *tracker) deliver(ctx context.Context, s shop, clients int, duration time.Duration) (delivery, error) {
	ctx, cancel := context.WithTimeout(ctx, duration+testkit.Timeout)
	defer cancel()

	var group errgroup.Group
	begin := time.Now()
	for range clients {
		group.Go(func() error {
			for {
				if err := t.place(ctx, s); err != nil {
					return err
				}
				if time.Since(begin) >= duration {
					return nil
				}
			}
		})
	}
	if err := group.Wait(); err != nil {
		return delivery{}, err
	}

	for t.missing() > 0 {
		select {
		case <-t.drained:
		case <-ctx.Done():
			return delivery{}, fmt.Errorf("%d messages have not arrived: %w", t.missing(), ctx.Err())
		}
	}
	return t.endRound(time.Since(begin)), nil
}

func (t *tracker) place(ctx context.Context, s shop) error {
	id := t.lastID.Add(1)
	body := fmt.Sprintf("%0*d", orderSize, id)

	t.mu.Lock()
	t.pending[body] = time.Now()
	t.mu.Unlock()

	return s.place(ctx, id, body)
}

func (t *tracker) missing() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.pending)
}

func (t *tracker) endRound(took time.Duration) delivery {
	t.mu.Lock()
	defer t.mu.Unlock()

	slices.Sort(t.latencies)
	n := len(t.latencies)
	d := delivery{Messages: n, Took: took, P50: t.latencies[n/2], P99: t.latencies[n*99/100]}
	t.latencies = t.latencies[:0]
	return d
}

func connect(b *testing.B, broker, id string) paho.Client {
	options := paho.NewClientOptions().AddBroker(broker).SetClientID(id)
	options.SetLogger(slog.New(slog.DiscardHandler)) // the default formats several lines for each packet

	client := paho.NewClient(options)
	benchtest.Must(b, await(b.Context(), client.Connect()))
	b.Cleanup(func() { client.Disconnect(100) })
	return client
}

func await(ctx context.Context, token paho.Token) error {
	select {
	case <-token.Done():
		return token.Error()
	case <-ctx.Done():
		return ctx.Err()
	}
}
