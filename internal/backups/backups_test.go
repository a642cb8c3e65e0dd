package backups

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// gateway is a database and a directory for its backups.
type gateway struct {
	t       *testing.T
	db, dir string
	store   *sqlite.Store
	o       Options
}

func newGateway(t *testing.T, dir string) *gateway {
	g := &gateway{t: t, dir: dir, db: filepath.Join(t.TempDir(), "node.db")}
	store, err := sqlite.Open(t.Context(), g.db, sqlite.NodeSchema("n1", g.db), sqlite.Options{Create: true})
	testkit.Must(t, err)
	t.Cleanup(func() { store.Close() })

	g.store, g.o = store, Options{Keep: 2, SameDisk: true}
	g.o.Backup = func(ctx context.Context, file string) (sqlite.BackupInfo, error) {
		return sqlite.Backup(ctx, g.db, file, nil)
	}
	return g
}

func (g *gateway) rotate() string {
	g.t.Helper()
	r, err := Rotate(g.t.Context(), g.db, g.dir, g.o)
	testkit.Must(g.t, err)
	return r.File
}

func (g *gateway) mustFail(want error) {
	g.t.Helper()
	if _, err := Rotate(g.t.Context(), g.db, g.dir, g.o); !errors.Is(err, want) {
		g.t.Errorf("got %v, want %v", err, want)
	}
}

func (g *gateway) mustHave(want ...string) {
	g.t.Helper()
	got, _ := filepath.Glob(g.dir + "/*")
	if slices.Sort(want); !slices.Equal(got, want) {
		g.t.Errorf("the directory has\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestOnlyOldBackupsOfTheSameDatabaseAreDeleted(t *testing.T) {
	t.Parallel()
	g := newGateway(t, t.TempDir())
	first := g.rotate()
	copied, partial := first+".copy", filepath.Join(g.dir, "."+filepath.Base(first)+".123.partial")
	for _, file := range []string{copied, partial} {
		testkit.Must(t, os.WriteFile(file, nil, 0o600))
	}
	second, third := g.rotate(), g.rotate()
	g.mustHave(copied, second, third)

	empty := newGateway(t, g.dir)
	empty.o.Keep = 1
	empty.rotate()
	g.mustHave(copied, second, third, empty.rotate())
}

func TestWrongClockDoesNotDeleteTheNewestBackup(t *testing.T) {
	t.Parallel()
	g := newGateway(t, t.TempDir())
	dated := func(year string) string {
		file := g.rotate()
		at := len(file) - len(timeLayout+".backup")
		renamed := file[:at] + year + file[at+4:]
		testkit.Must(t, os.Rename(file, renamed))
		return renamed
	}

	dated("2099")
	newest := dated("1970")
	g.mustHave(newest, g.rotate())
}

func TestFailedBackupDeletesNothing(t *testing.T) {
	t.Parallel()
	g := newGateway(t, t.TempDir())
	first, second := g.rotate(), g.rotate()

	g.o.Keep = 1
	g.o.Backup = func(context.Context, string) (sqlite.BackupInfo, error) {
		return sqlite.BackupInfo{}, sqlite.ErrDamaged
	}
	g.mustFail(sqlite.ErrDamaged)
	g.mustHave(first, second)
}

func TestBackupLeavesRoomForInputs(t *testing.T) {
	t.Parallel()
	const reserve = 64 << 20
	g := newGateway(t, t.TempDir())
	testkit.Must(t, g.store.Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, "UPDATE meta SET min_free = ?", reserve)
		return err
	}))

	free := float64(2*reserve + 1<<20)
	g.o.Store.Disk = func(string) (float64, float64, error) { return free, 1 << 30, nil }
	first := g.rotate()

	free = 2*reserve + 1<<10
	g.mustFail(ErrNoRoom)
	g.o.SameDisk = false
	g.mustFail(ErrSameDisk)
	g.mustHave(first)
}
