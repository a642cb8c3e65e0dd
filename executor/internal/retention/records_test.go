package retention_test

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"postrider/executor/internal/retention"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// Topics are pruned even if the policy keeps all records.
func TestPassPrunesSettledRetainedTopics(t *testing.T) {
	t.Parallel()
	store := testkit.NewStore(t, sqlite.Options{})
	err := store.Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, "INSERT INTO retained (topic, position) WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 300) SELECT 'topic/' || i, i FROM n")
		if err == nil {
			_, _, err = tx.Exec(ctx, "INSERT INTO sqlite_sequence (name, seq) VALUES ('outbox', 300)")
		}
		return err
	})
	c := retention.NewCleaner(store, retention.Policy{DedupWindow: time.Hour}, slog.New(slog.DiscardHandler), nil)
	for more := true; more && err == nil; {
		more, err = c.RunBatch(t.Context())
	}
	testkit.Must(t, err)
	var left int
	if err := store.Get(t.Context(), "SELECT count(*) FROM retained", nil, &left); err != nil || left != 0 {
		t.Errorf("%d topics are left: %v", left, err)
	}
}
