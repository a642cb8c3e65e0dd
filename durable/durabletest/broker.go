package durabletest

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"postrider/internal/record/ingress"
	"postrider/internal/setup"
	"postrider/internal/sqlite"
	"postrider/node"
)

// Publish publishes an MQTT message, as a device would.
func (n *Node) Publish(topic, payload string) {
	n.T.Helper()
	n.wait()
	n.check(n.broker.publish(n.T.Context(), message{topic: topic, payload: []byte(payload)}))
	n.settle()
}

// Retain is Publish for a message that the broker retains. An empty payload clears the topic's retained message.
func (n *Node) Retain(topic, payload string) {
	n.T.Helper()
	n.wait()
	n.check(n.broker.publish(n.T.Context(), message{topic: topic, payload: []byte(payload), retain: true}))
	n.settle()
}

// Reconnect gives the app its retained messages and its connect inputs again, as a new connection to the broker does. It
// takes a microsecond, because the node tells connections apart by their times.
func (n *Node) Reconnect() {
	n.T.Helper()
	if n.node == nil {
		n.T.Fatal("the node is stopped; call Deploy before Reconnect")
	}

	pass(time.Microsecond)
	_, err := n.broker.subscribe(n.T.Context())
	n.check(err)
	n.settle()
}

type message struct {
	topic   string
	payload []byte
	retain  bool
}

// broker takes the place of the relay and the broker, whose sockets cannot be used in a bubble.
type broker struct {
	node       *node.VirtualNode // the node that has connected last
	disconnect func()
	stopped    time.Time // zero while the node is connected
	queue      []message

	forwarded int64 // the outbox.id of the app's last message that the broker has

	mu       sync.Mutex
	retained map[string][]byte
	devices  []*Device
}

// connect precedes the node's Run. catchesUp reports whether the broker had messages after downtime.
func (b *broker) connect(t *testing.T, n *node.VirtualNode) (catchesUp bool, err error) {
	gap := time.Since(cmp.Or(b.stopped, time.Now()))
	ctx, cancel := context.WithCancel(t.Context())
	stopMonitor := n.Monitor.Start(ctx)

	var forwarding sync.WaitGroup
	b.node = n
	b.stopped = time.Time{}
	b.disconnect = func() {
		cancel()
		forwarding.Wait()
		stopMonitor()
		b.stopped = time.Now()
	}

	var queued []ingress.Inbound
	for _, m := range b.queue {
		queued = append(queued, n.Ingress.Decode(m.topic, m.payload, false)...)
	}
	for i := range queued {
		queued[i].CatchingUp = true
		queued[i].Gap = gap
	}
	b.queue = nil
	if _, err := n.Receive(ctx, queued); err != nil {
		return false, err
	}

	retained, err := b.subscribe(ctx)
	n.Monitor.CaughtUp(setup.Uplink)
	synctest.Wait() // for the monitor's commit

	forwarding.Go(func() {
		if err := b.forward(ctx, n.Store()); ctx.Err() == nil {
			t.Error(err)
		}
	})
	return len(queued)+retained > 0 && gap > 0, err
}

// subscribe delivers the retained messages, and returns the number of their inputs.
func (b *broker) subscribe(ctx context.Context) (int, error) {
	b.mu.Lock()
	var inputs []ingress.Inbound
	for _, topic := range slices.Sorted(maps.Keys(b.retained)) {
		inputs = append(inputs, b.node.Ingress.Decode(topic, b.retained[topic], true)...)
	}
	b.mu.Unlock()

	for i := range inputs {
		inputs[i].CatchingUp = !b.node.Monitor.Report().Brokers[0].CaughtUp
	}
	_, err := b.node.Receive(ctx, inputs)
	b.node.Monitor.Up(setup.Connection{Role: setup.Uplink, Inbound: true})
	return len(inputs), err
}

func (b *broker) publish(ctx context.Context, m message) error {
	b.mu.Lock()
	if m.retain && len(m.payload) == 0 {
		delete(b.retained, m.topic)
	} else if m.retain {
		b.retained[m.topic] = m.payload
	}
	b.mu.Unlock()

	switch inputs := b.node.Ingress.Decode(m.topic, m.payload, false); {
	case len(inputs) == 0:
	case !b.stopped.IsZero():
		b.queue = append(b.queue, m)
	default:
		_, err := b.node.Receive(ctx, inputs)
		return err
	}
	return nil
}

// sentMessage is a message of the app, with the step that has published it.
type sentMessage struct {
	message
	id, step    int64
	run, branch string
}

// forward publishes the app's own messages until ctx ends, so that they reach its subscriptions and the played devices, and
// can be retained.
func (b *broker) forward(ctx context.Context, store *sqlite.Store) error {
	for poller := store.Poller(0); ; {
		sent, err := sqlite.All(ctx, store, "list the app's messages", `SELECT
				o.id, o.topic, o.data, o.retain, o.step, r.name, b.ulid
			FROM outbox o
			CROSS JOIN branch b ON b.id = o.branch
			CROSS JOIN run r ON r.id = b.run
			WHERE o.kind = 3 AND o.id > ?
			ORDER BY o.id`,
			[]any{b.forwarded}, func(m *sentMessage) []any {
				return []any{&m.id, &m.topic, &m.payload, &m.retain, &m.step, &m.run, &m.branch}
			})
		if err != nil {
			return err
		}

		for _, m := range sent {
			b.forwarded = m.id
			if err := b.deliver(ctx, store, &m); err != nil {
				return err
			}
		}
		if !poller.Wait(ctx, nil, sqlite.Forever) {
			return nil
		}
	}
}

func (b *broker) deliver(ctx context.Context, store *sqlite.Store, m *sentMessage) error {
	b.mu.Lock()
	devices := b.devices
	b.mu.Unlock()

	for _, d := range devices {
		if err := d.receive(ctx, store, m); err != nil {
			return err
		}
	}
	return b.publish(ctx, m.message)
}
