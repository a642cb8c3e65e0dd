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

// epochFile stands beside the database, as its name with .epoch, and outlives it, so that a later database of that name never
// reuses an epoch, and an older copy in its place is known for one.
type epochFile struct {
	Epoch     int64  `json:"epoch"`
	Instance  string `json:"instance"`         // random; kept nowhere else, so that a copied database is told from its original
	Origin    string `json:"origin,omitempty"` // as in Node
	CommitSeq int64  `json:"commit_seq"`       // meta.commit_seq of a commit that was durable before this was written
	File      uint64 `json:"file"`             // inode of the database; 0: an earlier version wrote this
	Fork      bool   `json:"fork,omitempty"`   // the database was copied here, and its runs have not forked since (ForkCopy)
	Older     string `json:"older,omitempty"`  // the database was known for an older copy, by this; until a restore
}

func epochPath(db string) string { return db + ".epoch" }

// readEpoch reads the epoch file of a database; one that is missing is the zero value.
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
		return epochFile{}, fmt.Errorf("read epoch file %s: no epoch and instance in it", path)
	}
	return last, nil
}

// write puts f beside the database db, which is there.
func (f epochFile) write(db string) error {
	f.File = inode(db)
	b, err := json.Marshal(f)
	if err != nil {
		return err
	}
	return writeFile(epochPath(db), append(b, '\n'))
}

// nextEpoch gives a new database its epoch: above the file's and above the seconds since 1970.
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
	if errors.Is(err, os.ErrPermission) { // it is for the node's own process to do
		return nil
	}
	var own epochFile
	if err := tx.Get(ctx, "SELECT epoch, commit_seq - 1 FROM meta WHERE id = 1", nil, &own.Epoch, &own.CommitSeq); err != nil { // without this commit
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
		now.Older = fmt.Sprintf("it had %d commits of epoch %d where there were %d of epoch %d before", own.CommitSeq, own.Epoch, last.CommitSeq, last.Epoch)
	case last.File != inode(db): // copied together with this file, or with nothing behind it that is not in the copy
		if last.File != 0 {
			now.Fork, now.Instance, now.Origin = true, rand.Text(), last.Instance
		}
	default:
		return nil
	}
	return now.write(db)
}

// ForkCopy runs fork, once, in a copy of a database. The other one may have gone on from here, or may do so: under the
// LSNs that come next in the branches that both have, the world would see two different records.
func ForkCopy(ctx context.Context, s *Store, fork Unit) error {
	last, err := readEpoch(s.path)
	if err != nil || !last.Fork {
		return nil // detectCopy has replaced what cannot be read
	}
	if err := s.Write(ctx, fork); err != nil {
		return err
	}
	last.Fork = false
	return last.write(s.path)
}

// UpdateEpochFile writes into the epoch file how far a node's database has come, if it has come further. For the node's process only.
func UpdateEpochFile(ctx context.Context, s *Store, n Node) error {
	if n.Instance == "" || n.Older != "" {
		return nil
	}
	last, err := readEpoch(s.path)
	if err != nil {
		return err
	}
	now := last
	if last.Instance == "" { // removed while the node runs
		now = epochFile{Epoch: n.Epoch, Instance: n.Instance}
	}
	const query = "SELECT commit_seq FROM meta WHERE id = 1"
	if err := s.Get(ctx, query, nil, &now.CommitSeq); err != nil {
		return fmt.Errorf("note commits: %w", err)
	}
	if now == last {
		return nil
	}
	// What a reader sees may be what a killed process left behind; a commit of one's own makes it durable.
	err = s.Write(ctx, func(ctx context.Context, tx *Tx) error { return tx.Get(ctx, query, nil, &now.CommitSeq) })
	if err != nil {
		return fmt.Errorf("note commits: %w", err)
	}
	return now.write(s.path)
}
