package durable

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"postrider/agent"
	"postrider/durable/internal/value"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/record/journal"
	"postrider/internal/trait"
	"postrider/node"
)

const (
	typeConnected = "mqtt.connected"
	typeTick      = "schedule.tick"
	everyRun      = "*"
)

func (a Agent[S]) declare(p *program) error {
	if len(a.handlers) == 0 {
		return fmt.Errorf("the agent %s has no handler", a.name)
	}

	a.handlers = slices.Clone(a.handlers)
	for i := range a.handlers {
		h := &a.handlers[i]
		h.topic.Run = cmp.Or(h.topic.Run, a.name)
		if err := cmp.Or(a.checkHandler(*h, a.handlers[:i]), a.declareHandler(p, *h)); err != nil {
			return err
		}
	}
	return cmp.Or(checkTypes("the agent "+a.name, reflect.TypeFor[S]()), p.addAgent(a.name, hostedAgent[S]{a, p, a.handledResults()}))
}

// checkHandler makes sure that the input alone determines its handler, because the node does not say which rule it matched.
func (a Agent[S]) checkHandler(h Handler[S], earlier []Handler[S]) error {
	lacksKey := h.key == "" && h.trigger != byConnect
	if h.bind == nil || lacksKey {
		return fmt.Errorf("a handler of %s has no type, filter, schedule or tool", a.name)
	}

	for _, other := range earlier {
		if err := a.checkConflict(h, other); err != nil {
			return err
		}
	}
	return checkTypes("the agent "+a.name, h.types...)
}

// checkConflict returns an error if an input would not tell two handlers apart.
func (a Agent[S]) checkConflict(h, other Handler[S]) error {
	if h.trigger != other.trigger {
		return nil
	}

	sameRun := h.topic.Run == other.topic.Run
	isSelectedByRun := h.trigger == byConnect || h.trigger == bySchedule
	if isSelectedByRun && !sameRun {
		return nil
	}

	if h.trigger == byConnect {
		return fmt.Errorf("the agent %s has two connect handlers for the run %s", a.name, h.topic.Run)
	}
	if h.key == other.key {
		return fmt.Errorf("the agent %s has two handlers for %s", a.name, h.key)
	}

	overlaps := h.trigger == byTopic && record.FiltersOverlap(h.key, other.key)
	if overlaps && !sameRun {
		return fmt.Errorf("the filters %s and %s of %s overlap, so they need the same run", other.key, h.key, a.name)
	}
	return nil
}

func (a Agent[S]) declareHandler(p *program, h Handler[S]) error {
	switch h.trigger {
	case byType:
		p.hosted.Inputs[a.name] = append(p.hosted.Inputs[a.name], h.input)
	case byTopic:
		return p.subscribe(a.name, h.topic)
	case bySchedule:
		_, err := h.bind(&agent.Input{}, sampleTick)
		return p.schedule(node.Schedule{Spec: h.key, Agent: a.name, Run: h.topic.Run}, err)
	case byConnect:
		p.hosted.Connects = append(p.hosted.Connects, ingress.Connect{Agent: a.name, Run: h.topic.Run})
	}
	return nil
}

// hostedAgent is an Agent as the node calls it.
type hostedAgent[S any] struct {
	a Agent[S]
	p *program

	results []string
}

// Traits is for trait.Of.
func (h hostedAgent[S]) Traits() trait.Set {
	return trait.Set{Pure: h.a.pure, Unattended: h.a.unattended, Strict: true, Results: h.results}
}

// handledResults returns the tools whose results have a handler. "*" stands for all.
func (a Agent[S]) handledResults() []string {
	tools := []string{}
	for _, handler := range a.handlers {
		if handler.trigger == byType && handler.key == agent.TypeCallResult {
			return []string{"*"}
		}
		if handler.trigger == byResult {
			tools = append(tools, handler.key)
		}
	}
	return tools
}

// Step implements agent.Agent.
func (h hostedAgent[S]) Step(ctx context.Context, r agent.Step) (agent.Effects, error) {
	return guardHandler(ctx, func() (agent.Effects, error) { return h.step(r) })
}

func (h hostedAgent[S]) step(r agent.Step) (out agent.Effects, err error) {
	s := &Step{Name: cmp.Or(r.OriginalName, r.Run), Now: r.Now, Late: r.Late, program: h.p, request: r}
	s.sink = stepSink{s}
	defer func() {
		s.ended.Store(true)
		if p := recover(); s.problem != nil {
			out, err = agent.Effects{}, s.problem
		} else if p != nil {
			out, err = agent.Effects{}, panicked(p)
		}
	}()

	var state S
	switch {
	case journal.Is(r.State):
		return out, broken("the run's state is the journal of a workflow, but %s is now an agent with handlers", h.a.name)
	case r.State != nil:
		if err := value.Decode(r.State, &state); err != nil {
			return out, broken("the stored state does not fit %T: %v", state, err)
		}
	}

	if r.Input == nil {
		return out, h.checkPending(s)
	}
	out, err = h.handle(&state, s)
	out.Cancellable = h.handlerOf(byType, agent.TypeCancel) != nil
	return out, err
}

// checkPending returns an error unless the inputs of a ReplayCheck would be accepted. It calls no handler.
func (h hostedAgent[S]) checkPending(s *Step) error {
	for _, in := range s.request.Pending {
		if _, err := h.bind(s, &in); err != nil {
			return err
		}
	}
	return nil
}

func (h hostedAgent[S]) handle(state *S, s *Step) (out agent.Effects, _ error) {
	f, err := h.bind(s, s.request.Input)
	if f == nil {
		return s.out, err
	}

	asker := askerOf(s.request.Input)
	answer, err := f(state, s)
	switch failure, failed := errors.AsType[*Failure](err); {
	case failed && asker != nil:
		asker.answer(&out, typeFailedAnswer, value.MustEncode(answerOf(failure)))
		return out, nil
	case failed:
		return out, &agent.Error{Code: agent.Terminal, Message: failure.Error(), Detail: "the handler has returned a Failure"}
	case err != nil:
		return out, retryable(err)
	case s.out.Next == agent.Done && len(s.out.Calls) > 0:
		return out, bug("the handler requests a call, so Done belongs in the handler of OnResult")
	}

	encoded, err := value.Encode(answer)
	if err != nil {
		return out, bug("the answer is invalid: %v", err)
	}
	asker.answer(&s.out, typeAnswer, encoded)

	s.out.State, err = value.EncodeState(state, s.request.State)
	if err != nil {
		return out, bug("the state is invalid: %v", err)
	}
	return s.out, nil
}

// retryable keeps the text of a handler's plain error out of the message, which is published.
func retryable(err error) error {
	if reported, ok := errors.AsType[*agent.Error](err); ok {
		return reported
	}
	message := fmt.Sprintf("the handler has returned an error of the type %T", err)
	return &agent.Error{Code: agent.Retryable, Message: message, Detail: privateText(err)}
}

// bind returns the function for an input. Without an error, nil means that the input is ignored.
func (h hostedAgent[S]) bind(s *Step, in *agent.Input) (func(*S, *Step) (any, error), error) {
	m := messageOf(in)
	handler, declined := h.find(s, in, m)
	if handler != nil {
		c := contentOf(in, m)
		s.Topic = c.Topic
		return handler.bind(in, c)
	}

	isConnect := in.Type == typeConnected && in.Source == "connect"
	switch {
	case declined || isConnect: // new code has removed that handler
		return nil, nil
	case in.Type == agent.TypeCallResult:
		var r agent.CallResult
		_ = json.Unmarshal(in.Data, &r) // the node has written it

		// The node reports the failed calls of an unattended agent itself, at a bounded rate.
		if r.Status != agent.CallOK && !s.request.Unattended {
			s.Emit("call.failed", map[string]string{"tool": r.Tool, "status": string(r.Status)})
		}
		return nil, nil
	case m != nil:
		return nil, refusal("%s has no handler for the topic %s", h.a.name, m.Topic)
	}
	return nil, refusal("%s has no handler for the type %s", h.a.name, in.Type)
}

// find returns the handler for an input's topic, schedule, tool or run, or else the one for its type. declined says that
// the matching filters do not want a retained message.
func (h hostedAgent[S]) find(s *Step, in *agent.Input, m *message) (found *Handler[S], declined bool) {
	var data struct{ Schedule, Tool string }
	switch {
	case m != nil:
		found, declined = h.subscriber(m)
	case in.Type == typeConnected:
		found = cmp.Or(h.connector(s.request.Run), h.connector(s.Name), h.connector(everyRun))
	case in.Type == typeTick && json.Unmarshal(in.Data, &data) == nil:
		found = cmp.Or(h.first(func(handler *Handler[S]) bool {
			return handler.trigger == bySchedule && handler.key == data.Schedule && handler.topic.Run == s.Name
		}), h.handlerOf(bySchedule, data.Schedule))
	case in.Type == agent.TypeCallResult && json.Unmarshal(in.Data, &data) == nil:
		found = h.handlerOf(byResult, data.Tool)
	}
	return cmp.Or(found, h.handlerOf(byType, in.Type)), declined
}

func (h hostedAgent[S]) subscriber(m *message) (found *Handler[S], declined bool) {
	found = h.first(func(handler *Handler[S]) bool {
		if handler.trigger != byTopic || !record.FilterMatches(handler.key, m.Topic) {
			return false
		}
		declined = true
		if !m.Retained {
			return true
		}

		isMeantForFilter := m.Filters == nil || slices.Contains(m.Filters, handler.key)
		return handler.topic.Retained && isMeantForFilter
	})
	return found, declined
}

func (h hostedAgent[S]) connector(run string) *Handler[S] {
	return h.first(func(handler *Handler[S]) bool { return handler.trigger == byConnect && handler.topic.Run == run })
}

func (h hostedAgent[S]) handlerOf(t trigger, key string) *Handler[S] {
	return h.first(func(handler *Handler[S]) bool { return handler.trigger == t && handler.key == key })
}

func (h hostedAgent[S]) first(match func(*Handler[S]) bool) *Handler[S] {
	for i := range h.a.handlers {
		if match(&h.a.handlers[i]) {
			return &h.a.handlers[i]
		}
	}
	return nil
}
