package doctor

import (
	"context"
	"strings"
	"testing"

	"postrider/executor/query"
	"postrider/internal/host/app"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

func TestUpgradeIsSuggestedToAnAppThatIsNotStrict(t *testing.T) {
	for strict, want := range map[*bool]bool{nil: false, new(true): false, new(false): true} {
		found := describeApp(Options{}, "shop", &app.Declaration{Tools: make([]app.Tool, 1), Strict: strict}, nil)[0]
		if found.State != StateOK || strings.Contains(found.Hint, "upgrade steps") != want {
			t.Errorf("got %+v; want a suggestion: %t", found, want)
		}
	}
}

func TestAppWithOnlyTablesIsNoFault(t *testing.T) {
	var d Options
	d.Program = "shop"
	d.Builtin.Migrations = make([]sqlite.Migration, 1)
	for name, want := range map[string]string{"shop": StateOK, "other": StateWarn} {
		if found := describeApp(d, name, &app.Declaration{}, nil)[0]; found.State != want {
			t.Errorf("got %+v, want %s", found, want)
		}
	}
}

func TestTablesOfAnAppAreNamedOnlyIfSpaceIsShort(t *testing.T) {
	store := testkit.NewStore(t, sqlite.Options{})
	testkit.Must(t, store.Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, "CREATE TABLE photo AS SELECT zeroblob(500000) AS data")
		return err
	}))

	if found := (growthCheck{diskFree: 200, reserve: 100}).checkAppSize(t.Context(), store); len(found) > 0 {
		t.Errorf("with enough space, got %+v", found)
	}
	for _, g := range []growthCheck{{diskFree: 199, reserve: 100}, {set: query.Bounds{MaxDisk: 1, Used: 2}}} {
		if found := g.checkAppSize(t.Context(), store); len(found) != 1 || !strings.Contains(found[0].Detail, "largest: photo") {
			t.Errorf("got %+v", found)
		}
	}
}
