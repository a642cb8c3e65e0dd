package sqlite

import (
	"context"
	"errors"
	"fmt"
)

// A database that was rolled back appends records under keys that its lost history may have shipped. Its content does not
// show this, so a restore assumes it of every file except an ordinary backup. The pending records of an ordinary backup may
// have been shipped since it was made. They keep their keys, so that every consumer recognizes them as duplicates.

// backupWriter is meta.writer in a backup of a database that was not known to be an older copy. Any later transaction
// replaces it.
const backupWriter = "backup"

// firstMarkedVersion is the first schema version whose backups have backupWriter.
const firstMarkedVersion = 4

// markBackup marks the copy of s in file as an ordinary backup, unless s may be an older copy.
func markBackup(ctx context.Context, s *Store, file string) error {
	n, err := ReadNode(ctx, s)
	if err != nil || n.Instance == "" || n.Older != "" {
		return err
	}
	// The caller syncs and verifies the file. See copyDatabase for the locks.
	db := openPool(dsn(file, "rw", "&nolock=1&_journal_mode=OFF&_synchronous=OFF"), 1)
	_, err = db.ExecContext(ctx, "UPDATE meta SET writer = ? WHERE id = 1", backupWriter)
	return errors.Join(err, db.Close())
}

// progress is how far a database has shipped. Every schema version has these values.
type progress struct {
	clientID       string
	epoch, shipSeq int64
	backup         bool // the file is an unchanged backup
}

func readProgress(ctx context.Context, file string) (p progress, err error) {
	db := openPool(dsn(file, "ro", "&_busy_timeout=5000&_query_only=on"), 1)
	defer db.Close()
	var version int
	var journal string
	err = db.QueryRowContext(ctx, `SELECT client_id, epoch, COALESCE((SELECT seq FROM sqlite_sequence WHERE name = 'ship_log'), 0),
		(SELECT user_version FROM pragma_user_version), (SELECT journal_mode FROM pragma_journal_mode) FROM meta WHERE id = 1`).
		Scan(&p.clientID, &p.epoch, &p.shipSeq, &version, &journal)
	if err != nil || version < firstMarkedVersion {
		p.backup = journal != "wal" // opening a backup for writing switches it to WAL mode
		return p, err
	}
	err = db.QueryRowContext(ctx, "SELECT writer = ? FROM meta WHERE id = 1", backupWriter).Scan(&p.backup)
	return p, err
}

// mayBeRolledBack reports whether the database in from may hold records whose keys were used before. replaced is the
// readable database that it replaces, or "".
//
// A backup may have been made after a rollback that was not yet detected. The replaced database has then shipped nothing
// since. New keys are harmless in that case, because the broker has acknowledged none of the pending records.
func mayBeRolledBack(ctx context.Context, from, replaced string) (bool, error) {
	p, err := readProgress(ctx, from)
	if err != nil {
		return false, fmt.Errorf("%w: %w", ErrBackup, openError(from, err))
	}
	if !p.backup || replaced == "" {
		return !p.backup, nil
	}
	old, err := readProgress(ctx, replaced) // it may be missing, empty or damaged
	return err == nil && old.clientID == p.clientID && old.epoch == p.epoch && old.shipSeq <= p.shipSeq, nil
}
