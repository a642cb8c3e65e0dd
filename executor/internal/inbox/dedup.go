package inbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"postrider/executor/internal/validate"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
)

// isNew reports whether an input's ID is new in its run. An input that was handed over and returns with more hops
// counts as new. It returns ErrConflict if the ID was used for other content or another node.
func isNew(ctx context.Context, tx *sqlite.Tx, a Arrival) (fresh bool, err error) {
	if !a.ExplicitID || a.rearmed {
		return true, nil
	}

	var hash []byte
	var hops int64
	var outcome string
	var elsewhere, removed bool
	err = tx.Get(ctx, `SELECT
			s.hash,
			s.hops,
			COALESCE(s.outcome, ''),
			i.id IS NOT NULL AND NULLIF(i.node, m.node) IS NOT NULLIF(NULLIF(?4, ''), m.node),
			COALESCE(`+FreedIDSQL+`, 0)
		FROM seen s
		JOIN meta m ON m.id = 1
		LEFT JOIN inbox i ON i.id = s.input
		LEFT JOIN tombstone t ON t.tenant = s.tenant AND t.name = s.run_name
		WHERE s.tenant = ?1 AND s.run_name = ?2 AND s.input_id = ?3`,
		[]any{a.Tenant, a.Run, a.ID, a.Node}, &hash, &hops, &outcome, &elsewhere, &removed)
	if errors.Is(err, sql.ErrNoRows) {
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("look up input %s: %w", a.ID, err)
	}

	if removed { // the ID belongs to a removed run whose rows are not all deleted yet
		_, _, err = tx.Exec(ctx, "DELETE FROM seen WHERE tenant = ? AND run_name = ? AND input_id = ?",
			a.Tenant, a.Run, a.ID)
		return err == nil, err
	}

	same := string(hash) == string(a.Hash())
	returned := outcome == HandedOver && a.Hops > hops
	switch {
	case same || returned:
	case a.CloudEvent:
		same, err = isReencoded(ctx, tx, a)
	case a.Webhook:
		same, err = isRedelivered(ctx, tx, a)
	}
	if err != nil {
		return false, fmt.Errorf("look up input %s: %w", a.ID, err)
	}

	switch {
	case !same:
		return false, fmt.Errorf("%w: input ID %q of run %s was used for other content",
			validate.ErrConflict, a.ID, a.Run)
	case returned:
		return true, nil
	case elsewhere:
		return false, fmt.Errorf("%w: input ID %q of run %s was used for another node",
			validate.ErrConflict, a.ID, a.Run)
	}

	return false, nil
}

// isReencoded reports whether the input that has a's ID differs from a only in the encoding of its data. It reports
// false if retention has deleted that input.
func isReencoded(ctx context.Context, tx *sqlite.Tx, a Arrival) (bool, error) {
	var data []byte
	err := tx.Get(ctx, `SELECT i.data
		FROM seen s
		JOIN inbox i ON i.id = s.input
		WHERE s.tenant = ? AND s.run_name = ? AND s.input_id = ? AND i.agent = ? AND i.type = ?`,
		[]any{a.Tenant, a.Run, a.ID, a.Agent, a.Type}, &data)
	if errors.Is(err, sql.ErrNoRows) {
		return false, nil
	}
	return err == nil && ingress.SameContent(data, a.Data), err
}

// isRedelivered reports whether the input that has a's ID differs from a only in its data. It reports true if
// retention has deleted that input.
func isRedelivered(ctx context.Context, tx *sqlite.Tx, a Arrival) (same bool, err error) {
	err = tx.Get(ctx, `SELECT COALESCE(i.agent = ? AND i.type = ?, 1)
		FROM seen s
		LEFT JOIN inbox i ON i.id = s.input
		WHERE s.tenant = ? AND s.run_name = ? AND s.input_id = ?`,
		[]any{a.Agent, a.Type, a.Tenant, a.Run, a.ID}, &same)
	if same { // a sender that reuses its IDs would otherwise lose events unnoticed
		tx.Warn("ignored a webhook that repeats a delivery ID with other data",
			"tenant", a.Tenant, "run", a.Run, "agent", a.Agent)
	}
	return same, err
}

// RememberID records the ID of an input that this transaction stored as row or, with outcome HandedOver, sent to
// another node. An ID that is recorded for other content stays unchanged.
func RememberID(ctx context.Context, tx *sqlite.Tx, a Arrival, row int64, outcome string) error {
	if !a.ExplicitID && outcome == "" {
		return nil // a generated ID cannot be repeated
	}
	if a.rearmed {
		return takeOverID(ctx, tx, a, row)
	}

	_, _, err := tx.Exec(ctx, `INSERT INTO seen (
			tenant, run_name, input_id, hash, input, hops, outcome, at_us, created_us
		)
		VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8 - (SELECT skip_us FROM meta WHERE id = 1), ?9)
		ON CONFLICT DO UPDATE SET input = ?5, hops = ?6, outcome = ?7, at_us = excluded.at_us
		WHERE hash = ?4`,
		a.Tenant, a.Run, a.ID, a.Hash(), row, a.Hops, sqlite.NullIfZero(outcome), tx.SteadyUS,
		sqlite.NullIfZero(a.CreatedUS))
	if err != nil {
		return fmt.Errorf("remember input %s: %w", a.ID, err)
	}

	return nil
}

// ForgetID frees the ID of a rewound or cancelled input, and its dead-letter key (see InsertDeadLetter). If a dead
// letter shares its ID with another input, that input keeps the ID.
func ForgetID(ctx context.Context, tx *sqlite.Tx, input int64) error {
	n, _, err := tx.Exec(ctx, `DELETE FROM seen
		WHERE (tenant, run_name) = (SELECT tenant, run_name FROM inbox WHERE id = ?1)
			AND input_id >= (SELECT input_id FROM inbox WHERE id = ?1)
			AND input_id < (SELECT input_id || char(1) FROM inbox WHERE id = ?1)
			AND input = ?1`,
		input)
	if err != nil {
		return fmt.Errorf("forget input %d: %w", input, err)
	}
	if n > 0 {
		return nil
	}

	// IDs from schema 1 have no input column, so match by content.
	var a Arrival
	err = tx.Get(ctx, "SELECT tenant, run_name, input_id, agent, type, data FROM inbox WHERE id = ?",
		[]any{input}, &a.Tenant, &a.Run, &a.ID, &a.Agent, &a.Type, &a.Data)
	if err != nil {
		return fmt.Errorf("forget input %d: %w", input, err)
	}

	_, _, err = tx.Exec(ctx, `DELETE FROM seen
		WHERE tenant = ? AND run_name = ? AND input_id = ? AND input IS NULL AND hash = ?`,
		a.Tenant, a.Run, a.ID, a.Hash())
	if err != nil {
		return fmt.Errorf("forget input %d: %w", input, err)
	}
	return nil
}

// FreedIDSQL is true if an ID belongs to an input of a removed run. It needs the seen row s, its inbox row i (outer
// join) and the tombstone t of the run's name. An input for another node may use the same run name, and its ID is not
// freed.
const FreedIDSQL = "COALESCE(s.input, 0) <= t.input AND (i.id IS NULL OR i.run IS NOT NULL)"

// ExpireBatchSize is the number of IDs that one transaction examines, so that steps do not wait long for the writer.
const ExpireBatchSize = 200

// expiredIDs selects, through index seen_age, the ?3 oldest IDs that are more than ?2 microseconds old at steady time
// ?1.
const expiredIDs = `SELECT tenant, run_name, input_id, input
	FROM seen
	WHERE at_us < ?1 - ?2 - (SELECT skip_us FROM meta WHERE id = 1)
	ORDER BY at_us LIMIT ?3`

// idIsPending is true if the input of the seen row s is pending. IDs from schema 1 have no input column.
const idIsPending = `(
		EXISTS (SELECT 1 FROM inbox i WHERE i.id = s.input AND ` + PendingSQL + `)
		OR s.input IS NULL
			AND EXISTS (
				SELECT 1
				FROM run r
				JOIN inbox i ON i.run = r.id
				WHERE r.tenant = s.tenant AND r.name = s.run_name AND i.input_id = s.input_id AND ` + PendingSQL + `
			)
	)`

// ExpireIDs deletes one batch of IDs that are older than window, and reports whether there may be more. IDs of pending
// inputs are renewed for another window instead.
func ExpireIDs(ctx context.Context, store *sqlite.Store, window time.Duration) (more bool, err error) {
	// Check outside the write transaction, because usually nothing has expired.
	var old int
	before := store.SteadyUS() - window.Microseconds()
	err = store.Get(ctx, "SELECT 1 FROM seen WHERE at_us < ? - (SELECT skip_us FROM meta WHERE id = 1) LIMIT 1",
		[]any{before}, &old)
	if errors.Is(err, sql.ErrNoRows) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("find expired input IDs: %w", err)
	}

	err = store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		more = false
		renewed, _, err := tx.Exec(ctx, `UPDATE seen SET at_us = ?1 - (SELECT skip_us FROM meta WHERE id = 1)
			WHERE (tenant, run_name, input_id) IN (
				SELECT tenant, run_name, input_id
				FROM (`+expiredIDs+`) s
				WHERE `+idIsPending+`
			)`,
			tx.SteadyUS, window.Microseconds(), ExpireBatchSize)
		if err != nil {
			return fmt.Errorf("renew IDs of pending inputs: %w", err)
		}

		// The renewed IDs have left the batch, and those that took their place may be pending too.
		deleted, _, err := tx.Exec(ctx, `DELETE FROM seen
			WHERE (tenant, run_name, input_id) IN (
				SELECT tenant, run_name, input_id
				FROM (`+expiredIDs+`) s
				WHERE NOT `+idIsPending+`
			)`,
			tx.SteadyUS, window.Microseconds(), ExpireBatchSize)
		if err != nil {
			return fmt.Errorf("delete expired input IDs: %w", err)
		}

		more = renewed+deleted >= ExpireBatchSize
		return nil
	})
	return more, err
}

// recordLSN records the LSN of another node's record and reports whether it is new. Adjacent LSNs merge into one range.
func recordLSN(
	ctx context.Context, tx *sqlite.Tx, node string, key record.BranchKey, lsn int64,
) (fresh bool, err error) {
	var lo, hi, next int64
	args := []any{node, key.Tenant, key.Run, key.Branch, lsn}
	err = tx.Get(ctx, `SELECT lo, hi
		FROM seen_lsn
		WHERE node = ? AND tenant = ? AND run_name = ? AND branch = ? AND lo <= ?
		ORDER BY lo DESC LIMIT 1`,
		args, &lo, &hi)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return false, fmt.Errorf("look up record %d of %s: %w", lsn, key.Branch, err)
	}
	if hi >= lsn {
		return false, nil
	}

	err = tx.Get(ctx, `DELETE FROM seen_lsn
		WHERE node = ? AND tenant = ? AND run_name = ? AND branch = ? AND lo = ? + 1
		RETURNING hi`,
		args, &next)
	if errors.Is(err, sql.ErrNoRows) {
		next = lsn
	} else if err != nil {
		return false, fmt.Errorf("remember record %d of %s: %w", lsn, key.Branch, err)
	}

	if hi == lsn-1 && lo > 0 {
		_, _, err = tx.Exec(ctx, `UPDATE seen_lsn SET hi = ?6
			WHERE node = ?1 AND tenant = ?2 AND run_name = ?3 AND branch = ?4 AND lo = ?5`,
			node, key.Tenant, key.Run, key.Branch, lo, next)
	} else {
		_, _, err = tx.Exec(ctx,
			"INSERT INTO seen_lsn (node, tenant, run_name, branch, lo, hi) VALUES (?, ?, ?, ?, ?, ?)",
			append(args, next)...)
	}
	if err != nil {
		return false, fmt.Errorf("remember record %d of %s: %w", lsn, key.Branch, err)
	}

	return true, nil
}
