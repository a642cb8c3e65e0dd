package executor

import (
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// Package durable tests which trace a step gets.
func TestUntracedStartIsReadOnce(t *testing.T) {
	t.Parallel()
	var reads atomic.Int64
	n := withFixture(t, &node{path: filepath.Join(t.TempDir(), "node.db")})
	store := testkit.OpenStore(t, n.path, "n1", sqlite.Options{BeforeRead: func(query string) error {
		if strings.HasPrefix(query, "SELECT COALESCE(i.trace, '')") {
			reads.Add(1)
		}
		return nil
	}})
	n.Executor = New(store, "n1", workflowAndPeer(), Options{})
	testkit.Must(t, n.recoverClaims(t.Context()))

	// The run takes two inputs in a row, and then rests.
	const started = `{"state":{"postrider_journal":4,"journal":[{"step":1,"kind":"start"}]}}`
	for range 3 {
		n.Send("a", "r", "", started)
		n.Send("a", "r", "", started)
		n.settle()
	}

	if got := reads.Load(); got != 1 {
		t.Errorf("the trace of the start was read %d times in six steps, want once", got)
	}
}
