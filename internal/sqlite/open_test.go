package sqlite

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"modernc.org/sqlite"

	"postrider/internal/test/testsize"
)

func writeBytes(t *testing.T, path string, b []byte) {
	t.Helper()
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
}

func readBytes(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// withSQL returns a function that runs statements on a file, as another program would.
func withSQL(statements ...string) func(t *testing.T, path string) {
	return func(t *testing.T, path string) {
		t.Helper()
		db, err := sql.Open("sqlite", dsn(path, "rwc", ""))
		if err != nil {
			t.Fatal(err)
		}
		for _, st := range statements {
			if _, err := db.ExecContext(t.Context(), st); err != nil {
				t.Fatal(err)
			}
		}
		if err := db.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestOpenRejectsUnusableFilesWithoutChangingThem(t *testing.T) {
	t.Parallel()
	ours := fmt.Sprintf("PRAGMA application_id = %d", rowsSchema.AppID)
	for _, c := range []struct {
		name     string
		make     func(t *testing.T, path string)
		want     error
		wantText string
	}{
		{"text", func(t *testing.T, path string) { writeBytes(t, path, []byte("dear diary\n")) }, ErrForeign, "is not a database"},
		{"one byte", func(t *testing.T, path string) { writeBytes(t, path, []byte("x")) }, ErrForeign, "is not a database"},
		{"long text", func(t *testing.T, path string) { writeBytes(t, path, bytes.Repeat([]byte("x"), 10_000)) }, ErrForeign, "is not a database"},
		{"zeros", func(t *testing.T, path string) { writeBytes(t, path, make([]byte, 4096)) }, ErrForeign, "is not a database"},
		{"directory", func(t *testing.T, path string) { _ = os.Mkdir(path, 0o700) }, ErrForeign, "is not a regular file"},
		{"pipe", func(t *testing.T, path string) { _ = syscall.Mkfifo(path, 0o600) }, ErrForeign, "is not a regular file"},
		{"foreign", withSQL("CREATE TABLE theirs (x)"), ErrForeign, "is not a rows database"},
		{"foreign in WAL mode", withSQL("PRAGMA journal_mode = WAL", "CREATE TABLE theirs (x)"), ErrForeign, "is not a rows database"},
		{"foreign with an application ID", withSQL("PRAGMA application_id = 7", "CREATE TABLE theirs (x)"), ErrForeign, "is not a rows database"},
		{"foreign with a version only", withSQL("PRAGMA user_version = 3"), ErrForeign, "is not a rows database"},
		{"newer", withSQL(ours, "PRAGMA user_version = 4", "CREATE TABLE later (x)"), ErrNewer, "has schema 4, but this program supports up to 3"},
		{"newer in WAL mode", withSQL(ours, "PRAGMA user_version = 4", "PRAGMA journal_mode = WAL"), ErrNewer, "has schema 4"},
		{"older", withSQL(ours, "PRAGMA user_version = 2", "CREATE TABLE earlier (x)"), ErrForeign, "has schema 2, which"},
	} {
		t.Run(c.name, func(t *testing.T) {
			path := newPath(t)
			c.make(t, path)
			before := snapshot(t, filepath.Dir(path))
			for _, o := range []Options{{}, {Create: true}, {ReadOnly: true}} {
				_, err := Open(t.Context(), path, rowsSchema, o)
				if !errors.Is(err, c.want) || !strings.Contains(err.Error(), c.wantText) || !strings.Contains(err.Error(), path) {
					t.Errorf("%+v: %v", o, err)
				}
			}
			if after := snapshot(t, filepath.Dir(path)); after != before {
				t.Errorf("Open changed the directory: before\n%s\nafter\n%s", before, after)
			}
		})
	}
}

// snapshot returns the names, types and contents of the files in a directory.
func snapshot(t *testing.T, dir string) string {
	t.Helper()
	var b strings.Builder
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		fmt.Fprint(&b, e.Name(), " ", e.Type())
		if e.Type().IsRegular() {
			content, err := os.ReadFile(filepath.Join(dir, e.Name()))
			if err != nil {
				t.Fatal(err)
			}
			fmt.Fprintf(&b, " %x", content[:min(len(content), 200)])
			info, err := e.Info()
			if err != nil {
				t.Fatal(err)
			}
			fmt.Fprint(&b, " ", len(content), " ", info.ModTime().UnixNano())
		}
		fmt.Fprintln(&b)
	}
	return b.String()
}

func TestOpenOfMissingDatabaseCreatesNothing(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	exists := filepath.Join(dir, "empty.db")
	writeBytes(t, exists, nil)
	before := snapshot(t, dir)
	for path, want := range map[string]error{
		filepath.Join(dir, "missing.db"):         ErrNotFound,
		filepath.Join(dir, "missing", "test.db"): ErrNotFound,
		filepath.Join(exists, "test.db"):         ErrNotFound,
		exists:                                   ErrForeign,
	} {
		for _, o := range []Options{{}, {ReadOnly: true}, {ReadOnly: true, Create: true}} {
			if _, err := Open(t.Context(), path, rowsSchema, o); !errors.Is(err, want) {
				t.Errorf("%s, %+v: %v", path, o, err)
			}
		}
	}
	if _, err := Open(t.Context(), filepath.Join(dir, "missing", "test.db"), rowsSchema, Options{Create: true}); !errors.Is(err, ErrNotFound) {
		t.Errorf("missing directory: got %v, want ErrNotFound", err)
	}
	if after := snapshot(t, dir); after != before {
		t.Errorf("before\n%s\nafter\n%s", before, after)
	}
	if s := open(t, exists, Options{Create: true}); commitSeq(t, s) != 1 {
		t.Error("the empty file was not initialized")
	}
}

func TestOpenAcceptsAnyFileName(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, name := range []string{
		"a b.db", "what?.db", "mode=ro&x?mode=memory", "#1.db", "100%.db", "%41.db", "a:b.db", "file:x.db", ":memory:", "-leading.db",
		"größe-数据.db", "'quoted\".db", `back\slash.db`, "+plus;semi.db", "~", "new\nline.db", "\xff\xfe.db",
	} {
		s, err := Open(t.Context(), name, rowsSchema, Options{Create: true})
		if err != nil {
			t.Errorf("%q: %v", name, err)
			continue
		}
		err = s.Write(t.Context(), insert(1))
		if err := errors.Join(err, s.Close()); err != nil {
			t.Errorf("%q: %v", name, err)
		}
		if fi, err := os.Stat(name); err != nil || fi.Size() == 0 {
			t.Errorf("%q is missing or empty: %v", name, err)
		}
		if s, err = Open(t.Context(), "./"+name, rowsSchema, Options{}); err != nil {
			t.Errorf("reopen %q: %v", name, err)
			continue
		}
		if !hasRow(t, s, 1) {
			t.Errorf("%q: its row is missing", name)
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
		if err := os.Remove(name); err != nil {
			t.Error(err)
		}
	}
	if left, err := os.ReadDir("."); err != nil || len(left) != 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

// Lock files are named after the database, so all paths to it must resolve to one name.
func TestSymbolicLinksLeadToOneName(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, err := range []error{
		os.Mkdir(filepath.Join(dir, "data"), 0o700),
		os.Symlink("data", filepath.Join(dir, "link")),
		os.Symlink("link/real.db", filepath.Join(dir, "dangling.db")),
		os.Symlink("dangling.db", filepath.Join(dir, "twice.db")),
		os.Symlink("loop.db", filepath.Join(dir, "loop.db")),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"twice.db", "dangling.db", "link/real.db", "data/real.db"} {
		path := filepath.Join(dir, name)
		s, err := Open(t.Context(), path, NodeSchema("n1", path), Options{Create: true})
		if err != nil {
			t.Fatal(name, err)
		}
		if want := filepath.Join(dir, "data", "real.db"); s.Path() != want {
			t.Errorf("%s is %s, want %s", name, s.Path(), want)
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	}
	entries, err := os.ReadDir(filepath.Join(dir, "data"))
	if err != nil || len(entries) != 2 { // the database and its epoch file
		t.Errorf("got files %v, %v, want the database and its epoch file", entries, err)
	}
	if _, err := Open(t.Context(), filepath.Join(dir, "loop.db"), rowsSchema, Options{Create: true}); err == nil {
		t.Error("Open succeeded on a symlink loop")
	}
}

func TestKilledWhileCreatingIsCreatedAgain(t *testing.T) {
	for _, point := range []string{"made", "filled"} {
		path := newPath(t)
		var exit *exec.ExitError
		cmd := command(t, "die", path)
		cmd.Env = append(cmd.Env, "POSTRIDER_TEST_KILL_AT="+point)
		if err := cmd.Run(); !errors.As(err, &exit) || exit.Exited() {
			t.Fatalf("%s: not killed: %v", point, err)
		}
		if fi, err := os.Stat(path); err != nil || fi.Size() == 0 {
			t.Fatalf("%s: killed too early: %v", point, err)
		}
		if _, err := Open(t.Context(), path, rowsSchema, Options{}); !errors.Is(err, ErrForeign) {
			t.Errorf("%s: without Create: %v", point, err)
		}
		s := open(t, path, Options{Create: true})
		if err := s.Write(t.Context(), insert(1)); err != nil {
			t.Errorf("%s: %v", point, err)
		}
	}
}

func TestConcurrentCreatorsGetTheSameNode(t *testing.T) {
	rounds := testsize.Full(1, 5)
	for range rounds {
		path := newPath(t)
		const n = 6
		var resumes []func()
		nodes := map[string]bool{}
		var all []func() string
		for range n {
			lines, _, resume := startProgram(t, "create", path)
			wantLine(t, lines, "ready")
			resumes = append(resumes, resume)
			all = append(all, func() string { return wantLine(t, lines, "node n1 ") })
		}
		for _, resume := range resumes {
			resume()
		}
		for _, line := range all {
			nodes[line()] = true
		}
		if len(nodes) != 1 {
			t.Errorf("got nodes %v, want the same node in every process", nodes)
		}
	}
}

func TestFileInitializedConcurrentlyWithAnotherSchemaIsRejected(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	_, err := Open(t.Context(), path, rowsSchema, Options{Create: true, fault: func(point string) error {
		if point != "made" {
			return nil
		}
		s, err := openNode(t, path, Options{Create: true})
		return errors.Join(err, s.Close())
	}})
	if !errors.Is(err, ErrForeign) {
		t.Errorf("got %v", err)
	}
	if n := nodeOf(t, path); n.Name != "n1" {
		t.Errorf("the node is %+v", n)
	}
}

func TestConnectionSettings(t *testing.T) {
	t.Parallel()
	s := newStore(t, Options{})
	err := s.Write(t.Context(), func(ctx context.Context, tx *Tx) error {
		for pragma, want := range map[string]string{"journal_mode": "wal", "synchronous": "2", "foreign_keys": "1", "query_only": "0", "auto_vacuum": "2"} {
			var got string
			if err := tx.Get(ctx, "PRAGMA "+pragma, nil, &got); err != nil || got != want {
				t.Errorf("the writer's %s is %s, want %s; %v", pragma, got, want, err)
			}
		}
		_, _, err := tx.Exec(ctx, `SELECT "no such column"`)
		if err == nil {
			t.Error("an unknown double-quoted column name was accepted as a string")
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	var conns []*sql.Conn
	for range 8 {
		c, err := s.Reader().Conn(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		conns = append(conns, c)
	}
	for i, c := range conns {
		for _, st := range []string{"INSERT INTO row (id) VALUES (1)", "CREATE TABLE x (y)", "PRAGMA user_version = 9", "PRAGMA query_only = 0; INSERT INTO row (id) VALUES (1)"} {
			if _, err := c.ExecContext(t.Context(), st); err == nil {
				t.Errorf("reader %d: %s succeeded, want an error", i, st)
			}
		}
	}
	// The read pool is limited, so a request for one more connection has to wait.
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if _, err := s.Reader().Conn(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a ninth connection: %v", err)
	}
	if has := s.writer.db.Stats().OpenConnections; has != 1 {
		t.Errorf("the writer has %d connections", has)
	}
	if sqlite.OFDLockingEnabled() != true || sqlite.FdatasyncEnabled() != true {
		t.Error("OFD locking or fdatasync is not enabled in the driver")
	}
}

func TestReadersSeeOnlyWhatIsCommitted(t *testing.T) {
	t.Parallel()
	s := newStore(t, Options{})
	err := s.Write(t.Context(), func(ctx context.Context, tx *Tx) error {
		if err := insert(1)(ctx, tx); err != nil {
			return err
		}
		if hasRow(t, s, 1) {
			t.Error("visible before its COMMIT")
		}
		return nil
	})
	if err != nil || !hasRow(t, s, 1) {
		t.Errorf("not visible after its COMMIT: %v", err)
	}
}

func TestOpenForReadingChangesNothing(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	s, err := Open(t.Context(), path, rowsSchema, Options{Create: true})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(s.Write(t.Context(), insert(1)), s.Close()); err != nil {
		t.Fatal(err)
	}
	before := readBytes(t, path)
	r := open(t, path, Options{ReadOnly: true})
	if !hasRow(t, r, 1) {
		t.Error("the row is missing")
	}
	if r.Write(t.Context(), insert(2)) == nil || barrier(t, r) == nil {
		t.Error("Write succeeded on a read-only store")
	}
	after, err := os.ReadFile(path)
	if err != nil || !bytes.Equal(before, after) {
		t.Errorf("the file changed: %v", err)
	}
}

func TestCloseLeavesOneFile(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	s, err := Open(t.Context(), path, rowsSchema, Options{Create: true})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Write(t.Context(), insert(1)); err != nil {
		t.Error(err)
	}
	if !hasRow(t, s, 1) { // also opens a read connection
		t.Error("the row is missing")
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	if entries, err := os.ReadDir(filepath.Dir(path)); err != nil || len(entries) != 1 {
		t.Errorf("left behind: %v, %v", entries, err)
	}
}

// When the context of a read transaction ends, database/sql rolls it back in the background, so Rollback may return before the
// connection is free.
func TestCloseWaitsForReadsThatAreEnding(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name            string
		readFor, closed time.Duration
		files           int
	}{
		{"ends soon", time.Second, time.Second, 1},
		{"never ends", time.Hour, readCloseTimeout, 3},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				path := newPath(t)
				s, err := Open(t.Context(), path, rowsSchema, Options{Create: true})
				if err != nil {
					t.Fatal(err)
				}
				ctx, cancel := context.WithTimeout(t.Context(), c.readFor)
				defer cancel()
				tx, err := s.Reader().BeginTx(ctx, nil)
				if err != nil {
					t.Fatal(err)
				}
				var rows int
				if err := errors.Join(tx.QueryRowContext(ctx, "SELECT count(*) FROM meta").Scan(&rows), s.Write(t.Context(), insert(1))); err != nil {
					t.Fatal(err)
				}
				start := time.Now()
				if err := s.Close(); err != nil {
					t.Error(err)
				}
				if took := time.Since(start).Round(time.Second); took != c.closed {
					t.Errorf("Close took %s, want %s", took, c.closed)
				}
				if entries, err := os.ReadDir(filepath.Dir(path)); err != nil || len(entries) != c.files {
					t.Errorf("got files %v, %v; want %d", entries, err, c.files)
				}
			})
		})
	}
}

// The locks survive when other code in this process opens and closes the file. An external program that uses SQLite before
// 3.51 relies only on these locks to decide whether it has the last connection and may delete the WAL.
func TestClosingAnotherDescriptorKeepsTheLocks(t *testing.T) {
	s := newStore(t, Options{})
	if _, err := os.ReadFile(s.Path()); err != nil {
		t.Fatal(err)
	}
	if out, err := command(t, "pass", s.Path()).Output(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

func TestOpenFailsWithCancelledContext(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := Open(ctx, newPath(t), rowsSchema, Options{Create: true}); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

func TestInvalidSchemaFailsOpen(t *testing.T) {
	t.Parallel()
	bad := rowsSchema
	bad.Text = "CREATE TABLE meta (id INTEGER PRIMARY KEY) STRICT"
	bad.Init = nil
	if _, err := Open(t.Context(), newPath(t), bad, Options{Create: true}); err == nil {
		t.Error("no error")
	}
	bad.Text = "CREATE TABLE meta (id INTEGER PRIMARY KEY) STRICT; CREATE TALBE"
	path := newPath(t)
	if _, err := Open(t.Context(), path, bad, Options{Create: true}); err == nil {
		t.Error("no error")
	}
	if s := open(t, path, Options{Create: true}); commitSeq(t, s) != 1 {
		t.Error("the database was not created from scratch after the failed attempt")
	}
}

func TestCheckNoticesThatTheFileIsGone(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	s := open(t, path, Options{Create: true})
	if err := s.Check(); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(path, path+".away"); err != nil {
		t.Fatal(err)
	}
	if err := s.Check(); !errors.Is(err, ErrGone) {
		t.Errorf("removed: %v", err)
	}
	if err := os.WriteFile(path, []byte("another"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := s.Check(); !errors.Is(err, ErrGone) {
		t.Errorf("replaced: %v", err)
	}
	if err := os.Rename(path+".away", path); err != nil {
		t.Fatal(err)
	}
	if err := s.Check(); err != nil {
		t.Errorf("after renaming the file back: %v", err)
	}
}

func TestDamagedFileCannotBeUsed(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	s := open(t, path, Options{Create: true})
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	b := readBytes(t, path)
	for i := 100; i < len(b); i++ { // everything except the header
		b[i] = 0xa5
	}
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(t.Context(), path, rowsSchema, Options{}); !errors.Is(err, ErrForeign) {
		t.Errorf("open: %v", err)
	}
}
