package inbox

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"errors"
	"fmt"

	"postrider/executor/internal/inputstate"
	"postrider/executor/internal/runstate"
	"postrider/executor/internal/validate"
	"postrider/internal/errcode"
	"postrider/internal/rawjson"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
)

// typeCancelAnswer is the type of the node's answer to a cancelled question.
const typeCancelAnswer = "reply.cancel"

// unneededAnswer is the reason of a dropped answer that RestoreAnswers can make pending again.
var unneededAnswer = inputstate.Reason{Text: "its run no longer waits for this answer", Code: errcode.UnneededAnswer}

func (a *Arrival) isAnswer() bool {
	switch a.Type {
	case ingress.TypeAnswer, ingress.TypeFailedAnswer, ingress.TypeHoldAnswer, typeCancelAnswer:
		attributes, _ := ingress.ParseAttributes(a.Attributes) // invalid attributes have no reply_to
		return ingress.IsQuestion(attributes.ReplyTo)
	}
	return false
}

// fail answers the question with a failure.
func (q *question) fail(ctx context.Context, tx *sqlite.Tx, why string) error {
	a, err := q.failure(ctx, tx, why)
	if err != nil {
		return err
	}
	return sendOwn(ctx, tx, a)
}

func (q *question) failure(ctx context.Context, tx *sqlite.Tx, why string) (Arrival, error) {
	text := record.Shorten(fmt.Sprintf("run %s of %s cannot answer: %s", q.Run, q.Agent, why), 700)
	return q.answer(ctx, tx, ingress.TypeFailedAnswer, append(rawjson.AppendField(nil, `{"error":`, text), '}'))
}

// answer builds the node's answer in the name of the question's receiver. The same answer always has the same ID.
func (q *question) answer(ctx context.Context, tx *sqlite.Tx, answerType string, data []byte) (Arrival, error) {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %s", q.asker.ID, q.Run, data))
	from := ingress.Sender{Agent: q.Agent, Run: q.Run, ID: fmt.Sprintf("%sanswer/%x", validate.CommandIDPrefix, sum[:12])}
	if err := tx.Get(ctx, "SELECT node FROM meta WHERE id = 1", nil, &from.Node); err != nil {
		return Arrival{}, fmt.Errorf("answer question %s: %w", q.asker.ID, err)
	}

	return Arrival{
		Tenant:        q.Tenant,
		Run:           q.asker.Run,
		Agent:         q.asker.Agent,
		Node:          q.asker.Node,
		ID:            from.ID,
		ExplicitID:    true,
		Type:          answerType,
		Source:        nodeSource(from.Node, q.Tenant),
		Data:          data,
		Attributes:    ingress.CommandAttributes(from, q.asker.ID, q.RestoreMark),
		Correlation:   q.correlationID(),
		Causation:     q.ID,
		Trace:         q.Trace,
		CreatedBranch: q.CreatedBranch,
		CreatedStep:   q.CreatedStep,
		RestoreMark:   q.RestoreMark,
	}, nil
}

func nodeSource(node, tenant string) string { return "/" + node + "/" + tenant + "/" + record.NodeRun }

// sendOwn stores a command that the node itself sends. No limit applies. Its address comes from a message or a state, so
// it may be invalid.
func sendOwn(ctx context.Context, tx *sqlite.Tx, a Arrival) error {
	err := errors.Join(record.CheckName(a.Tenant), record.CheckName(a.Agent), record.CheckName(a.Node), record.CheckName(a.Run))
	if err == nil {
		if _, _, err = accept(ctx, tx, a); !isRejection(err) {
			return err
		}
	}

	tx.Warn("the node cannot send its answer or cancellation for a question", "type", a.Type, "err", err)
	return nil
}

// dropIfLate stores an answer as dropped if its run has ended or is gone, and then returns its row. A parent does not wait
// for a detached or remote child, so such an answer is no fault.
func dropIfLate(ctx context.Context, tx *sqlite.Tx, a Arrival) (row int64, err error) {
	run, _, status, err := findRun(ctx, tx, a.Tenant, a.Run)
	gone := errors.Is(err, sql.ErrNoRows)
	if err != nil && !gone {
		return 0, err
	}
	if !gone && !runstate.Ended(status) {
		return 0, nil
	}

	if a.Type == ingress.TypeAnswer && status != runstate.Done {
		tx.Warn("a question was carried out, but the run that asked it has failed or is gone",
			"tenant", a.Tenant, "run", a.Run, "agent", a.Agent, "source", record.Truncate(a.Source, 256))
	}
	return insertDropped(ctx, tx, run, a, unneededAnswer)
}

// DropIfUnstarted drops the input that a run would take as its first, if that is a parent's notice to its child. The question
// has then been withdrawn, has expired or was refused, and a step would leave a workflow that waits for its start forever.
func DropIfUnstarted(ctx context.Context, tx *sqlite.Tx, row int64, a Arrival) (dropped bool, err error) {
	if a.Type != typeCancelAnswer || !a.isAnswer() {
		return false, nil
	}
	return true, inputstate.Drop(ctx, tx, row, inputstate.Reason{Text: "the question has not started this run"})
}

// insertDropped stores an input that no agent needs, so that it can be looked up and its ID counts.
func insertDropped(
	ctx context.Context, tx *sqlite.Tx, run int64, a Arrival, reason inputstate.Reason,
) (row int64, err error) {
	if row, err = Insert(ctx, tx, run, a, ""); err != nil {
		return 0, err
	}
	if err := discard(ctx, tx, run, row, reason); err != nil {
		return 0, err
	}
	return row, RememberID(ctx, tx, a, row, "")
}

// RestoreAnswers makes the answers pending that a run did not need, because it may wait for them after a rewind or a
// reopening. The caller makes the run ready.
func RestoreAnswers(ctx context.Context, tx *sqlite.Tx, run int64) (restored int64, err error) {
	rows, err := sqlite.RowIDs(ctx, tx, "list unneeded answers",
		"SELECT id FROM inbox INDEXED BY inbox_ended WHERE run = ? AND outcome = 'dropped' AND reason_code = ?",
		run, unneededAnswer.Code)
	if err != nil {
		return 0, err
	}

	for _, row := range rows {
		if _, err := inputstate.Requeue(ctx, tx, row, false); err != nil {
			return 0, err
		}
	}
	return int64(len(rows)), nil
}
