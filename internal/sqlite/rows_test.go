package sqlite

import (
	"context"
	"database/sql"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
)

// overflowAtThree returns two rows, and then fails.
const overflowAtThree = `SELECT iif(value < 3, value, abs(-9223372036854775805 - value)) FROM json_each('[1, 2, 3]')`

func TestEachRowReportsFailuresAndReleasesItsConnection(t *testing.T) {
	t.Parallel()
	db := openPool("file::memory:", 1)
	defer db.Close()

	for _, c := range []struct {
		name, query string
		result      error // of each scan
		rows        int
		want        string // part of the error
	}{
		{"complete", "VALUES (1), (2)", nil, 2, ""},
		{"skipped", overflowAtThree, SkipRest, 1, ""},
		{"invalid query", "SELECT missing", nil, 0, "no such column"},
		{"failed scan", overflowAtThree, errors.New("refused"), 1, "refused"},
		{"failed row", overflowAtThree, nil, 2, "overflow"},
	} {
		rows := 0
		err := EachRow(t.Context(), db, "read", c.query, nil, func(*sql.Rows) error { rows++; return c.result })
		if rows != c.rows || (err == nil) != (c.want == "") || db.Stats().InUse != 0 {
			t.Fatalf("%s: %d rows, %d connections in use, error %v", c.name, rows, db.Stats().InUse, err)
		}
		if err != nil && !(strings.HasPrefix(err.Error(), "read: ") && strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: got %q, want the operation and %q", c.name, err, c.want)
		}
	}
}

func TestCollectedRows(t *testing.T) {
	t.Parallel()
	db := openPool("file::memory:", 1)
	defer db.Close()

	if got, err := RowIDs(t.Context(), db, "", "VALUES (1), (2), (?)", 3); err != nil || !slices.Equal(got, []int64{1, 2, 3}) {
		t.Errorf("got %v, %v", got, err)
	}
	if got, err := RowIDs(t.Context(), db, "", overflowAtThree); err == nil || got != nil {
		t.Errorf("a failed read returned %v, %v", got, err)
	}

	got, err := ByName[int](t.Context(), db, "", "VALUES ('a', 1), ('b', 2)")
	if err != nil || !maps.Equal(got, map[string]int{"a": 1, "b": 2}) {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestBriefKeepsItsContextIfItHasEndedOrThePoolIsBusy(t *testing.T) {
	t.Parallel()
	s := newStore(t, Options{})
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if Brief(t.Context(), s).Done() != nil || Brief(ended, s).Err() == nil {
		t.Error("with free connections, only a context that has ended must apply")
	}

	for range readConnections {
		conn, err := s.read.Conn(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
	}
	if Brief(t.Context(), s).Done() == nil {
		t.Error("the wait for a connection has no context")
	}
}
