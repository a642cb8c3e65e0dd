package ticker

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"postrider/executor/internal/inbox"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

func TestManyConnectsDeferARoundButLoseNone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, writes := testkit.NewStore(t, sqlite.Options{}), 0
		write := func(context.Context, sqlite.Unit, ...inbox.Arrival) error { writes++; return nil }
		connects := slices.Repeat([]ingress.Connect{{Agent: "lamp", Run: "hall"}}, 1000)
		c := NewConnector(store, write, connects, 0, slog.New(slog.DiscardHandler))

		round := func(wantWrites int, wantWaiting bool) {
			t.Helper()
			if _, err := c.StoreBatch(t.Context()); err != nil || writes != wantWrites || c.Waiting() != wantWaiting {
				t.Fatalf("error %v, %d writes, waiting %t; want %d and %t", err, writes, c.Waiting(), wantWrites, wantWaiting)
			}
		}
		round(1, false)

		report := fmt.Appendf(nil, `{"brokers":[{"receiving":true,"subscribed_us":%d}]}`, time.Now().UnixMicro())
		err := store.Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
			_, _, err := tx.Exec(ctx, "INSERT INTO setup (process, holder, report) VALUES ('relay', '', ?)", report)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		round(1, true)

		<-time.After(10 * readGap)
		round(2, false)
	})
}
