package node

import (
	"errors"
	"os"
	"testing"

	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/fold"
)

func TestOpenStoreWorksBesideARunningNode(t *testing.T) {
	t.Parallel()
	path, o := newPath(t), echoOptions(t)
	n := open(t, path, o)
	start(t, n.Run)
	must(t, wait(t, n, send(t, n, Input{Agent: "a", Run: "r", Data: []byte("7")})))

	for _, readOnly := range []bool{true, false} {
		store, err := OpenStore(t.Context(), path, StoreOptions{ReadOnly: readOnly, Logger: o.Logger})
		must(t, err)
		if run, err := query.Show(t.Context(), store, "default", "r"); err != nil || string(run.State) != "7" {
			t.Errorf("read-only %t: state %s, %v", readOnly, run.State, err)
		}
		if _, err := admin.Rewind(t.Context(), store, "default", "r", 0, ""); (err != nil) != readOnly {
			t.Errorf("read-only %t: rewind: %v", readOnly, err)
		}
		must(t, store.Close())
	}

	must(t, wait(t, n, send(t, n, Input{Agent: "a", Run: "r", Data: []byte("8")})))
	if run, err := query.Show(t.Context(), n.Store(), "default", "r"); err != nil || run.Step != 1 || string(run.State) != "8" {
		t.Errorf("after the rewind: step %d, state %s, %v", run.Step, run.State, err)
	}
}

func TestMissingDatabaseIsReportedAndNotCreated(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	if _, err := OpenStore(t.Context(), path, StoreOptions{}); !errors.Is(err, ErrNoDatabase) {
		t.Errorf("OpenStore: %v", err)
	}
	if _, err := fold.Open(t.Context(), path, fold.Options{}); !errors.Is(err, ErrNoDatabase) {
		t.Errorf("fold.Open: %v", err)
	}
	if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the file was created: %v", err)
	}
}
