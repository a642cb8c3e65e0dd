package fold

import (
	"database/sql"
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"postrider/internal/sqlite"
)

// Earlier versions took any higher epoch for a restore. The upgrade keeps only the retractions for which there is evidence.
func TestUpgradeShowsHiddenHistories(t *testing.T) {
	t.Parallel()
	path := oldDatabase(t, 3, readRepositoryFile(t, "testdata/stored/schema/fold-3.sql"), `
		INSERT INTO meta (id, name, client_id, boot, clock_us, up_us, wall_us, steady_us, commit_seq, doubted) VALUES (1, 'f', 'c', '', 0, 0, 0, 0, 0, 1);
		INSERT INTO node VALUES (1, 'n1', 9);
		INSERT INTO run VALUES (1, 'acme', 'restored', 1), (2, 'acme', 'undone', 1), (3, 'acme', 'reused', 1), (4, 'acme', 'stray', 1);
		INSERT INTO branch (id, run, ulid, epoch, gen, known, parent, fork_lsn) VALUES (1, 1, 'A', 1, 1, 1, NULL, 0), (2, 1, 'B', 2, 2, 1, 1, 1),
			(3, 2, 'C', 1, 1, 1, NULL, 0), (4, 3, 'D', 2, 1, 1, NULL, 0), (5, 3, 'E', 2, 2, 1, NULL, 0), (6, 4, 'F', 9, 1, 1, NULL, 0);
		INSERT INTO record SELECT id, id, fork_lsn + 1, fork_lsn, 1, 0, 0, 0, 0, 0, 't', '', '', '', '', CAST('1' AS BLOB) FROM branch;
		INSERT INTO record VALUES (7, 4, 3, 2, 1, 0, 0, 0, 0, 0, 't', '', '', '', '', CAST('1' AS BLOB))`)
	f := openAt(t, path, Options{})
	defer f.Close()
	var got []string
	for _, run := range []string{"restored", "undone", "reused", "stray"} {
		for _, s := range showAll(t, f, run, "") {
			got = append(got, s.short())
		}
	}
	if want := []string{"B 2: A.1 B.2", "D 1: D.1", "E 1: E.1", "F 1: F.1"}; !slices.Equal(got, want) {
		t.Errorf("shown %q, want %q", got, want)
	}
	if v := verify(t, f); v.Abandoned != 1 || len(v.Databases) != 2 {
		t.Errorf("%+v", v)
	}
	missing, err := f.scanGaps(t.Context())
	if err != nil || len(missing) != 1 || missing[0].Branch != "D" {
		t.Errorf("the gap in a history that was hidden is not requested: %+v, %v", missing, err)
	}
}

// oldDatabase creates a fold database of an older schema version from SQL text.
func oldDatabase(t *testing.T, version int, texts ...string) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "fold.db")
	db, err := sql.Open("sqlite", path+"?_synchronous=OFF")
	if err != nil {
		t.Fatal(err)
	}
	texts = append(texts, fmt.Sprintf("PRAGMA application_id = 0x50534644; PRAGMA user_version = %d; PRAGMA journal_mode = WAL", version))
	_, err = db.ExecContext(t.Context(), strings.Join(texts, ";\n"))
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	return path
}

// A fold database of schema 1 keeps its records and counts when it is upgraded.
func TestUpgradeKeepsRecordsAndCounts(t *testing.T) {
	t.Parallel()
	path := oldDatabase(t, 1, readRepositoryFile(t, "testdata/stored/schema/fold-1.sql"), readRepositoryFile(t, "testdata/stored/schema/fold-1-rows.sql"))
	if _, err := Open(t.Context(), path, Options{Store: sqlite.Options{ReadOnly: true}}); !errors.Is(err, sqlite.ErrOlder) {
		t.Errorf("open for reading: %v", err)
	}
	f, err := Open(t.Context(), path, Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if f.name != "desk" || f.clientID != "postrider-fold-desk-abcd2345" {
		t.Errorf("fold %s, client %s", f.name, f.clientID)
	}
	v, err := f.Verify(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	v.Findings = nil
	if want := (Verification{Runs: 1, Records: 4, Duplicates: 2, Gaps: 1, Parked: 1, Conflicts: 1, Holes: 1, Malformed: 4}); !reflect.DeepEqual(*v, want) {
		t.Errorf("verified %+v, want %+v", *v, want)
	}
	s, err := f.Show(t.Context(), "d", "rewound", "")
	if err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	if err := s.WriteJSON(&b); err != nil {
		t.Fatal(err)
	}
	if got := b.String(); !strings.Contains(got, `"branch":"01M8PPEWT2GDYW4QTDSG06GDCE","lsn":3,"records":[{`) || strings.Count(got, `"type"`) != 3 {
		t.Errorf("shown: %s", got)
	}
}
