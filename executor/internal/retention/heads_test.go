package retention

import (
	"context"
	"slices"
	"testing"

	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

func TestHeadsOfExpiredRunsAreBounded(t *testing.T) {
	t.Parallel()
	store := testkit.NewStore(t, sqlite.Options{})
	for _, statement := range []string{
		`INSERT INTO fold VALUES ('wall', 1, 1, 0, 0, 0, '{"scope":{"a":65535,"b":65535},"seqs":{}}')`,
		`INSERT INTO removed_branch
			SELECT column1, 'r', column2, 1, 1, '', 0, 1, 1, column3
			FROM (VALUES ('a', 'only', 1), ('b', 'old', 2), ('b', 'new', 3), ('b', 'newest', 4), ('c', 'unwanted', 5))`,
	} {
		err := store.Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
			_, _, err := tx.Exec(ctx, statement)
			return err
		})
		testkit.Must(t, err)
	}

	got, err := (&Cleaner{store: store}).listReleasedHeads(t.Context(), 2)
	if want := []keptHead{{"c", "r", "unwanted"}, {"b", "r", "old"}}; err != nil || !slices.Equal(got, want) {
		t.Errorf("released %v, %v; want %v", got, err, want)
	}
}
