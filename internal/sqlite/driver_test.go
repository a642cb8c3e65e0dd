package sqlite

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"modernc.org/sqlite"
)

func TestStatementsAreCompiledOnce(t *testing.T) {
	t.Parallel()
	compiled := 0
	count := func(action sqlite.AuthorizerActionCode, _, _, _, _ string) sqlite.AuthorizerReturnCode {
		if action == sqlite.AuthSelect {
			compiled++
		}
		return sqlite.AuthorizerOK
	}
	err := newStore(t, Options{}).Write(t.Context(), func(ctx context.Context, tx *Tx) error {
		err := tx.conn.Raw(func(c any) error { return c.(sqlite.AuthorizerRegisterer).RegisterAuthorizer(count) })
		for limit := 1; limit < 5 && err == nil; limit++ {
			err = tx.Get(ctx, "SELECT id FROM meta LIMIT ?", []any{limit}, new(int64))
		}
		return err
	})
	if err != nil || compiled != 1 {
		t.Errorf("compiled %d times: %v", compiled, err)
	}
}

func TestSQLiteHasNoWALResetBug(t *testing.T) {
	t.Parallel()
	if sqliteVersion() < minVersion {
		t.Errorf("SQLite %d is older than minVersion", sqliteVersion())
	}
	db := openPool("file::memory:", 1)
	defer db.Close()
	var linked string
	if err := db.QueryRowContext(t.Context(), "SELECT sqlite_version()").Scan(&linked); err != nil {
		t.Fatal(err)
	}
	var major, minor, patch int
	if _, err := fmt.Sscanf(linked, "%d.%d.%d", &major, &minor, &patch); err != nil {
		t.Fatal(err)
	}
	if n := major*1_000_000 + minor*1_000 + patch; n != sqliteVersion() {
		t.Errorf("sqlite_version() is %d, but the driver's constant is %d", n, sqliteVersion())
	}
}

// The driver is transpiled for one exact libc version. Minimal version selection could silently choose a later one.
func TestLibcVersionMatchesTheDriver(t *testing.T) {
	module := func(args ...string) (m struct {
		Version, GoMod string
		Replace        *struct{ Path string }
	}) {
		t.Helper()
		out, err := exec.CommandContext(t.Context(), "go", append([]string{"list", "-m", "-json"}, args...)...).Output()
		if err != nil {
			t.Fatal(err)
		}
		if err := json.Unmarshal(out, &m); err != nil {
			t.Fatal(err)
		}
		if m.Replace != nil {
			t.Errorf("%s is replaced by %s", args, m.Replace.Path)
		}
		return m
	}
	gomod, err := os.ReadFile(module("modernc.org/sqlite").GoMod)
	if err != nil {
		t.Fatal(err)
	}
	if libc := module("modernc.org/libc").Version; !strings.Contains(string(gomod), "modernc.org/libc "+libc+"\n") {
		t.Errorf("modernc.org/libc %s is not the version in modernc.org/sqlite's go.mod", libc)
	}
}
