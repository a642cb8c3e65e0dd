package executor

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// Somebody keeps a transaction open, and the WAL grows: first it shows, then no input is taken. With that reader gone they are
// again, although nothing was committed since.
func TestStalledReaderBoundsTheWAL(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, one(adder), Options{Limits: Limits{MaxWAL: mib}})
		reader, err := n.second(t).Reader().Begin()
		if err != nil {
			t.Fatal(err)
		}
		defer reader.Rollback()
		if err := reader.QueryRow("SELECT count(*) FROM run").Scan(new(int)); err != nil {
			t.Fatal(err)
		}
		shown := false
		send := func() error {
			<-time.After(time.Second) // of the bubble
			near, _ := Intake(t.Context(), n.store, "")
			shown = shown || strings.Contains(near, "WAL")
			_, err := n.trySend("a", "r", "", `"`+strings.Repeat("x", mib/8)+`"`)
			return err
		}
		for range 9 {
			err = send()
		}
		if !errors.Is(err, ErrRefused) || !shown {
			t.Fatalf("beyond the limit: %v; it showed before: %v", err, shown)
		}
		if err := errors.Join(reader.Rollback(), send()); err != nil {
			t.Errorf("the reader is gone: %v", err)
		}
	})
}
