package sqlite

import (
	"context"
	"crypto/rand"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	nodeAppID   = 0x50535452 // PSTR
	nodeVersion = 3          // of schema.sql
)

var nodeUpgrades = map[int]Fill{
	// Agents were not forgotten when they left, so all of them may be hosted. Timers by the wall clock go on at the
	// machine's pace: nobody noted which they were.
	1: with(FillClocks, Fill{"agent.hosted": "1", "seen.outcome": "iif(outcome = 'handed-over', outcome, NULL)"}),
	// Where in the log a branch was shipped last is not looked up, which may take long: consumers have no cursor yet, and any
	// place in it will do.
	2: {"branch.ship_seq": "iif(shipped > fork_lsn, min(id, (SELECT max(seq) FROM ship_log)), 0)"},
}

// Node is the identity of a node's database.
type Node struct {
	Name     string // fixed for the life of the file
	Epoch    int64
	ClientID string // of the publishing relay
	Instance string // random, kept beside the file only: tells a copy of it apart; "": it cannot be read
	Origin   string // Instance of the database that this one was copied from, its epoch file with it; "": none is known
	Older    string // what shows that the file is an older copy of the database; "": nothing does
}

// nodeSQL is a copy of the repository's schema.sql, because go:embed cannot reach a parent directory. Edit the original
// and run go generate.
//
//go:generate cp ../../schema.sql node.sql
//go:embed node.sql
var nodeSQL string

// NodeSchema describes the node database at path. A new file gets node as its name.
func NodeSchema(node, path string) Schema {
	at := func(do func(ctx context.Context, tx *Tx, path string) error) func(context.Context, *Tx) error {
		return func(ctx context.Context, tx *Tx) error {
			real, err := realPath(path)
			if err != nil {
				return err
			}
			return do(ctx, tx, real)
		}
	}
	return Schema{Name: "Postrider node", AppID: nodeAppID, Version: nodeVersion, Text: nodeSQL, Upgrades: nodeUpgrades, Locks: []string{".node", ".relay"},
		Begin: at(recognise),
		Init: at(func(ctx context.Context, tx *Tx, path string) error {
			epoch, err := nextEpoch(path)
			if err != nil {
				return err
			}
			_, _, err = tx.Exec(ctx, `INSERT INTO meta (id, node, epoch, client_id, boot, clock_us, up_us, wall_us, steady_us, commit_seq)
				VALUES (1, ?, ?, ?, '', ?, 0, ?, ?, 0)`, node, epoch, "postrider-"+node+"-"+rand.Text()[:10], tx.NowUS, tx.WallUS, tx.SteadyUS)
			return err
		})}
}

// ReadNode reads the identity of an open node database.
func ReadNode(ctx context.Context, s *Store) (Node, error) {
	var n Node
	err := s.read.QueryRowContext(ctx, "SELECT node, epoch, client_id FROM meta WHERE id = 1").Scan(&n.Name, &n.Epoch, &n.ClientID)
	if err != nil {
		return Node{}, fmt.Errorf("read node of %s: %w", s.path, err)
	}
	if beside, err := readEpoch(s.path); err == nil { // perhaps this is another user's process
		n.Instance, n.Origin, n.Older = beside.Instance, beside.Origin, beside.Older
	}
	return n, nil
}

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

// inode is a file's number, 0 if it has none. A copy has another one. FAT, exFAT and what FUSE offers number their files anew
// when they are mounted.
func inode(path string) uint64 {
	fi, err := os.Stat(path)
	var disk unix.Statfs_t
	if err != nil || unix.Statfs(path, &disk) != nil {
		return 0
	}
	switch disk.Type {
	case 0x4d44, 0x2011bab0, 0x65735546:
		return 0
	}
	if st, ok := fi.Sys().(*syscall.Stat_t); ok {
		return st.Ino
	}
	return 0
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

// recognise compares a database with the epoch file beside it, in a process's first transaction. One that has fewer commits
// than were there once is an older copy. That is noted at once, and stays: soon the copy would have as many, and the world has
// seen what the other one did. Without a file that can be read the database was brought here from elsewhere, and is an
// instance of its own.
func recognise(ctx context.Context, tx *Tx, db string) error {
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
		return nil // recognise has replaced what cannot be read
	}
	if err := s.Write(ctx, fork); err != nil {
		return err
	}
	last.Fork = false
	return last.write(s.path)
}

// Note writes into the epoch file how far a node's database has come, if it has come further. For the node's process only.
func Note(ctx context.Context, s *Store, n Node) error {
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

// writeFile replaces path whole and durably, or not at all.
func writeFile(path string, b []byte) error {
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*")
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return syncFile(filepath.Dir(path))
}

// syncFile makes a file, or the names in a folder, durable. It is not for databases that are open.
func syncFile(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}
