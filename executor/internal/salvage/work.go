package salvage

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"postrider/executor/internal/callorder"
	"postrider/executor/internal/runstate"
	"postrider/internal/sqlite"
)

// Values of Work.What.
const (
	Inputs       = "inputs"
	Timers       = "timers" // inputs that were not due yet
	Cancellation = "cancellation"
	Calls        = "calls"
	DeadLetters  = "dead letters"
	State        = "state" // a run's last state, without which it takes no step
)

// Work is pending work of one kind that a run has lost.
type Work struct {
	Tenant string `json:"tenant"`
	Run    string `json:"run"`
	What   string `json:"what"`
	Count  int64  `json:"count"`
}

// lostRow is a row that an index of the damaged database lists, and that the copy lacks.
type lostRow struct {
	Work
	id, run int64 // run is 0 for an unassigned input
}

// workIndexes list the pending work. Each query reads only its index, and selects the fields of a lostRow and the
// due time.
var workIndexes = []struct {
	table, query string
	optional     bool // no run waits for these rows, so an unreadable index is no error
}{
	{table: "inbox", query: `SELECT id, run, '', '', '` + Inputs + `', due_us
		FROM inbox INDEXED BY inbox_pending
		WHERE run > 0 AND ` + pendingInput},
	{table: "inbox", query: `SELECT id, 0, tenant, run_name, '` + Inputs + `', 0
		FROM inbox INDEXED BY inbox_stray
		WHERE run IS NULL AND ` + pendingInput},
	{table: "inbox", optional: true, query: `SELECT id, run, '', '', '` + DeadLetters + `', 0
		FROM inbox INDEXED BY inbox_ended
		WHERE run > 0 AND outcome = 'dead'`},
	{table: "call", query: `SELECT id, run, '', '', '` + Calls + `', 0
		FROM call INDEXED BY call_unfinished
		WHERE finished = 0`},
}

const pendingInput = "consumed_branch IS NULL AND cancelled_branch IS NULL AND ended_us IS NULL"

// deleteZeroed deletes the rows whose last overflow page was zeroed, which SQLite reads without an error. Their JSON then
// has NUL bytes. A dead letter may have those anyway, and a requeue validates it.
func deleteZeroed(ctx context.Context, tx *sqlite.Tx, left *sqlite.LeftOut) error {
	for table, statement := range map[string]string{
		"inbox":          "DELETE FROM inbox WHERE outcome IS NULL AND instr(data, x'00') OR instr(CAST(attributes AS BLOB), x'00')",
		"call":           "DELETE FROM call WHERE instr(args, x'00') OR instr(result, x'00')",
		"setup":          "DELETE FROM setup WHERE instr(report, x'00')",
		"postrider_wait": "DELETE FROM postrider_wait WHERE instr(CAST(failure AS BLOB), x'00') OR instr(waits, x'00')",
	} {
		deleted, _, err := tx.Exec(ctx, statement)
		if err != nil {
			return fmt.Errorf("delete zeroed rows of table %s: %w", table, err)
		}
		if deleted > 0 {
			left.Tables[table] = true
		}
	}
	return nil
}

// findLostWork lists the pending inputs, dead letters and unfinished calls that the copy lacks.
func findLostWork(ctx context.Context, tx *sqlite.Tx, left *sqlite.LeftOut) (lost []lostRow, err error) {
	for _, index := range workIndexes {
		if !left.Tables[index.table] {
			continue
		}

		err := sqlite.EachRow(ctx, left.Old, "", index.query, nil, func(rows *sql.Rows) error {
			var r lostRow
			var dueUS int64
			if err := rows.Scan(&r.id, &r.run, &r.Tenant, &r.Run, &r.What, &dueUS); err != nil {
				return fmt.Errorf("%w: %w", sqlite.ErrDamaged, err)
			}
			if dueUS > tx.SteadyUS {
				r.What = Timers
			}

			var kept bool
			err := tx.Get(ctx, "SELECT EXISTS (SELECT 1 FROM "+index.table+" WHERE id = ?)", []any{r.id}, &kept)
			if !kept {
				lost = append(lost, r)
			}
			return err
		})
		if index.optional && sqlite.IsDamage(err) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("table %s has lost rows, and it is unknown which were pending: %w", index.table, err)
		}
	}
	return lost, nil
}

// releaseRuns frees the runs from the work that they have lost, and counts that work by run.
func releaseRuns(ctx context.Context, tx *sqlite.Tx, lost []lostRow) (work []Work, err error) {
	counts := map[Work]int64{}
	for _, r := range lost {
		if r.run != 0 {
			if err := r.release(ctx, tx); errors.Is(err, sql.ErrNoRows) {
				continue // the run was removed
			} else if err != nil {
				return nil, fmt.Errorf("release run %s from its lost %s: %w", r.Run, r.What, err)
			}
		}
		counts[r.Work]++
	}

	for w, count := range counts {
		w.Count = count
		work = append(work, w)
	}
	slices.SortFunc(work, func(a, b Work) int {
		return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Run, b.Run), cmp.Compare(a.What, b.What))
	})
	return work, nil
}

// release names the row's run, and keeps it from waiting for the row.
func (r *lostRow) release(ctx context.Context, tx *sqlite.Tx) error {
	var cancels bool
	err := tx.Get(ctx, "SELECT tenant, name, cancel_input IS ? FROM run WHERE id = ?",
		[]any{r.id, r.run}, &r.Tenant, &r.Run, &cancels)
	if err != nil {
		return err
	}

	if r.What == Calls {
		return callorder.Reorder(ctx, tx, r.run)
	}
	if cancels { // the run must not carry on as if nobody had cancelled it
		r.What = Cancellation
		if err := runstate.PauseByOperator(ctx, tx, r.run, "its cancellation was lost in a damaged database"); err != nil {
			return err
		}
	}
	return runstate.WithdrawWithoutResuming(ctx, tx, r.run, r.id)
}
