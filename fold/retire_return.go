package fold

import (
	"context"
	"fmt"

	"postrider/internal/sqlite"
)

// The incomplete runs of a retired node stay in table doubt, and stay open in the monitor, which only leaves them out of
// its findings. The fold therefore never confirms their missing events, and repair can resume when the node returns.

// noteSignOfLife ends the retirement of a node if a control message shows that the node is running. Events do not show
// that, because they may have waited at the broker. Nor does the retained state that the fold has seen before.
func (b *batch) noteSignOfLife(ctx context.Context, tx *sqlite.Tx, a *Arrived) error {
	switch t := a.control; {
	case t.heads != nil && !a.retained:
		return b.endRetirement(ctx, tx, t.heads.Node)
	case t.birth == nil || !t.birth.Online:
		return nil
	}

	m := a.control.birth
	var stale bool
	if a.retained {
		err := tx.Get(ctx, `
			SELECT EXISTS (
				SELECT 1 FROM presence WHERE node = ? AND announced = 'online' AND db = ? AND epoch = ? AND ship_seq >= ?
			)`,
			[]any{m.Node, m.DB, m.Epoch, m.ShipSeq}, &stale)
		if err != nil {
			return err
		}
	}
	if !stale {
		if err := b.endRetirement(ctx, tx, m.Node); err != nil {
			return err
		}
	}

	// The presenceRecorder writes the state a tick later. Until then, Retire would take the node for offline.
	_, _, err := tx.Exec(ctx, `
		INSERT INTO presence (node, announced, fresh, db, epoch, ship_seq, heads_seq)
		VALUES (?, 'online', 1, '', 0, 0, 0)
		ON CONFLICT DO UPDATE SET announced = 'online', fresh = 1 WHERE announced <> 'online' OR fresh = 0`,
		m.Node)
	return err
}

// endRetirement resumes the monitoring and the repair of a node, if it is retired.
func (b *batch) endRetirement(ctx context.Context, tx *sqlite.Tx, node string) error {
	var retired bool
	if err := tx.Get(ctx, isRetiredSQL, []any{node}, &retired); err != nil {
		return err
	}
	if !retired {
		return nil
	}

	_, _, err := tx.Exec(ctx, "DELETE FROM retired WHERE node = (SELECT id FROM node WHERE name = ?)", node)
	if err != nil {
		return err
	}

	runs, err := sqlite.RowIDs(ctx, tx, "list incomplete runs", `
		SELECT d.run
		FROM node n
		CROSS JOIN run r ON r.node = n.id
		CROSS JOIN doubt d ON d.run = r.id
		WHERE n.name = ?`,
		node)
	if err != nil {
		return err
	}
	for _, run := range runs {
		if err := queueGapCheck(ctx, tx, run); err != nil {
			return err
		}
	}

	b.returned = append(b.returned, node)
	return nil
}

const isRetiredSQL = "SELECT EXISTS (SELECT 1 FROM retired WHERE node = (SELECT id FROM node WHERE name = ?))"

// suspendIfRetired makes an incomplete run of a retired node wait until it is queued again, and forgets its retry
// delays.
func (r *rangeRequester) suspendIfRetired(ctx context.Context, run *openRun, missing []missingRange) (bool, error) {
	if len(missing) == 0 {
		return false, nil
	}

	var retired bool
	if err := r.s.fold.store.Get(ctx, isRetiredSQL, []any{run.node}, &retired); err != nil {
		return false, fmt.Errorf("check whether node %s is retired: %w", run.node, err)
	}

	if retired {
		run.states = nil
		r.wait(run, never)
	}
	return retired, nil
}
