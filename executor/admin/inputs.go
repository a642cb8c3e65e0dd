package admin

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"postrider/executor/internal/inbox"
	"postrider/executor/internal/validate"
	"postrider/executor/query"
	"postrider/internal/sqlite"
)

// Requeue gives dead letters to their runs again: under the same id, at the same place in the order, with attempts from 0.
// One that expired does not expire again, and one that was handed over too often may be once more: an operator wants it. Rows are requeued all or none; of Run and All, some at a
// time, and those that cannot be are left. Errors: ErrInvalid, ErrNotFound, ErrConflict (it is not dead or not well-formed,
// its run is over or another agent's, or its id belongs to another input by now).
func Requeue(ctx context.Context, store *sqlite.Store, which Selection, reason string) ([]Handled, error) {
	return applyToSelection(ctx, store, which, reason, requeue, deadInputs)
}

// Drop gives up inputs that are dead or not over yet: they stay as dropped, with the reason, and their ids stay seen. The
// step in hand with one is fenced, and a run that is paused at one goes on. Of Run and All, dead letters are meant. Errors:
// ErrInvalid, ErrNotFound, ErrConflict (it is over otherwise).
func Drop(ctx context.Context, store *sqlite.Store, which Selection, reason string) ([]Handled, error) {
	return applyToSelection(ctx, store, which, reason, drop, deadInputs)
}

// deadQuery selects dead letters: ?1 tenant, ?2 run, those behind row ?3 of tenant ?4, at most ?5. Each batch is found
// where the one before ended, without a look at the rest: by tenant and then arrival in all tenants, else by arrival.
func (s Selection) deadQuery() string {
	switch {
	case s.Run == "" && s.Tenant == "":
		return "SELECT id FROM inbox INDEXED BY inbox_dead WHERE outcome = 'dead' AND (tenant, id) > (?4, ?3) ORDER BY tenant, id LIMIT ?5"
	case s.Run == "":
		return "SELECT id FROM inbox INDEXED BY inbox_dead WHERE outcome = 'dead' AND tenant = ?1 AND id > ?3 ORDER BY id LIMIT ?5"
	}
	tenant := ""
	if s.Tenant != "" {
		tenant = "tenant = ?1 AND "
	}
	const dead = "SELECT id FROM inbox INDEXED BY inbox_ended WHERE outcome = 'dead' AND id > ?3 AND "
	return dead + "run IN (SELECT id FROM run WHERE " + tenant + "name = ?2) UNION ALL " + dead + "run IS NULL AND " + tenant + "run_name = ?2 ORDER BY id LIMIT ?5"
}

// deadInputs is the next batch of a selection.
func deadInputs(ctx context.Context, tx *sqlite.Tx, which Selection, after Handled) ([]int64, error) {
	return sqlite.RowIDs(ctx, tx, "look for dead letters", which.deadQuery(), which.Tenant, which.Run, after.Row, after.Tenant, operatorBatch)
}

// storedInput is an input as it is stored, and how its run stands.
type storedInput struct {
	inbox.Arrival
	row, runID          int64 // runID 0: none
	state               string
	reason              string // of that state
	dueUS               int64
	runAgent, runStatus string
}

func readInput(ctx context.Context, tx *sqlite.Tx, tenant string, row int64) (k storedInput, err error) {
	k.row, k.ExplicitID = row, true
	err = tx.Get(ctx, `SELECT i.tenant, i.run_name, i.agent, COALESCE(i.node, ''), i.input_id, i.type, i.source, i.hops, COALESCE(i.expires_us, 0), i.due_us, i.data,
		COALESCE(i.run, 0), COALESCE(r.agent, ''), COALESCE(r.status, ''), COALESCE(i.reason, ''), `+inbox.StateSQL+`
		FROM inbox i `+inbox.StateJoinsSQL+` WHERE i.id = ?2 AND (?3 = '' OR i.tenant = ?3)`, []any{tx.SteadyUS, row, tenant},
		&k.Tenant, &k.Run, &k.Agent, &k.Node, &k.ID, &k.Type, &k.Source, &k.Hops, &k.Expires, &k.dueUS, &k.Data,
		&k.runID, &k.runAgent, &k.runStatus, &k.reason, &k.state)
	if errors.Is(err, sql.ErrNoRows) {
		return storedInput{}, fmt.Errorf("%w: there is no input %d", validate.ErrNotFound, row)
	}
	if err != nil {
		return storedInput{}, fmt.Errorf("read input %d: %w", row, err)
	}
	return k, nil
}

func (k *storedInput) handled() Handled {
	return Handled{Row: k.row, Tenant: k.Tenant, Run: k.Run, ID: k.ID}
}

// subject names an input in the audit.
func (k *storedInput) subject() string {
	return k.Tenant + "/" + k.Run + " input " + strconv.FormatInt(k.row, 10) + " " + k.ID
}

// wellFormed says why an input cannot be given to any agent. What came as none has no id: what it said of itself stands
// for nothing.
func (k *storedInput) wellFormed() error {
	in := inbox.Input{Tenant: k.Tenant, Agent: k.Agent, Run: k.Run, Type: k.Type, Data: k.Data}
	if err := in.Validate(); err != nil {
		return err
	}
	if k.Hops > inbox.MaxHops {
		return &validate.FieldError{Field: "hops", Err: fmt.Errorf("%d are too many", k.Hops)}
	}
	if err := validate.ID(k.ID); err != nil {
		return &validate.FieldError{Field: "id", Err: err}
	}
	if strings.HasPrefix(k.ID, validate.CommandIDPrefix) && !strings.HasPrefix(k.Source, "/") && k.Source != "timer" {
		return &validate.FieldError{Field: "id", Err: errors.New("is kept for agents' commands")}
	}
	return nil
}

func requeue(ctx context.Context, tx *sqlite.Tx, tenant string, row int64, reason string) (Handled, error) {
	k, err := readInput(ctx, tx, tenant, row)
	if err != nil {
		return Handled{Row: row}, err
	}
	h := k.handled()
	refuse := func(helps, format string, args ...any) (Handled, error) {
		return h, &Refusal{row, fmt.Sprintf("input %d %s", row, fmt.Sprintf(format, args...)), helps}
	}
	switch {
	case k.state == query.InputPaused:
		return refuse("resume", "is not dead: run %s is paused at it", k.Run)
	case k.state != query.InputDead:
		return refuse("", "is %s, not dead", k.state)
	}
	if err := k.wellFormed(); err != nil {
		return refuse("drop", "is malformed, and no agent can be given it: %s", cmp.Or(k.reason, err.Error()))
	}
	// An id stands for one input. If it is another's by now, this one would count under it a second time.
	var hash []byte
	var owner int64
	err = tx.Get(ctx, "SELECT hash, COALESCE(input, ?4) FROM seen WHERE tenant = ?1 AND run_name = ?2 AND input_id = ?3", []any{k.Tenant, k.Run, k.ID, row}, &hash, &owner)
	switch {
	case errors.Is(err, sql.ErrNoRows):
	case err != nil:
		return h, fmt.Errorf("look up input %s: %w", k.ID, err)
	case string(hash) != string(k.Hash()) || owner != row:
		return refuse("drop", "cannot be requeued: its id %q belongs to another input of run %s", k.ID, k.Run)
	}
	switch {
	case k.runID == 0:
		to, err := inbox.Resolve(ctx, tx, k.Arrival)
		if errors.Is(err, validate.ErrNotFound) {
			return refuse("", "has nowhere to go: agent %s was never hosted here and has no route", k.Agent)
		}
		if err != nil {
			return h, err
		}
		if to.Local() {
			k.runID, err = inbox.OpenRun(ctx, tx, k.Arrival)
			if behind, serr := inbox.HasUnassignedBefore(ctx, tx, k.Arrival); err == nil && (behind || serr != nil) {
				k.runID, err = 0, serr // it goes the same way as those before it
			}
		}
		if errors.Is(err, validate.ErrConflict) {
			return refuse("reopen", "cannot be requeued: %s", strings.TrimPrefix(err.Error(), validate.ErrConflict.Error()+": "))
		}
		if err != nil {
			return h, err
		}
	case k.runAgent != k.Agent:
		return refuse("drop", "is for agent %s, and run %s belongs to agent %s", k.Agent, k.Run, k.runAgent)
	case k.runStatus == "done" || k.runStatus == "failed":
		return refuse("reopen", "cannot be requeued: run %s is %s and takes no input", k.Run, k.runStatus)
	}
	// Whoever asks for it has mended the routes that went round in a circle. From 0 its hops must not count again: a node that
	// passed it on takes it for the same one unless it comes with more of them.
	k.Hops = min(k.Hops, inbox.MaxHops-1)
	h.NoExpiry = k.Expires != 0 && k.Expires <= tx.SteadyUS
	_, _, err = tx.Exec(ctx, `UPDATE inbox SET run = ?2, ended_us = NULL, outcome = NULL, reason = NULL, attempts = 0, next_us = NULL, last_error = NULL,
		expires_us = iif(expires_us <= ?3, NULL, expires_us), hops = ?4 WHERE id = ?1`, row, sqlite.NullIfZero(k.runID), tx.SteadyUS, k.Hops)
	if err != nil {
		return h, fmt.Errorf("requeue input %d: %w", row, err)
	}
	if err := inbox.RememberID(ctx, tx, k.Arrival, row, ""); err != nil {
		return h, err
	}
	if k.runID != 0 {
		if err := inbox.WakeForRequeued(ctx, tx, k.runID, k.dueUS, row); err != nil {
			return h, err
		}
	}
	return h, audit(ctx, tx, "requeue", k.subject(), reason)
}

func drop(ctx context.Context, tx *sqlite.Tx, tenant string, row int64, reason string) (Handled, error) {
	k, err := readInput(ctx, tx, tenant, row)
	if err != nil {
		return Handled{Row: row}, err
	}
	h := k.handled()
	switch k.state {
	case query.InputDropped:
		return h, nil
	case query.InputConsumed, query.InputCancelled, query.InputHanded:
		return h, &Refusal{row, fmt.Sprintf("input %d is %s", row, k.state), ""}
	}
	if reason == "" {
		reason = "by an operator"
	}
	_, _, err = tx.Exec(ctx, "UPDATE inbox SET ended_us = ?, outcome = 'dropped', reason = ?, next_us = NULL WHERE id = ?", tx.NowUS, reason, row)
	if err != nil {
		return h, fmt.Errorf("drop input %d: %w", row, err)
	}
	if k.runID != 0 {
		if err := inbox.ReleaseRun(ctx, tx, k.runID, row); err != nil {
			return h, err
		}
	}
	if k.reason != "" { // why it was dead is not lost
		reason += "; " + k.state + ": " + k.reason
	}
	return h, audit(ctx, tx, "drop", k.subject(), reason)
}
