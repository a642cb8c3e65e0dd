package node_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/node"
)

// count keeps the number of inputs as its state and publishes it as an event.
func count(_ context.Context, s agent.Step) (agent.Effects, error) {
	var n int
	if err := json.Unmarshal(s.State, &n); err != nil {
		return agent.Effects{}, err
	}
	state := fmt.Append(nil, n+1)
	return agent.Effects{State: state, Events: []agent.Event{{Type: "counted", Data: state}}}, nil
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// Host an agent, send it inputs, read the run's state, and rewind it.
func Example() {
	dir, err := os.MkdirTemp("", "example")
	check(err)
	defer os.RemoveAll(dir)

	ctx := context.Background()
	n, err := node.Open(ctx, filepath.Join(dir, "edge.db"), node.Options{
		Name:   "edge-1",
		Agents: map[string]agent.Agent{"count": agent.Func(count)},
	})
	check(err)
	defer n.Close() // stops Run and waits for it
	go func() { check(n.Run(ctx)) }()

	for range 3 {
		sent, err := n.Send(ctx, node.Input{Agent: "count", Run: "door"})
		check(err)
		check(n.Wait(ctx, sent))
	}
	run, err := query.Show(ctx, n.Store(), "default", "door")
	check(err)
	fmt.Printf("state: %s\n", run.State)

	_, err = admin.Rewind(ctx, n.Store(), "default", "door", 1, "false alarms")
	check(err)
	run, err = query.Show(ctx, n.Store(), "default", "door")
	check(err)
	fmt.Printf("after the rewind: %s\n", run.State)
	// Output:
	// state: 3
	// after the rewind: 1
}

// An input with an ID is stored once, so it is safe to send it again after an error or a restart.
func ExampleNode_Send() {
	dir, err := os.MkdirTemp("", "example")
	check(err)
	defer os.RemoveAll(dir)
	n, err := node.Open(context.Background(), filepath.Join(dir, "edge.db"),
		node.Options{Name: "edge-1", Agents: map[string]agent.Agent{"count": agent.Func(count)}})
	check(err)
	defer n.Close()

	for _, data := range []string{`{"items": 2}`, `{"items": 2}`, `{"items": 3}`} {
		sent, err := n.Send(context.Background(), node.Input{Agent: "count", Run: "orders", ID: "order-17", Data: []byte(data)})
		fmt.Println("duplicate:", sent.Duplicate, "conflict:", errors.Is(err, node.ErrConflict))
	}
	// Output:
	// duplicate: false conflict: false
	// duplicate: true conflict: false
	// duplicate: false conflict: true
}
