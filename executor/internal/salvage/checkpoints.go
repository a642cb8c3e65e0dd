package salvage

import (
	"context"
	"fmt"
	"slices"

	"postrider/executor/internal/history"
	"postrider/executor/internal/runstate"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
	"postrider/outbox"
)

// lostState is stored with codec 3 in place of a lost state. It is not zstd data, so neither it nor a state that builds
// on it can be read.
const lostState = "CAST('lost' AS BLOB)"

// wantedSteps are the steps that a rewind can reach, and the abandoned ones that retention has not pruned.
const wantedSteps = `SELECT b.id, max(iif(b.parent IS NULL, -1, b.fork_step), r.oldest - 1), b.head_step
	FROM branch b
	JOIN run r ON r.id = b.run
	WHERE r.name <> '` + record.NodeRun + `'`

// insertPlaceholder stores checkpoint ?3 for step ?2 of branch ?1. Step 0 always has the state null, so nothing of it
// is lost.
const insertPlaceholder = `INSERT INTO checkpoint (
		id, branch, step, next, input, lsn, event_lsn, bytes, started_us, committed_us, codec, state
	)
	SELECT
		?3,
		?1,
		?2,
		'wait',
		(SELECT id FROM inbox WHERE consumed_branch = ?1 AND consumed_step = ?2),
		COALESCE(o.lsn, max(b.fork_lsn, b.gone_lsn)),
		COALESCE(iif(o.kind = 1, o.lsn, o.prevlsn), max(b.fork_lsn, b.gone_lsn)),
		COALESCE(o.bytes, 0),
		COALESCE(o.recorded_us, b.opened_us),
		COALESCE(o.recorded_us, b.opened_us),
		iif(?2 = 0, 1, 3),
		iif(?2 = 0, CAST('null' AS BLOB), ` + lostState + `)
	FROM branch b
	LEFT JOIN outbox o
		ON o.id = (
			SELECT id
			FROM outbox
			WHERE branch = ?1 AND step <= ?2 AND (?2 > 0 OR lsn = 1)
			ORDER BY step DESC, lsn DESC LIMIT 1
		)
	WHERE b.id = ?1`

// relinkHeads recomputes branch.head_id. A branch without steps of its own has an ancestor's checkpoint as its head.
const relinkHeads = `UPDATE branch SET
		head_id = COALESCE(
			(
				WITH RECURSIVE up (id, parent) AS (
					SELECT branch.id, branch.parent
					UNION ALL
					SELECT p.id, p.parent
					FROM up u
					JOIN branch p ON p.id = u.parent
				)
				SELECT c.id
				FROM up u
				CROSS JOIN checkpoint c ON c.branch = u.id AND c.step = branch.head_step
				LIMIT 1
			),
			0
		)
	WHERE head_id <> 0`

func replaceCheckpoints(ctx context.Context, tx *sqlite.Tx) ([]gap, error) {
	gaps, err := findGaps(ctx, tx, "checkpoint", "step", wantedSteps)
	if err != nil {
		return nil, err
	}

	for i := range gaps {
		g := &gaps[i]
		g.What = "steps"
		for n, id := range g.ids {
			if _, _, err := tx.Exec(ctx, insertPlaceholder, g.branch, g.From+int64(n), id); err != nil {
				return nil, fmt.Errorf("replace checkpoints %d to %d of branch %s: %w", g.From, g.To, g.Branch, err)
			}
		}
	}

	return gaps, execAll(ctx, tx, chain.Steps.Relink(), relinkHeads)
}

// liveHead is the last step of a run.
type liveHead struct {
	Loss
	id, oldest, branch int64
	open               bool // the run is neither done nor failed
}

// checkStates stops and reports the runs whose last state is unreadable. It ends each run as failed that has no readable
// state to rewind to. That run could otherwise neither take a step nor be removed.
func (report *Report) checkStates(ctx context.Context, tx *sqlite.Tx) error {
	runs, err := sqlite.All(ctx, tx, "list runs",
		`SELECT r.tenant, r.name, b.ulid, b.head_step, r.id, r.oldest, b.id, r.status NOT IN ('done', 'failed')
		FROM run r
		JOIN branch b ON b.id = r.live
		WHERE r.name <> ?`,
		[]any{record.NodeRun}, func(r *liveHead) []any {
			return []any{&r.Tenant, &r.Run, &r.Branch, &r.To, &r.id, &r.oldest, &r.branch, &r.open}
		})
	if err != nil {
		return err
	}

	for _, r := range runs {
		readable, err := history.LastReadable(ctx, tx, r.branch, r.To, r.oldest)
		if err != nil {
			return fmt.Errorf("check states of run %s: %w", r.Run, err)
		}

		r.What = "steps"
		r.From = max(readable+1, r.oldest)
		isNamed := func(l Loss) bool { return l.What == r.What && l.Tenant == r.Tenant && l.Run == r.Run }
		if readable < r.To && !slices.ContainsFunc(report.Lost, isNamed) {
			report.Lost = append(report.Lost, r.Loss)
		}

		switch {
		case readable == r.To || !r.open:
		case readable >= 0:
			err = r.awaitRewind(ctx, tx)
			report.Work = append(report.Work, Work{Tenant: r.Tenant, Run: r.Run, What: State, Count: 1})
		default:
			err = runstate.Abandon(ctx, tx, r.id, "every state of the run was lost in a damaged database")
			report.Ended = append(report.Ended, r.Tenant+"/"+r.Run)
		}
		if err != nil {
			return fmt.Errorf("check states of run %s: %w", r.Run, err)
		}
	}
	return nil
}

// awaitRewind pauses a run whose last state is lost, and has the health checks name it. Otherwise nothing would show the
// loss until the run's next step, which may be the one that switches a device off.
func (r *liveHead) awaitRewind(ctx context.Context, tx *sqlite.Tx) error {
	cause := "its last state was lost in a damaged database"
	if err := runstate.Pause(ctx, tx, r.id, cause, runstate.Cause{}); err != nil {
		return err
	}

	// The report lasts as long as this error, and an earlier one has stayed.
	if err := tx.Get(ctx, "SELECT COALESCE(last_error, ?) FROM run WHERE id = ?", []any{cause, r.id}, &cause); err != nil {
		return err
	}
	return outbox.NoteDamage(ctx, tx, r.branch, 0, cause)
}
