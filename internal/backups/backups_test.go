package backups

import (
	"context"
	"errors"
	"fmt"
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
	g.o.Verify = func(context.Context, string) error { return nil }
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

// fill writes n backups to a disk that has room for n and a half, besides the node's share.
func (g *gateway) fill(n int) (files []string) {
	g.t.Helper()
	testkit.Must(g.t, g.store.Write(g.t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, "UPDATE meta SET min_free = 1")
		return err
	}))
	size, _, err := sqlite.BackupNeeds(g.t.Context(), g.store)
	testkit.Must(g.t, err)

	g.o.Keep = n
	g.o.Store.Disk = func(string) (float64, float64, error) {
		used, err := filepath.Glob(g.dir + "/*")
		return minRoom + (float64(n-len(used))+0.5)*float64(size), 1 << 30, err
	}
	for range n {
		files = append(files, g.rotate())
	}
	return files
}

func (g *gateway) mustLackRoom() *RoomError {
	g.t.Helper()
	_, err := Rotate(g.t.Context(), g.db, g.dir, g.o)
	full, ok := errors.AsType[*RoomError](err)
	if !ok {
		g.t.Fatalf("got %v, want a lack of room", err)
	}
	return full
}

func TestFullDiskNamesTheKeepThatFits(t *testing.T) {
	t.Parallel()
	g := newGateway(t, t.TempDir())
	files := g.fill(4)

	for _, keep := range []int{7, 4} {
		g.o.Keep = keep
		if full := g.mustLackRoom(); full.Keep != 3 {
			t.Errorf("with --keep %d, the error names %d, want 3", keep, full.Keep)
		}
		g.mustHave(files...)
	}

	g.o.Keep = 3
	g.mustHave(files[2], files[3], g.rotate())
}

func TestOnlyBackupIsNotDeletedToMakeRoom(t *testing.T) {
	t.Parallel()
	g := newGateway(t, t.TempDir())
	files := g.fill(1)

	if full := g.mustLackRoom(); full.Keep != 0 {
		t.Errorf("the error names --keep %d, but none fits", full.Keep)
	}
	g.mustHave(files...)
}

func TestFailedRetryLeavesKeepBackups(t *testing.T) {
	t.Parallel()
	g := newGateway(t, t.TempDir())
	g.o.Keep = 3
	first, second, third := g.rotate(), g.rotate(), g.rotate()

	attempts := 0
	g.o.Keep = 1
	g.o.Backup = func(context.Context, string) (sqlite.BackupInfo, error) {
		attempts++
		return sqlite.BackupInfo{}, sqlite.ErrFull
	}
	r, err := Rotate(t.Context(), g.db, g.dir, g.o)
	if !errors.Is(err, sqlite.ErrFull) || attempts != 2 || !slices.Equal(r.Deleted, []string{first, second}) {
		t.Errorf("got %v after %d attempts, and deleted %q", err, attempts, r.Deleted)
	}
	g.mustHave(third)
}

func TestDamagePreventsMakingRoom(t *testing.T) {
	t.Parallel()
	for kind, damage := range map[string]func(g *gateway, path string) error{
		"page": func(_ *gateway, path string) error {
			return testkit.DamagePage(path, testkit.Page{Of: "audit", Type: "leaf"})
		},
		"record": func(g *gateway, path string) error {
			g.o.Verify = func(_ context.Context, checked string) error {
				if filepath.Base(checked) == filepath.Base(path) {
					return sqlite.ErrDamaged
				}
				return nil
			}
			return nil
		},
	} {
		for _, inDatabase := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s, in the database: %t", kind, inDatabase), func(t *testing.T) {
				t.Parallel()
				g := newGateway(t, t.TempDir())
				files := g.fill(2)
				testkit.Must(t, g.store.Close())

				g.o.Keep = 1
				if inDatabase {
					testkit.Must(t, damage(g, g.db))
					g.mustFail(sqlite.ErrDamaged)
				} else {
					testkit.Must(t, damage(g, files[1]))
					if full := g.mustLackRoom(); full.Unusable != files[1] || sqlite.IsDamage(full) {
						t.Errorf("got %v, which must blame the backup and not the database", full)
					}
				}
				g.mustHave(files...)
			})
		}
	}
}
