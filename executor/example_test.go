package executor_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"postrider/agent"
	"postrider/executor"
	"postrider/executor/query"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

// A step commits its state together with its record. No broker is involved: the record waits in the outbox.
func Example() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	store, remove := temporaryStore(ctx)
	defer remove()

	door := agent.Func(func(context.Context, agent.Step) (agent.Effects, error) {
		return agent.Effects{State: []byte(`"open"`), Events: []agent.Event{{Type: "door.opened"}}}, nil
	})
	committed := make(chan struct{}, 1)
	e := executor.New(store, "edge-1", map[string]agent.Agent{"door": door}, executor.Options{
		Notify: func() { // a node wakes its relay here
			select {
			case committed <- struct{}{}:
			default:
			}
		},
	})

	check(e.Register(ctx))
	_, err := executor.Submit(ctx, store,
		executor.Input{Tenant: "default", Agent: "door", Run: "hall", Type: "push", Data: []byte("null")})
	check(err)

	stopped := make(chan error)
	go func() { stopped <- e.Run(ctx) }()
	var run query.RunDetail
	for run.Step == 0 {
		<-committed
		run, err = query.Show(ctx, store, "default", "hall")
		check(err)
	}

	fmt.Printf("step %d: state %s, %d inputs left\n", run.Step, run.State, run.Pending)
	records, err := outbox.New(store, "edge-1").Drain(ctx, "", new(outbox.Cursor), 10)
	check(err)
	for _, r := range records {
		fmt.Printf("step %d: record %d, %s\n", r.Step, r.LSN, r.Type)
	}

	stop()
	check(<-stopped)
	// Output:
	// step 1: state "open", 0 inputs left
	// step 0: record 1, postrider.run.started
	// step 1: record 2, door.opened
}

// temporaryStore creates a node's database. A program gets its store from package node.
func temporaryStore(ctx context.Context) (store *sqlite.Store, remove func()) {
	dir, err := os.MkdirTemp("", "example")
	check(err)
	path := filepath.Join(dir, "edge.db")
	store, err = sqlite.Open(ctx, path, sqlite.NodeSchema("edge-1", path), sqlite.Options{Create: true})
	check(err)
	return store, func() { store.Close(); os.RemoveAll(dir) }
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
