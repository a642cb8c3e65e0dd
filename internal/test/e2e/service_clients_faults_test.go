//go:build faults

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

const customerCount = 8

// The kinds of orders. An order's ID starts with its kind.
const (
	paidOrder   = "paid"
	unpaidOrder = "unpaid"
	tooLarge    = "large"   // it exceeds the stock, and its payment must be refused
	unknownItem = "unknown" // it must be refused
)

var orderKinds = []string{paidOrder, unpaidOrder, paidOrder, unknownItem, paidOrder, unpaidOrder, tooLarge}

func kindOf(id string) string {
	kind, _, _ := strings.Cut(id, "-")
	return kind
}

// customers are the concurrent HTTP clients of examples/go/service. They repeat a request until it is answered, and never after
// that, so the loss of an answered request would be permanent.
type customers struct {
	t      *testing.T
	addr   string
	client *http.Client
	orders atomic.Int64

	mu       sync.Mutex
	statuses map[shopRequest]int
	latest   string // the last order that was accepted
}

type shopRequest struct {
	order     string
	isPayment bool
}

func newCustomers(t *testing.T) *customers {
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: customerCount}, Timeout: testkit.Timeout}
	t.Cleanup(client.CloseIdleConnections)
	return &customers{t: t, addr: mqtttest.Port(t), client: client, statuses: map[shopRequest]int{}}
}

// start lets the customers order. stop waits until each has finished its order.
func (c *customers) start() (stop func()) {
	var isStopped atomic.Bool
	var all sync.WaitGroup
	ctx := c.t.Context()
	for range customerCount {
		all.Go(func() {
			for !isStopped.Load() && ctx.Err() == nil {
				c.order(ctx)
			}
		})
	}

	stop = func() {
		isStopped.Store(true)
		all.Wait()
	}
	c.t.Cleanup(stop)
	return stop
}

func (c *customers) order(ctx context.Context) {
	number := int(c.orders.Add(1))
	kind := orderKinds[number%len(orderKinds)]
	id := fmt.Sprint(kind, "-", number)

	item, count, want := "lamp", 1+number%5, http.StatusNoContent
	switch kind {
	case tooLarge:
		count = 2_000_000
	case unknownItem:
		item, want = "sofa", http.StatusNotFound
	}

	status, wasRepeated := c.put(ctx, id, fmt.Sprintf(`{"item": %q, "count": %d}`, item, count))
	if status == http.StatusConflict && wasRepeated { // the answer to an earlier attempt was lost
		status = http.StatusNoContent
	}
	c.record(shopRequest{order: id}, status, want)

	if kind == paidOrder || kind == tooLarge {
		c.pay(ctx, id)
	}
}

func (c *customers) pay(ctx context.Context, id string) {
	status, _ := c.put(ctx, id+"/paid", "")
	c.record(shopRequest{order: id, isPayment: true}, status, http.StatusNoContent, http.StatusConflict)
}

// put repeats a request until it gets another status than 503. It returns 0 if the test ends or fails first.
func (c *customers) put(ctx context.Context, path, body string) (status int, wasRepeated bool) {
	waiting, cancel := context.WithTimeout(ctx, testkit.Timeout)
	defer cancel()
	retry := time.NewTicker(20 * time.Millisecond)
	defer retry.Stop()

	for ; waiting.Err() == nil; <-retry.C {
		r, _ := http.NewRequestWithContext(waiting, "PUT", "http://"+c.addr+"/orders/"+path, strings.NewReader(body))
		if response, err := c.client.Do(r); err == nil {
			response.Body.Close()
			if response.StatusCode != http.StatusServiceUnavailable {
				return response.StatusCode, wasRepeated
			}
		}
		wasRepeated = true
	}

	if ctx.Err() == nil {
		c.t.Errorf("PUT /orders/%s got no answer", path)
	}
	return 0, true
}

func (c *customers) record(r shopRequest, status int, want ...int) {
	if status == 0 {
		return
	}
	if !slices.Contains(want, status) {
		c.t.Errorf("%+v got %d, want %v", r, status, want)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.statuses[r] = status
	if !r.isPayment && status == http.StatusNoContent {
		c.latest = r.order
	}
}

// answers returns the status of each request that was answered.
func (c *customers) answers() map[shopRequest]int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.statuses)
}

// forgetAllBut returns to an earlier result of answers.
func (c *customers) forgetAllBut(answers map[shopRequest]int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.statuses = answers
}

func (c *customers) latestOrder() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.latest
}

// orderSubscriber is a plain MQTT subscriber of shop/orders, with a persistent session.
type orderSubscriber struct {
	mu      sync.Mutex
	seen    map[string]bool
	orders  []string
	repeats int
}

// subscribeToOrders returns once the broker has the subscription. The subscriber reconnects until the test ends.
func subscribeToOrders(t *testing.T, broker string) *orderSubscriber {
	ctx := t.Context()
	subscribe := func() (*mqtt.Subscriber, error) {
		o := mqtt.Options{Broker: broker, ClientID: "subscriber", PingTimeout: testkit.Timeout, WriteTimeout: testkit.Timeout}
		return mqtt.Subscribe(ctx, o, mqtt.Subscription{Filters: []string{"shop/orders"}})
	}
	connection, err := subscribe()
	testkit.Must(t, err)

	s := &orderSubscriber{seen: map[string]bool{}}
	var reader sync.WaitGroup
	reader.Go(func() {
		s.read(t, connection)
		retry := time.NewTicker(50 * time.Millisecond)
		defer retry.Stop()
		for ; ctx.Err() == nil; <-retry.C {
			if connection, err := subscribe(); err == nil {
				s.read(t, connection)
			}
		}
	})
	t.Cleanup(reader.Wait)
	return s
}

// read returns when the connection or the test ends.
func (s *orderSubscriber) read(t *testing.T, connection *mqtt.Subscriber) {
	defer connection.Kill()
	for {
		select {
		case m := <-connection.C():
			var order struct{ ID string }
			if err := json.Unmarshal(m.Payload, &order); err != nil {
				t.Errorf("the message %q: %v", m.Payload, err)
			}
			s.add(order.ID)
			m.Ack()
		case <-connection.Lost():
			return
		case <-t.Context().Done():
			return
		}
	}
}

func (s *orderSubscriber) add(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.seen[id] {
		s.repeats++
		return
	}
	s.seen[id] = true
	s.orders = append(s.orders, id)
}

// received returns the orders by their first delivery, and the number of other deliveries.
func (s *orderSubscriber) received() (orders []string, repeats int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.orders), s.repeats
}
