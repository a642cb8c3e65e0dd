package inbox

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/oklog/ulid/v2"

	"postrider/agent"
	"postrider/executor/internal/history"
	"postrider/executor/internal/inputstate"
	"postrider/executor/internal/restored"
	"postrider/executor/internal/runstate"
	"postrider/executor/internal/validate"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/record/journal"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

// TypeCancelChild is the type of the command with which an asker cancels the workflow that its question has started. The
// command travels like the question. The node that has the run applies it, so it reaches no agent.
const TypeCancelChild = "postrider.ask.cancel"

// SourceCancel is the source of a run's cancellation.
const SourceCancel = "cancel"

const (
	cancellationIDPrefix = validate.CommandIDPrefix + "cancel/"

	cancelledByAsker = "its sender has cancelled the question"
	appliedByNode    = "the node has handled this cancellation"
)

// IsCancellation reports whether an input looks like one that CancelRun or SkipUndo has stored.
func IsCancellation(id, inputType string) bool {
	return (inputType == agent.TypeCancel || inputType == journal.TypeSkipUndo) && strings.HasPrefix(id, cancellationIDPrefix)
}

// CancelRun stores the input of a cancellation in place of any earlier one, and suspends the run's calls. cause names
// the run. The input inherits its creator and its restore mark.
func CancelRun(ctx context.Context, tx *sqlite.Tx, run int64, cause Arrival, reason string) error {
	return storeCancellation(ctx, tx, run, cause, agent.TypeCancel, history.ReasonData(reason))
}

func storeCancellation(ctx context.Context, tx *sqlite.Tx, run int64, cause Arrival, inputType string, data []byte) error {
	row, err := Insert(ctx, tx, run, Arrival{
		Tenant:        cause.Tenant,
		Run:           cause.Run,
		Agent:         cause.Agent,
		ID:            cancellationIDPrefix + ulid.Make().String(),
		Type:          inputType,
		Source:        SourceCancel,
		Data:          data,
		Correlation:   cause.Correlation,
		Causation:     cause.ID,
		Trace:         cause.Trace,
		CreatedBranch: cause.CreatedBranch,
		CreatedStep:   cause.CreatedStep,
		RestoreMark:   cause.RestoreMark,
		OriginUS:      cause.OriginUS,
	}, "")
	if err != nil {
		return err
	}
	return runstate.Cancel(ctx, tx, run, row)
}

// AbortRun ends a run as failed in a step of its own, which has that number on the branch. The step cancels the run's
// timers, so that a rewind restores them. AbortRun returns their number.
func AbortRun(ctx context.Context, tx *sqlite.Tx, run, branch, step int64, reason string) (timers int64, err error) {
	if err := runstate.ForceCancel(ctx, tx, run, reason); err != nil {
		return 0, err
	}
	if timers, err = CancelTimers(ctx, tx, run, branch, step); err != nil {
		return 0, err
	}
	return timers, RunAborted(ctx, tx, run)
}

// cancelData is the data of a TypeCancelChild.
type cancelData struct {
	ID     string `json:"id"` // the ID of the question
	Reason string `json:"reason"`
}

// childCancel is a TypeCancelChild. Its asker has the ID of the question, so its answers are answers to that.
type childCancel struct {
	question
	reason string
}

// parseChildCancel returns nil unless a is a run's TypeCancelChild. With malformed data, it matches no question.
func parseChildCancel(a Arrival) *childCancel {
	if a.Type != TypeCancelChild {
		return nil
	}
	attributes, _ := ingress.ParseAttributes(a.Attributes) // invalid attributes name no sender
	if attributes.From == nil {
		return nil
	}

	var data cancelData
	wellFormed := json.Unmarshal(a.Data, &data) == nil && ingress.IsQuestion(data.ID) && validate.ID(data.ID) == nil
	if !wellFormed {
		data.ID = ingress.QuestionPrefix
	}
	c := &childCancel{question{Arrival: a, asker: *attributes.From}, record.Truncate(data.Reason, 1024)}
	c.asker.ID = data.ID
	c.RestoreMark = restored.Merge(a.RestoreMark, attributes.RestoreMark)
	return c
}

// inputID returns the input ID of the asker's command with the given ID.
func (q *question) inputID(id string) string {
	return CommandID(q.asker.Node, q.Tenant, q.asker.Run, id)
}

// cancelID returns the ID that the asker gives to the cancellation of its question.
func (q *question) cancelID() string {
	return "cancel:" + strings.TrimPrefix(q.asker.ID, ingress.QuestionPrefix)
}

// cancellation builds the command with which the asker would cancel the question.
func (q *question) cancellation(reason string) Arrival {
	from := q.asker
	from.ID = q.cancelID()

	a := q.Arrival
	a.ID = q.inputID(from.ID)
	a.Type = TypeCancelChild
	a.Source = nodeSource(from.Node, q.Tenant)
	a.Expires = 0
	a.Data, _ = json.Marshal(cancelData{q.asker.ID, reason}) // strings always marshal
	a.Attributes = ingress.CommandAttributes(from, "", q.RestoreMark)
	return a
}

// CancelChild applies a step's TypeCancelChild, or sends it to the child's node like DeliverRouted. Unless a local child will
// answer, it gives the asker reply.cancel, so the asker never waits for a broker.
func CancelChild(
	ctx context.Context, tx *sqlite.Tx, a Arrival, records []record.Record, occurred int64,
) ([]record.Record, error) {
	c := parseChildCancel(a)
	to, err := Resolve(ctx, tx, a)
	if err != nil && !errors.Is(err, validate.ErrNotFound) {
		return nil, err
	}

	child := childUnknown
	if to.Local() {
		_, child, err = c.receive(ctx, tx)
	} else if records, err = c.recall(ctx, tx, to.node, records); err == nil {
		records, err = DeliverRouted(ctx, tx, a, records, occurred)
	}
	if err != nil {
		return records, err
	}
	if child == childCancelled {
		return records, nil
	}

	answer, err := c.answer(ctx, tx, typeCancelAnswer, fmt.Appendf(nil, `{"confirmed":%t}`, child == childAbsent))
	if err != nil {
		return nil, err
	}
	return records, sendOwn(ctx, tx, answer)
}

// recall keeps a question for another node from being sent, if it is still here. After an outage, the child could
// otherwise act before the cancellation arrives.
func (c *childCancel) recall(
	ctx context.Context, tx *sqlite.Tx, node string, records []record.Record,
) ([]record.Record, error) {
	id := c.inputID(c.asker.ID)
	var kept []record.Record
	for _, r := range records {
		if r.InputID != id {
			kept = append(kept, r)
		}
	}

	if err := c.withdraw(ctx, tx); err != nil {
		return nil, err
	}
	recalled, err := outbox.DropCommand(ctx, tx, record.Position{Tenant: c.Tenant, Run: c.asker.Run, ToRun: c.Run}, node, id)
	if err != nil {
		return kept, err
	}
	if !recalled {
		return kept, nil
	}
	return kept, c.reportWithdrawn(ctx, tx)
}

// childState is what the asker can expect after a cancellation.
type childState int

const (
	childAbsent    childState = iota // the question has started no run, or that has ended
	childCancelled                   // the child will answer
	childUnknown                     // the child may still be running
)

// receive stores the command and applies it. A repeat is applied again, because a rewind may have undone the first.
func (c *childCancel) receive(ctx context.Context, tx *sqlite.Tx) (row int64, child childState, err error) {
	if row, err = insertDropped(ctx, tx, 0, c.Arrival, inputstate.Reason{Text: appliedByNode}); err != nil {
		return 0, 0, err
	}
	child, err = c.apply(ctx, tx)
	return row, child, err
}

// apply withdraws the question, or cancels the workflow that it has started on this node.
func (c *childCancel) apply(ctx context.Context, tx *sqlite.Tx) (childState, error) {
	if err := c.withdraw(ctx, tx); err != nil {
		return 0, err
	}

	var run int64
	var cancellable, cancelling, hosted bool
	err := tx.Get(ctx, `SELECT r.id, r.cancellable IS 1, `+CancellingSQL+`, g.hosted IS 1
		FROM run r
		LEFT JOIN agent g ON g.name = r.agent
		WHERE r.tenant = ? AND r.name = ? AND r.agent = ? AND r.status NOT IN ('done', 'failed')`,
		[]any{c.Tenant, c.Run, c.Agent}, &run, &cancellable, &cancelling, &hosted)
	if errors.Is(err, sql.ErrNoRows) {
		return childAbsent, nil
	}
	if err != nil {
		return 0, fmt.Errorf("look up run %s: %w", c.Run, err)
	}

	j, err := readJournal(ctx, tx, run)
	if err != nil {
		return childUnknown, err
	}
	if j == nil {
		return childUnknown, nil
	}

	worksForAsker := !j.Ended() && j.Asker() != nil && ingress.Sender(*j.Asker()) == c.asker
	if !worksForAsker {
		return childAbsent, nil
	}
	if !cancellable {
		return childUnknown, nil
	}

	cause := c.Arrival
	if cancelling { // a rewind of the asker must not remove the cancellation that this one replaces
		cause.CreatedBranch = 0
	}
	if err := CancelRun(ctx, tx, run, cause, c.reason); err != nil {
		return childUnknown, err
	}
	if !hosted {
		return childUnknown, nil
	}
	return childCancelled, nil
}

// withdraw drops the question if it is pending or a dead letter on this node.
func (c *childCancel) withdraw(ctx context.Context, tx *sqlite.Tx) error {
	type input struct {
		row, run int64
		answered bool
	}

	// A dead letter can outlast its entry in table seen.
	list, err := sqlite.All(ctx, tx, "find a cancelled question", `SELECT id, COALESCE(run, 0), answered IS 1
		FROM inbox i
		WHERE (`+PendingSQL+` OR outcome = 'dead') AND id IN (
			SELECT input FROM seen WHERE tenant = ?1 AND run_name = ?2 AND input_id = ?3
			UNION ALL
			SELECT id FROM inbox INDEXED BY inbox_ended
			WHERE run = (SELECT id FROM run WHERE tenant = ?1 AND name = ?2) AND outcome = 'dead' AND input_id = ?3
		)`,
		[]any{c.Tenant, c.Run, c.inputID(c.asker.ID)}, func(in *input) []any { return []any{&in.row, &in.run, &in.answered} })
	if err != nil {
		return err
	}

	for _, in := range list {
		if err := discard(ctx, tx, in.run, in.row, inputstate.Reason{Text: cancelledByAsker}); err != nil {
			return err
		}
		if in.answered {
			continue
		}
		if err := c.reportWithdrawn(ctx, tx); err != nil {
			return err
		}
	}
	return nil
}

// reportWithdrawn answers a question that was dropped for its cancellation. The asker needs that answer only if a rewind
// or a restore undoes the cancellation, so a local one gets it as dropped; see RestoreAnswers.
func (c *childCancel) reportWithdrawn(ctx context.Context, tx *sqlite.Tx) error {
	if c.CreatedBranch == 0 {
		return c.fail(ctx, tx, cancelledByAsker)
	}

	a, err := c.failure(ctx, tx, cancelledByAsker)
	if err != nil {
		return err
	}
	run, _, _, err := findRun(ctx, tx, a.Tenant, a.Run)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return err
	}

	a.CreatedBranch = 0 // or that rewind would remove it
	_, err = insertDropped(ctx, tx, run, a, unneededAnswer)
	return err
}

// dropIfCancelled stores a question as dropped if its cancellation has overtaken it, and then returns its row.
func dropIfCancelled(ctx context.Context, tx *sqlite.Tx, a Arrival) (row int64, err error) {
	q := openQuestion(tx, a)
	if q == nil {
		return 0, nil
	}

	var cancelled bool
	err = tx.Get(ctx, "SELECT EXISTS (SELECT 1 FROM seen WHERE tenant = ? AND run_name = ? AND input_id = ?)",
		[]any{a.Tenant, a.Run, q.inputID(q.cancelID())}, &cancelled)
	if err != nil {
		return 0, err
	}
	if !cancelled {
		return 0, nil
	}

	if row, err = insertDropped(ctx, tx, 0, a, inputstate.Reason{Text: cancelledByAsker}); err != nil {
		return 0, err
	}
	return row, q.fail(ctx, tx, cancelledByAsker)
}
