package postgres

import (
	"fmt"
	"strings"
	"testing"

	"postrider/fold"
	"postrider/internal/record"
	"postrider/internal/sqlite"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newFold(t testing.TB, name string) *fold.Fold {
	t.Helper()
	f, err := fold.Open(t.Context(), t.TempDir()+"/fold.db", fold.Options{Name: name, Store: sqlite.Options{Create: true}})
	must(t, err)
	t.Cleanup(func() { must(t, f.Close()) })
	return f
}

func apply(t testing.TB, f *fold.Fold, records ...record.Record) {
	t.Helper()
	arrived := make([]fold.Arrived, len(records))
	for i, r := range records {
		arrived[i].Record = r
	}
	result, err := f.Apply(t.Context(), arrived)
	if err != nil || result.Malformed > 0 {
		t.Fatalf("apply: %+v, %v", result, err)
	}
}

// event returns an event of the tenant acme. The branch is a letter, and branch A is the root.
func event(run, branch string, lsn int64) record.Record {
	return record.Record{
		Node: "n1", Key: record.BranchKey{Tenant: "acme", Run: run, Branch: "01" + strings.Repeat("0", 23) + branch}, LSN: lsn, PrevLSN: lsn - 1,
		Gen: int64(branch[0]-'A') + 1, Epoch: 1, Step: lsn, Kind: record.Event, Type: "counted", Data: fmt.Appendf(nil, `{"n":  %d}`, lsn),
		Occurred: 1e15 + lsn, Recorded: 1e15 + lsn,
	}
}
