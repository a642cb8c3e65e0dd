package fold

import (
	"context"
	"strings"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// backfillIdentitySQL fills the tables that schema version 4 added from the branches that 0.1.0 stored. That
// release took every higher epoch for a restore. Only the restores with evidence are entered here, so the histories
// that were hidden without evidence become visible again.
var backfillIdentitySQL = `
	INSERT INTO epoch (node, db, epoch, owner, latest)
	SELECT r.node, '', b.epoch, '', 0
	FROM branch b
	JOIN run r ON r.id = b.run
	WHERE b.epoch > 0 OR EXISTS (SELECT 1 FROM record e WHERE e.branch = b.id AND e.shown = 1)
	UNION
	SELECT r.node, '', b.kept_epoch, '', 0
	FROM branch b
	JOIN run r ON r.id = b.run
	WHERE b.kept_epoch IS NOT NULL;

	INSERT INTO restore (node, epoch, backup_epoch)
	SELECT DISTINCT node, epoch, backup_epoch
	FROM (
		SELECT r.node, b.epoch, p.epoch AS backup_epoch
		FROM branch b
		JOIN run r ON r.id = b.run
		JOIN branch p ON p.id = b.parent
		UNION ALL
		SELECT r.node, b.kept_epoch, b.epoch
		FROM branch b
		JOIN run r ON r.id = b.run
		UNION ALL
		SELECT r.node, b.epoch, CAST(json_extract(CAST(e.data AS TEXT), '$.backup_epoch') AS INTEGER)
		FROM branch b
		JOIN run r ON r.id = b.run
		JOIN record e ON e.branch = b.id AND e.shown = 1 AND e.type = '` + record.TypeNodeRestored + `'
			AND json_valid(CAST(e.data AS TEXT))
			AND e.lsn IN (b.fork_lsn + 2, (SELECT min(f.lsn) FROM record f WHERE f.branch = b.id AND f.shown = 1))
		WHERE b.gen > 1
	)
	WHERE backup_epoch > 0 AND backup_epoch < epoch;

	` + strings.ReplaceAll(strings.Join(regroupSQL[:], ";\n"), "BETWEEN ?1 AND ?2", "> 0")

// lossVersion is the schema version that added the tables joined, excused and loss.
const lossVersion = 8

// waitVersion is the schema version that added table wait.
const waitVersion = 9

// pendingFailureVersion is the schema version that added that kind of wait. Older folds have stored its events all the same.
const pendingFailureVersion = 12

// derivedTables give an older file the view events and a change feed that appends each visible event. The events keep
// the order of their history, and count as appended when they and all before them had arrived.
var derivedTables = []sqlite.DerivedTable{
	{Name: "visible", Since: feedVersion, Select: `
		WITH stop AS MATERIALIZED (SELECT head, min(next) AS next FROM gap GROUP BY head)
		SELECT
			c.branch AS branch,
			min(h.owner) AS db,
			c.lo AS lo,
			max(coalesce((
				SELECT max(r.lsn)
				FROM record r
				WHERE r.branch = c.branch
					AND r.shown = 1
					AND r.lsn > c.lo
					AND r.lsn <= min(c.hi, coalesce(s.next - 1, c.hi))
			), c.lo)) AS hi,
			NULL AS undone,
			0 AS undone_seq
		FROM lineage c
		JOIN head h ON h.branch = c.head AND h.known = 1
		LEFT JOIN stop s ON s.head = c.head
		GROUP BY c.branch`},
	{Name: "change", Since: feedVersion, Select: `
		SELECT
			row_number() OVER (ORDER BY e.at_us, e.run, e.epoch, e.gen, e.lsn) AS seq,
			min(e.at_us - m.clock_us, 0) + m.steady_us AS steady_us,
			'append' AS kind,
			1 AS entries,
			e.id AS record,
			NULL AS branch,
			NULL AS lo,
			NULL AS hi
		FROM meta m, (
			SELECT
				r.id,
				b.run,
				b.epoch,
				b.gen,
				r.lsn,
				max(r.arrived_us) OVER (PARTITION BY b.run ORDER BY b.epoch, b.gen, r.lsn) AS at_us
			FROM visible v
			JOIN branch b ON b.id = v.branch
			JOIN record r ON r.branch = v.branch AND r.shown = 1 AND r.lsn > v.lo AND r.lsn <= v.hi
		) e`},
	{Name: "feed", Since: feedVersion, Select: newFeedSQL},

	// An older fold has joined wherever it has complete heads. Its holes are excused, and so is the start of a run that
	// it is still requesting.
	{Name: "joined", Since: lossVersion, Select: `
		SELECT node, tenant, sum(1 << part) AS parts, max(expired) AS expired
		FROM cursor
		WHERE partial = 0
		GROUP BY node, tenant`},
	{Name: "excused", Since: lossVersion, Select: `
		SELECT branch, max(lsn) AS lsn
		FROM (
			SELECT branch, hi AS lsn
			FROM hole
			UNION ALL
			SELECT b.id, coalesce(` + firstReceivedSQL + `, b.heads_lsn, 0)
			FROM doubt d
			JOIN branch b ON b.run = d.run
		)
		GROUP BY branch`},

	{Name: "wait", Since: waitVersion, Select: selectWaitsSQL(`
		visible v
		CROSS JOIN record r ON r.branch = v.branch AND r.shown = 1 AND r.lsn > v.lo AND r.lsn <= v.hi
		WHERE true`)},
	{Name: "wait", Since: pendingFailureVersion, Select: selectWaitsSQL(`
		visible v
		CROSS JOIN record r ON r.branch = v.branch AND r.shown = 1 AND r.lsn > v.lo AND r.lsn <= v.hi
		WHERE r.type = '` + record.TypeFailurePending + `'
			AND NOT EXISTS (SELECT 1 FROM wait x WHERE x.branch = r.branch AND x.lsn = r.lsn)`)},

	{Name: "original_name", Since: originalNameVersion, Select: storedOriginalNamesSQL},
}

// newFeedSQL selects the row of table feed for a new or upgraded database.
const newFeedSQL = `
	SELECT
		1 AS id,
		lower(hex(randomblob(6))) AS name,
		(SELECT coalesce(max(seq), 0) FROM change) AS last_seq,
		0 AS version,
		0 AS start_seq,
		0 AS start_us,
		0 AS swept_seq,
		NULL AS sink_seq,
		0 AS forgets,
		0 AS forgotten`

// queueAllOnce queues a gap check for every run after an upgrade. 0.1.0 did not check the runs that it hid.
func queueAllOnce(ctx context.Context, tx *sqlite.Tx) error {
	n, _, err := tx.Exec(ctx, "UPDATE meta SET doubted = 1 WHERE id = 1 AND doubted = 0")
	if err != nil {
		return err
	}
	if n == 0 {
		return nil
	}

	_, _, err = tx.Exec(ctx, "INSERT INTO doubt (run, times) SELECT id, 1 FROM run WHERE true ON CONFLICT DO NOTHING")
	return err
}
