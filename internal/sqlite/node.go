package sqlite

import (
	"context"
	"crypto/rand"
	_ "embed"
	"fmt"
)

const (
	nodeAppID   = 0x50535452 // PSTR
	nodeVersion = 3          // of schema.sql
)

var nodeUpgrades = map[int]Fill{
	// Agents were not forgotten when they left, so all of them may be hosted. Timers by the wall clock go on at the
	// machine's pace: nobody noted which they were.
	1: mergeFills(FillClocks, Fill{"agent.hosted": "1", "seen.outcome": "iif(outcome = 'handed-over', outcome, NULL)"}),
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
		Begin: at(detectCopy),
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
	if sidecar, err := readEpoch(s.path); err == nil { // perhaps this is another user's process
		n.Instance, n.Origin, n.Older = sidecar.Instance, sidecar.Origin, sidecar.Older
	}
	return n, nil
}
