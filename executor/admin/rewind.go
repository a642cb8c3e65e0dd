package admin

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/oklog/ulid/v2"

	"postrider/agent"
	"postrider/executor/internal/history"
	"postrider/executor/internal/inbox"
	"postrider/executor/internal/validate"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/idempotency"
	"postrider/outbox"
)

// Input is the same type as executor.Input. Rewinding.Inject uses three of its fields: Type (string) and Data ([]byte with
// JSON), which are both required, and Source (string).
type Input = inbox.Input

// Rewinding is a request to rewind a run.
type Rewinding struct {
	Tenant, Run string
	To          int64    // a step of the run's live lineage
	Reason      string   // exported with the new branch; "": "rewind"
	Expect      *int64   // fail unless the run is at this step; nil: no check
	AllInputs   bool     // redeliver all outside inputs that abandoned steps consumed
	Inputs      []string // redeliver only these IDs; a value that matches no ID is split at commas
	Inject      *Input   // a new input that the branch consumes first; only Type, Data and Source are used
	DryRun      bool     // report the result without changing anything

	// ExpectBranch fails the rewind unless this is the run's live branch; "": no check. Every rewind opens a new branch,
	// so a request that names one is applied at most once. Expect alone also matches the same step on a later branch.
	ExpectBranch string
}

// Rewound reports what a rewind did, or what a dry run would do.
type Rewound struct {
	Tenant    string        `json:"tenant"`
	Run       string        `json:"run"`
	Branch    string        `json:"branch"` // the new live branch; "" in a dry run
	Gen       int64         `json:"gen"`
	Parent    string        `json:"parent"`
	ForkStep  int64         `json:"fork_step"`
	ForkLSN   int64         `json:"fork_lsn"`
	DryRun    bool          `json:"dry_run"`
	Abandoned int64         `json:"abandoned"` // number of abandoned steps
	Withheld  int64         `json:"withheld"`  // their records that were not shipped and will not be
	Possibly  int64         `json:"possibly"`  // withheld records that may be in flight: a relay is running, or got no PUBACK
	Shipped   int64         `json:"shipped"`   // records of abandoned steps that were already shipped; consumers undo the events
	Restored  int64         `json:"restored"`  // inputs that are pending again, including redelivered ones
	Removed   int64         `json:"removed"`   // inputs deleted because abandoned steps created them
	Injected  string        `json:"injected"`  // ID of the injected input; "": none, or a dry run
	Sent      []outbox.Sent `json:"sent"`      // commands and messages that cannot be recalled
	Inputs    []Undone      `json:"inputs"`    // inputs that abandoned steps touched, except those they both created and consumed

	Calls          []PerformedCall `json:"calls"`           // calls of abandoned steps that were or may have been performed
	CancelledCalls int64           `json:"cancelled_calls"` // their calls that had not started

	// PreviousBranch is the live branch before the rewind. After a dry run, pass it as Rewinding.ExpectBranch.
	PreviousBranch string `json:"previous_branch"`
}

// Rewind is shorthand for Rewinding.Do with default options.
func Rewind(ctx context.Context, store *sqlite.Store, tenant, run string, to int64, reason string) (Rewound, error) {
	return Rewinding{Tenant: tenant, Run: run, To: to, Reason: reason}.Do(ctx, store)
}

// errDryRun rolls back the transaction of a dry run.
var errDryRun = errors.New("dry run")

// Do opens a new live branch at a step of the run's live lineage. In one transaction it fences the step in flight,
// withholds unshipped records after the fork, undoes the abandoned steps' changes to the inbox (see Undone), and appends
// postrider.branch.opened as the branch's first record. It cancels the calls of abandoned steps that have not started. The
// results of their other calls are never delivered. The result of a kept step's call is pending again, like its commands.
//
// If the target step returned continue, the run takes its next step at once. If it ended the run, the run stays ended.
// Otherwise the run takes its first input. A dry run executes the same transaction and rolls it back.
//
// Errors: ErrInvalid, ErrNotFound (no such run, step or consumed input), ErrConflict (the run is not at the expected step
// or branch or accepts no input at the target step, or a rewound step created a requested input).
func (r Rewinding) Do(ctx context.Context, store *sqlite.Store) (Rewound, error) {
	if err := validate.Reason(r.Reason); err != nil {
		return Rewound{}, err
	}
	if in := r.Inject; in != nil {
		if err := validate.InputType(in.Type); err != nil {
			return Rewound{}, &validate.FieldError{Field: "injected type", Err: err}
		}
		if err := validate.JSON(in.Data, validate.MaxInput); err != nil {
			return Rewound{}, &validate.FieldError{Field: "injected data", Err: err}
		}
	}
	if r.Reason == "" {
		r.Reason = "rewind"
	}

	var preview Rewound
	out, err := idempotency.Write(ctx, store, func(ctx context.Context, tx *sqlite.Tx) (Rewound, error) {
		relaying, err := outbox.Relaying(ctx, tx, store.Path())
		if err != nil {
			return Rewound{}, err
		}

		out, err := r.rewind(ctx, tx, relaying)
		if err == nil && r.DryRun {
			preview = out
			return Rewound{}, errDryRun
		}
		return out, err
	})
	if errors.Is(err, errDryRun) {
		preview.DryRun = true
		preview.Branch, preview.Injected = "", "" // these IDs were rolled back
		return preview, nil
	}
	return out, err
}

func (r *Rewinding) rewind(ctx context.Context, tx *sqlite.Tx, relaying bool) (Rewound, error) {
	var run, head, oldest int64
	var oldStatus, branch string
	err := tx.Get(ctx, "SELECT r.id, r.status, b.ulid, b.head_step, r.oldest FROM run r JOIN branch b ON b.id = r.live WHERE r.tenant = ? AND r.name = ? AND r.name <> ?",
		[]any{r.Tenant, r.Run, record.NodeRun}, &run, &oldStatus, &branch, &head, &oldest) // the reserved run ~node is never rewound
	switch {
	case errors.Is(err, sql.ErrNoRows):
		return Rewound{}, fmt.Errorf("%w: tenant %s has no run %s", validate.ErrNotFound, r.Tenant, r.Run)
	case err != nil:
		return Rewound{}, fmt.Errorf("look up run %s: %w", r.Run, err)
	case r.ExpectBranch != "" && r.ExpectBranch != branch:
		return Rewound{}, fmt.Errorf("%w: run %s is on branch %s, not %.40q", validate.ErrConflict, r.Run, branch, r.ExpectBranch)
	case r.Expect != nil && *r.Expect != head:
		return Rewound{}, fmt.Errorf("%w: run %s is at step %d, not %d", validate.ErrConflict, r.Run, head, *r.Expect)
	case r.To < 0 || r.To > head:
		return Rewound{}, fmt.Errorf("%w: run %s has steps %d to %d, not %d", validate.ErrNotFound, r.Run, oldest, head, r.To)
	case r.To < oldest:
		return Rewound{}, fmt.Errorf("%w: step %d of run %s is no longer kept; the oldest is %d", validate.ErrNotFound, r.To, r.Run, oldest)
	}
	ranges, err := abandonedRanges(ctx, tx, run, r.To)
	if err != nil {
		return Rewound{}, err
	}
	// The parent is the branch that holds the step's checkpoint.
	parent := &ranges[len(ranges)-1]
	out := Rewound{Tenant: r.Tenant, Run: r.Run, PreviousBranch: branch, ForkStep: r.To, Abandoned: head - r.To, Sent: []outbox.Sent{}, Inputs: []Undone{}}
	var checkpoint, eventLSN int64
	var next string
	err = tx.Get(ctx, stepQuery, []any{parent.branch, r.To}, &checkpoint, &next, &parent.keep, &eventLSN, &parent.keepBytes)
	if err == nil {
		err = tx.Get(ctx, "SELECT ulid FROM branch WHERE id = ?", []any{parent.branch}, &out.Parent)
	}
	if err != nil {
		return Rewound{}, fmt.Errorf("find step %d of run %s: %w", r.To, r.Run, err)
	}
	out.ForkLSN = parent.keep

	if err := withhold(ctx, tx, ranges, relaying, &out); err != nil {
		return Rewound{}, err
	}
	if err := (&inboxRewind{run: run, to: r.To, ranges: ranges, all: r.AllInputs}).apply(ctx, tx, r.Inputs, &out); err != nil {
		return Rewound{}, err
	}

	opened := record.BranchOpened{Parent: out.Parent, ForkStep: r.To, ForkLSN: out.ForkLSN, Reason: r.Reason}
	first := record.Record{Kind: record.Event, Type: record.TypeBranchOpened, Data: opened.AppendData(nil), Occurred: tx.NowUS}
	live, err := history.OpenBranch(ctx, tx, history.BranchStart{Run: run, Tenant: r.Tenant, Parent: parent.branch, Step: r.To, LSN: out.ForkLSN, EventLSN: eventLSN,
		Checkpoint: checkpoint, Reason: r.Reason}, first)
	if err != nil {
		return Rewound{}, err
	}
	if err := tx.Get(ctx, "SELECT ulid, gen FROM branch WHERE id = ?", []any{live.Branch}, &out.Branch, &out.Gen); err != nil {
		return Rewound{}, fmt.Errorf("read new branch: %w", err)
	}
	if err := rewindCalls(ctx, tx, run, &out); err != nil {
		return Rewound{}, err
	}
	status := map[agent.Next]string{agent.Done: "done", agent.Fail: "failed"}[agent.Next(next)]
	if r.Inject != nil {
		if status != "" {
			return Rewound{}, fmt.Errorf("%w: run %s is %s at step %d and accepts no input there", validate.ErrConflict, r.Run, status, r.To)
		}
		if out.Injected, err = r.inject(ctx, tx, run); err != nil {
			return Rewound{}, err
		}
	}
	// A new claim token fences the step in flight. The next claim decides what the run does.
	wakeUS := any(nil)
	if status == "" {
		status, wakeUS = "ready", tx.SteadyUS
	}
	_, _, err = tx.Exec(ctx, "UPDATE inbox SET attempts = 0, next_us = NULL, last_error = NULL WHERE id = (SELECT claim_input FROM run WHERE id = ?)", run)
	if err == nil {
		_, _, err = tx.Exec(ctx, `UPDATE run SET status = ?, wake_us = ?, claim = claim + 1, claim_step = NULL, claim_input = NULL, attempts = 0,
			continues = 0, last_error = NULL, replay_us = NULL, updated_us = ? WHERE id = ?`, status, wakeUS, tx.NowUS, run)
	}
	if err == nil {
		err = history.CountStatusChange(ctx, tx, oldStatus, status)
	}
	if err != nil {
		return Rewound{}, fmt.Errorf("rewind run: %w", err)
	}
	if _, _, err := tx.Exec(ctx, "UPDATE meta SET rewinds = rewinds + 1 WHERE id = 1"); err != nil {
		return Rewound{}, fmt.Errorf("update rewind counter: %w", err)
	}
	return out, audit(ctx, tx, "rewind", r.Tenant+"/"+r.Run, fmt.Sprintf("from step %d to %d: %s", head, r.To, r.Reason))
}

// stepQuery finds the checkpoint of step ?2 on branch ?1. Only every 16th step is indexed, so it follows prev_id back from
// the next indexed step, or from the branch's newest.
const stepQuery = `WITH RECURSIVE walk (id, prev_id, step) AS (
	SELECT id, prev_id, step FROM checkpoint WHERE id = COALESCE(
		(SELECT id FROM checkpoint WHERE branch = ?1 AND step = (?2 + 15) / 16 * 16 AND step % 16 = 0),
		(SELECT head_id FROM branch WHERE id = ?1))
	UNION ALL SELECT c.id, c.prev_id, c.step FROM walk w JOIN checkpoint c ON c.id = w.prev_id WHERE w.step > ?2)
	SELECT c.id, c.next, c.lsn, c.event_lsn, c.bytes FROM walk w JOIN checkpoint c ON c.id = w.id WHERE w.step = ?2 AND c.branch = ?1`

// abandonedRange is the part of one branch that a rewind abandons: steps (from, to], and the records after keep.
type abandonedRange struct {
	branch, from, to    int64
	keep, keepBytes     int64 // LSN of the last kept record, and the branch's bytes up to it
	exportable, shipped int64
	prunedLSN           int64 // LSN up to which retention removed records
	unacked             bool  // records were published and got no PUBACK
}

// abandonedRanges lists the parts of a run's live lineage that a rewind to a step abandons. It starts at the live branch
// and stops at the branch that holds the step, which is the first that forked before it.
func abandonedRanges(ctx context.Context, tx *sqlite.Tx, run, to int64) (list []abandonedRange, err error) {
	rows, err := tx.Query(ctx, `WITH RECURSIVE walk (id, parent, fork_step, last) AS (
		SELECT b.id, b.parent, b.fork_step, b.head_step FROM run r JOIN branch b ON b.id = r.live WHERE r.id = ?1
		UNION ALL SELECT p.id, p.parent, p.fork_step, w.fork_step FROM walk w JOIN branch p ON p.id = w.parent WHERE w.fork_step >= ?2)
		SELECT w.id, max(w.fork_step, ?2), w.last, b.fork_lsn, b.exportable, b.shipped, b.gone_lsn, b.deliveries > 0 FROM walk w CROSS JOIN branch b ON b.id = w.id`,
		run, to)
	if err != nil {
		return nil, fmt.Errorf("read lineage: %w", err)
	}
	defer rows.Close()
	for rows.Next() {
		var s abandonedRange
		if err := rows.Scan(&s.branch, &s.from, &s.to, &s.keep, &s.exportable, &s.shipped, &s.prunedLSN, &s.unacked); err != nil {
			return nil, fmt.Errorf("read lineage: %w", err)
		}
		list = append(list, s)
	}
	return list, rows.Err()
}

// withhold stops the unshipped records of abandoned steps from being shipped, and reports those already sent in out.
func withhold(ctx context.Context, tx *sqlite.Tx, ranges []abandonedRange, relaying bool, out *Rewound) error {
	for _, s := range ranges {
		window := int64(0)
		if relaying || s.unacked {
			window = outbox.InDoubt
		}
		sent, err := outbox.SentOf(ctx, tx, s.branch, max(s.keep, s.prunedLSN), min(s.exportable, s.shipped+window))
		if err != nil {
			return err
		}
		out.Sent = append(out.Sent, sent...)
		_, _, err = tx.Exec(ctx, "UPDATE branch SET exportable = ?, export_bytes = ? WHERE id = ? AND exportable > ?", s.keep, s.keepBytes, s.branch, s.keep)
		if err != nil {
			return fmt.Errorf("withhold records: %w", err)
		}
		pending := max(s.shipped, s.keep)
		out.Shipped += max(0, min(s.shipped, s.exportable)-s.keep)
		out.Withheld += max(0, s.exportable-pending)
		out.Possibly += max(0, min(s.exportable, s.shipped+window)-pending)
	}
	for _, s := range ranges { // their commands that were handed over through ~node
		withheld, sent, err := outbox.WithholdCreated(ctx, tx, s.branch, s.from, s.to, relaying)
		if err != nil {
			return err
		}
		out.Withheld += withheld
		for _, c := range sent {
			if c.Possibly {
				out.Possibly++
			} else {
				out.Shipped++
			}
		}
		out.Sent = append(out.Sent, sent...)
	}
	return nil
}

// inject stores a new input ahead of all pending inputs of its run.
func (r *Rewinding) inject(ctx context.Context, tx *sqlite.Tx, run int64) (id string, err error) {
	a := inbox.Arrival{Tenant: r.Tenant, Run: r.Run, ID: ulid.Make().String(), Type: r.Inject.Type, Source: r.Inject.Source, Data: r.Inject.Data}
	var first int64
	err = tx.Get(ctx, `SELECT r.agent, min(?2, COALESCE((SELECT min(due_us) FROM inbox i WHERE i.run = r.id AND `+inbox.PendingSQL+`), ?2),
		COALESCE((SELECT min(due_us) FROM inbox i INDEXED BY inbox_stray WHERE i.tenant = r.tenant AND i.run_name = r.name AND i.run IS NULL AND `+inbox.PendingSQL+`), ?2))
		FROM run r WHERE r.id = ?1`, []any{run, tx.SteadyUS}, &a.Agent, &first)
	if err != nil {
		return "", fmt.Errorf("find first input: %w", err)
	}
	row, err := inbox.Insert(ctx, tx, run, a, "")
	if err != nil {
		return "", err
	}
	if _, _, err := tx.Exec(ctx, "UPDATE inbox SET due_us = ? WHERE id = ?", first-1, row); err != nil {
		return "", fmt.Errorf("move input %s to the front: %w", a.ID, err)
	}
	return a.ID, nil
}
