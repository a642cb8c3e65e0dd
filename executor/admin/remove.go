package admin

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/executor/internal/inbox"
	"postrider/executor/internal/inputstate"
	"postrider/executor/internal/retention"
	"postrider/executor/internal/runstate"
	"postrider/executor/internal/validate"
	"postrider/internal/record"
	"postrider/internal/setup"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
	"postrider/internal/sqlite/idempotency"
)

// RemovedRun is the result of RemoveRun.
type RemovedRun struct {
	Tenant     string `json:"tenant"`
	Run        string `json:"run"`
	Status     string `json:"status"` // status before the removal
	Steps      int64  `json:"steps"`
	Inputs     int64  `json:"inputs"`      // pending inputs deleted with the run
	DeadInputs int64  `json:"dead_inputs"` // dead letters deleted with the run
}

// Kept is an ErrConflict: a run cannot be removed because some of its records are still needed.
type Kept struct {
	Run, Why string
	// State is the state of the needed records, from outbox.States. It is empty if they await a receipt.
	State   string
	Awaited []int64 // outbox.id of the first records that await a receipt
}

// Error describes the conflict.
func (k *Kept) Error() string {
	return validate.ErrConflict.Error() + ": run " + k.Run + " cannot be removed: " + k.Why
}

// Unwrap returns ErrConflict.
func (k *Kept) Unwrap() error { return validate.ErrConflict }

// RemoveRun deletes a done or failed run with all its rows, calls and input IDs, so a later run of the same name
// accepts the same inputs again. The first transaction removes the run, and later ones delete its rows in batches. All
// overwrite what they delete. If they are interrupted, the node finishes the work. Errors: ErrInvalid, ErrNotFound,
// ErrConflict (the run has not ended, or has an unfinished call), *Kept.
//
// If the node no longer hosts the run's agent, the dead letters for other agents are kept. The run of a declared
// device has ended only after a salvage, or under 0.6.0. If the node is running, that device gets a new run.
// The run of a key of an app's transactions can be removed although it never ends.
func RemoveRun(ctx context.Context, store *sqlite.Store, tenant, name, reason string) (out RemovedRun, err error) {
	if err := validate.Reason(reason); err != nil {
		return RemovedRun{}, err
	}

	devices, err := readDevices(ctx, store)
	if err != nil {
		return RemovedRun{}, err
	}

	declared := devices.find(tenant, name)

	// The action is complete once the run is removed, so this transaction stores the response. The node can do the
	// rest.
	var run int64
	out, err = idempotency.Write(ctx, store, func(ctx context.Context, tx *sqlite.Tx) (out RemovedRun, err error) {
		if declared != nil {
			if err := declared.checkRemoval(ctx, tx); err != nil {
				return out, err
			}
		}

		err = sqlite.Erasing(ctx, tx, func() (err error) {
			out, run, err = removeRun(ctx, tx, tenant, name, reason)
			return err
		})
		if err != nil {
			return out, err
		}
		return out, devices.connect(ctx, tx, tenant, name)
	})
	if err != nil {
		return RemovedRun{}, err
	}

	for worked := true; worked; {
		if worked, _, err = retention.Sweep(ctx, store, run, run); err != nil {
			return out, fmt.Errorf("run %s was removed, and the node will delete its remaining rows: %w", name, err)
		}
	}
	if err := sqlite.Purge(ctx, store); err != nil {
		return out, fmt.Errorf("run %s was removed, but the files may still have copies of its data: %w", name, err)
	}
	return out, nil
}

// awaitedQuery finds the first commands of a run that await a receipt.
var awaitedQuery = `SELECT record
	FROM (
		SELECT (SELECT o.id FROM ` + chain.Records.At("u.branch", "u.lsn") + `) AS record
		FROM branch b
		JOIN unreceipted u ON u.branch = b.id
		WHERE b.run = ?
		ORDER BY b.gen, u.lsn
		LIMIT 20
	)
	WHERE record IS NOT NULL
	ORDER BY record`

func removeRun(ctx context.Context, tx *sqlite.Tx, tenant, name, reason string) (out RemovedRun, run int64, err error) {
	out = RemovedRun{Tenant: tenant, Run: name}

	var live, oldest, pending, dead, unreceipted int64
	var agent, unfinishedCall, formerAgent string
	err = tx.Get(ctx, `
		SELECT
			r.id,
			r.agent,
			r.status,
			r.live,
			r.oldest,
			l.head_step,
			(SELECT sum(max(b.exportable - b.shipped, 0)) FROM branch b WHERE b.run = r.id) + (
				SELECT count(*)
				FROM device_queue q
				JOIN branch b ON b.id = q.id
				JOIN device_message m ON m.branch = q.id AND m.lsn > q.shipped AND m.lsn <= min(q.exportable, b.shipped)
				WHERE q.run = r.id AND q.shipped < q.exportable),
			(SELECT count(*) FROM branch b JOIN dead d ON d.branch = b.id
				WHERE b.run = r.id AND `+retention.UndeliveredSQL+`),
			(SELECT count(*) FROM branch b JOIN unreceipted u ON u.branch = b.id WHERE b.run = r.id),
			(SELECT count(*) FROM inbox i WHERE i.run = r.id AND `+inbox.PendingSQL+`),
			(SELECT count(*) FROM inbox i WHERE i.run = r.id AND i.outcome = 'dead'),
			COALESCE((SELECT ulid FROM call c WHERE c.run = r.id AND c.finished = 0 ORDER BY c.id LIMIT 1), ''),
			iif(r.agent IN `+setup.FormerAgentsSQL+`, r.agent, '')
		FROM run r
		JOIN branch l ON l.id = r.live
		WHERE r.tenant = ? AND r.name = ? AND r.name <> ?`,
		[]any{tenant, name, record.NodeRun},
		&run,
		&agent,
		&out.Status,
		&live,
		&oldest,
		&out.Steps,
		&pending,
		&dead,
		&unreceipted,
		&out.Inputs,
		&out.DeadInputs,
		&unfinishedCall,
		&formerAgent,
	)

	switch {
	case errors.Is(err, sql.ErrNoRows):
		return out, 0, fmt.Errorf("%w: tenant %s has no run %s", validate.ErrNotFound, tenant, name)
	case err != nil:
		return out, 0, fmt.Errorf("remove run %s: %w", name, err)
	case !runstate.Ended(out.Status) && agent != record.TxAgent:
		err = fmt.Errorf("%w: run %s is %s, not done or failed", validate.ErrConflict, name, out.Status)
		if formerAgent != "" {
			err = fmt.Errorf("%w, and its agent %s is no longer hosted; %s", err, formerAgent,
				setup.FormerAgent{Name: formerAgent, Tenant: tenant, Run: name}.Remedy())
		}
		return out, 0, err
	case unfinishedCall != "":
		return out, 0, fmt.Errorf("%w: run %s cannot be removed: its call %s is unfinished and must be resolved first",
			validate.ErrConflict, name, unfinishedCall)
	case pending > 0:
		return out, 0, &Kept{name, fmt.Sprintf("%d of its records are not shipped yet", pending), "pending", nil}
	case dead > 0:
		return out, 0, &Kept{name, fmt.Sprintf("%d of its records are dead letters", dead), "dead", nil}
	case unreceipted > 0:
		ids, err := sqlite.RowIDs(ctx, tx, "list commands awaiting a receipt", awaitedQuery, run)
		if err != nil {
			return out, 0, fmt.Errorf("remove run %s: %w", name, err)
		}
		return out, 0, &Kept{name, fmt.Sprintf("%d of its commands are awaiting a receipt", unreceipted), "", ids}
	}

	if formerAgent != "" { // the dead letters for its successor can start the next run
		kept, err := inputstate.UnassignDead(ctx, tx, run, formerAgent)
		if err != nil {
			return out, 0, fmt.Errorf("remove run %s: %w", name, err)
		}
		out.DeadInputs -= kept
	}

	if err := inbox.RunAborted(ctx, tx, run); err != nil {
		return out, 0, fmt.Errorf("remove run %s: %w", name, err)
	}
	if err := insertTombstone(ctx, tx, run); err != nil {
		return out, 0, fmt.Errorf("remove run %s: %w", name, err)
	}
	if err := retention.DeleteRun(ctx, tx, run, live, oldest); err != nil {
		return out, 0, fmt.Errorf("remove run %s: %w", name, err)
	}

	return out, run, audit(ctx, tx, "remove", tenant+"/"+name, reason)
}

// insertTombstone records the name and the exported branches of a run that is about to be deleted.
func insertTombstone(ctx context.Context, tx *sqlite.Tx, run int64) error {
	_, _, err := tx.Exec(ctx, `
		INSERT INTO tombstone (tenant, name, gens, removed_us, run, input, seen_us)
		SELECT
			r.tenant,
			r.name,
			r.gens,
			m.clock_us,
			r.id,
			COALESCE((SELECT max(id) FROM inbox), 0),
			m.steady_us - m.skip_us
		FROM run r
		JOIN meta m ON m.id = 1
		WHERE r.id = ?
		ON CONFLICT DO UPDATE SET
			gens = excluded.gens,
			removed_us = excluded.removed_us,
			run = excluded.run,
			input = excluded.input,
			seen_us = excluded.seen_us`,
		run)
	if err != nil {
		return err
	}

	return retention.KeepHeads(ctx, tx, run)
}
