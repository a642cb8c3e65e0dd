package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"postrider/executor/internal/inbox"
	"postrider/executor/internal/validate"
	"postrider/internal/sqlite"
)

// inboxRewind takes back what abandoned steps did to the inboxes of this node, so that what was pending at the step that a run goes
// back to is pending again. This is the whole rule, and fate is its code; any other input stays as it is:
//
//	created by                          and by now                                 becomes
//	----------------------------------  -----------------------------------------  ---------------------------------------------
//	an abandoned step                   consumed by a step of another run, which   stands: it cannot be taken back
//	                                    is on that run's live lineage
//	an abandoned step                   anything else: waiting, in hand, dead …    removed with its id, as if it had never been
//	a kept step of this run             consumed or cancelled by an abandoned one  pending again
//	a person, another run or node       consumed by an abandoned step              left consumed; given again if --inputs asks
//	a step of another run that a        consumed by an abandoned step              left consumed, whatever is asked for
//	rewind took back since
//
// What is pending again has its old id and its old place in the order.
type inboxRewind struct {
	run, to   int64
	ranges    []abandonedRange
	all       bool            // --inputs all
	requested map[string]bool // --inputs ID,…
}

// What becomes of an input that abandoned steps touched.
const (
	Stands       = "stands"
	Removed      = "removed"
	PendingAgain = "pending again"
	GivenAgain   = "given again"
	LeftConsumed = "left consumed"
)

// Undone is such an input.
type Undone struct {
	Row     int64  `json:"n"` // inbox.id
	Run     string `json:"run"`
	ID      string `json:"id"`
	Type    string `json:"type"`
	Becomes string `json:"becomes"` // as above

	run               int64 // run.id; 0: none
	handed            bool  // over to another node
	creator, consumer struct{ run, branch, step int64 }
}

// stepClass is who created or consumed an input, as the rewind leaves it.
type stepClass int

const (
	byNobody stepClass = iota
	byKept             // a step of this run
	byAbandoned
	byLive    // a step of another run
	byRewound // the same, rewound before
)

func (u *inboxRewind) outcome(id string, creator, consumer stepClass) string {
	switch {
	case creator == byAbandoned && consumer == byLive:
		return Stands
	case creator == byAbandoned:
		return Removed
	case creator == byKept:
		return PendingAgain
	case creator != byRewound && (u.all || u.requested[id]):
		return GivenAgain
	}
	return LeftConsumed
}

// apply undoes the steps of u.gone, and notes each input that something is to be said of.
func (u *inboxRewind) apply(ctx context.Context, tx *sqlite.Tx, ids []string, out *Rewound) error {
	// Created by them. This comes first: it frees ids that those which are pending again may have had before.
	for _, s := range u.ranges {
		created, err := readUndone(ctx, tx, "SELECT "+undoneColumns+" FROM inbox WHERE created_branch = ? AND created_step > ? AND created_step <= ? ORDER BY created_step, id",
			s.branch, s.from, s.to)
		if err != nil {
			return err
		}
		for _, in := range created {
			consumer, err := u.classify(ctx, tx, in.consumer)
			if err != nil {
				return err
			}
			if in.Becomes = u.outcome(in.ID, byAbandoned, consumer); in.Becomes == Removed {
				if err := u.remove(ctx, tx, in); err != nil {
					return err
				}
				if in.handed || consumer != byNobody { // its record tells what became of it; or it was nothing but steps that are no more
					continue
				}
				out.Removed++
			}
			out.Inputs = append(out.Inputs, in)
		}
	}
	// Consumed by them.
	var consumed, again []Undone
	for _, s := range u.ranges {
		some, err := readUndone(ctx, tx, stepsBack+"SELECT "+undoneColumns+` FROM walk CROSS JOIN inbox ON id = input
			WHERE step > ?2 AND step <= ?3 AND consumed_branch = ?1 AND consumed_step = step`, s.branch, s.from, s.to)
		if err != nil {
			return err
		}
		slices.Reverse(some)
		consumed = append(consumed, some...)
	}
	if err := u.resolveRequested(consumed, ids); err != nil {
		return err
	}
	for _, in := range consumed {
		creator, err := u.classify(ctx, tx, in.creator)
		if err != nil {
			return err
		}
		if u.requested[in.ID] && (creator == byAbandoned || creator == byRewound) {
			return fmt.Errorf("%w: input %q cannot be given again: the step that sent it is taken back", validate.ErrConflict, in.ID)
		}
		switch in.Becomes = u.outcome(in.ID, creator, byAbandoned); in.Becomes {
		case Removed: // above
		case LeftConsumed:
			out.Inputs = append(out.Inputs, in)
		default:
			again = append(again, in)
		}
	}
	// Cancelled by them, which only the run that created it can. One whose id was set anew and counted is not given too.
	for _, s := range u.ranges {
		cancelled, err := readUndone(ctx, tx, "SELECT "+undoneColumns+` FROM inbox i WHERE cancelled_branch = ? AND cancelled_step > ? AND cancelled_step <= ?
			AND NOT EXISTS (SELECT 1 FROM seen s WHERE s.tenant = i.tenant AND s.run_name = i.run_name AND s.input_id = i.input_id) ORDER BY cancelled_step, id`, s.branch, s.from, s.to)
		if err != nil {
			return err
		}
		for _, in := range cancelled {
			in.Becomes = u.outcome(in.ID, byKept, byNobody)
			again = append(again, in)
		}
	}
	for _, in := range again {
		if err := redeliver(ctx, tx, in); err != nil {
			return err
		}
	}
	out.Restored = int64(len(again))
	out.Inputs = append(out.Inputs, again...)
	return nil
}

// resolveRequested takes in what --inputs names. An id may have commas: only what is none as a whole is a list.
func (u *inboxRewind) resolveRequested(consumed []Undone, ids []string) error {
	u.requested = map[string]bool{}
	for _, value := range ids {
		is := func(id string) bool {
			return slices.ContainsFunc(consumed, func(in Undone) bool { return in.ID == id })
		}
		list := []string{value}
		if !is(value) {
			list = strings.Split(value, ",")
		}
		for _, id := range list {
			if !is(id) {
				return fmt.Errorf("%w: no step after %d consumed an input %q", validate.ErrNotFound, u.to, id)
			}
			u.requested[id] = true
		}
	}
	return nil
}

// classify looks at the creator or consumer of an input that an abandoned step consumed or created. Within the run, steps
// stood or fell together until now.
func (u *inboxRewind) classify(ctx context.Context, tx *sqlite.Tx, by struct{ run, branch, step int64 }) (stepClass, error) {
	switch {
	case by.branch == 0:
		return byNobody, nil
	case by.run == u.run && by.step <= u.to:
		return byKept, nil
	case by.run == u.run:
		return byAbandoned, nil
	}
	// A parent is older than its child, so branches below the step's are not looked at. Of a run that was removed nobody can
	// tell that anything was taken back.
	var yes bool
	err := tx.Get(ctx, `WITH RECURSIVE walk (id, parent, fork_step, last) AS (
		SELECT l.id, l.parent, l.fork_step, l.head_step FROM branch b JOIN run r ON r.id = b.run JOIN branch l ON l.id = r.live WHERE b.id = ?1
		UNION ALL SELECT p.id, p.parent, p.fork_step, w.fork_step FROM walk w JOIN branch p ON p.id = w.parent WHERE w.id > ?1)
		SELECT EXISTS (SELECT 1 FROM walk WHERE id = ?1 AND last >= ?2) OR NOT EXISTS (SELECT 1 FROM branch WHERE id = ?1)`, []any{by.branch, by.step}, &yes)
	if err != nil {
		return byNobody, fmt.Errorf("look up step %d of another run: %w", by.step, err)
	}
	if yes {
		return byLive, nil
	}
	return byRewound, nil
}

// undoneColumns are those of an Undone.
const undoneColumns = `id, run_name, input_id, type, COALESCE(run, 0), outcome IS 'handed-over',
	COALESCE((SELECT run FROM branch WHERE branch.id = created_branch), 0), COALESCE(created_branch, 0), COALESCE(created_step, 0),
	COALESCE((SELECT run FROM branch WHERE branch.id = consumed_branch), 0), COALESCE(consumed_branch, 0), COALESCE(consumed_step, 0)`

// stepsBack walks the steps of branch ?1 from ?3, or a few above it, down to the one after ?2. They are found as in stepQuery.
const stepsBack = `WITH RECURSIVE walk (prev_id, step, input) AS (
	SELECT prev_id, step, input FROM checkpoint WHERE branch = ?1 AND id = COALESCE(
		(SELECT id FROM checkpoint WHERE branch = ?1 AND step = (?3 + 15) / 16 * 16 AND step % 16 = 0),
		(SELECT head_id FROM branch WHERE id = ?1))
	UNION ALL SELECT c.prev_id, c.step, c.input FROM walk w JOIN checkpoint c ON c.id = w.prev_id WHERE w.step > ?2 + 1) `

// readUndone reads rows of undoneColumns.
func readUndone(ctx context.Context, tx *sqlite.Tx, query string, args ...any) (list []Undone, err error) {
	rows, err := tx.Query(ctx, query, args...)
	if err != nil {
		return nil, fmt.Errorf("trace inputs: %w", err)
	}
	defer rows.Close()
	for rows.Next() {
		var in Undone
		if err := rows.Scan(&in.Row, &in.Run, &in.ID, &in.Type, &in.run, &in.handed,
			&in.creator.run, &in.creator.branch, &in.creator.step, &in.consumer.run, &in.consumer.branch, &in.consumer.step); err != nil {
			return nil, fmt.Errorf("trace inputs: %w", err)
		}
		list = append(list, in)
	}
	return list, rows.Err()
}

// remove takes back an input that an abandoned step created. The row of one that was consumed stays for the history of those
// steps.
func (u *inboxRewind) remove(ctx context.Context, tx *sqlite.Tx, in Undone) error {
	if err := inbox.ForgetID(ctx, tx, in.Row); err != nil || in.consumer.branch != 0 {
		return err
	}
	if in.run != u.run { // whose claim ends anyway
		if err := inbox.ReleaseRun(ctx, tx, in.run, in.Row); err != nil {
			return err
		}
	}
	if _, _, err := tx.Exec(ctx, "DELETE FROM inbox WHERE id = ?", in.Row); err != nil {
		return fmt.Errorf("remove input of an abandoned step: %w", err)
	}
	return nil
}

// redeliver makes an input pending again. A timer by the wall clock may have missed that the clock was set. One that was
// asked for does not expire: an operator wants it.
func redeliver(ctx context.Context, tx *sqlite.Tx, in Undone) error {
	_, _, err := tx.Exec(ctx, `UPDATE inbox SET consumed_branch = NULL, consumed_step = NULL, cancelled_branch = NULL, cancelled_step = NULL,
		attempts = 0, next_us = NULL, last_error = NULL, due_us = iif(at_us IS NULL, due_us, `+inbox.WallTimerDueSQL+`),
		expires_us = iif(?2 AND expires_us <= ?3, NULL, expires_us) WHERE id = ?1`,
		in.Row, in.Becomes == GivenAgain, tx.SteadyUS, tx.WallUS)
	if err != nil {
		return fmt.Errorf("give input %s again: %w", in.ID, err)
	}
	a := inbox.Arrival{ExplicitID: true}
	var due int64
	err = tx.Get(ctx, "SELECT tenant, run_name, input_id, agent, type, data, hops, due_us FROM inbox WHERE id = ?", []any{in.Row},
		&a.Tenant, &a.Run, &a.ID, &a.Agent, &a.Type, &a.Data, &a.Hops, &due)
	if err == nil { // cancelled, or consumed long ago, it has let go of its id
		err = inbox.RememberID(ctx, tx, a, in.Row, "")
	}
	if err != nil {
		return fmt.Errorf("give input %s again: %w", in.ID, err)
	}
	return inbox.WakeForRequeued(ctx, tx, in.run, due, in.Row)
}
