package salvage

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"

	"postrider/executor/internal/inbox"
	"postrider/internal/sqlite"
)

// freeIDs frees the IDs of lost inputs that no step has consumed. Sending such an input again is no duplicate.
func freeIDs(ctx context.Context, tx *sqlite.Tx, lost []lostRow) error {
	var inputs []int64
	for _, r := range lost {
		if r.What != Calls {
			inputs = append(inputs, r.id)
		}
	}

	list, _ := json.Marshal(inputs)
	_, _, err := tx.Exec(ctx, "DELETE FROM seen WHERE input IN (SELECT value FROM json_each(?))", string(list))
	if err != nil {
		return fmt.Errorf("free the IDs of lost inputs: %w", err)
	}
	return nil
}

// rememberIDs rebuilds the lost rows of table seen whose inputs are still stored. Besides deduplicating, a row lets a run
// cancel its wait or question. Dead letters come last, because a conflicting input has the ID of another.
func rememberIDs(ctx context.Context, tx *sqlite.Tx, keys [][]any) error {
	if len(keys) == 0 {
		return nil
	}
	if err := execAll(ctx, tx, "CREATE INDEX postrider_salvage_id ON inbox (input_id, run_name)"); err != nil {
		return err
	}

	for _, key := range keys {
		a := inbox.Arrival{ExplicitID: true}
		var row int64
		var outcome string
		err := tx.Get(ctx, `SELECT
				id, tenant, run_name, input_id, agent, type, data, hops, iif(outcome IS 'handed-over', outcome, '')
			FROM inbox INDEXED BY postrider_salvage_id
			WHERE tenant = ? AND run_name = ? AND input_id = ? AND cancelled_branch IS NULL
			ORDER BY outcome IS 'dead', id DESC LIMIT 1`,
			key, &row, &a.Tenant, &a.Run, &a.ID, &a.Agent, &a.Type, &a.Data, &a.Hops, &outcome)
		if err == nil {
			err = inbox.RememberID(ctx, tx, a, row, outcome)
		}
		if err != nil && !errors.Is(err, sql.ErrNoRows) {
			return fmt.Errorf("rebuild input IDs: %w", err)
		}
	}

	return execAll(ctx, tx, "DROP INDEX postrider_salvage_id")
}
