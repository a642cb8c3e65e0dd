package history

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/internal/rawjson"
	"postrider/internal/sqlite"
)

// CheckState reads the state of a checkpoint that must exist. If the state cannot be rebuilt or is not JSON, the error
// satisfies sqlite.IsDamage.
func CheckState(ctx context.Context, from sqlite.Querier, checkpoint int64) error {
	state, _, err := ReadState(from.Query(ctx, StateQuery, checkpoint))
	return Intact(state, err)
}

// Intact checks the result of reading a state that retention cannot have deleted. A state that is missing or is not
// JSON is damage.
func Intact(state []byte, err error) error {
	switch {
	case errors.Is(err, ErrPruned):
		return fmt.Errorf("%w: a checkpoint cannot be found", sqlite.ErrDamaged)
	case err == nil && !rawjson.Valid(state):
		return fmt.Errorf("%w: the stored state is not JSON", sqlite.ErrDamaged)
	}
	return err
}

// lineageStepQuery finds the checkpoint of step ?2 in the lineage that ends in branch ?1.
const lineageStepQuery = `WITH RECURSIVE up (id, parent, fork_step) AS (
		SELECT id, parent, fork_step
		FROM branch
		WHERE id = ?1
		UNION ALL
		SELECT p.id, p.parent, p.fork_step
		FROM up u
		JOIN branch p ON p.id = u.parent
		WHERE u.fork_step >= ?2
	),
	walk (id, prev_id, step) AS (
		SELECT id, prev_id, step
		FROM checkpoint
		WHERE id = (
			SELECT iif(
				b.head_step < (?2 + 15) / 16 * 16,
				b.head_id,
				(SELECT id FROM checkpoint WHERE branch = b.id AND step = (?2 + 15) / 16 * 16 AND step % 16 = 0)
			)
			FROM branch b
			WHERE b.id = (SELECT min(id) FROM up)
		)
		UNION ALL
		SELECT c.id, c.prev_id, c.step
		FROM walk w
		JOIN checkpoint c ON c.id = w.prev_id AND c.step = w.step - 1
		WHERE w.step > ?2
	)
	SELECT id
	FROM walk
	WHERE step = ?2`

// LastReadable returns the newest step, from head down to oldest, whose state can be read in the lineage that ends in
// the branch live. It returns -1 if there is none.
func LastReadable(ctx context.Context, from sqlite.Querier, live, head, oldest int64) (int64, error) {
	for step := head; step >= oldest; step-- {
		var checkpoint int64
		err := sqlite.EachRow(ctx, from, "find step", lineageStepQuery,
			[]any{live, step},
			func(rows *sql.Rows) error { return rows.Scan(&checkpoint) })
		if err == nil {
			err = CheckState(ctx, from, checkpoint)
		}
		if !sqlite.IsDamage(err) {
			return step, err
		}
	}
	return -1, nil
}
