package inbox

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"testing"

	"pgregory.net/rapid"

	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

func TestMain(m *testing.M) {
	// The command line overrides these defaults.
	if err := errors.Join(flag.Set("rapid.checks", "10"), flag.Set("rapid.seed", "1")); err != nil {
		panic(err)
	}
	m.Run()
}

// Each LSN of a sender is reported as new exactly once, in any order and with any repeats. Consecutive LSNs share a row.
func TestRecordedLSNsAreStoredAsRanges(t *testing.T) {
	t.Parallel()
	store := testkit.NewStore(t, sqlite.Options{})
	branch := 0
	rapid.Check(t, func(t *rapid.T) {
		branch++
		key := record.BranchKey{Tenant: "d", Run: "r", Branch: fmt.Sprintf("%026d", branch)}
		known := map[int64]bool{}
		for _, lsn := range rapid.SliceOfN(rapid.Int64Range(1, 30), 1, 60).Draw(t, "lsns") {
			err := store.Write(context.Background(), func(ctx context.Context, tx *sqlite.Tx) error {
				fresh, err := recordLSN(ctx, tx, "n2", key, lsn)
				if fresh == known[lsn] {
					return errors.Join(err, fmt.Errorf("LSN %d: got fresh = %v, want %v", lsn, fresh, !fresh))
				}
				return err
			})
			testkit.Must(t, err)
			known[lsn] = true
		}
		ranges := 0
		for lsn := range known {
			if !known[lsn-1] {
				ranges++
			}
		}
		var rows, covered int
		err := store.Reader().QueryRow("SELECT count(*), sum(hi - lo + 1) FROM seen_lsn WHERE branch = ?", key.Branch).Scan(&rows, &covered)
		if err != nil || rows != ranges || covered != len(known) {
			t.Fatalf("%d rows hold %d LSNs, want %d and %d (%v)", rows, covered, ranges, len(known), err)
		}
	})
}
