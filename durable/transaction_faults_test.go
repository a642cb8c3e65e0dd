//go:build faults && linux

package durable_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"postrider/durable"
	"postrider/internal/test/testkit"
	"postrider/node"
)

const (
	smallDiskBytes = 32 << 20
	smallReserve   = smallDiskBytes / 4

	insertBlob = "INSERT INTO item (at) VALUES (zeroblob(?))"
)

// garden is a node on a small disk, whose valve is held open.
type garden struct {
	*node.Node
	dir string
}

func (g garden) freeBytes(t *testing.T) int64 {
	var disk syscall.Statfs_t
	testkit.Must(t, syscall.Statfs(g.dir, &disk))
	return int64(disk.Bavail) * int64(disk.Bsize) //nolint:unconvert // the types depend on the platform
}

// untilRefused repeats a statement until the node refuses it.
func (g garden) untilRefused(t *testing.T, query string, args ...any) {
	var err error
	for err == nil || errors.Is(err, node.ErrTooSlow) {
		err = execSQL(g.Node, query, args...)
	}
	if !errors.Is(err, node.ErrRefused) {
		t.Errorf("%s: %v", query, err)
	}
}

// inLoops runs a transaction again and again in eight goroutines, until ctx ends.
func (g garden) inLoops(ctx context.Context, f func(context.Context, *durable.Tx) error) {
	var clients sync.WaitGroup
	for range 8 {
		clients.Go(func() {
			for ctx.Err() == nil {
				func() {
					defer func() { _ = recover() }()
					_ = durable.Transact(ctx, g.Node, f)
				}()
			}
		})
	}
	clients.Wait()
}

func repeating(query string, args ...any) func(context.Context, *testing.T, garden) {
	return func(ctx context.Context, _ *testing.T, g garden) {
		g.inLoops(ctx, func(_ context.Context, tx *durable.Tx) error {
			rows, err := tx.Query(query, args...)
			if err != nil {
				return err
			}
			return rows.Close()
		})
	}
}

var hoard = durable.NewTxTool("hoard", func(_ context.Context, tx *durable.Tx, size int) (int, error) {
	_, err := tx.Exec(insertBlob, size)
	return 0, err
})

var hoards = durable.NewWorkflow("hoards", func(w *durable.Workflow, size int) (_ int, err error) {
	for err == nil {
		_, err = hoard.Call(w, size)
	}
	return 0, err
})

func TestHeldValveClosesWhateverTransactionsDo(t *testing.T) {
	const endless = "WITH RECURSIVE c (x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) "

	for name, disturb := range map[string]func(context.Context, *testing.T, garden){
		"stuck": func(ctx context.Context, _ *testing.T, g garden) {
			g.inLoops(ctx, func(context.Context, *durable.Tx) error { <-ctx.Done(); return nil })
		},
		"slow": func(ctx context.Context, _ *testing.T, g garden) {
			g.inLoops(ctx, func(context.Context, *durable.Tx) error { <-time.After(900 * time.Millisecond); return nil })
		},
		"panicking": func(ctx context.Context, _ *testing.T, g garden) {
			g.inLoops(ctx, func(context.Context, *durable.Tx) error { panic("a bug") })
		},
		"endless after its first row": repeating(endless + "SELECT x FROM c WHERE x = 1"),
		"endless insert":              repeating(endless + "INSERT INTO item (at) SELECT zeroblob(1000) FROM c"),
		"larger than the disk":        repeating(insertBlob, 2*smallDiskBytes),

		"publishes more than the disk holds": func(ctx context.Context, t *testing.T, g garden) {
			publish := func(_ context.Context, tx *durable.Tx) error {
				for range 200 {
					tx.Publish("k", durable.Message{Topic: "large", Payload: make([]byte, 100<<10)})
				}
				return nil
			}
			err := durable.Transact(context.Background(), g.Node, publish)
			if !errors.Is(err, node.ErrRefused) && !errors.Is(err, node.ErrTooSlow) {
				t.Errorf("the transaction returned %v", err)
			}
			g.inLoops(ctx, publish)
		},
		"fills the disk": func(ctx context.Context, t *testing.T, g garden) {
			for size := 4 << 20; size > 1000; size /= 4 {
				g.untilRefused(t, insertBlob, size)
			}
			if free := g.freeBytes(t); free < smallReserve/2 { // the WAL takes some
				t.Errorf("only %d bytes are free", free)
			}
			repeating(insertBlob, 2000)(ctx, t, g)

			testkit.Must(t, execSQL(g.Node, "DELETE FROM item"))
			testkit.Must(t, execSQL(g.Node, insertBlob, 1<<20))
		},
		"fills the disk from a workflow": func(ctx context.Context, t *testing.T, g garden) {
			testkit.Must(t, hoards.Start(ctx, g.Node, "h", 500<<10))
			testkit.Eventually(t, "the call waits", func() bool {
				return selectText(t, g.Node, "SELECT count(*) FROM call WHERE status = 'pending' AND error LIKE '%reserve%'") == "1"
			})
			if free := g.freeBytes(t); free < smallReserve/4 {
				t.Errorf("only %d bytes are free", free)
			}
		},
		"leaks a reader": func(ctx context.Context, t *testing.T, g garden) {
			testkit.Must(t, execSQL(g.Node, insertBlob, 200<<10))
			rows, err := g.DB().Query("SELECT id FROM item")
			testkit.Must(t, err)
			defer rows.Close()

			g.untilRefused(t, "UPDATE item SET at = randomblob(length(at))")
			<-ctx.Done()
		},
		"updates on a disk that another program has filled": func(ctx context.Context, t *testing.T, g garden) {
			testkit.Must(t, execSQL(g.Node, insertBlob, 4<<20))
			filler := make([]byte, g.freeBytes(t)-1<<20)
			testkit.Must(t, os.WriteFile(filepath.Join(g.dir, "filler"), filler, 0o600))
			repeating("UPDATE item SET at = randomblob(length(at))")(ctx, t, g)
		},
	} {
		t.Run(name, func(t *testing.T) {
			const hold = 3 * time.Second
			var value atomic.Value
			set := durable.NewTool("set", func(_ context.Context, c durable.DeviceCommand[string]) (struct{}, error) {
				value.Store(c.Value)
				return struct{}{}, nil
			}).Idempotent()
			valves := durable.NewDevices("valve", []string{"bed"}, durable.DeviceOptions[string]{Tool: set, Rest: new("OFF")})
			tap := durable.NewAgent("tap", durable.On("open", func(_ *struct{}, s *durable.Step, _ struct{}) error {
				valves.Hold(s, "bed", "ON", hold)
				return nil
			}))

			g := garden{dir: t.TempDir()}
			testkit.Must(t, syscall.Mount("tmpfs", g.dir, "tmpfs", 0, fmt.Sprint("size=", smallDiskBytes)))
			t.Cleanup(func() { testkit.Must(t, syscall.Unmount(g.dir, 0)) })
			app := durable.App{shopTables, set, valves, tap, hoard, hoards}
			g.Node = embedded(t, app, filepath.Join(g.dir, "garden.db"), node.Options{})

			due := time.Now().Add(hold)
			_, err := g.Send(t.Context(), node.Input{Agent: "tap", Run: "t", Type: "open"})
			testkit.Must(t, err)
			testkit.Eventually(t, "the valve opens", func() bool { return value.Load() == "ON" })

			ctx, stop := context.WithCancel(t.Context())
			var disturbing sync.WaitGroup
			disturbing.Go(func() { disturb(ctx, t, g) })
			defer disturbing.Wait()
			defer stop()

			testkit.Eventually(t, "the valve closes", func() bool { return value.Load() == "OFF" })
			t.Logf("the valve has closed %s late", time.Since(due).Round(10*time.Millisecond))
		})
	}
}
