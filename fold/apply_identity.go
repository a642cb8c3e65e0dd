package fold

import (
	"context"
	"database/sql"
	"fmt"
	"strings"

	"postrider/internal/record/control"
	"postrider/internal/sqlite"
)

// Several databases can use one node name, for example after a device was replaced. Their epochs are unrelated, so the
// fold groups the epochs by database and compares them only within a group. The group is called the epoch's owner.
//
// A node sends its database ID, which is the owner. A 0.1.0 node sends none. Its epochs are grouped by the
// restores that connect them, and a group joins a database ID once that ID appears with one of the group's epochs.
//
// Tables epoch and restore only ever gain rows, and regroupSQL derives the owners from all of them. The result
// therefore does not depend on the order of arrival.

// unnamedOwner starts the owner of a group of epochs that has no database ID. The group's first epoch follows.
const unnamedOwner = "epoch-"

// regroupSQL updates the derived columns of table epoch for the nodes whose row ID is between ?1 and ?2.
var regroupSQL = [...]string{
	`WITH RECURSIVE connected (node, start, epoch) AS (
		SELECT node, epoch, epoch
		FROM epoch
		WHERE db = '' AND node BETWEEN ?1 AND ?2
		UNION
		SELECT c.node, c.start, iif(s.epoch = c.epoch, s.backup_epoch, s.epoch)
		FROM connected c
		JOIN restore s ON s.node = c.node AND c.epoch IN (s.epoch, s.backup_epoch)
	)
	UPDATE epoch
	SET owner = g.owner
	FROM (
		SELECT c.node, c.start, coalesce(min(e.db), '` + unnamedOwner + `' || min(c.epoch)) AS owner
		FROM connected c
		LEFT JOIN epoch e ON e.node = c.node AND e.epoch = c.epoch AND e.db <> ''
		GROUP BY c.node, c.start
	) g
	WHERE epoch.node = g.node AND epoch.db = '' AND epoch.epoch = g.start`,
	`UPDATE epoch
	SET latest = (SELECT max(e.epoch) FROM epoch e WHERE e.node = epoch.node AND e.owner = epoch.owner)
	WHERE node BETWEEN ?1 AND ?2`,
}

// databaseID returns the ID of an owner, or "" if the database has not sent one.
func databaseID(owner string) string {
	if strings.HasPrefix(owner, unnamedOwner) {
		return ""
	}
	return owner
}

// epochKey is the primary key of table epoch.
type epochKey struct {
	node  int64
	db    string
	epoch int64
}

// addEpoch records that a database was seen in an epoch. db is empty if the message had no database ID.
func (b *batch) addEpoch(ctx context.Context, tx *sqlite.Tx, node int64, db string, epoch int64) error {
	key := epochKey{node, db, epoch}
	if b.epochs[key] {
		return nil
	}
	b.epochs[key] = true
	return b.regroupAfter(ctx, tx, node,
		"INSERT INTO epoch (node, db, epoch, owner, latest) VALUES (?1, ?2, ?3, ?2, ?3) ON CONFLICT DO NOTHING",
		db, epoch)
}

// addRestore records that a node's epoch was started by restoring a backup from backupEpoch.
func (b *batch) addRestore(ctx context.Context, tx *sqlite.Tx, node, epoch, backupEpoch int64) error {
	if backupEpoch <= 0 || backupEpoch >= epoch {
		return nil
	}
	return b.regroupAfter(ctx, tx, node,
		"INSERT INTO restore (node, epoch, backup_epoch) VALUES (?1, ?2, ?3) ON CONFLICT DO NOTHING",
		epoch, backupEpoch)
}

// addForkRestores records the restores that the parent and the children of a branch prove: only a restore can open a
// branch in a later epoch than its parent's.
func (b *batch) addForkRestores(ctx context.Context, tx *sqlite.Tx, node, branch int64) error {
	return b.regroupAfter(ctx, tx, node, `
		INSERT INTO restore (node, epoch, backup_epoch)
		SELECT ?1, c.epoch, p.epoch
		FROM branch c
		JOIN branch p ON p.id = c.parent
		WHERE (c.id = ?2 OR c.parent = ?2) AND p.epoch > 0 AND p.epoch < c.epoch
		ON CONFLICT DO NOTHING`,
		branch)
}

// regroupAfter runs an insert whose first parameter is node, and regroups the node's epochs if it added a row.
func (b *batch) regroupAfter(ctx context.Context, tx *sqlite.Tx, node int64, insert string, args ...any) error {
	n, _, err := tx.Exec(ctx, insert, append([]any{node}, args...)...)
	if err != nil {
		return err
	}
	if n == 0 {
		return nil
	}

	var name string
	var epochs int
	err = tx.Get(ctx, "SELECT name, (SELECT count(*) FROM epoch WHERE node = ?1) FROM node WHERE id = ?1",
		[]any{node}, &name, &epochs)
	if err != nil {
		return err
	}
	if epochs > 1 { // a node's first epoch changes nothing about its other rows
		b.regrouped[node] = name
		b.feed.regrouped[node] = true
	}

	for _, query := range regroupSQL {
		if _, _, err := tx.Exec(ctx, query, node, node); err != nil {
			return fmt.Errorf("group epochs by database: %w", err)
		}
	}
	return nil
}

// applyBirth records the database that a node announces. A birth without a database ID says nothing about history,
// because its epoch may belong to a restored database or to a new one.
func (b *batch) applyBirth(ctx context.Context, tx *sqlite.Tx, m *control.Birth) error {
	node, err := b.upsertNode(ctx, tx, m.Node, m.Epoch)
	if err != nil {
		return err
	}
	if err := storeHealth(ctx, tx, node, m); err != nil {
		return err
	}
	if err := storeInventory(ctx, tx, node, m); err != nil {
		return err
	}
	if err := storePublicURL(ctx, tx, node, m.URL); err != nil {
		return err
	}
	if m.DB == "" {
		return nil
	}

	if err := b.addEpoch(ctx, tx, node, m.DB, m.Epoch); err != nil {
		return err
	}
	if m.Online { // a cursor counts the shipments of one database
		if _, _, err := tx.Exec(ctx, "DELETE FROM cursor WHERE node = ? AND db <> ?", node, m.DB); err != nil {
			return err
		}
	}

	return b.addRestore(ctx, tx, node, m.Epoch, m.BackupEpoch)
}

// Database is one of several databases that have used the same node name.
type Database struct {
	Node string `json:"node"`
	// ID is the database ID. For a 0.1.0 node, which sends none, it is "epoch-" and the first epoch.
	ID    string `json:"db"`
	Epoch int64  `json:"epoch"` // the database's latest epoch
	Runs  int64  `json:"runs"`
}

// sharedNamesSQL selects the row IDs of the nodes whose name more than one database has used.
const sharedNamesSQL = "SELECT node FROM epoch GROUP BY node HAVING min(owner) <> max(owner)"

// sharedDatabases lists the databases that share their node name with another, sorted by node and epoch.
func sharedDatabases(ctx context.Context, tx *sql.Tx) ([]Database, error) {
	return sqlite.All(ctx, tx, "list databases", `
		WITH counted AS MATERIALIZED (
			SELECT h.node, h.owner, count(*) AS runs
			FROM head h
			WHERE h.known = 1 AND h.node IN (`+sharedNamesSQL+`)
			GROUP BY h.node, h.owner
		)
		SELECT DISTINCT n.name, e.owner, e.latest, coalesce(c.runs, 0)
		FROM epoch e
		JOIN node n ON n.id = e.node
		LEFT JOIN counted c ON c.node = e.node AND c.owner = e.owner
		WHERE e.node IN (`+sharedNamesSQL+`)
		ORDER BY n.name, e.latest, e.owner
		LIMIT ?`,
		[]any{maxFindings}, func(d *Database) []any { return []any{&d.Node, &d.ID, &d.Epoch, &d.Runs} })
}

// reportRegrouped notes that a node's epochs may have been regrouped.
func (f *Fold) reportRegrouped(ctx context.Context, node int64, name string) error {
	f.mu.Lock()
	f.regroupedAt[name] = f.regroups.Add(1)
	f.mu.Unlock()

	return f.countDatabases(ctx, node, node, func(node string, databases int) {
		f.log.Warn("more than one database has used this node name; the fold keeps all their histories",
			"node", node, "databases", databases)
	})
}

// regroupsOf returns a number that changes whenever a node's epochs may have been regrouped.
func (f *Fold) regroupsOf(node string) int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.regroupedAt[node]
}

// countDatabases updates Fold.sharedNames and its metric for the nodes whose row ID is between first and last. It calls
// gained for each shared name that has gained a database.
func (f *Fold) countDatabases(ctx context.Context, first, last int64, gained func(node string, databases int)) error {
	return sqlite.EachRow(ctx, f.store, "count the databases of each node", `
		SELECT n.name, count(DISTINCT e.owner)
		FROM epoch e
		CROSS JOIN node n ON n.id = e.node
		WHERE e.node BETWEEN ? AND ?
		GROUP BY e.node`,
		[]any{first, last},
		func(rows *sql.Rows) error {
			var node string
			var databases int
			if err := rows.Scan(&node, &databases); err != nil {
				return err
			}

			f.mu.Lock()
			defer f.mu.Unlock()

			if databases > max(f.sharedNames[node], 1) {
				gained(node, databases)
			}
			f.sharedNames[node] = databases
			if databases == 1 {
				delete(f.sharedNames, node)
			}
			f.metrics.sharedNames.Set(float64(len(f.sharedNames)))
			return nil
		})
}
