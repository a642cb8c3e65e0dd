package sqlite

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"
)

// epochFile is the content of the file DB.epoch next to the database. The file outlives the database, so that a later
// database at the same path never reuses an epoch, and an older copy put in its place is detected.
type epochFile struct {
	Epoch     int64  `json:"epoch"`
	Instance  string `json:"instance"`         // random ID; not stored in the database, so that a copy differs from its original
	Origin    string `json:"origin,omitempty"` // the Instance of the original of a copy; see Node.Origin
	CommitSeq int64  `json:"commit_seq"`       // meta.commit_seq of a commit that was durable before this file was written
	File      uint64 `json:"file"`             // inode of the database; 0 if unavailable or written by an earlier version
	Fork      bool   `json:"fork,omitempty"`   // the database is a copy whose runs have not been forked yet (ForkCopy)
	Older     string `json:"older,omitempty"`  // evidence that the database is an older copy; a restore clears it
}

func epochPath(db string) string { return db + ".epoch" }

// readEpoch reads a database's epoch file. It returns the zero value if the file does not exist.
func readEpoch(db string) (last epochFile, err error) {
	path := epochPath(db)
	b, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return epochFile{}, nil
	}
	if err != nil {
		return epochFile{}, fmt.Errorf("read epoch file: %w", err)
	}
	if err := json.Unmarshal(b, &last); err != nil {
		return epochFile{}, fmt.Errorf("read epoch file %s: %w", path, err)
	}
	if last.Epoch <= 0 || last.Epoch >= 1<<53 || last.Instance == "" {
		return epochFile{}, fmt.Errorf("read epoch file %s: epoch or instance is missing or invalid", path)
	}
	return last, nil
}

// write saves f as the epoch file of the database db, which must exist.
func (f epochFile) write(db string) error {
	f.File = inode(db)
	b, err := json.Marshal(f)
	if err != nil {
		return err
	}
	return writeFile(epochPath(db), append(b, '\n'), ownerOf(db))
}

// nextEpoch chooses the epoch for a new database and writes the epoch file. The epoch is greater than both the file's
// previous epoch and the current Unix time in seconds.
func nextEpoch(db string) (int64, error) {
	last, err := readEpoch(db)
	if err != nil {
		return 0, err
	}
	next := epochFile{Epoch: max(last.Epoch, time.Now().Unix()) + 1, Instance: rand.Text()}
	return next.Epoch, next.write(db)
}

// detectCopy compares a database with its epoch file in a process's first transaction. A database with fewer commits than
// the file records is an older copy. That is recorded at once and kept, because the copy would soon catch up in commits
// while consumers have already seen the original's records. Without a readable epoch file, the database came from
// elsewhere and becomes a new instance.
func detectCopy(ctx context.Context, tx *Tx, db string) error {
	last, err := readEpoch(db)
	if errors.Is(err, os.ErrPermission) { // leave the check to the node's own process
		return nil
	}

	var own epochFile
	// Subtract 1 to exclude the current transaction.
	if err := tx.Get(ctx, "SELECT epoch, commit_seq - 1 FROM meta WHERE id = 1", nil, &own.Epoch, &own.CommitSeq); err != nil {
		return err
	}

	now := last
	switch {
	case err != nil || last.Instance == "":
		now = epochFile{Epoch: own.Epoch, Instance: rand.Text(), Fork: true}
	case own.Epoch > last.Epoch: // a restore was killed before it wrote the file, or a restored copy was put here
		now = epochFile{Epoch: own.Epoch, Instance: last.Instance, Fork: true}
	case last.Older == "" && (own.Epoch < last.Epoch || own.CommitSeq < last.CommitSeq):
		now.Fork = true
		now.Older = fmt.Sprintf("found at commit %d of epoch %d, but the database had already reached commit %d of epoch %d",
			own.CommitSeq, own.Epoch, last.CommitSeq, last.Epoch)
	case last.File != inode(db): // copied together with the epoch file, or replaced by a copy that has every recorded commit
		if last.File != 0 {
			now.Fork, now.Instance, now.Origin = true, rand.Text(), last.Instance
		}
	default:
		return nil
	}
	return now.write(db)
}

// ForkCopy runs fork once if the database was detected as a copy, and does nothing otherwise. The original may have
// continued after the copy was made, or may do so later. Without a fork, both databases would publish different records
// under the same branch and LSN.
func ForkCopy(ctx context.Context, s *Store, fork Unit) error {
	last, err := readEpoch(s.path)
	if err != nil || !last.Fork {
		return nil // detectCopy has already replaced an invalid epoch file
	}
	if err := s.Write(ctx, fork); err != nil {
		return err
	}
	last.Fork = false
	return last.write(s.path)
}

// UpdateEpochFile records the database's commit sequence number in the epoch file if the number has changed. It does
// nothing for an older copy. Only the node's own process may call it.
func UpdateEpochFile(ctx context.Context, s *Store, n Node) error {
	if n.Instance == "" || n.Older != "" {
		return nil
	}

	last, err := readEpoch(s.path)
	if err != nil {
		return err
	}

	now := last
	if last.Instance == "" { // the epoch file was removed while the node was running
		now = epochFile{Epoch: n.Epoch, Instance: n.Instance}
	}
	const query = "SELECT commit_seq FROM meta WHERE id = 1"
	if err := s.Get(ctx, query, nil, &now.CommitSeq); err != nil {
		return fmt.Errorf("update epoch file: %w", err)
	}
	if now == last {
		return nil
	}

	// A reader may see a commit that a killed process never fsynced. A commit by this process makes it durable.
	err = s.Write(ctx, func(ctx context.Context, tx *Tx) error { return tx.Get(ctx, query, nil, &now.CommitSeq) })
	if err != nil {
		return fmt.Errorf("update epoch file: %w", err)
	}
	return now.write(s.path)
}
