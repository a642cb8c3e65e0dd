package runstate

import (
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	writesRun  = regexp.MustCompile(`(?is)\b(?:UPDATE(?:\s+OR\s+\w+)?|INTO)\s+(?:main\.)?run\b(.{0,400})`)
	setClause  = regexp.MustCompile("(?is)^\\s+SET\\s+([^\"`]*?)\\bWHERE\\b")
	assignment = regexp.MustCompile(`([\w)]+)\s*=`)
	comment    = regexp.MustCompile(`(?m)^\s*//.*$`)
)

// foreignColumns are the columns of table run that are not part of the state machine.
var foreignColumns = []string{"gens", "live", "oldest", "original_name", "replay_us"}

// stateWrites returns the statements that write table run, except those that evidently set only foreignColumns.
func stateWrites(source string) (found []string) {
	source = comment.ReplaceAllString(source, "")
	for {
		at := writesRun.FindStringSubmatchIndex(source)
		if at == nil {
			return found
		}

		set := setClause.FindStringSubmatch(source[at[2]:at[3]])
		if set == nil || slices.ContainsFunc(assignment.FindAllStringSubmatch(set[1], -1), func(column []string) bool {
			return !slices.Contains(foreignColumns, column[1])
		}) {
			found = append(found, source[at[0]:at[1]])
		}
		source = source[at[2]:]
	}
}

func TestOnlyRunstateWritesARunsState(t *testing.T) {
	module := os.DirFS("../../..")
	own := 0
	err := fs.WalkDir(module, ".", func(file string, entry fs.DirEntry, err error) error {
		if slices.Contains([]string{".git", ".ci", "fold"}, file) && entry.IsDir() { // a fold has its own table run
			return fs.SkipDir
		}
		if err != nil || !strings.HasSuffix(file, ".go") || strings.HasSuffix(file, "_test.go") {
			return err
		}

		source, err := fs.ReadFile(module, file)
		for _, statement := range stateWrites(string(source)) {
			if strings.HasPrefix(file, "executor/internal/runstate/") {
				own++
			} else {
				t.Errorf("%s must call package runstate instead of %.80q", file, statement)
			}
		}
		return err
	})
	if err != nil || own == 0 {
		t.Errorf("found %d statements in this package; error %v", own, err)
	}
}

func TestStateWritesAreRecognized(t *testing.T) {
	for source, want := range map[string]int{
		`UPDATE run SET live = ? WHERE status = 'idle'`:                              0,
		`UPDATE run SET live = ? WHERE id = 1; UPDATE run SET hold = 1 WHERE id = 1`: 1,
		"UPDATE run\nSET live = ?,\nwake_us = NULL WHERE id = ?":                     1,
		`update main.run AS r set status = 'idle'`:                                   1,
		`UPDATE run SET (attempts, live) = (0, 1) WHERE id = ?`:                      1,
		`"UPDATE run SET " + columns + " WHERE id = ?"`:                              1,
		`INSERT INTO run (status) VALUES ('idle')`:                                   1,
	} {
		if got := len(stateWrites(source)); got != want {
			t.Errorf("found %d writes in %q, want %d", got, source, want)
		}
	}
}
