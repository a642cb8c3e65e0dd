package llm

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"postrider/agent"
)

// Limits of the inputs that a run holds while it waits for calls.
const (
	maxHeld      = 1000
	maxHeldBytes = 2 << 20
)

// commitMargin is the part of a step's time that requests may not use. A step that returns late is a failed attempt.
const commitMargin = 10 * time.Second

// step is a step in progress.
type step struct {
	*Agent
	*state
	run        string
	unattended bool
	effects    agent.Effects
}

// hasWork reports whether the model can take a turn.
func (s *step) hasWork() bool {
	return !s.Cancelling && !s.awaitsResults() && (s.Current != nil || len(s.Held) > 0)
}

// hold queues a user's input.
func (s *step) hold(in *agent.Input) {
	text := userText(in.Data)
	if textSize(text) > s.file.maxHistory {
		// An answer to a part of the input would pass for an answer to all of it.
		s.emitError(in.ID, fmt.Sprintf("the input has %d bytes, but max_history allows %d", textSize(text), s.file.maxHistory))
		return
	}
	if len(s.Held) >= maxHeld || len(encode(s.Held)) > maxHeldBytes {
		s.emitError(in.ID, fmt.Sprintf("the input was not answered, because %d earlier inputs already wait for an unfinished call", len(s.Held)))
		return
	}
	s.Held = append(s.Held, heldInput{in.ID, text})
}

// userText returns an input's text field, or else its JSON.
func userText(data []byte) string {
	var fields map[string]json.RawMessage
	var text string
	if json.Unmarshal(data, &fields) != nil || json.Unmarshal(fields["text"], &text) != nil || strings.TrimSpace(text) == "" {
		text = cmp.Or(string(data), "null")
	}
	return clean(text)
}

// advance lets the model take one turn, unless a budget is exhausted.
func (s *step) advance(ctx context.Context, id string) error {
	if s.Current == nil {
		next := s.Held[0]
		s.Held, s.Current, s.History = s.Held[1:], &progress{Input: next.ID}, append(s.History, exchange{User: next.Text})
	}
	if s.unattended && s.Current.Turns >= s.file.maxTurns {
		s.fail(fmt.Sprintf("no answer after %d turns (max_turns)", s.Current.Turns), nil)
		return nil
	}
	if s.effects.Pause = s.renewBudgets(); s.effects.Pause != "" {
		return nil
	}
	requestCtx := ctx
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		requestCtx, cancel = context.WithDeadline(ctx, deadline.Add(-min(commitMargin, time.Until(deadline)/10)))
		defer cancel()
	}
	tools, err := s.catalog.current(requestCtx)
	if _, isOutage := errors.AsType[*agent.OutageError](err); isOutage || ctx.Err() != nil {
		return cmp.Or(context.Cause(ctx), err)
	} else if err != nil {
		return s.awaitFix(err.Error())
	}
	return s.takeTurn(ctx, requestCtx, id, tools)
}

// takeTurn asks the model. requestCtx ends before ctx does.
func (s *step) takeTurn(ctx, requestCtx context.Context, id string, tools toolset) error {
	whole := s.History.bounded(s.file.maxHistory)
	t := &attempt{Agent: s.Agent, history: whole, note: s.Current.Invalid.note()}
	if saved, ok := s.attempts.LoadAndDelete(id); ok {
		t = saved.(savedAttempt).attempt
	}
	t.tools = tools

	r, f := t.run(requestCtx)
	s.Usage.add(t.usage)
	if (t.requests > 0 || t.last != nil) && (ctx.Err() != nil || f.is(unavailable)) {
		t.save(id)
	}

	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case f == nil:
		if t.refusal != nil && t.history.size() < whole.size() {
			s.warn("simplify", "removed a part of a conversation that the model server refused", "run", s.run, "err", t.refusal)
		}
		s.History = t.history
		s.takeReply(r, t.tools)
	case f.cause == unavailable:
		return &agent.OutageError{Err: fmt.Errorf("model server %s: %w", s.file.endpoint.Host, f), RetryAfter: f.retryAfter}
	case f.cause == misconfigured:
		return s.awaitFix("model server " + s.file.endpoint.Host + ": " + f.withHint())
	default:
		s.abandon(f)
	}
	return nil
}

// awaitFix pauses the run because a setting, a key or the server must change. An unattended agent keeps trying instead.
func (s *step) awaitFix(reason string) error {
	if s.unattended {
		return &agent.Error{Code: agent.Broken, Message: oneLine(reason, 800)}
	}
	s.effects.Pause = oneLine(reason, 800)
	return nil
}

// renewBudgets returns the reason to pause if a budget is exhausted, and grants the allowance that applies after the resume.
func (s *step) renewBudgets() string {
	var reasons []string
	if s.Current.Turns >= s.file.maxTurns {
		reasons = append(reasons, fmt.Sprintf("turn budget exhausted: %d turns for one input without an answer (max_turns)", s.Current.Turns))
		if s.Current.Invalid != nil {
			reasons = append(reasons, "the server rejected the model's last reply: "+oneLine(s.Current.Invalid.Reason, 300))
		}
		s.Current.Turns = 0
	}
	if used, limit := s.Usage.tokens()-s.BudgetFrom, s.file.maxRunTokens; limit > 0 && used >= limit {
		reasons = append(reasons, fmt.Sprintf("token budget exhausted: %d of %d tokens used (max_run_tokens)", used, limit))
		s.BudgetFrom = s.Usage.tokens()
	}
	if len(reasons) == 0 {
		return ""
	}
	return strings.Join(reasons, "; ") + "; resume the run to grant the same amount again"
}

// takeReply records a turn. A reply without calls ends the input.
func (s *step) takeReply(r *reply, tools toolset) {
	s.Usage.Turns++
	s.Current.Turns++
	earlier := cmp.Or(s.Current.Invalid, &invalidReplies{})
	if s.Current.Invalid = nil; invalidEnd.MatchString(r.finish) {
		s.Current.Invalid = &invalidReplies{earlier.Count + 1, cmp.Or(r.problem, oneLine(r.finish, 100))}
		s.warn("invalid", "the model server rejected a reply of the model; asking again", "run", s.run)
		return
	}

	defect, answer := r.defect(tools), r.answer()
	data := encode(object{"text": answer})
	switch {
	case defect != "":
		s.fail(defect, r.extra)
	case len(r.calls) > 0:
		s.addCalls(r, tools)
	case len(data) > s.maxRecord:
		s.fail(fmt.Sprintf("the answer has %d bytes, but --max-record allows %d. It begins: %s", len(data), s.maxRecord,
			oneLine(answer, 1000)), r.extra)
	default:
		s.effects.Events = append(s.effects.Events, agent.Event{Type: TypeAnswer, Data: data, Subject: s.Current.Input})
		if len(encode(r.extra)) > s.file.maxHistory/4 { // long reasoning would push the conversation out of the history
			r.extra = r.extra.reasoning(s.file.maxHistory / 8)
		}
		s.finish(turn{Text: truncate(answer, s.file.maxHistory/2), Extra: r.extra})
	}
}

// abandon ends an input for which no request succeeds. An input that the model has not acted on leaves no trace.
func (s *step) abandon(f *failure) {
	reason := "the model server fails on this input: " + f.withHint()
	if f.isFault() && len(s.History) > 1 {
		reason += "; if the next inputs fail too, lower max_history or rewind the run"
	}
	if len(s.History.last().Turns) == 0 {
		s.emitError(s.Current.Input, reason)
		s.Current, s.History = nil, s.History[:len(s.History)-1]
		return
	}

	s.fail(reason, nil)
}

// noAnswer stands for the model's answer in the history of an input that ended in an error.
const noAnswer = "[No answer was given.]"

// fail ends the current input without an answer. Servers require an assistant message before the next user message. fields
// holds the unknown fields of the reply, if there was one.
func (s *step) fail(reason string, fields extra) {
	s.emitError(s.Current.Input, reason)
	s.finish(turn{Text: noAnswer, Extra: fields.reasoning(minResult)})
}

func (s *step) finish(last turn) {
	s.Current, s.History.last().Turns = nil, append(s.History.last().Turns, last)
}

func (s *step) emitError(input, reason string) {
	s.warn("error", "an input ended without an answer; see the run's error event", "run", s.run)
	data := encode(object{"text": truncate(reason, s.maxRecord-len(`{"text":""}`))})
	s.effects.Events = append(s.effects.Events, agent.Event{Type: TypeError, Data: data, Subject: input})
}
