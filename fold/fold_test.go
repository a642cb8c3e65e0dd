package fold

import (
	"errors"
	"os"
	"strings"
	"testing"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

func TestNameAndClientIDAreGeneratedOnce(t *testing.T) {
	t.Parallel()
	path := t.TempDir() + "/fold.db"
	f := openAt(t, path, Options{})
	name, id := f.Name(), f.clientID
	if err := record.CheckName(name); err != nil || !strings.HasPrefix(name, hostName()+"-") || !strings.HasPrefix(id, "postrider-fold-") {
		t.Errorf("name %q, client ID %q: %v", name, id, err)
	}
	f.Close()
	f = openAt(t, path, Options{Name: name})
	if f.Name() != name || f.clientID != id {
		t.Errorf("%q %q after reopening", f.Name(), f.clientID)
	}
	f.Close()
	if _, err := Open(t.Context(), path, Options{Name: "other"}); err == nil || !strings.Contains(err.Error(), name) {
		t.Errorf("Open with a different name: got %v, want an error with the stored name", err)
	}
	a, b := openNew(t, Options{Name: "same"}), openNew(t, Options{Name: "same"})
	if a.Name() != "same" || a.clientID == b.clientID {
		t.Errorf("two databases with the same name have client IDs %q and %q, want different ones", a.clientID, b.clientID)
	}
	if _, err := Open(t.Context(), t.TempDir()+"/x.db", Options{Name: "a/b"}); err == nil {
		t.Error("a name with a slash was accepted")
	}
}

func TestReadOnlyOpenCreatesNoDatabase(t *testing.T) {
	t.Parallel()
	path := t.TempDir() + "/fold.db"
	if _, err := Open(t.Context(), path, Options{Store: sqlite.Options{ReadOnly: true}}); !errors.Is(err, sqlite.ErrNotFound) {
		t.Errorf("missing database: got %v, want ErrNotFound", err)
	}
	if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a read-only Open created the file (stat error: %v)", err)
	}
	f := openNew(t, Options{})
	apply(t, f, ev("A", 1, 0))
	reader, err := Open(t.Context(), f.store.Path(), Options{Store: sqlite.Options{ReadOnly: true}})
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	if got := show(t, reader, "r1"); got != "A 1: A.1" {
		t.Errorf("shown %q", got)
	}
	if _, err := reader.Apply(t.Context(), arrived([]record.Record{ev("A", 2, 1)})); err == nil {
		t.Error("Apply succeeded on a read-only fold")
	}
}
