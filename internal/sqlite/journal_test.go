package sqlite

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// killDuring leaves the files of a process that was killed just before it deleted the rollback journal of a statement.
// SQLite writes into an empty journal that exists, so a second link keeps the content.
func killDuring(t *testing.T, path, statement string) {
	t.Helper()
	journal, link := path+"-journal", filepath.Join(filepath.Dir(path), "link")
	writeBytes(t, link, nil)
	if err := os.Link(link, journal); err != nil {
		t.Fatal(err)
	}

	withSQL(statement)(t, path)

	if len(readBytes(t, link)) == 0 {
		t.Fatalf("%s has written no journal", statement)
	}
	if err := os.Rename(link, journal); err != nil {
		t.Fatal(err)
	}
}

// killDuringFirstWrite also leaves a journal. SQLite deletes any journal next to an empty file, so this one is linked later.
func killDuringFirstWrite(t *testing.T, path string) {
	t.Helper()
	db := openPool(dsn(path, "rwc", "&_synchronous=OFF"), 1) // the journal's header is then valid from the start
	journal, link := path+"-journal", filepath.Join(filepath.Dir(path), "link")

	_, beginErr := db.ExecContext(t.Context(), "BEGIN IMMEDIATE")
	linkErr := os.Link(journal, link)
	_, commitErr := db.ExecContext(t.Context(), "COMMIT")
	if err := errors.Join(beginErr, linkErr, commitErr, db.Close(), os.Rename(link, journal)); err != nil {
		t.Fatal(err)
	}
}

func TestCreationIsRepeatedAfterACrashThatLeftAJournal(t *testing.T) {
	t.Parallel()
	for name, crash := range map[string]func(t *testing.T, path string){
		"first page": killDuringFirstWrite,
		"first page lost in a power cut": func(t *testing.T, path string) {
			killDuringFirstWrite(t, path)
			writeBytes(t, path, make([]byte, 4096))
		},
		"switch to WAL": func(t *testing.T, path string) {
			withSQL(rowsSchema.layoutPragmas())(t, path)
			killDuring(t, path, "PRAGMA journal_mode = WAL")
		},
	} {
		t.Run(name, func(t *testing.T) {
			path := newPath(t)
			crash(t, path)

			s := open(t, path, Options{Create: true})

			if err := s.Write(t.Context(), insert(1)); err != nil || !hasRow(t, s, 1) {
				t.Errorf("the row was not written: %v", err)
			}
		})
	}
}

// A restore takes the old database out of WAL mode, and the next start puts it back if the restore was killed.
func TestDatabaseIsUsableAfterAKillWhileItsJournalModeChanged(t *testing.T) {
	t.Parallel()
	for from, to := range map[string]string{"WAL": "DELETE", "DELETE": "WAL"} {
		killed := func(t *testing.T) (path, saved string) {
			path, saved = newNodeWithBackup(t)
			withSQL("PRAGMA journal_mode = "+from)(t, path)
			killDuring(t, path, "PRAGMA journal_mode = "+to)
			return path, saved
		}

		for name, o := range map[string]Options{"write": {}, "read": {ReadOnly: true}} {
			t.Run(to+"/"+name, func(t *testing.T) {
				path, _ := killed(t)
				s, err := openNode(t, path, o)
				if err != nil {
					t.Fatal(err)
				}
				if err := s.Close(); err != nil {
					t.Fatal(err)
				}
				wantActions(t, path, "a b c")
			})
		}

		t.Run(to+"/restore", func(t *testing.T) {
			path, saved := killed(t)
			out, err := runRestore(t, saved, path, RestoreOptions{})
			if err != nil {
				t.Fatal(err)
			}
			wantActions(t, path, "a b renewed")
			wantActions(t, out.OldPath, "a b c")
		})
	}
}

func TestRestoreDoesNotApplyTheJournalOfADeletedDatabase(t *testing.T) {
	t.Parallel()
	_, saved := newNodeWithBackup(t)
	path := newPath(t)
	killDuringFirstWrite(t, path)
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}

	if _, err := runRestore(t, saved, path, RestoreOptions{}); err != nil {
		t.Fatal(err)
	}

	wantActions(t, path, "a b renewed")
}

func TestJournalOfAnotherProgramIsLeftAlone(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	withSQL("CREATE TABLE theirs (x)")(t, path)
	killDuring(t, path, "INSERT INTO theirs VALUES (1)")
	before := snapshot(t, filepath.Dir(path))

	_, err := Open(t.Context(), path, rowsSchema, Options{Create: true})

	if !errors.Is(err, ErrForeign) || !strings.Contains(err.Error(), "is not a rows database") {
		t.Errorf("got %v", err)
	}
	if after := snapshot(t, filepath.Dir(path)); after != before {
		t.Errorf("Open changed the directory: before\n%s\nafter\n%s", before, after)
	}
}
