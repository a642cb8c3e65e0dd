package outbox_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"postrider/internal/sqlite"
	"postrider/outbox"
)

// Drain does not remove records. Until a record is acknowledged, every new relay session drains it again.
func Example() {
	ctx := context.Background()
	store, remove := storeWithEvents(ctx, "opened", "closed")
	defer remove()
	box := outbox.New(store, "edge-1")

	startSession := func() (fence int64, items []outbox.Item) {
		fence, err := box.Lease(ctx, "example")
		check(err)
		items, err = box.Drain(ctx, "", new(outbox.Cursor), 10)
		check(err)

		var types []string
		for _, item := range items {
			types = append(types, item.Type)
		}
		fmt.Println("drained", types)
		return fence, items
	}
	acknowledge := func(fence int64, item outbox.Item) {
		shipped := outbox.Shipped{Branch: item.Branch, LSN: item.LSN, Bytes: item.Bytes, Recorded: item.Recorded}
		check(box.Ack(ctx, fence, []outbox.Shipped{shipped}))
		fmt.Println("acknowledged", item.Type)
	}

	// The first session loses its connection before the broker has acknowledged the second record.
	fence, items := startSession()
	acknowledge(fence, items[0])

	fence, items = startSession()
	acknowledge(fence, items[0])

	startSession()
	// Output:
	// drained [opened closed]
	// acknowledged opened
	// drained [closed]
	// acknowledged closed
	// drained []
}

// storeWithEvents creates a node's database with one run, whose events are pending. In a program, the store comes from
// package node, and the executor writes the records.
func storeWithEvents(ctx context.Context, types ...string) (store *sqlite.Store, remove func()) {
	dir, err := os.MkdirTemp("", "example")
	check(err)
	path := filepath.Join(dir, "edge.db")
	store, err = sqlite.Open(ctx, path, sqlite.NodeSchema("edge-1", path), sqlite.Options{Create: true})
	check(err)

	outbox.AddRunWithEvents(store, types...)
	return store, func() { store.Close(); os.RemoveAll(dir) }
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
