package node

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"postrider/executor"
	"postrider/executor/admin"
	"postrider/fold"
	"postrider/internal/host"
	"postrider/internal/record/control"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

func TestInventoryReachesTheFold(t *testing.T) {
	t.Parallel()
	for _, separate := range []bool{false, true} {
		t.Run(fmt.Sprint("separate relay: ", separate), func(t *testing.T) {
			t.Parallel()
			broker, path, o := startBroker(t), newPath(t), echoOptions(t)
			foldPath, log := filepath.Join(t.TempDir(), "fold.db"), o.Logger
			f, err := fold.Open(t.Context(), foldPath, fold.Options{Store: sqlite.Options{Create: true}})
			must(t, err)
			defer f.Close()
			start(t, func(ctx context.Context) error {
				return RunFold(ctx, foldPath, FoldOptions{Broker: broker, Logger: log})
			})
			await := func(deadLetters int) {
				t.Helper()
				want := fmt.Sprint(control.Release, " 1.4.0 ", deadLetters)
				testkit.EventuallyEvery(t, 100*time.Millisecond, want, func() bool {
					nodes, _, err := f.Nodes(t.Context(), "", 1)
					must(t, err)
					return slices.ContainsFunc(nodes, func(n fold.NodeInfo) bool {
						return fmt.Sprint(n.Release, " ", n.AppVersions, " ", n.DeadLetters) == want
					})
				})
			}

			if !separate {
				o.Broker = broker
			}
			n, err := Open(t.Context(), path, o.WithApps(host.Apps{Version: "1.4.0"}))
			must(t, err)
			t.Cleanup(func() { must(t, n.Close()) })
			start(t, n.Run)
			if separate {
				start(t, func(ctx context.Context) error { return RunRelay(ctx, path, RelayOptions{Broker: broker, Logger: log}) })
			}
			await(0)

			command := ingress.Inbound{Tenant: "default", Agent: "misspelt", Run: "r", Type: "t", Data: []byte("1")}
			_, err = executor.Receive(t.Context(), n.Store(), slices.Repeat([]ingress.Inbound{command}, 5))
			must(t, err)
			await(5)

			_, err = admin.Drop(t.Context(), n.Store(), admin.Selection{Tenant: "default", All: true}, "")
			must(t, err)
			await(0)
		})
	}
}
