package sqlite

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestLossOfADatabaseIsReported(t *testing.T) {
	t.Parallel()
	truncate := func(db string) error { return os.Truncate(db, 0) }
	for name, c := range map[string]struct {
		lose           func(db string) error
		neverRan       bool
		report, logged string
	}{
		"truncated": {lose: truncate, report: "its file was empty"},
		"removed after a crash": {report: "its file was missing", lose: func(db string) error {
			return errors.Join(os.Remove(db), os.WriteFile(db+".node", []byte("1@gateway\n"), 0o600))
		}},
		"removed after a shutdown":    {lose: os.Remove, logged: "in the place of an earlier one"},
		"interrupted while it is new": {lose: truncate, neverRan: true},
	} {
		t.Run(name, func(t *testing.T) {
			var log bytes.Buffer
			db := filepath.Join(t.TempDir(), "node.db")
			start := func() {
				o := Options{Create: true, Logger: slog.New(slog.NewTextHandler(&log, nil))}
				s, err := Open(t.Context(), db, NodeSchema("n1", db), o)
				if err != nil {
					t.Fatal(err)
				}
				n, err := ReadNode(t.Context(), s)
				if err == nil && !c.neverRan {
					err = UpdateEpochFile(t.Context(), s, n)
				}
				if err = errors.Join(err, s.Close()); err != nil {
					t.Fatal(err)
				}
			}

			start()
			if err := c.lose(db); err != nil {
				t.Fatal(err)
			}
			start()
			start()

			problem, _ := LossReport.Describe(db)
			if !strings.Contains(problem, c.report) || (problem == "") != (c.report == "") {
				t.Errorf("got the report %q, want %q", problem, c.report)
			}
			if got := log.String(); !strings.Contains(got, c.logged) || (got == "") != (c.logged == "") {
				t.Errorf("got the log %q, want %q", got, c.logged)
			}
		})
	}
}
