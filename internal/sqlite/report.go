package sqlite

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"strings"
	"time"
)

// Report is the suffix of a side file that describes a problem of a node's database for as long as the file exists. The
// database itself cannot hold these problems, because it may be damaged, or open only for reading.
type Report string

// The reports. A restore that replaces the database removes both.
const (
	BackupError Report = ".backup-error" // why the last backup has failed; the packaged unit writes it too
	LossReport  Report = ".loss-report"  // the database was created in the place of a lost one
)

// Path returns the report's file for a database.
func (r Report) Path(db string) string { return SidePath(db, string(r)) }

// Write stores the report.
func (r Report) Write(db, text string) error {
	return writeFile(r.Path(db), []byte(text+"\n"), ownerOf(SidePath(db, "")))
}

// Remove deletes the report, if there is one.
func (r Report) Remove(db string) error {
	if err := os.Remove(r.Path(db)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Describe returns the problem and its remedy, or "" if there is no report.
func (r Report) Describe(db string) (problem, remedy string) {
	path := r.Path(db)
	content, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", ""
	}

	problem, remedy = "the last backup has failed", "the next backup with --keep clears this, as does deleting "+path
	if r == LossReport {
		problem, remedy = "the node has started with an empty database", "restore a backup, or accept the loss by deleting "+path
	}
	if cause := strings.TrimSpace(string(content)); cause != "" { // a full disk leaves only the file's name
		problem += ": " + cause
	}
	return problem, remedy
}

// hasRun reports whether the epoch file shows that a node has run on a database at abs.
func hasRun(abs string) bool {
	last, _ := readEpoch(abs) // an unreadable file shows nothing
	return last.CommitSeq > 0
}

// reportLoss runs before a database is created at abs, where a node's epoch file may show that there was one.
//
// Nobody truncates a database on purpose. A missing one has usually been deleted to start anew, unless its node has not
// shut down: fsck removes broken files after a power cut.
func reportLoss(abs string, found fileState, log *slog.Logger) error {
	if !hasRun(abs) {
		return nil
	}

	what := "was empty"
	if found == fileMissing {
		what = "was missing"
	}
	cause := fmt.Sprintf("its file %s at %s, although the node had run before", what, time.Now().UTC().Format(time.RFC3339))

	if found == fileMissing && !LockHasHolder(abs+".node") {
		log.Warn("creating a database in the place of an earlier one", "component", "store", "file", abs, "reason", cause)
		return nil
	}
	return LossReport.Write(abs, cause)
}
