package durable

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"postrider/agent"
	"postrider/internal/delta"
	"postrider/internal/errcode"
	"postrider/internal/record"
	"postrider/internal/record/journal"
	"postrider/internal/secret"
)

// A run that is unattended or cancelled must not wait for new code. If its code cannot continue, the run aborts: it gives
// up the code, and performs the undo list that its last step has stored.

// attemptLimit is the number of failed attempts of a step, such as crashes, after which the code is given up.
const attemptLimit = 3

// abortion is what an abort keeps of the step that has failed.
type abortion struct {
	problem *agent.Error
	leftover
	sent    agent.Effects
	handled bool // the code has registered an undo for the step's input

	addedBytes int // the size of the undos that the step has registered
}

func (x *execution) mayAbort() bool {
	return x.request.Unattended || x.cancellationText() != "" || x.state.abortIndex() >= 0
}

// cancellationText returns the error of a run that has been cancelled, or "". It reads no variable that the code changes.
func (x *execution) cancellationText() string {
	for _, e := range x.state.entries {
		if e.Kind == journal.Cancel {
			return cancellation(e.Reason).Error()
		} else if e.Kind == journal.Abort && e.Cause == ErrCancelled.Error() {
			return e.Error
		}
	}

	if x.request.Cancelled {
		return cancellation(new(reasonOf(x.request.Input))).Error()
	}
	return ""
}

// stepOrAbort takes a step of a run that may abort. It returns the execution that has the step's effects.
func (h *hostedWorkflow) stepOrAbort(ctx context.Context, x *execution) (*execution, context.Context, error) {
	s := x.request
	aborted := x.state.abortIndex() >= 0
	refused := s.Attempt > 1 && s.LastErrorCode == errcode.RefusedReply
	a := abortion{leftover: x.state.leftover}

	var err error
	if s.Attempt > attemptLimit && !aborted {
		err = bug("a step has failed %d times", s.Attempt-1)
		x.close()
	} else {
		err = x.guard(ctx, x.replay)
	}
	if err != nil {
		if aborted {
			return nil, nil, err
		}
		return h.abort(ctx, x, a, err, refused)
	}

	a.leftover = x.leftover()
	items, current := slices.Clone(x.undo.items), x.undo.current
	isTurn := s.Input == nil && x.ofKind("turn") != nil
	err = x.guard(ctx, func() { x.step(refused && isTurn) })
	if x.idle {
		a.keep(x, items, current, refused)
	}

	// An attended run without an undo list has any cleanup in its code, which a person can still fix.
	mustAbort := !isTurn && (s.Unattended || len(a.Undo) > 0)
	var until context.Context
	if err == nil {
		if refused && mustAbort {
			err = bug("the node has refused the effects of a step")
			x.close()
		} else {
			until, err = h.advanceJobs(x, mustAbort)
		}
	}

	if err != nil && mustAbort {
		return h.abort(ctx, x, a, err, refused)
	}
	return x, until, err
}

// keep takes the undos and unknown outcomes of a failed step, and the effects that leave nothing to wait for. items
// and current are those of x.undo before that step.
func (a *abortion) keep(x *execution, items []*undoItem, current *undoItem, refused bool) {
	keepsEffects := !refused && x.stop.phase != phaseCompensating && x.excessOfEffects() == nil
	items = slices.DeleteFunc(append(items, x.undo.registered...), func(u *undoItem) bool { return u.sent && keepsEffects })
	a.Undo = storedUndos(items, current)
	a.handled = len(x.undo.registered) > 0
	a.addedBytes = sizeOfUndos(x.undo.registered)
	a.NotUndone = a.NotUndone || x.undo.sawUncertain
	if !keepsEffects {
		return
	}

	a.sent = agent.Effects{Events: x.out.Events, Messages: x.out.Messages}
	a.sent.Commands = slices.DeleteFunc(slices.Clone(x.out.Commands), func(c agent.Command) bool {
		return c.ID != "" || c.ReplyTo != ""
	})
}

// abort replaces the step of failed, unless its error is no bug. With singly, each undo gets a step of its own.
func (h *hostedWorkflow) abort(
	ctx context.Context, failed *execution, a abortion, cause error, singly bool,
) (*execution, context.Context, error) {
	a.problem, _ = errors.AsType[*agent.Error](cause)
	if a.problem == nil || a.problem.Code != agent.Pause {
		return nil, nil, cause
	}

	x, err := h.load(failed.request)
	if err != nil {
		return nil, nil, err
	}

	x.silent = failed.silent
	if !x.silent {
		h.log.Warn("workflow cannot continue; its undo list is performed", "tenant", x.request.Tenant, "run", x.request.Run,
			"agent", x.request.Agent, "err", a.problem.Message, "stack", secret.Private{Summary: "omitted", Text: a.problem.Detail})
	}
	if failed.idle {
		x.state.Progress = failed.state.Progress
	}
	if err := x.guard(ctx, func() { x.abort(a, singly) }); err != nil {
		return nil, nil, err
	}

	until, err := h.advanceJobs(x, false)
	return x, until, err
}

func (x *execution) abort(a abortion, singly bool) {
	reason, _, _ := strings.Cut(a.problem.Message, "; ") // the advice is for a paused run
	e := &entry{Kind: journal.Abort, Cause: "bug", Error: reason, Singly: singly, leftover: a.leftover}
	firstLine, _, _ := strings.Cut(a.problem.Detail, "\n")
	e.Exception = record.Shorten(firstLine, maxErrorText)
	if text := x.cancellationText(); text != "" {
		e.Cause = ErrCancelled.Error()
		e.Error = text
	}

	in, start := x.request.Input, x.storedStart()
	starts := start == nil && in != nil && in.Type == journal.Start
	if starts {
		e.Asker = askerOf(in)
	} else if start != nil {
		e.Asker = start.Asker
	}

	if len(x.request.State)+a.addedBytes > delta.MaxSize/2 {
		x.state.replaceEntries(nil) // the earlier steps still have them
	}
	x.out = a.sent
	x.live = true
	x.state.Next = nil
	x.emit(journal.TypeAborted, map[string]string{"reason": reason})
	if len(x.state.Unread) > 0 { // a replay begins at the abort, and so forgets them
		x.emit("workflow.unread", x.state.Unread)
	}
	x.skipInAbort(e)
	x.append(e, "/abort")

	hasFurtherInput := in != nil && !starts
	if hasFurtherInput && x.stop.outcome == nil {
		if following := x.readInput(false); following != nil {
			x.append(x.withoutData(following, a.handled), "")
		}
	}
}

// skipInAbort applies an operator's skip to the list of an abort, which would otherwise begin with the skipped item.
func (x *execution) skipInAbort(e *entry) {
	in, last := x.request.Input, len(e.Undo)-1
	isSkip := in != nil && in.Type == journal.TypeSkipUndo
	if !isSkip || last < 0 {
		return
	}

	name := e.Undo[last].Name
	if !slices.Contains(x.state.Waiting, "resume "+name) {
		return
	}

	e.Undo = e.Undo[:last]
	e.NotUndone = true
	if !slices.ContainsFunc(x.out.Events, func(kept agent.Event) bool { return kept.Type == journal.TypeUndoSkipped }) {
		x.emit(journal.TypeUndoSkipped, map[string]string{"operation": name})
	}
}

// storedStart returns the latest start or abort that has been committed, or nil.
func (x *execution) storedStart() (start *entry) {
	for _, e := range append(slices.Clip(x.state.entries), cmp.Or(x.state.Next, &entry{})) {
		if e.Kind == journal.Start || e.Kind == journal.Abort {
			start = e
		}
	}
	return start
}

// withoutData prepares an entry that no code will see, and so cannot answer with an undo.
func (x *execution) withoutData(e *entry, handled bool) *entry {
	acted := e.Status == journal.OK || e.Status == string(agent.CallUncertain)
	lacksUndo := acted && !handled
	if op := x.byID(e.Op); lacksUndo && op != nil && !op.Compensation {
		e.NotUndone = true
		x.emit(journal.TypeNotUndone, map[string]string{"operation": op.String()})
	}

	if e.Data != nil {
		e.Data = []byte("null")
	}
	return e
}
