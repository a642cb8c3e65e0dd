package fold_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"

	"postrider/fold"
	"postrider/internal/record"
)

// An event that is delivered twice counts once.
func ExampleFold_Apply() {
	dir, err := os.MkdirTemp("", "fold")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)

	ctx := context.Background()
	var o fold.Options
	o.Store.Create = true
	f, err := fold.Open(ctx, filepath.Join(dir, "fold.db"), o)
	if err != nil {
		panic(err)
	}
	defer f.Close()

	// The event's key is its source, which ends in the branch, and its id, which is the LSN.
	const topic = "postrider/v1/default/events/2/home/kitchen"
	payload := []byte(`{
		"specversion": "1.0", "source": "/home/default/kitchen/01KE0Z3Q6V4W8N2M5T7R9X1Y3B", "id": "1",
		"type": "postrider.run.started", "data": {},
		"time": "2026-01-02T03:04:05.000000Z", "recordedtime": "2026-01-02T03:04:05.000000Z",
		"datacontenttype": "application/json", "sequence": "00000000000000000001", "partitionkey": "default/kitchen",
		"prevlsn": "0", "branchgen": "1", "nodeepoch": "1", "step": "0"
	}`)

	var defaults fold.SubscriberOptions
	for range 2 {
		result, err := f.Apply(ctx, []fold.Arrived{fold.Arrive(defaults.Topics, topic, payload)})
		if err != nil {
			panic(err)
		}
		fmt.Println("stored:", result.Stored, "duplicates:", result.Duplicates)
	}

	history, err := f.Show(ctx, "default", "kitchen", "home")
	if err != nil {
		panic(err)
	}
	fmt.Println("events in the history:", len(history.Records))
	// Output:
	// stored: 1 duplicates: 0
	// stored: 0 duplicates: 1
	// events in the history: 1
}

// A consumer reads the feed from a database that a fold in another process writes.
func ExampleFold_Follow() {
	path, remove := foldWithARewind()
	defer remove()

	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	var o fold.Options
	o.Store.ReadOnly = true
	f, err := fold.Open(ctx, path, o)
	if err != nil {
		log.Print(err)
		return
	}
	defer f.Close()

	var cursor fold.Cursor // load it from your own database; empty is the start of the feed
	err = f.Follow(ctx, cursor, func(changes []fold.Change) error {
		for _, c := range changes {
			switch c.Op {
			case fold.Append:
				fmt.Println("append", c.Run, c.LSN, c.Type)
			case fold.Retract:
				fmt.Println("retract", c.Run, c.LSN, "to", c.ToLSN)
			}
			cursor = c.Cursor // commit it in the same transaction as the effect of the change
		}
		stop() // a real consumer would wait for more
		return nil
	})
	if !errors.Is(err, context.Canceled) {
		log.Print(err)
	}
	// Output:
	// append kitchen 1 postrider.run.started
	// append kitchen 2 reading
	// append kitchen 3 reading
	// retract kitchen 2 to 3
	// append kitchen 2 postrider.branch.opened
}

// foldWithARewind creates a database with a run that was rewound to its start after two readings.
func foldWithARewind() (path string, remove func()) {
	const first, second = "01KE0Z3Q6V4W8N2M5T7R9X1Y3B", "01KE0ZBQ6V4W8N2M5T7R9X1Y3C"
	event := func(branch string, gen, lsn int64, eventType string, data []byte) fold.Arrived {
		return fold.Arrived{Record: record.Record{Kind: record.Event, Node: "home", Key: record.BranchKey{Tenant: "default", Run: "kitchen", Branch: branch},
			Epoch: 1, Gen: gen, LSN: lsn, PrevLSN: lsn - 1, Type: eventType, Data: data}}
	}
	dir, err := os.MkdirTemp("", "fold")
	if err != nil {
		panic(err)
	}
	path = filepath.Join(dir, "fold.db")
	var o fold.Options
	o.Store.Create = true
	f, err := fold.Open(context.Background(), path, o)
	if err != nil {
		panic(err)
	}
	rewind := record.BranchOpened{Parent: first, ForkLSN: 1, Reason: "rewind"}
	_, err = f.Apply(context.Background(), []fold.Arrived{
		event(first, 1, 1, record.TypeRunStarted, []byte("{}")), event(first, 1, 2, "reading", []byte("17.5")), event(first, 1, 3, "reading", []byte("22")),
		event(second, 2, 2, record.TypeBranchOpened, rewind.AppendData(nil)),
	})
	if err := errors.Join(err, f.Close()); err != nil {
		panic(err)
	}
	return path, func() { os.RemoveAll(dir) }
}
