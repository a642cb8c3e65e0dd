package testkit

import (
	"path/filepath"
	"testing"
	"time"

	"postrider/internal/sqlite"
)

// NewStore creates a database for the node "n1" in a temporary directory. See OpenStore.
func NewStore(t testing.TB, o sqlite.Options) *sqlite.Store {
	t.Helper()
	return OpenStore(t, filepath.Join(t.TempDir(), "node.db"), "n1", o)
}

// OpenStore opens the node database at path, creates it for the named node if it is missing, and closes it when the test
// ends. Inside a synctest bubble the store runs on the bubble's time.
func OpenStore(t testing.TB, path, node string, o sqlite.Options) *sqlite.Store {
	t.Helper()
	o.Create = !o.ReadOnly
	if inBubble := time.Now().Year() == 2000; inBubble && o.Clocks.Uptime == nil {
		o.Clocks.Uptime = uptime
	}
	store, err := sqlite.Open(t.Context(), path, sqlite.NodeSchema(node, path), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := store.Close(); err != nil {
			t.Error(err)
		}
	})
	return store
}
