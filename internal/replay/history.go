package replay

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"postrider/agent"
	"postrider/internal/record"
	"postrider/internal/setup"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

// nodeFacts has the facts about a node that explain why a row is missing or has changed.
type nodeFacts struct {
	name          string
	setup         setup.Node // what the node has last reported
	lastRun       int64      // later runs are left out, because new ones could keep arriving
	deletesInputs bool       // the node prunes steps or has removed runs, and with them the inputs that they consumed

	// The times of the last operator actions that change rows of earlier steps; 0: never.
	droppedUS  int64 // the input is deleted later
	requeuedUS int64 // the input is pending again, and may lose its expiry
	retriedUS  int64 // the call loses its cancellation, and may lose its expiry
	rewoundUS  int64 // a redelivered input may lose its expiry
}

func readNodeFacts(ctx context.Context, store *sqlite.Store) (n nodeFacts, err error) {
	err = store.Get(ctx, `SELECT
			node,
			(SELECT COALESCE(max(id), 0) FROM run),
			keep_steps > 0 OR keep_for_us > 0 OR removed_runs > 0,
			a.dropped, a.requeued, a.retried, a.rewound
		FROM meta, (
			SELECT
				COALESCE(max(at_us) FILTER (WHERE action = 'drop'), 0) AS dropped,
				COALESCE(max(at_us) FILTER (WHERE action = 'requeue'), 0) AS requeued,
				COALESCE(max(at_us) FILTER (WHERE action = 'retry'), 0) AS retried,
				COALESCE(max(at_us) FILTER (WHERE action = 'rewind'), 0) AS rewound
			FROM audit
		) a`,
		nil, &n.name, &n.lastRun, &n.deletesInputs, &n.droppedUS, &n.requeuedUS, &n.retriedUS, &n.rewoundUS)
	if err != nil {
		return n, fmt.Errorf("read the node's settings: %w", err)
	}

	stored, err := setup.ReadNode(ctx, store)
	n.setup = stored.Report
	return n, err
}

func findRun(ctx context.Context, store *sqlite.Store, tenant, name string) (id int64, err error) {
	err = store.Get(ctx, "SELECT id FROM run WHERE tenant = ? AND name = ? AND name <> ?",
		[]any{tenant, name, record.NodeRun}, &id)
	if errors.Is(err, sql.ErrNoRows) {
		return 0, ErrNoRun
	}
	if err != nil {
		return 0, fmt.Errorf("look up run %s: %w", name, err)
	}
	return id, nil
}

// run is a run as it was when its replay began, and what the replay has learned about it since.
type run struct {
	id                        int64
	tenant, name, agent, kind string
	originalName              string
	oldest, head              int64
	cancellable               bool
	state                     []byte   // the state after head; nil: damaged
	lineage                   []branch // from the root to the live branch

	previous struct { // the step that was read last
		number int64
		state  []byte
	}
	open     openEffects
	partial  bool // an earlier step could not be read
	failed   bool // the new code has failed in a step
	declared bool // the new code has returned cancellable
}

// branch is the part of a branch that is in the live lineage: the steps (forkStep, lastStep].
type branch struct {
	id                          int64
	ulid                        string
	forkStep, lastStep, forkLSN int64
	openedUS                    int64 // when the branch or one of its ancestors was last opened
}

func (r *run) at(step int64) Place { return Place{r.tenant, r.name, step} }

func (r *run) branchOf(step int64) branch {
	return r.lineage[slices.IndexFunc(r.lineage, func(b branch) bool { return step <= b.lastStep })]
}

// hasStep reports whether the live lineage has a step of a branch, or will have it when the run goes on.
func (r *run) hasStep(branchID, step int64) bool {
	return r.branchOf(min(step, r.head)).id == branchID || step > r.head && r.lineage[len(r.lineage)-1].id == branchID
}

// lostCancellable reports whether a step declared the run cancellable, and the new code did so in none. The declaration
// is stored for the whole run, so an abandoned or skipped step may have made it.
func (r *run) lostCancellable() bool {
	return r.cancellable && !r.declared && !r.partial && !r.failed && len(r.lineage) == 1
}

// readRun returns nil if the run has been removed.
func (p *replayer) readRun(ctx context.Context, id int64) (*run, error) {
	r := &run{id: id}
	err := p.store.Snapshot(ctx, func(tx *sqlite.Snapshot) error {
		var live, checkpoint int64
		err := tx.QueryRowContext(ctx, `SELECT
				r.tenant, r.name, r.agent, COALESCE((SELECT kind FROM agent WHERE name = r.agent AND hosted = 1), ''),
				r.oldest, r.cancellable IS 1, b.id, b.head_step, b.head_id, COALESCE(r.original_name, '')
			FROM run r
			JOIN branch b ON b.id = r.live
			WHERE r.id = ?`,
			id).Scan(&r.tenant, &r.name, &r.agent, &r.kind, &r.oldest, &r.cancellable, &live, &r.head, &checkpoint,
			&r.originalName)
		if err != nil {
			return err
		}
		if r.lineage, err = readLineage(ctx, tx, live, r.head); err != nil {
			return err
		}

		if r.state, err = p.executor.State(ctx, tx, checkpoint); sqlite.IsDamage(err) {
			r.state, err = nil, nil
		}
		return err
	})
	if errors.Is(err, sql.ErrNoRows) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read run %d: %w", id, err)
	}
	return r, nil
}

func readLineage(ctx context.Context, tx *sqlite.Snapshot, live, head int64) (lineage []branch, err error) {
	for next, last := live, head; next != 0; {
		b := branch{id: next, lastStep: last}
		err := tx.QueryRowContext(ctx, `SELECT ulid, fork_step, fork_lsn, opened_us, iif(parent < id, parent, 0)
			FROM branch
			WHERE id = ?`,
			b.id).Scan(&b.ulid, &b.forkStep, &b.forkLSN, &b.openedUS, &next)
		if errors.Is(err, sql.ErrNoRows) {
			err = fmt.Errorf("%w: branch %d is missing", sqlite.ErrDamaged, b.id)
		}
		if err != nil {
			return nil, err
		}
		lineage, last = append(lineage, b), min(last, b.forkStep)
	}

	slices.Reverse(lineage)
	for i := 1; i < len(lineage); i++ {
		lineage[i].openedUS = max(lineage[i].openedUS, lineage[i-1].openedUS)
	}
	return lineage, nil
}

// step is a recorded step: its request, and what the database still has of the reply.
type step struct {
	request     agent.Step
	latest      *agent.Step // if the request cannot be rebuilt exactly: the same with the latest possible now
	byNode      bool        // a forced cancellation or a skipped step, which no agent has seen
	committedUS int64

	state     []byte
	next      agent.Next
	records   records
	commands  []command
	sent      []string // the IDs that the step gave its commands for other runs; only known if latest is nil
	calls     []call
	cancelled []string // the IDs of the commands that the step has cancelled
}

// checkpoint is a row of table checkpoint.
type checkpoint struct {
	id, input, lsn, attempt        int64
	startedUS, committedUS, lateUS int64
	nowDeltaUS                     sql.NullInt64
	next                           agent.Next
	unchanged, cancelled           bool
	lastError, lastErrorCode       string
	requestBranch, sent            string
}

var (
	errRewound = errors.New("the run was rewound or removed")
	errPruned  = errors.New("the step was pruned")
)

// readStep reads step n of a run in one transaction. Errors: errRewound, errPruned, and those of damage.
func (p *replayer) readStep(ctx context.Context, r *run, n int64) (s *step, err error) {
	err = p.store.Snapshot(ctx, func(tx *sqlite.Snapshot) error {
		var oldest int64
		err := tx.QueryRowContext(ctx, "SELECT oldest FROM run WHERE id = ? AND live = ?",
			r.id, r.lineage[len(r.lineage)-1].id).Scan(&oldest)
		switch {
		case errors.Is(err, sql.ErrNoRows):
			return errRewound
		case err != nil:
			return err
		case n <= oldest:
			return errPruned
		}

		before, err := readCheckpoint(ctx, tx, r, n-1)
		if err != nil {
			return err
		}
		after, err := readCheckpoint(ctx, tx, r, n)
		if err != nil {
			return err
		}

		if s, err = p.readRequest(ctx, tx, r, n, before, after); err != nil {
			return err
		}
		return p.readReply(ctx, tx, r, s, before, after)
	})
	return s, err
}

var checkpointQuery = `SELECT
		c.id, COALESCE(c.input, 0), c.lsn, COALESCE(c.attempt, 1), c.started_us, c.committed_us, c.now_delta_us,
		c.next, c.codec = 0, c.cancelled IS 1, COALESCE(c.last_error, ''), COALESCE(c.request_branch, ''),
		COALESCE(c.sent, ''), COALESCE(c.late_us, 0),
		CASE
			WHEN c.last_error IS NULL THEN ''
			WHEN c.last_error_code IS NOT NULL THEN c.last_error_code
			ELSE (SELECT iif(` + sqlite.OldRefusalSQL + `, 'refused_reply', 'other') FROM checkpoint WHERE id = c.id)
		END
	FROM ` + chain.Steps.At("?1", "?2")

func readCheckpoint(ctx context.Context, tx *sqlite.Snapshot, r *run, n int64) (c checkpoint, err error) {
	err = tx.QueryRowContext(ctx, checkpointQuery, r.branchOf(n).id, n).Scan(
		&c.id, &c.input, &c.lsn, &c.attempt, &c.startedUS, &c.committedUS, &c.nowDeltaUS,
		&c.next, &c.unchanged, &c.cancelled, &c.lastError, &c.requestBranch, &c.sent, &c.lateUS, &c.lastErrorCode)
	if errors.Is(err, sql.ErrNoRows) {
		err = fmt.Errorf("%w: the checkpoint of step %d is missing", sqlite.ErrDamaged, n)
	}
	return c, err
}

// readRequest rebuilds the request of step n, which lies between two checkpoints.
func (p *replayer) readRequest(
	ctx context.Context, tx *sqlite.Snapshot, r *run, n int64, before, after checkpoint,
) (s *step, err error) {
	b := r.branchOf(n)
	s = &step{committedUS: after.committedUS, request: agent.Step{
		Tenant:    r.tenant,
		Run:       r.name,
		Branch:    b.ulid,
		Agent:     r.agent,
		Number:    n,
		Attempt:   after.attempt,
		Now:       time.UnixMicro(after.startedUS + after.nowDeltaUS.Int64).UTC(),
		Late:      time.Duration(after.lateUS) * time.Microsecond,
		State:     r.previous.state,
		LastError: after.lastError,
		Cancelled: after.cancelled,
		Replay:    agent.ReplayStep,

		OriginalName:  r.originalName,
		LastErrorCode: after.lastErrorCode,
	}}
	if after.requestBranch != "" {
		s.request.Branch = after.requestBranch
	}

	if r.previous.state == nil || r.previous.number != n-1 {
		if s.request.State, err = p.executor.State(ctx, tx, before.id); err != nil {
			return nil, err
		}
	}
	if after.input != 0 {
		if s.request.Input, err = p.executor.Input(ctx, tx, after.input); err != nil {
			return nil, err
		}
	}

	if !after.nowDeltaUS.Valid {
		s.inferRequest(after, after.requestBranch == "" && b.openedUS > after.committedUS)
	}
	return s, nil
}

// inferRequest completes a step that was stored without the details of its request. moved says that a restore has put the
// step on a newer branch, and the ID of its own branch is lost.
func (s *step) inferRequest(c checkpoint, moved bool) {
	in := s.request.Input
	s.byNode = in == nil && (c.next == agent.Fail || c.next == agent.Wait) && c.unchanged && c.startedUS == c.committedUS
	s.request.Cancelled = in != nil && in.Type == agent.TypeCancel && in.Source == "cancel" &&
		strings.HasPrefix(in.ID, "pr:cancel/")

	latest := s.request
	latest.Now = time.UnixMicro(max(c.committedUS, c.startedUS+1)).UTC()
	if moved {
		latest.Branch = strings.Repeat("0", len(latest.Branch))
	}
	s.latest = &latest
}

// readReply reads what the step has committed.
func (p *replayer) readReply(ctx context.Context, tx *sqlite.Snapshot, r *run, s *step, before, after checkpoint) (err error) {
	s.state, s.next = s.request.State, after.next
	if !after.unchanged {
		if s.state, err = p.executor.State(ctx, tx, after.id); err != nil {
			return err
		}
	}
	if after.sent != "" {
		s.sent = strings.Split(after.sent, "\n")
	}

	if err := s.readRecords(ctx, tx, r, before.lsn, after.lsn); err != nil {
		return err
	}
	if err := s.readCommands(ctx, tx, r, &p.node); err != nil {
		return err
	}
	if err := s.readCalls(ctx, tx, r); err != nil {
		return err
	}
	return s.readCancelled(ctx, tx, r)
}

// remember keeps what later steps need to know about s.
func (r *run) remember(s *step) {
	r.previous.number, r.previous.state = s.request.Number, s.state
	r.open.add(s)
}
