package durable

import (
	"cmp"
	"encoding/json"
	"errors"

	"postrider/agent"
	"postrider/durable/internal/value"
	"postrider/internal/record"
	"postrider/internal/record/journal"
	"postrider/internal/secret"
)

// This file starts a workflow's function, and ends the run when that has returned.

// restartError is the error with which a workflow's function starts again.
type restartError struct{ data json.RawMessage }

func (*restartError) Error() string { return "the workflow restarts" }

func (x *execution) begin(e *entry) {
	f, err := x.host.bind(e.content, x.isNewInput())
	if err != nil {
		x.reject(err)
		return
	}

	w := &Workflow{x: x, name: cmp.Or(x.state.OriginalName, x.request.Run)}
	w.sink = workflowSink{w: w}
	x.start = e
	x.spawn(func(*branch) { x.end(f(w)) })
}

func (x *execution) end(result any, err error) {
	if x.closed.Load() || x.failed() != nil { // an abort would publish the events of this end
		return
	}

	restart, restarts := errors.AsType[*restartError](err)
	switch {
	case x.stop.cleanupErr != nil:
		err = x.stop.finalError(err)
	case restarts && x.stop.hasBegun():
		err = x.stop.err
	case x.stop.interruption != nil && !errors.Is(err, ErrUncertain):
		err = x.stop.interruption // the code may have ignored the error, but has not done its work
	case restarts:
		x.startAgain(restart.data)
		return
	case err == nil:
		x.succeed(result)
		return
	}

	x.record("fail")
	x.reportPlainError(x.running.Load(), err)
	x.compensate(err, "", nil)
}

func (x *execution) startAgain(data json.RawMessage) {
	x.record("restart")
	x.stopWaits(phaseReturning, newError(ErrCancelled, "the workflow restarts"))

	x.drain()
	if err := x.stop.finalError(x.stop.cancellation); err != nil {
		x.compensate(err, "", nil)
	} else {
		x.reportUnread(true)
		x.stop.restart = data
	}
}

func (x *execution) succeed(result any) {
	encoded, err := value.Encode(result)
	if x.refuses(err) {
		x.halt(bug("the result of %s is invalid: %v", x.host.name, err))
	}

	x.record("return")
	x.stopWaits(phaseReturning, newError(ErrCancelled, "the workflow has ended"))
	x.drain()
	if x.stop.cleanupErr != nil { // of a branch that the end has cancelled
		x.record("fail")
		x.compensate(x.stop.cleanupErr, "", nil)
		return
	}

	x.answer(typeAnswer, encoded)
	x.conclude(agent.Event{Type: "workflow.done", Data: encoded})
	x.stop.result = agent.Done
	x.stop.outcome = value.MustEncode(map[string]any{"result": encoded})
}

// fail ends the run after its undo list. cause is empty except after an abort.
func (x *execution) fail(err error, cause string) {
	answer, isDeclared := publicForm(err)
	kind := kindOf(err)
	if cause == "" && kind != nil {
		cause = kind.Error()
	}

	event := map[string]any{"cause": cmp.Or(cause, "failure"), "error": answer.Error}
	if answer.Failure.Code != nil {
		event["code"] = answer.Failure.Code
	}

	// A Failure would tell the parent that it may start another child.
	mayHideUncertainty := x.undo.sawUncertain && !isDeclared
	actionMayRemain := x.undo.incomplete || errors.Is(kind, ErrUncertain) || mayHideUncertainty
	switch {
	case actionMayRemain:
		answer.Failure = failure{Class: []string{classUncertain}}
	case errors.Is(kind, ErrTimeout):
		answer.Failure.Code = []byte(`"timeout"`)
	}

	x.answer(typeFailedAnswer, value.MustEncode(answer))
	x.stop.result = agent.Fail
	x.stop.outcome = value.MustEncode(event)
	x.conclude(agent.Event{Type: journal.TypeFailed, Data: x.stop.outcome})
}

func (x *execution) answer(typ string, data json.RawMessage) {
	if x.live {
		x.start.Asker.answer(&x.out, typ, data)
	}
}

func (x *execution) conclude(last agent.Event) {
	x.reportUnread(false)
	if x.live {
		x.out.Events = append(x.out.Events, last)
	}
}

// reportPlainError follows when a branch has returned err. The text of a plain error is neither published nor logged, so
// the journal keeps it.
func (x *execution) reportPlainError(b *branch, err error) {
	if _, isWhole := publicForm(err); isWhole || !x.live {
		return
	}

	x.entry.Exception = record.Shorten(privateText(err), maxErrorText)
	if !x.silent {
		x.host.log.Warn("workflow has returned a plain error",
			"tenant", x.request.Tenant, "run", x.request.Run, "agent", x.host.name, "operation", b.latest,
			"line", lineOf(b.site[:]), "err", secret.Private{Summary: typeOf(err), Text: privateText(err)})
	}
}
