package replay

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"postrider/agent"
	"postrider/internal/record"
	"postrider/internal/record/journal"
	"postrider/internal/sqlite"
)

const (
	// runWindow is the range of run IDs that one query scans, so that many finished runs do not make it a long one.
	runWindow = 4096

	// maxPending bounds the check of a long queue. It covers that many of the oldest inputs, and the first input of
	// that many types and topics.
	maxPending = 200

	// cachedRuns is the number of runs after which a read empties the page cache of its connection. A check of all runs
	// would otherwise fill the cache of every connection with pages that nothing reads again.
	cachedRuns = 64

	pendingSQL = "consumed_branch IS NULL AND cancelled_branch IS NULL AND ended_us IS NULL"

	// revisionSQL changes whenever the check of run r, with the live branch b, may have another result.
	revisionSQL = `b.head_id
		|| ' ' || (SELECT count(*) FROM inbox WHERE run = r.id AND ` + pendingSQL + `)
		|| ' ' || (SELECT count(*) FROM call WHERE run = r.id AND finished = 0)`
)

// Runs reads the unfinished runs of a node for Unfinished.Check.
type Runs struct {
	store    *sqlite.Store
	executor Executor
}

// NewRuns returns a reader that is safe for concurrent use.
func NewRuns(store *sqlite.Store, executor Executor) *Runs { return &Runs{store, executor} }

// Unfinished has everything of a run that its further steps depend on.
type Unfinished struct {
	ID        int64
	Step      agent.Step // the request for a check; its State is nil if that is damaged
	Revision  string     // see Runs.Revision
	LastError string
	Orphaned  bool // the run has work left, but the node no longer hosts its agent, which was a process

	formerKind string // the kind of the run's agent, if the run has work left and the node neither hosts nor routes that agent

	paused  bool
	pending []agent.Input
	calls   []agent.Call

	warnings []string // what the code has warned of in Check
}

// String returns the run's name, with its tenant unless that is the default.
func (u *Unfinished) String() string {
	if u.Step.Tenant == record.DefaultTenant {
		return u.Step.Run
	}
	return u.Step.Tenant + "/" + u.Step.Run
}

// OmitArrivals leaves the inputs of other senders out of the check, unless the run is paused. Without older code to
// compare with, a device's invalid payload would look like a fault of the code.
func (u *Unfinished) OmitArrivals() {
	if !u.paused {
		u.pending = slices.DeleteFunc(u.pending, func(in agent.Input) bool { return in.Source != "timer" && in.Source != "call" })
	}
}

// Each visits the runs that are neither done nor failed, outside any transaction. It leaves out those that are created
// meanwhile.
func (r *Runs) Each(ctx context.Context, visit func(*Unfinished) error) error {
	var last int64
	if err := r.store.Get(ctx, "SELECT COALESCE(max(id), 0) FROM run", nil, &last); err != nil {
		return fmt.Errorf("find the last run: %w", err)
	}

	return r.eachID(ctx, "", last, func(ctx context.Context, id int64) error {
		u, err := r.Read(ctx, id)
		if u == nil || err != nil {
			return err
		}
		return visit(u)
	})
}

// eachID visits the unfinished runs up to the ID last. The tenant "" stands for all.
func (r *Runs) eachID(ctx context.Context, tenant string, last int64, visit func(context.Context, int64) error) error {
	for after := int64(0); after < last; after += runWindow {
		ids, err := sqlite.RowIDs(ctx, r.store, "list unfinished runs", `SELECT id
			FROM run
			WHERE id > ?1 AND id <= ?2 AND status NOT IN ('done', 'failed') AND name <> ?3 AND (?4 = '' OR tenant = ?4)
				AND agent <> ?5
			ORDER BY id`,
			after, min(after+runWindow, last), record.NodeRun, tenant, record.TxAgent)
		if err != nil {
			return err
		}

		for _, id := range ids {
			if err := visit(ctx, id); err != nil {
				return err
			}
		}
	}
	return nil
}

// Any reports whether one of the agents has an unfinished run.
func (r *Runs) Any(ctx context.Context, agents []string) (found bool, err error) {
	names, _ := json.Marshal(agents) // strings always marshal
	err = r.store.Get(ctx, `SELECT 1
		FROM run
		WHERE status NOT IN ('done', 'failed') AND agent IN (SELECT value FROM json_each(?))
		ORDER BY id DESC
		LIMIT 1`,
		[]any{string(names)}, &found)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return false, fmt.Errorf("find an unfinished run: %w", err)
	}
	return found, nil
}

// Revision returns a text that changes with a run's state, inputs and calls. It is "" if the run has ended or is gone.
func (r *Runs) Revision(ctx context.Context, id int64) (revision string, err error) {
	err = r.store.Get(ctx, `SELECT `+revisionSQL+`
		FROM run r
		JOIN branch b ON b.id = r.live
		WHERE r.id = ? AND r.status NOT IN ('done', 'failed')`,
		[]any{id}, &revision)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return "", fmt.Errorf("read run %d: %w", id, err)
	}
	return revision, nil
}

// Read reads a run in one transaction. It returns nil if the run has been removed.
func (r *Runs) Read(ctx context.Context, id int64) (*Unfinished, error) {
	u := &Unfinished{ID: id, Step: agent.Step{Attempt: 1, Now: time.Now().UTC(), Replay: agent.ReplayCheck}}
	err := r.store.Snapshot(ctx, func(tx *sqlite.Snapshot) error {
		if id%cachedRuns == 0 {
			_ = tx.QueryRowContext(ctx, "PRAGMA shrink_memory").Scan() // it has no row, and the next query meets any fault
		}

		var checkpoint int64
		s := &u.Step
		err := tx.QueryRowContext(ctx, `SELECT
				r.tenant, r.name, r.agent, b.ulid, b.head_step + 1, b.head_id, COALESCE(r.last_error, ''), r.status = 'paused',
				COALESCE((SELECT kind FROM agent WHERE name = r.agent AND hosted = 0
					AND NOT EXISTS (SELECT 1 FROM route WHERE agent = r.agent)), ''),
				COALESCE(r.original_name, ''), `+revisionSQL+`
			FROM run r
			JOIN branch b ON b.id = r.live
			WHERE r.id = ?`,
			id).Scan(&s.Tenant, &s.Run, &s.Agent, &s.Branch, &s.Number, &checkpoint, &u.LastError, &u.paused,
			&u.formerKind, &s.OriginalName, &u.Revision)
		if err != nil {
			return err
		}

		if s.State, err = r.executor.State(ctx, tx, checkpoint); err != nil {
			return err
		}
		return r.readWork(ctx, tx, u)
	})
	switch {
	case sqlite.IsDamage(err): // no code is to blame
		u.Step.State = nil
	case errors.Is(err, sql.ErrNoRows):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("read run %d: %w", id, err)
	}

	if len(u.pending)+len(u.calls) == 0 && !journal.Is(u.Step.State) {
		u.formerKind = ""
	}
	u.Orphaned = u.formerKind == "exec"
	return u, nil
}

// OrphanedInGo is Unfinished.Orphaned for an agent that was Go code.
func OrphanedInGo(u *Unfinished) bool { return u.formerKind == "go" }

// readWork reads a run's unfinished calls, and its pending inputs unless it is a workflow, which accepts any type.
func (r *Runs) readWork(ctx context.Context, tx *sqlite.Snapshot, u *Unfinished) error {
	err := sqlite.EachRow(ctx, tx, "list calls",
		"SELECT tool, args FROM call WHERE run = ? AND finished = 0 AND undone = 0 ORDER BY id", []any{u.ID},
		func(rows *sql.Rows) error {
			var c agent.Call
			err := rows.Scan(&c.Tool, (*[]byte)(&c.Args))
			u.calls = append(u.calls, c)
			return err
		})
	if err != nil || journal.Is(u.Step.State) {
		return err
	}

	const from = " FROM inbox WHERE run = ? AND " + pendingSQL
	ids, err := sqlite.RowIDs(ctx, tx, "list inputs", "SELECT id"+from+" ORDER BY due_us, id LIMIT ?", u.ID, maxPending)
	if len(ids) == maxPending {
		var more []int64
		more, err = sqlite.RowIDs(ctx, tx, "list inputs",
			"SELECT min(id)"+from+" GROUP BY topic, type ORDER BY topic, type LIMIT ?", u.ID, maxPending)
		ids = append(ids, more...)
	}
	if err != nil {
		return err
	}

	slices.Sort(ids)
	for _, id := range slices.Compact(ids) {
		input, err := r.executor.Input(ctx, tx, id)
		if err != nil {
			return err
		}
		u.pending = append(u.pending, *input)
	}
	return nil
}

// ReadAfter returns a run as it is after a step that may not be committed yet, or nil if the run has been removed.
func (r *Runs) ReadAfter(ctx context.Context, s agent.Step, e agent.Effects) (*Unfinished, error) {
	id, err := findRun(ctx, r.store, s.Tenant, s.Run)
	if errors.Is(err, ErrNoRun) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	u, err := r.Read(ctx, id)
	if u != nil && u.Step.Number <= s.Number {
		u.apply(s, e)
	}
	return u, err
}

// After returns what one step leaves for the run's later steps, without the inputs and calls that were pending before.
func After(s agent.Step, e agent.Effects) *Unfinished {
	u := &Unfinished{Step: s}
	u.Step.Input, u.Step.Cancelled, u.Step.Unattended, u.Step.Replay = nil, false, false, agent.ReplayCheck
	u.Step.Attempt, u.Step.LastError, u.Step.LastErrorCode = 1, "", ""
	u.apply(s, e)
	return u
}

func (u *Unfinished) apply(s agent.Step, e agent.Effects) {
	u.Step.Number, u.calls = s.Number+1, append(u.calls, e.Calls...)
	if e.State != nil {
		u.Step.State = e.State
	}

	u.pending = slices.DeleteFunc(u.pending, func(in agent.Input) bool { return s.Input != nil && in.ID == s.Input.ID })
	for _, c := range e.Commands {
		if c.Agent == "" && c.Run == "" {
			u.pending = append(u.pending,
				agent.Input{ID: c.ID, Type: c.Type, Data: c.Data, Types: c.Types, At: s.Now, Source: "timer"})
		}
	}
}
