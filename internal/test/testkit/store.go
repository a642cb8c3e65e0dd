package testkit

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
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
	others, _ := os.ReadDir(filepath.Dir(path))
	if c := o.Clocks; len(others) == 0 && !o.ReadOnly && c.Wall == nil && c.Uptime == nil && c.Boot == "" {
		copyTemplate(t, path, node)
	}
	return openStore(t, path, node, o)
}

func inBubble() bool { return time.Now().Year() == 2000 }

func openStore(t testing.TB, path, node string, o sqlite.Options) *sqlite.Store {
	t.Helper()
	o.Create = !o.ReadOnly
	if inBubble() && o.Clocks.Uptime == nil {
		o.Clocks.Uptime = uptime
	}
	store, err := sqlite.Open(t.Context(), path, sqlite.NodeSchema(node, path), o)
	if err != nil {
		t.Fatal(err)
	}
	if inBubble() { // readers would reconnect and parse the schema every simulated hour
		store.Reader().SetConnMaxLifetime(0)
	}

	t.Cleanup(func() {
		if err := store.Close(); err != nil {
			t.Error(err)
		}
	})
	return store
}

// templates maps a node's name, and in a bubble also the time, to a function that writes a copy of its new database.
var templates sync.Map

// copyTemplate is cheaper than creating the schema. Like a new database, each copy has its own client ID and instance.
func copyTemplate(t testing.TB, path, node string) {
	t.Helper()
	key := node
	if inBubble() {
		key += time.Now().String()
	}

	write, ok := templates.Load(key)
	if !ok {
		store := openStore(t, filepath.Join(t.TempDir(), "node.db"), node, sqlite.Options{})
		n, err := sqlite.ReadNode(t.Context(), store)
		closeErr := store.Close()
		file, readErr := os.ReadFile(store.Path())
		if err := errors.Join(err, closeErr, readErr); err != nil {
			t.Fatal(err)
		}

		write, _ = templates.LoadOrStore(key, func(path string) error {
			own := bytes.ReplaceAll(file, []byte(n.ClientID[len(n.ClientID)-10:]), []byte(rand.Text()[:10]))
			epoch := fmt.Appendf(nil, `{"epoch":%d,"instance":%q}`, n.Epoch, rand.Text())
			return errors.Join(os.WriteFile(path, own, 0o600), os.WriteFile(path+".epoch", epoch, 0o600))
		})
	}

	if err := write.(func(string) error)(path); err != nil {
		t.Fatal(err)
	}
}
