package outbox

import (
	"context"
	"database/sql"
	"sync/atomic"
)

// withheldList remembers which hand-overs are withheld. No index holds them, so finding them reads every hand-over ever stored.
// Only a rewind withholds one, and only a new epoch moves one to another row, so the list is complete until either happens.
type withheldList struct {
	last atomic.Pointer[withheldIDs]
}

type withheldIDs struct {
	rewinds, epoch int64  // as in table meta
	json           string // array of outbox.id; retention may have deleted some of the records
}

// ids returns the outbox.id of all withheld hand-overs in a snapshot, as a JSON array.
func (l *withheldList) ids(ctx context.Context, tx *sql.Tx) (string, error) {
	var now withheldIDs
	if err := tx.QueryRowContext(ctx, "SELECT rewinds, epoch FROM meta WHERE id = 1").Scan(&now.rewinds, &now.epoch); err != nil {
		return "", err
	}
	if last := l.last.Load(); last != nil && last.rewinds == now.rewinds && last.epoch == now.epoch {
		return last.json, nil
	}
	err := tx.QueryRowContext(ctx, `SELECT json_group_array(id) FROM main.outbox INDEXED BY outbox_creator
		WHERE creator_branch IS NOT NULL AND withheld_us IS NOT NULL`).Scan(&now.json)
	if err != nil {
		return "", err
	}
	l.last.Store(&now)
	return now.json, nil
}
