package admin

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"postrider/executor/internal/inbox"
	"postrider/executor/internal/inputstate"
	"postrider/executor/internal/runstate"
	"postrider/executor/internal/validate"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

// Values of Undone.Becomes.
const (
	Stands       = "stands"        // created by an abandoned step, but a live step of another run has consumed it
	Removed      = "removed"       // created by an abandoned step, and deleted with its ID
	PendingAgain = "pending again" // created by a kept step of the run, or a reply to such a step, and restored
	GivenAgain   = "given again"   // came from outside the run, and is redelivered on request
	LeftConsumed = "left consumed" // came from outside the run, and is not redelivered
)

// Undone is an input that an abandoned step created, consumed or cancelled.
type Undone struct {
	Row     int64  `json:"n"` // inbox.id
	Run     string `json:"run"`
	ID      string `json:"id"`
	Type    string `json:"type"`
	Becomes string `json:"becomes"` // Stands, Removed, PendingAgain, GivenAgain or LeftConsumed

	ReplyTo string `json:"reply_to,omitempty"` // the ID of the command that it answers

	arrivedUS         int64
	run               int64 // run.id; 0: none
	handedOver        bool  // the input was handed over to another node
	creator, consumer struct{ run, branch, step int64 }
}

// inboxRewind undoes the changes that abandoned steps made to this node's inbox, so that the run's own commands that
// were pending at the target step are pending again. The method outcome implements this table. All other inputs stay
// unchanged.
//
//	created by                      and since then                          becomes
//	------------------------------  --------------------------------------  ----------------------------------------
//	an abandoned step               consumed by a live step of another run  Stands
//	an abandoned step               anything else: pending, dead, etc.      Removed, with its ID
//	a kept step of this run         consumed or cancelled by an abandoned   PendingAgain
//	                                step
//	another run, in reply to a      consumed by an abandoned step           PendingAgain, or GivenAgain on request
//	command of a kept step
//	a user, another run or a node   consumed by an abandoned step           LeftConsumed, or GivenAgain on request
//	a rewound step of another run   consumed by an abandoned step           LeftConsumed, even on request
//	Cancel                          consumed by an abandoned step           LeftConsumed, even on request
//
// An input that is pending again keeps its ID and its position in the order.
type inboxRewind struct {
	run, to   int64
	ranges    []abandonedRange
	all       bool            // Rewinding.AllInputs
	requested map[string]bool // the IDs in Rewinding.Inputs
	replies   map[int64]bool  // the rows of the replies to commands of kept steps
}

// stepClass classifies the step that created or consumed an input, as it will be after the rewind.
type stepClass int

const (
	byNobody stepClass = iota
	byKept             // a step of this run
	byAbandoned
	byLive    // a step on another run's live lineage
	byRewound // a step of another run that an earlier rewind abandoned
)

func (u *inboxRewind) outcome(in *Undone, creator, consumer stepClass) string {
	requested := u.all || u.requested[in.ID]
	switch {
	case creator == byAbandoned && consumer == byLive:
		return Stands
	case creator == byAbandoned:
		return Removed
	case creator == byKept:
		return PendingAgain
	case creator != byRewound && requested:
		return GivenAgain
	case creator != byRewound && u.replies[in.Row]:
		return PendingAgain
	}
	return LeftConsumed
}

// apply undoes the steps in u.ranges and reports the affected inputs in out.
func (u *inboxRewind) apply(ctx context.Context, tx *sqlite.Tx, ids []string, out *Rewound) error {
	// Inputs that the steps created come first, because removing them frees IDs that restored inputs may need.
	if err := u.undoCreated(ctx, tx, out); err != nil {
		return err
	}

	consumed, err := u.consumedToRestore(ctx, tx, ids, out)
	if err != nil {
		return err
	}

	cancelled, err := u.cancelledToRestore(ctx, tx)
	if err != nil {
		return err
	}

	restored := slices.Concat(consumed, cancelled)
	for _, in := range restored {
		if err := redeliver(ctx, tx, in); err != nil {
			return err
		}
	}

	out.Restored = int64(len(restored))
	out.Inputs = append(out.Inputs, restored...)
	return nil
}

// undoCreated removes the inputs that the abandoned steps created, except those that stand.
func (u *inboxRewind) undoCreated(ctx context.Context, tx *sqlite.Tx, out *Rewound) error {
	for _, s := range u.ranges {
		created, err := readUndone(ctx, tx, "SELECT "+undoneColumns+`
			FROM inbox
			WHERE created_branch = ? AND created_step > ? AND created_step <= ?
			ORDER BY created_step, id`,
			s.branch, s.from, s.to)
		if err != nil {
			return err
		}

		for _, in := range created {
			consumer, err := u.classify(ctx, tx, in.consumer)
			if err != nil {
				return err
			}

			in.Becomes = u.outcome(&in, byAbandoned, consumer)
			if in.Becomes == Removed {
				if err := u.remove(ctx, tx, in); err != nil {
					return err
				}
				if in.handedOver || consumer != byNobody {
					continue // reported through its record, or seen only by abandoned steps
				}
				out.Removed++
			}
			out.Inputs = append(out.Inputs, in)
		}
	}
	return nil
}

// consumedToRestore returns the inputs that the abandoned steps consumed and that become pending again. It reports
// those that are left consumed in out.
func (u *inboxRewind) consumedToRestore(
	ctx context.Context, tx *sqlite.Tx, ids []string, out *Rewound,
) (restored []Undone, err error) {
	var consumed []Undone
	for _, s := range u.ranges {
		undone, err := readUndone(ctx, tx, consumedQuery, s.branch, s.from, s.to)
		if err != nil {
			return nil, err
		}
		slices.Reverse(undone)
		consumed = append(consumed, undone...)
	}

	if err := u.resolveRequested(consumed, ids); err != nil {
		return nil, err
	}
	if u.replies, err = u.keptReplies(ctx, tx, consumed); err != nil {
		return nil, err
	}

	for _, in := range consumed {
		creator, err := u.classify(ctx, tx, in.creator)
		if err != nil {
			return nil, err
		}
		if inbox.IsCancellation(in.ID, in.Type) { // the agent would get it as an ordinary input
			if u.requested[in.ID] {
				return nil, fmt.Errorf("%w: input %q cannot be redelivered: it is a cancellation; cancel the run again",
					validate.ErrConflict, in.ID)
			}
			creator = byRewound
		}

		senderAbandoned := creator == byAbandoned || creator == byRewound
		if u.requested[in.ID] && senderAbandoned {
			return nil, fmt.Errorf("%w: input %q cannot be redelivered: the step that sent it is abandoned",
				validate.ErrConflict, in.ID)
		}

		in.Becomes = u.outcome(&in, creator, byAbandoned)
		switch in.Becomes {
		case Removed: // handled above
		case LeftConsumed:
			out.Inputs = append(out.Inputs, in)
		default:
			restored = append(restored, in)
		}
	}
	return restored, nil
}

// cancelledToRestore returns the inputs that the abandoned steps cancelled; only the creating run can cancel one. An
// input stays cancelled if its ID was reused and still counts.
func (u *inboxRewind) cancelledToRestore(ctx context.Context, tx *sqlite.Tx) (restored []Undone, _ error) {
	for _, s := range u.ranges {
		cancelled, err := readUndone(ctx, tx, "SELECT "+undoneColumns+`
			FROM inbox i
			WHERE cancelled_branch = ? AND cancelled_step > ? AND cancelled_step <= ?
				AND NOT EXISTS (
					SELECT 1 FROM seen s
					WHERE s.tenant = i.tenant AND s.run_name = i.run_name AND s.input_id = i.input_id)
			ORDER BY cancelled_step, id`,
			s.branch, s.from, s.to)
		if err != nil {
			return nil, err
		}

		for _, in := range cancelled {
			in.Becomes = u.outcome(&in, byKept, byNobody)
			restored = append(restored, in)
		}
	}
	return restored, nil
}

// resolveRequested fills u.requested. An ID may contain commas, so a value is split only if it matches no ID as a
// whole.
func (u *inboxRewind) resolveRequested(consumed []Undone, ids []string) error {
	u.requested = map[string]bool{}
	for _, value := range ids {
		wasConsumed := func(id string) bool {
			return slices.ContainsFunc(consumed, func(in Undone) bool { return in.ID == id })
		}
		list := []string{value}
		if !wasConsumed(value) {
			list = strings.Split(value, ",")
		}

		for _, id := range list {
			if !wasConsumed(id) {
				return fmt.Errorf("%w: no step after %d consumed an input %q", validate.ErrNotFound, u.to, id)
			}
			u.requested[id] = true
		}
	}
	return nil
}

// classify returns the class of the step that created or consumed an input which an abandoned step touched. Within this
// run, both steps were live until now, so the step number decides.
func (u *inboxRewind) classify(
	ctx context.Context, tx *sqlite.Tx, by struct{ run, branch, step int64 },
) (stepClass, error) {
	switch {
	case by.branch == 0:
		return byNobody, nil
	case by.run == u.run && by.step <= u.to:
		return byKept, nil
	case by.run == u.run:
		return byAbandoned, nil
	}

	// A parent is older than its child, so the walk stops at the step's branch. A step of a removed run counts as live,
	// because no evidence of a rewind is left.
	var live bool
	err := tx.Get(ctx, `
		WITH RECURSIVE walk (id, parent, fork_step, last) AS (
			SELECT l.id, l.parent, l.fork_step, l.head_step
			FROM branch b JOIN run r ON r.id = b.run JOIN branch l ON l.id = r.live
			WHERE b.id = ?1
			UNION ALL
			SELECT p.id, p.parent, p.fork_step, w.fork_step
			FROM walk w JOIN branch p ON p.id = w.parent
			WHERE w.id > ?1)
		SELECT EXISTS (SELECT 1 FROM walk WHERE id = ?1 AND last >= ?2)
			OR NOT EXISTS (SELECT 1 FROM branch WHERE id = ?1)`,
		[]any{by.branch, by.step}, &live)
	if err != nil {
		return byNobody, fmt.Errorf("look up step %d of another run: %w", by.step, err)
	}

	if live {
		return byLive, nil
	}
	return byRewound, nil
}

// undoneColumns selects the fields of an Undone.
const undoneColumns = `
	id,
	run_name,
	input_id,
	type,
	COALESCE(run, 0),
	outcome IS 'handed-over',
	COALESCE((SELECT run FROM branch WHERE branch.id = created_branch), 0),
	COALESCE(created_branch, 0),
	COALESCE(created_step, 0),
	COALESCE((SELECT run FROM branch WHERE branch.id = consumed_branch), 0),
	COALESCE(consumed_branch, 0),
	COALESCE(consumed_step, 0),
	arrived_us,
	` + replyAttributesSQL

// consumedQuery lists the inputs that steps (?2, ?3] of branch ?1 have consumed, newest first.
var consumedQuery = `SELECT ` + undoneColumns + `
	FROM (SELECT c.step, c.input FROM ` + chain.Steps.Range("?1", "?2", "?3") + `)
	CROSS JOIN inbox ON id = input
	WHERE consumed_branch = ?1 AND consumed_step = step`

// readUndone reads rows of undoneColumns.
func readUndone(ctx context.Context, tx *sqlite.Tx, query string, args ...any) (list []Undone, err error) {
	err = sqlite.EachRow(ctx, tx, "trace inputs", query, args, func(rows *sql.Rows) error {
		var in Undone
		var attributes string
		err := rows.Scan(&in.Row, &in.Run, &in.ID, &in.Type, &in.run, &in.handedOver,
			&in.creator.run, &in.creator.branch, &in.creator.step,
			&in.consumer.run, &in.consumer.branch, &in.consumer.step, &in.arrivedUS, &attributes)
		if err != nil {
			return err
		}
		in.ReplyTo = replyTo(attributes)
		list = append(list, in)
		return nil
	})
	return list, err
}

// remove deletes an input that an abandoned step created, and frees its ID. A consumed input keeps its row for the
// history of the step that consumed it.
func (u *inboxRewind) remove(ctx context.Context, tx *sqlite.Tx, in Undone) error {
	if err := inbox.ForgetID(ctx, tx, in.Row); err != nil {
		return err
	}
	if in.consumer.branch != 0 {
		return nil
	}

	if in.run != u.run { // the rewound run loses its claim anyway
		if err := runstate.Withdraw(ctx, tx, in.run, in.Row); err != nil {
			return err
		}
	}

	if _, _, err := tx.Exec(ctx, "DELETE FROM inbox WHERE id = ?", in.Row); err != nil {
		return fmt.Errorf("remove input of an abandoned step: %w", err)
	}
	return nil
}

// redeliver makes a consumed or cancelled input pending again, and wakes its run.
func redeliver(ctx context.Context, tx *sqlite.Tx, in Undone) error {
	due, err := inputstate.Requeue(ctx, tx, in.Row, in.Becomes == GivenAgain)
	if err != nil {
		return fmt.Errorf("redeliver input %s: %w", in.ID, err)
	}

	a := inbox.Arrival{ExplicitID: true}
	err = tx.Get(ctx, "SELECT tenant, run_name, input_id, agent, type, data, hops FROM inbox WHERE id = ?",
		[]any{in.Row}, &a.Tenant, &a.Run, &a.ID, &a.Agent, &a.Type, &a.Data, &a.Hops)
	if err != nil {
		return fmt.Errorf("redeliver input %s: %w", in.ID, err)
	}

	// Cancellation or the deduplication window may have freed the input's ID.
	if err := inbox.RememberID(ctx, tx, a, in.Row, ""); err != nil {
		return fmt.Errorf("redeliver input %s: %w", in.ID, err)
	}

	return runstate.WakeForRequeued(ctx, tx, in.run, due, in.Row)
}
