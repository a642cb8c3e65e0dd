package sqlite

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func openNode(t *testing.T, path string, o Options) (*Store, error) {
	t.Helper()
	return Open(t.Context(), path, NodeSchema("n1", path), o)
}

func nodeOf(t *testing.T, path string) Node {
	t.Helper()
	s, err := openNode(t, path, Options{Create: true})
	if err != nil {
		t.Fatal(err)
	}
	n, err := ReadNode(t.Context(), s)
	if err := errors.Join(err, s.Close()); err != nil {
		t.Fatal(err)
	}
	return n
}

func TestEpochIsNeverReused(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	start := time.Now().Unix()
	first := nodeOf(t, path)
	if first.Epoch <= start || first.Name != "n1" || !strings.HasPrefix(first.ClientID, "postrider-n1-") {
		t.Errorf("first: %+v, started at %d", first, start)
	}
	if again := nodeOf(t, path); again != first {
		t.Errorf("opened again: %+v, was %+v", again, first)
	}
	remove := func() {
		t.Helper()
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
	}
	remove()
	second := nodeOf(t, path) // within the same second
	if second.Epoch <= first.Epoch || second.ClientID == first.ClientID {
		t.Errorf("after the file was deleted: %+v, was %+v", second, first)
	}
	remove()
	writeBytes(t, path+".epoch", fmt.Appendf(nil, `{"epoch":%d,"instance":"x"}`, start+1_000_000_000))
	if third := nodeOf(t, path); third.Epoch != start+1_000_000_001 {
		t.Errorf("after an epoch ahead of the clock: %+v", third)
	}
	b, err := os.ReadFile(path + ".epoch")
	if err != nil || !strings.HasPrefix(string(b), fmt.Sprintf(`{"epoch":%d,"instance":"`, start+1_000_000_001)) || strings.Contains(string(b), `"x"`) {
		t.Errorf("epoch file: %s, %v", b, err)
	}
	if entries, err := os.ReadDir(filepath.Dir(path)); err != nil || len(entries) != 2 {
		t.Errorf("left behind: %v, %v", entries, err)
	}
}

func TestCorruptEpochFileIsAClearError(t *testing.T) {
	t.Parallel()
	for _, content := range []string{"", "{}", "12", "{\"epoch\":", `{"epoch":-1,"instance":"x"}`, `{"epoch":9223372036854775807,"instance":"x"}`, `{"epoch":5}`, "\x00\x00"} {
		path := newPath(t)
		writeBytes(t, path+".epoch", []byte(content))
		_, err := openNode(t, path, Options{Create: true})
		if err == nil || !strings.Contains(err.Error(), path+".epoch") {
			t.Errorf("%q: %v", content, err)
		}
		if b, err := os.ReadFile(path + ".epoch"); err != nil || string(b) != content {
			t.Errorf("%q was changed to %q; %v", content, b, err)
		}
		if _, err := openNode(t, path, Options{}); err == nil {
			t.Errorf("%q: a database was created despite the corrupt epoch file", content)
		}
	}
}

func TestDatabaseNeedsItsEpochOnDiskFirst(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	if err := os.Mkdir(path+".epoch", 0o700); err != nil { // cannot be replaced by a file
		t.Fatal(err)
	}
	if _, err := openNode(t, path, Options{Create: true}); err == nil {
		t.Error("a database was created without an epoch file")
	}
	if err := os.Remove(path + ".epoch"); err != nil {
		t.Fatal(err)
	}
	schema := NodeSchema("n1", path)
	_, err := Open(t.Context(), path, schema, Options{Create: true, fault: func(point string) error {
		if point == "filled" {
			if _, err := os.Stat(path + ".epoch"); err != nil {
				t.Error(err)
			}
			return errors.New("died before its COMMIT")
		}
		return nil
	}})
	if err == nil {
		t.Error("no error")
	}
	used, err := os.ReadFile(path + ".epoch")
	if err != nil {
		t.Fatal(err)
	}
	n := nodeOf(t, path)
	if strings.Contains(string(used), fmt.Sprint(n.Epoch)) {
		t.Errorf("epoch %d was reused; the earlier epoch file was %s", n.Epoch, used)
	}
}

func TestReadNodeOfAnotherKindFails(t *testing.T) {
	t.Parallel()
	if _, err := ReadNode(t.Context(), newStore(t, Options{})); err == nil {
		t.Error("no error")
	}
}

func TestEmbeddedSchemaIsCurrent(t *testing.T) {
	t.Parallel()
	if nodeSQL != schemaFile("schema.sql") {
		t.Error("node.sql differs from schema.sql: run go generate ./internal/sqlite")
	}
}
