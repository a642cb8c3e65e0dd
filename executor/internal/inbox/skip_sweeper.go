package inbox

import (
	"context"
	"database/sql"
	"fmt"
	"math"
	"time"

	"postrider/internal/sqlite"
)

// Sweeper applies SkipRules to all pending inputs, in passes. It serves the inputs that no step will claim soon: those
// of slow, paused and unhosted runs, and those that wait for a best-effort route. It never skips an input that a run
// has claimed, whether its step is in flight, awaits a retry or has paused the run. It is not safe for concurrent use.
type Sweeper struct {
	store *sqlite.Store
	rules *SkipRules
	pass  sweepPass
	last  sweepResult // the result of the last complete pass
}

// sweepResult says for how long a further pass would find nothing new: until a commit, or until an input becomes too old.
type sweepResult struct {
	commit  int64 // sqlite.KnownCommit at the start of the pass
	untilUS int64 // steady time
}

// sweepPass is the progress of one pass through index inbox_pending.
type sweepPass struct {
	next time.Time     // when the pass may start
	took time.Duration // time spent reading

	result sweepResult // zero until the pass has started

	run, dueUS, row int64 // the last input examined; run 0 stands for the unassigned inputs
	newest          map[topicQueue]queued
}

// topicQueue is the scope within which an input supersedes another.
type topicQueue struct{ tenant, run, agent, topic string }

// staleInput is an input to skip.
type staleInput struct {
	queued
	newer queued // the input that supersedes it; zero: it is too old
}

// The pause after a pass limits the sweeper to a twentieth of the time, however long the queues are.
const (
	minSweepPause    = time.Second
	sweepPauseFactor = 20
)

// NewSweeper returns a Sweeper whose first pass is due at once.
func NewSweeper(store *sqlite.Store, rules *SkipRules) *Sweeper {
	return &Sweeper{store: store, rules: rules}
}

// Delay returns how long SweepBatch has nothing to do if nothing is committed.
func (s *Sweeper) Delay() time.Duration {
	if s.rules.empty() {
		return sqlite.Forever
	}
	if s.last.commit == sqlite.KnownCommit(s.store) {
		return max(time.Until(s.pass.next), s.store.Until(s.last.untilUS))
	}
	return time.Until(s.pass.next)
}

// SweepBatch continues the pass with at most one transaction, and reports whether the pass has more work.
func (s *Sweeper) SweepBatch(ctx context.Context) (more bool, err error) {
	if s.Delay() > 0 {
		return false, nil
	}

	if s.pass.result == (sweepResult{}) {
		s.last = sweepResult{}
		s.pass.result = sweepResult{sqlite.KnownCommit(s.store), math.MaxInt64}
	}

	begin := time.Now()
	stale, more, err := s.findStale(ctx)
	s.pass.took += time.Since(begin)

	if err == nil && len(stale) > 0 {
		err = s.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error { return skipUnclaimed(ctx, tx, stale) })
	}
	if err == nil && !more {
		s.last = s.pass.result
	}
	if err != nil || !more {
		s.pass = sweepPass{next: time.Now().Add(max(minSweepPause, sweepPauseFactor*s.pass.took))}
	}
	return more, err
}

// The pages of a pass. Their parameters are the position in sweepPass, and the limit.
const (
	sweepSQL = "SELECT COALESCE(i.run, 0), " + queuedColumns + " FROM inbox i INDEXED BY inbox_pending WHERE " + PendingSQL

	sweepUnassignedSQL = sweepSQL + " AND i.run IS NULL AND (i.due_us, i.id) > (?2, ?3) ORDER BY i.due_us, i.id LIMIT ?4"
	sweepAssignedSQL   = sweepSQL + " AND (i.run, i.due_us, i.id) > (?1, ?2, ?3) ORDER BY i.run, i.due_us, i.id LIMIT ?4"
)

// findStale examines the next page of pending inputs, outside a transaction.
func (s *Sweeper) findStale(ctx context.Context) (stale []staleInput, more bool, err error) {
	p := &s.pass
	query := sweepAssignedSQL
	if p.run == 0 {
		query = sweepUnassignedSQL
	}

	examined, now := 0, s.store.SteadyUS()
	err = sqlite.EachRow(ctx, s.store, "find stale inputs", query, []any{p.run, p.dueUS, p.row, skipBatchSize},
		func(rows *sql.Rows) error {
			var run int64
			var in queued
			if err := rows.Scan(append([]any{&run}, in.dest()...)...); err != nil {
				return err
			}

			if run != p.run || p.newest == nil {
				p.newest = map[topicQueue]queued{}
			}
			p.run = run
			p.dueUS = in.dueUS
			p.row = in.row
			examined++
			stale = s.appendStale(stale, in, now)
			return nil
		})

	if examined < skipBatchSize && p.run == 0 { // the assigned inputs follow
		p.run = 1
		p.dueUS = 0
		p.row = 0
		p.newest = nil
		return stale, true, err
	}
	return stale, examined == skipBatchSize, err
}

// appendStale appends the input if it is too old, and the previous one on its topic if it supersedes that.
func (s *Sweeper) appendStale(stale []staleInput, in queued, steadyUS int64) []staleInput {
	maxAge, latest := s.rules.forTopic(in.agent, in.topic)
	key := topicQueue{in.tenant, in.run, in.agent, in.topic}

	if previous, ok := s.pass.newest[key]; ok {
		stale = append(stale, staleInput{previous, in})
		delete(s.pass.newest, key)
	}

	if in.olderThan(maxAge, steadyUS) && s.store.Downtime().InputWaitUS(in.row, 0) == 0 {
		return append(stale, staleInput{queued: in})
	}

	if maxAge != 0 {
		s.pass.result.untilUS = min(s.pass.result.untilUS, in.receivedUS+maxAge.Microseconds()+1)
	}
	if latest {
		s.pass.newest[key] = in
	}
	return stale
}

// skipUnclaimed skips those of the inputs that are still stale and that no run has claimed.
func skipUnclaimed(ctx context.Context, tx *sqlite.Tx, stale []staleInput) error {
	for _, in := range stale {
		var ok bool
		err := tx.Get(ctx, `SELECT EXISTS (
				SELECT 1
				FROM inbox i
				LEFT JOIN run r ON r.id = i.run
				WHERE i.id = ?1 AND r.claim_input IS NOT i.id AND `+PendingSQL+` AND `+topicSQL+` <> ''
			) AND (?2 = 0 OR EXISTS (SELECT 1 FROM inbox i WHERE i.id = ?2 AND `+PendingSQL+`))`,
			[]any{in.row, in.newer.row}, &ok)

		switch {
		case err != nil:
			err = fmt.Errorf("read input %d: %w", in.row, err)
		case !ok:
		case in.newer.row != 0:
			_, err = supersede(ctx, tx, in.queued, in.newer)
		default:
			err = skip(ctx, tx, in.queued, SkippedOld)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
