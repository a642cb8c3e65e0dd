package relay_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"postrider/agent"
	"postrider/executor"
	"postrider/internal/mqtt"
	"postrider/internal/mqtt/devbroker"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/outbox"
	"postrider/relay"
)

// Records wait in the outbox while the broker is unreachable, and ship when the relay connects. A program uses package
// node, which does this wiring.
func Example() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	box, remove := outboxWithStartedRuns(ctx, "door", "pump")
	defer remove()

	broker, err := devbroker.Start("127.0.0.1:0", nil)
	check(err)
	defer broker.Close()
	consumer, err := mqtt.Subscribe(ctx, mqtt.Options{Broker: broker.URL(), ClientID: "consumer"},
		mqtt.Subscription{Filters: []string{"postrider/v1/default/events/#"}})
	check(err)
	defer consumer.Close()

	// The relay dials once for each session. The first two attempts fail.
	attempts := 0
	dial := func(ctx context.Context) (relay.Conn, error) {
		stats, err := box.Stats(ctx, "")
		check(err)
		if attempts++; attempts <= 2 {
			fmt.Println("no broker;", stats.Pending, "records wait")
			return nil, errors.New("the uplink is down")
		}

		conn, err := mqtt.Dial(ctx, mqtt.Options{Broker: broker.URL(), ClientID: "edge-1"})
		check(err)
		return conn, nil
	}
	r := relay.New(box, record.Topics{}, dial, relay.Options{BackoffMin: time.Millisecond})
	stopped := make(chan error)
	go func() { stopped <- r.Run(ctx) }()

	for range 2 {
		m := <-consumer.C()
		event, err := record.ParseCloudEvent(m.Payload)
		check(err)
		fmt.Println("received", event.Type, "of", event.Key.Run)
		m.Ack()
	}

	stop()
	check(<-stopped)
	// Output:
	// no broker; 2 records wait
	// no broker; 2 records wait
	// received postrider.run.started of door
	// received postrider.run.started of pump
}

// outboxWithStartedRuns creates a node's database, and sends each run its first input. That commits the run's first event.
func outboxWithStartedRuns(ctx context.Context, runs ...string) (box *outbox.Outbox, remove func()) {
	dir, err := os.MkdirTemp("", "example")
	check(err)
	path := filepath.Join(dir, "edge.db")
	store, err := sqlite.Open(ctx, path, sqlite.NodeSchema("edge-1", path), sqlite.Options{Create: true})
	check(err)

	idle := agent.Func(func(context.Context, agent.Step) (agent.Effects, error) { return agent.Effects{}, nil })
	check(executor.New(store, "edge-1", map[string]agent.Agent{"idle": idle}, executor.Options{}).Register(ctx))
	for _, run := range runs {
		in := executor.Input{Tenant: "default", Agent: "idle", Run: run, Type: "hello", Data: []byte("null")}
		_, err := executor.Submit(ctx, store, in)
		check(err)
	}
	return outbox.New(store, "edge-1"), func() { store.Close(); os.RemoveAll(dir) }
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
