package executor

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"postrider/agent"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

// errFenced: the claim is no longer the run's. A rewind, a withdrawn input or a later claim came first; the result of
// the step changes nothing.
var errFenced = errors.New("the step is no longer the run's")

// claim is one step in hand: what the agent is given, and what the commit is fenced by.
type claim struct {
	run           int64
	tenant, name  string
	agent         string
	token         int64 // run.claim
	claimInfo           // at the claim; while the step commits, at that of the next one
	branch        string
	step, attempt int64
	state         []byte // nil: see Executor.loadState
	bases         []base // that it is made of
	headID        int64  // the checkpoint before this step; its branch's if ownHead
	ownHead       bool
	head          outbox.Head
	isolated      bool          // after an unclean end, alone
	input         *claimedInput // nil: a step after next: continue
	cause         cause         // of what the step makes: its input, or the last one before it
	continues     int64
	lastError     string
	startedUS     int64
	readyUS       int64 // steady time since which the run has had this step to do: its place in the queue
}

// cause is what a record or an input is found by: what it goes back to in the end, what it was made of, and a W3C
// traceparent.
type cause struct{ correlation, causation, trace string }

type claimedInput struct {
	row int64 // inbox.id
	agent.Input
	atUS                            int64
	correlation, causation, traceID string
	hops                            int64
}

// claimStep takes the next step of a run in hand: a continue, or the first due input. No claim is returned when there
// is nothing to do; the run then waits for its next timer, or is idle. hosted says whether its agent is here. A run that
// waits for its turn alone may be claimed at any time: when that is, its caller knows.
func claimStep(ctx context.Context, tx *sqlite.Tx, run int64, hosted func(agent string) bool, h claimInfo) (*claim, error) {
	c := claim{run: run, claimInfo: h}
	var next string
	var checkpointBranch int64
	err := tx.Get(ctx, `SELECT r.tenant, r.name, r.agent, r.claim + 1, r.attempts + 1, r.continues, COALESCE(r.last_error, ''), r.status = 'running',
		COALESCE(r.wake_us, 0), b.id, b.ulid, b.head_step + 1, b.head_lsn, b.event_lsn, b.tail_id, b.head_bytes, b.head_id,
		c.branch, c.next, iif(c.codec = 1 AND length(c.state) < 4096, c.state, NULL)
		FROM run r JOIN branch b ON b.id = r.live JOIN checkpoint c ON c.id = b.head_id
		WHERE r.id = ? AND (r.status IN ('ready', 'waiting') AND r.wake_us <= ? OR r.status = 'running' AND r.claim_alone IS NULL)`,
		[]any{run, tx.SteadyUS}, &c.tenant, &c.name, &c.agent, &c.token, &c.attempt, &c.continues, &c.lastError, &c.isolated,
		&c.readyUS, &c.head.Branch, &c.branch, &c.step, &c.head.LSN, &c.head.EventLSN, &c.head.TailID, &c.head.Bytes, &c.headID,
		&checkpointBranch, &next, &c.state)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("claim run %d: %w", run, err)
	}
	if !hosted(c.agent) {
		if gone, err := unassignInputs(ctx, tx, run, arrival{tenant: c.tenant, run: c.name, agent: c.agent}); err != nil || gone {
			return nil, err
		}
		_, _, err := tx.Exec(ctx, "UPDATE run SET status = 'unhosted', wake_us = NULL, updated_us = ? WHERE id = ?", tx.NowUS, run)
		return nil, err
	}
	c.ownHead = checkpointBranch == c.head.Branch
	if c.state != nil {
		c.bases = []base{{id: c.headID, step: c.step - 1, size: int64(len(c.state))}}
	}
	if agent.Next(next) == agent.Continue {
		if c.cause, err = lastCause(ctx, tx, c.headID); err != nil {
			return nil, err
		}
	}
	return recordClaim(ctx, tx, &c, agent.Next(next))
}

// recordClaim records what a run that rests does next: the claim of a step, or until when it goes on resting.
func recordClaim(ctx context.Context, tx *sqlite.Tx, c *claim, next agent.Next) (*claim, error) {
	restStatus, wakeUS, err := nextWork(ctx, tx, c, next)
	if err != nil {
		return nil, err
	}
	if restStatus != "" {
		_, _, err := tx.Exec(ctx, `UPDATE run SET status = ?, wake_us = ?, claim_step = NULL, claim_input = NULL, updated_us = ? WHERE id = ?`,
			restStatus, wakeUS, tx.NowUS, c.run)
		return nil, err
	}
	_, _, err = tx.Exec(ctx, `UPDATE run SET status = 'running', claim = ?, claim_step = ?, claim_input = ?, claim_alone = ?, claim_boot = ?,
		alone_us = iif(?, ?, alone_us), wake_us = NULL, updated_us = ? WHERE id = ?`,
		c.token, c.step, c.inputRow(), c.alone, c.boot, c.isolated, tx.SteadyUS, tx.NowUS, c.run)
	if err != nil {
		return nil, fmt.Errorf("claim step %d of %s: %w", c.step, c.name, err)
	}
	return c, nil
}

// nextWork chooses what a run does after its head step: c's step, which gets its input and its start here, or, with a
// status, no step until wakeUS.
func nextWork(ctx context.Context, tx *sqlite.Tx, c *claim, next agent.Next) (restStatus string, wakeUS any, err error) {
	c.input, c.startedUS = nil, tx.NowUS
	if next == agent.Continue {
		return "", nil, nil // for the same cause
	}
	in, due, err := nextInput(ctx, tx, c.run)
	switch {
	case err != nil:
		return "", nil, err
	case in != nil:
		c.input, c.cause = in, cause{cmp.Or(in.correlation, in.ID), in.ID, in.traceID}
		return "", nil, nil
	case due != 0:
		return "waiting", due, nil
	}
	return "idle", nil, nil
}

// lastCause is that of the last step with an input, from a checkpoint down its branch.
func lastCause(ctx context.Context, tx *sqlite.Tx, checkpoint int64) (c cause, err error) {
	err = tx.Get(ctx, `WITH RECURSIVE walk (prev_id, input) AS (SELECT prev_id, input FROM checkpoint WHERE id = ?
		UNION ALL SELECT c.prev_id, c.input FROM walk w JOIN checkpoint c ON c.id = w.prev_id WHERE w.input IS NULL)
		SELECT COALESCE(i.correlation, i.input_id), i.input_id, COALESCE(i.trace, '') FROM walk w JOIN inbox i ON i.id = w.input`,
		[]any{checkpoint}, &c.correlation, &c.causation, &c.trace)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return cause{}, fmt.Errorf("find what a step goes back to: %w", err)
	}
	return c, nil
}

// inputRow is the inbox row of the step's input, or NULL.
func (c *claim) inputRow() any {
	if c.input == nil {
		return nil
	}
	return c.input.row
}

// nextInput is the first due input of a run, by max(arrival, due), then arrival. When none is due, it says when. Those
// that expired before their step are dead letters.
func nextInput(ctx context.Context, tx *sqlite.Tx, run int64) (*claimedInput, int64, error) {
	for {
		in := claimedInput{}
		var due, expires int64
		var data []byte
		err := tx.Get(ctx, `SELECT id, due_us, COALESCE(expires_us, 0), input_id, type, data, source, arrived_us, COALESCE(correlation, ''),
			COALESCE(causation, ''), COALESCE(trace, ''), hops FROM inbox
			WHERE run = ? AND consumed_branch IS NULL AND cancelled_branch IS NULL AND ended_us IS NULL ORDER BY due_us, id LIMIT 1`, []any{run},
			&in.row, &due, &expires, &in.ID, &in.Type, &data, &in.Source, &in.atUS, &in.correlation, &in.causation, &in.traceID, &in.hops)
		if errors.Is(err, sql.ErrNoRows) {
			return nil, 0, nil
		}
		if err != nil {
			return nil, 0, fmt.Errorf("find next input: %w", err)
		}
		if due > tx.SteadyUS {
			return nil, due, nil
		}
		if expires == 0 || expires > tx.SteadyUS {
			in.Data = data
			return &in, 0, nil
		}
		_, _, err = tx.Exec(ctx, "UPDATE inbox SET ended_us = ?, outcome = 'dead', reason = 'expired before its step' WHERE id = ?", tx.NowUS, in.row)
		if err != nil {
			return nil, 0, fmt.Errorf("set expired input aside: %w", err)
		}
	}
}

// commitStep is the step: in one transaction it consumes the input, stores the new state, hands local commands to their
// runs, appends the records, moves the branch head and claims the next step (unless yield). Each guard is in a write's
// WHERE; a step whose claim, branch, head or input is no longer the run's changes nothing: errFenced.
func commitStep(ctx context.Context, tx *sqlite.Tx, c *claim, e *stepPlan, yield bool, maxContinue int64) (next *claim, err error) {
	if c.input != nil {
		n, _, err := tx.Exec(ctx, `UPDATE inbox SET consumed_branch = ?, consumed_step = ?, next_us = NULL
			WHERE id = ? AND run = ? AND consumed_branch IS NULL AND cancelled_branch IS NULL AND ended_us IS NULL`,
			c.head.Branch, c.step, c.input.row, c.run)
		if err != nil {
			return nil, fmt.Errorf("consume input: %w", err)
		}
		if n != 1 {
			return nil, errFenced
		}
	}
	if err := cancelCommands(ctx, tx, c.run, c.head.Branch, c.step, e.cancel); err != nil {
		return nil, err
	}
	records := slices.Clip(e.records) // the unit may run again
	for _, a := range e.local {
		switch {
		case a.routed:
			records, err = deliverRouted(ctx, tx, a, records, e.occurred)
		case a.tenant == c.tenant && a.run == c.name && (e.next == agent.Done || e.next == agent.Fail):
			err = insertDeadLetter(ctx, tx, a, "the run ended with the step that sent it")
		default:
			err = deliverLocal(ctx, tx, a)
		}
		if err != nil {
			return nil, err
		}
	}
	head, err := outbox.Append(ctx, tx, c.head, c.step, records)
	if err != nil {
		return nil, err
	}
	var prev, state any
	if c.ownHead {
		prev = c.headID
	}
	if e.state != nil {
		state = e.encoded.Bytes
	}
	_, checkpoint, err := tx.Exec(ctx, `INSERT INTO checkpoint (branch, step, prev_id, next, input, lsn, event_lsn, bytes, started_us, committed_us, codec, base_id, state)
		VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)`,
		c.head.Branch, c.step, prev, string(e.next), c.inputRow(), head.LSN, head.EventLSN, head.Bytes, c.startedUS, tx.NowUS, int64(e.encoded.Codec), e.encoded.baseID(), state)
	if err != nil {
		return nil, fmt.Errorf("store checkpoint: %w", err)
	}
	first := head.TailID - int64(len(records)) + 1
	n, _, err := tx.Exec(ctx, `UPDATE branch SET head_step = ?2, head_lsn = ?3, event_lsn = ?4, head_id = ?5, tail_id = ?6, head_bytes = ?7,
		exportable = ?3, export_bytes = ?7, backlog_id = iif(shipped < exportable, backlog_id, ?8)
		WHERE id = ?1 AND head_step = ?2 - 1 AND head_lsn = ?9`,
		c.head.Branch, c.step, head.LSN, head.EventLSN, checkpoint, head.TailID, head.Bytes, first, c.head.LSN)
	if err != nil {
		return nil, fmt.Errorf("move branch head: %w", err)
	}
	if n != 1 {
		return nil, errFenced
	}
	continues := int64(0)
	if e.next == agent.Continue {
		continues = c.continues + 1
	}
	after := &claim{run: c.run, tenant: c.tenant, name: c.name, agent: c.agent, token: c.token + 1, claimInfo: c.claimInfo, branch: c.branch, step: c.step + 1, attempt: 1,
		state: c.state, bases: c.bases, headID: checkpoint, ownHead: true, head: head, continues: continues, cause: c.cause, readyUS: tx.SteadyUS}
	if e.state != nil {
		after.state, after.bases = e.state, e.encoded.basesWith(checkpoint, c.step)
	}
	var restStatus string
	var wakeUS any
	switch {
	case e.next == agent.Done:
		restStatus = "done"
	case e.next == agent.Fail:
		restStatus = "failed"
	case e.next == agent.Continue && continues >= maxContinue:
		restStatus = "paused"
	case yield:
		restStatus, wakeUS = "ready", tx.SteadyUS
	default:
		if restStatus, wakeUS, err = nextWork(ctx, tx, after, e.next); err != nil {
			return nil, err
		}
	}
	// One write ends the claim and records what follows. The guard is here, so that a fenced claim ends in this statement.
	const guard = " WHERE id = ? AND live = ? AND claim = ? AND status = 'running'"
	if restStatus == "" {
		// Status, wake_us and claim_boot stay as they are for a run in hand: if they were named, SQLite would write its index entries anew.
		n, _, err = tx.Exec(ctx, "UPDATE run SET claim = claim + 1, claim_step = ?, claim_input = ?, claim_alone = ?, attempts = 0, continues = ?, last_error = NULL, updated_us = ?"+guard,
			after.step, after.inputRow(), after.alone, continues, tx.NowUS, c.run, c.head.Branch, c.token)
	} else {
		n, _, err = tx.Exec(ctx, `UPDATE run SET status = ?, wake_us = ?, claim = claim + 1, claim_step = NULL, claim_input = NULL, attempts = 0, continues = ?,
			last_error = NULL, updated_us = ?`+guard, restStatus, wakeUS, continues, tx.NowUS, c.run, c.head.Branch, c.token)
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("release claim: %w", err)
	case n != 1:
		return nil, errFenced
	case restStatus == "":
		return after, nil
	case restStatus == "paused":
		return nil, pauseRun(ctx, tx, c, head, c.step, fmt.Sprintf("%d steps in a row without input", continues), "")
	}
	return nil, nil
}

// deliverLocal hands a command to a run of this node within the sender's step. What its run cannot take is a dead letter
// of the receiver; the sender's step commits all the same.
func deliverLocal(ctx context.Context, tx *sqlite.Tx, a arrival) error {
	_, _, err := enqueue(ctx, tx, a, destination{})
	if errors.Is(err, ErrConflict) {
		return insertDeadLetter(ctx, tx, a, err.Error())
	}
	return err
}

// deliverRouted has a command for an agent that is not hosted here leave with the sender's step: as one more record of it,
// where a plain route takes it; else it waits in the inbox, until it is due, or for the best-effort route, or, when its run
// has steps here, for its agent.
func deliverRouted(ctx context.Context, tx *sqlite.Tx, a arrival, records []record.Record, occurred int64) ([]record.Record, error) {
	to, err := resolve(ctx, tx, a)
	if err == nil && !to.local() && !to.bestEffort && a.due(tx) <= tx.SteadyUS {
		behind, err := hasUnassignedBefore(ctx, tx, a)
		if err != nil {
			return nil, err
		}
		if !behind {
			return appendCommand(ctx, tx, a, to, records, occurred)
		}
	}
	if err == nil {
		_, _, err = accept(ctx, tx, a)
	}
	if errors.Is(err, ErrConflict) || errors.Is(err, ErrNotFound) || errors.Is(err, ErrInvalid) {
		err = insertDeadLetter(ctx, tx, a, err.Error())
	}
	return records, err
}

// appendCommand is deliverRouted for a command that nothing holds up. Its id may have been used while its agent was here.
func appendCommand(ctx context.Context, tx *sqlite.Tx, a arrival, to destination, records []record.Record, occurred int64) ([]record.Record, error) {
	fresh, err := isNew(ctx, tx, a)
	switch {
	case errors.Is(err, ErrConflict):
		return records, insertDeadLetter(ctx, tx, a, err.Error())
	case err != nil || !fresh:
		return records, err
	}
	return append(records, commandRecord(a, to.node, occurred)), nil
}

// releaseRun frees a run from an input that was just withdrawn: the step in hand that was to consume it is fenced, a pause
// after an error ends, and a run that was paused at it goes on and says so.
func releaseRun(ctx context.Context, tx *sqlite.Tx, run, input int64) error {
	var status string
	var step int64
	var head outbox.Head
	err := tx.Get(ctx, `SELECT r.status, b.head_step, b.id, b.head_lsn, b.event_lsn, b.tail_id, b.head_bytes FROM run r JOIN branch b ON b.id = r.live
		WHERE r.id = ? AND r.claim_input = ?`, []any{run, input}, &status, &step, &head.Branch, &head.LSN, &head.EventLSN, &head.TailID, &head.Bytes)
	if errors.Is(err, sql.ErrNoRows) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("free run from input: %w", err)
	}
	if status == "paused" {
		resumed := record.Record{Kind: record.Event, Type: record.TypeRunResumed, Data: reasonData("its input was withdrawn"), Occurred: tx.NowUS}
		if _, err := appendTo(ctx, tx, head, step, []record.Record{resumed}); err != nil {
			return err
		}
	}
	_, _, err = tx.Exec(ctx, `UPDATE run SET status = 'ready', wake_us = ?, claim = claim + 1, claim_step = NULL, claim_input = NULL, attempts = 0,
		last_error = NULL, updated_us = ? WHERE id = ?`, tx.SteadyUS, tx.NowUS, run)
	if err == nil && status == "running" { // its agent is told to stop: see Executor.fence
		_, _, err = tx.Exec(ctx, "UPDATE meta SET rewinds = rewinds + 1 WHERE id = 1")
	}
	if err != nil {
		return fmt.Errorf("free run from input: %w", err)
	}
	return nil
}

// pauseRun stops a run until a person decides, and says so on its topic. detail, if any, stays here.
func pauseRun(ctx context.Context, tx *sqlite.Tx, c *claim, head outbox.Head, step int64, reason, detail string) error {
	paused := record.Record{Kind: record.Event, Type: record.TypeRunPaused, Data: reasonData(reason), Occurred: tx.NowUS,
		Correlation: c.cause.correlation, Causation: c.cause.causation, Trace: c.cause.trace}
	if detail != "" {
		reason = detail
	}
	if _, err := appendTo(ctx, tx, head, step, []record.Record{paused}); err != nil {
		return err
	}
	_, _, err := tx.Exec(ctx, "UPDATE run SET status = 'paused', wake_us = NULL, last_error = ?, updated_us = ? WHERE id = ?", reason, tx.NowUS, c.run)
	return err
}

// failure is what a failed attempt leads to.
type failure struct {
	reason   string // for this node's operator
	public   string // for everybody: what else is known of a failure may hold an agent's state or its command's secrets
	status   string // waiting, paused, or dead: the input is set aside
	wakeUS   int64  // waiting
	attempts int64  // attempts after this one; a busy agent's stay as they were
}

// failStep records a failed attempt. The step has not happened; the run waits, is paused, or goes on without the input.
func failStep(ctx context.Context, tx *sqlite.Tx, c *claim, v failure) error {
	n, _, err := tx.Exec(ctx, `UPDATE run SET status = 'waiting', wake_us = ?, attempts = ?, last_error = ?, updated_us = ?
		WHERE id = ? AND live = ? AND claim = ? AND status = 'running'`, v.wakeUS, v.attempts, v.reason, tx.NowUS, c.run, c.head.Branch, c.token)
	if err != nil {
		return fmt.Errorf("record failed attempt: %w", err)
	}
	if n != 1 {
		return errFenced
	}
	if c.input != nil {
		var next any
		if v.status == "waiting" {
			next = v.wakeUS
		}
		_, _, err := tx.Exec(ctx, "UPDATE inbox SET attempts = ?, next_us = ?, last_error = ? WHERE id = ?", v.attempts, next, v.reason, c.input.row)
		if err != nil {
			return fmt.Errorf("record failed attempt: %w", err)
		}
	}
	switch {
	case v.status == "waiting":
		return nil
	case v.status == "paused" || c.input == nil:
		return pauseRun(ctx, tx, c, c.head, c.step-1, v.public, v.reason)
	}
	if _, _, err := tx.Exec(ctx, "UPDATE inbox SET ended_us = ?, outcome = 'dead', reason = ? WHERE id = ?", tx.NowUS, v.reason, c.input.row); err != nil {
		return fmt.Errorf("set input aside: %w", err)
	}
	_, _, err = tx.Exec(ctx, "UPDATE run SET status = 'ready', wake_us = ?, claim_step = NULL, claim_input = NULL, attempts = 0, last_error = NULL WHERE id = ?",
		tx.SteadyUS, c.run)
	return err
}

// releaseClaim puts a claimed step back untouched, in its place: the process stops, or its agent has no slot free.
func releaseClaim(ctx context.Context, tx *sqlite.Tx, c *claim) error {
	n, _, err := tx.Exec(ctx, `UPDATE run SET status = 'ready', wake_us = ?, updated_us = ?
		WHERE id = ? AND live = ? AND claim = ? AND status = 'running'`, cmp.Or(c.readyUS, tx.SteadyUS), tx.NowUS, c.run, c.head.Branch, c.token)
	if err == nil && n != 1 {
		err = errFenced
	}
	return err
}

// cancelCommands withdraws a run's own commands by the IDs it gave them, if they are still pending on this node. The IDs
// become free again, so a timer can be set anew in the same step. branch and step identify the cancelling step.
func cancelCommands(ctx context.Context, tx *sqlite.Tx, run, branch, step int64, ids []string) error {
	type input struct{ row, run int64 }
	for _, id := range ids {
		var cancelled []input
		err := sqlite.EachRow(ctx, tx, "cancel command "+id, `UPDATE inbox SET cancelled_branch = ?, cancelled_step = ?
			WHERE command_id = ? AND created_branch IN (SELECT id FROM branch WHERE run = ?)
			AND consumed_branch IS NULL AND cancelled_branch IS NULL AND ended_us IS NULL RETURNING id, COALESCE(run, 0)`,
			[]any{branch, step, id, run}, func(rows *sql.Rows) error {
				var in input
				err := rows.Scan(&in.row, &in.run)
				cancelled = append(cancelled, in)
				return err
			})
		if err != nil {
			return err
		}
		for _, in := range cancelled {
			if err := releaseRun(ctx, tx, in.run, in.row); err != nil {
				return err
			}
			if err := forgetID(ctx, tx, in.row); err != nil {
				return err
			}
		}
	}
	return nil
}
