package executor

import (
	"context"
	"log/slog"

	"postrider/executor/internal/history"
	"postrider/executor/internal/runstate"
	"postrider/executor/internal/waits"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/secret"
	"postrider/internal/sqlite"
)

// commitWaits stores what a workflow waits for after a step. It returns the event for the start or end of a pending failure.
func (e *Executor) commitWaits(ctx context.Context, tx *sqlite.Tx, a *attempt) ([]record.Record, error) {
	c, plan := a.claim, a.plan
	switch {
	case !a.traits.workflow:
		return nil, nil
	case plan.endsRun():
		return nil, waits.Delete(ctx, tx, c.run)
	case plan.state == nil:
		return nil, nil
	}

	change, err := waits.AfterStep(ctx, tx, c.run, c.state, plan.state)
	if err != nil {
		return nil, err
	}
	if change.Type == "" {
		return nil, nil
	}

	e.announceChange(ctx, tx, c, change)
	return []record.Record{{
		Kind:        record.Event,
		Type:        change.Type,
		Data:        history.ReasonData(change.Reason),
		Occurred:    plan.occurred,
		Correlation: c.cause.correlation,
		Causation:   c.cause.causation,
		Trace:       c.cause.trace,
	}}, nil
}

// storeRefusal follows when c's input has become a dead letter. If that is an answer, its workflow keeps waiting.
func (e *Executor) storeRefusal(ctx context.Context, tx *sqlite.Tx, c *claim, reason string) error {
	attributes, _ := ingress.ParseAttributes(c.input.attributes) // invalid attributes have no reply_to
	if !ingress.IsQuestion(attributes.ReplyTo) {
		return nil
	}

	change, err := waits.AfterRefusal(ctx, tx, c.run, c.state, attributes.ReplyTo, reason)
	if err != nil {
		return err
	}
	if change.Type == "" {
		return nil
	}

	e.announceChange(ctx, tx, c, change)
	tx.AfterCommit(e.o.Notify)
	return runstate.Report(ctx, tx, c.run, change, c.eventCause())
}

// announceChange logs a pending failure once it is committed. One that is about to reach the code is no warning.
func (e *Executor) announceChange(ctx context.Context, tx *sqlite.Tx, c *claim, change waits.Change) {
	if change.Type != record.TypeFailurePending {
		return
	}

	log, level := e.stepLog(c), slog.LevelWarn
	if change.Brief {
		level = slog.LevelInfo
	}
	tx.AfterCommit(func() {
		log.Log(ctx, level, "a failure is pending, but the workflow still waits",
			"err", secret.Private{Summary: change.Reason, Text: change.Text})
	})
}
