package fold

import (
	"context"
	"strings"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// backfillIdentitySQL fills the tables that version 4 added from the branches that an earlier version stored. Earlier
// versions took every higher epoch for a restore. Only the restores with evidence are entered here, so the histories that
// were hidden without evidence become visible again.
var backfillIdentitySQL = `
	INSERT INTO epoch (node, db, epoch, owner, latest)
		SELECT r.node, '', b.epoch, '', 0 FROM branch b JOIN run r ON r.id = b.run
			WHERE b.epoch > 0 OR EXISTS (SELECT 1 FROM record e WHERE e.branch = b.id AND e.shown = 1)
		UNION SELECT r.node, '', b.kept_epoch, '', 0 FROM branch b JOIN run r ON r.id = b.run WHERE b.kept_epoch IS NOT NULL;
	INSERT INTO restore (node, epoch, backup_epoch) SELECT DISTINCT node, epoch, backup_epoch FROM (
		SELECT r.node, b.epoch, p.epoch AS backup_epoch FROM branch b JOIN run r ON r.id = b.run JOIN branch p ON p.id = b.parent
		UNION ALL SELECT r.node, b.kept_epoch, b.epoch FROM branch b JOIN run r ON r.id = b.run
		UNION ALL SELECT r.node, b.epoch, CAST(json_extract(CAST(e.data AS TEXT), '$.backup_epoch') AS INTEGER)
			FROM branch b JOIN run r ON r.id = b.run
			JOIN record e ON e.branch = b.id AND e.shown = 1 AND e.type = '` + record.TypeNodeRestored + `' AND json_valid(CAST(e.data AS TEXT))
				AND e.lsn IN (b.fork_lsn + 2, (SELECT min(f.lsn) FROM record f WHERE f.branch = b.id AND f.shown = 1))
			WHERE b.gen > 1
	) WHERE backup_epoch > 0 AND backup_epoch < epoch;
	` + strings.ReplaceAll(strings.Join(regroupSQL[:], ";\n"), "BETWEEN ?1 AND ?2", "> 0")

// queueAllOnce queues a gap check for every run after an upgrade. Earlier versions did not check the runs that they hid.
func queueAllOnce(ctx context.Context, tx *sqlite.Tx) error {
	n, _, err := tx.Exec(ctx, "UPDATE meta SET doubted = 1 WHERE id = 1 AND doubted = 0")
	if err == nil && n > 0 {
		_, _, err = tx.Exec(ctx, "INSERT INTO doubt (run, times) SELECT id, 1 FROM run WHERE true ON CONFLICT DO NOTHING")
	}
	return err
}
