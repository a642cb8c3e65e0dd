package device

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"time"

	"postrider/agent"
	"postrider/internal/secret"
)

// simProtocol is the first line of ServeSim. The SDKs refuse another version.
const simProtocol = `{"device_rules":1}`

// ServeSim runs the rules for the Sim of an SDK, until in ends. It keeps no run, so one process serves any number of Sims.
// Each message is a line of JSON:
//
//	Sim                                                     binary
//	                                                   ←    {"device_rules":1}
//	{"declare": KEY, "agent": NAME, "devices": {…}}    →
//	                                                   ←    {} or {"error": {…}}
//	a step request, with "declaration": KEY            →
//	                                                   ←    {"call": INPUT}, if the step needs a function of the app
//	the app's reply to a step with that input          →
//	                                                   ←    the reply to the step; its "log" lists what a node would log
//
// An input may have "origin", which is an agent.Origin.
func ServeSim(ctx context.Context, in io.Reader, out io.Writer) error {
	s := &simServer{in: bufio.NewReader(in), out: out, agents: map[string]*Agent{}}
	if err := s.write(json.RawMessage(simProtocol)); err != nil {
		return err
	}

	for {
		line, err := s.in.ReadBytes('\n')
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}

		reply, err := s.answer(ctx, line)
		if err != nil {
			reply = object{"error": describeError(err)}
		}
		if err := s.write(reply); err != nil {
			return err
		}
	}
}

type object = map[string]any

type simServer struct {
	in     *bufio.Reader
	out    io.Writer
	agents map[string]*Agent // by the key of their declaration

	// These belong to the current step.
	appMessage object // the message with which the function payload has replied
	logged     []string
}

type simRequest struct {
	Declare, Declaration string
	Devices              json.RawMessage

	Tenant, Run, Branch, Agent string
	OriginalName               string `json:"original_name"`
	Step                       int64
	Now                        time.Time
	LateMS                     int64 `json:"late_ms"`
	State                      json.RawMessage
	Input                      *agent.Input
	Cancelled                  bool
}

func (s *simServer) write(message any) error {
	_, err := s.out.Write(append(jsonOf(message), '\n'))
	return err
}

func (s *simServer) answer(ctx context.Context, line []byte) (object, error) {
	var r simRequest
	if err := json.Unmarshal(line, &r); err != nil {
		return nil, err
	}

	if r.Declare != "" {
		g, err := ParseGroup(r.Agent, r.Devices, s.call, slog.New(simLog{s}))
		if err != nil {
			return nil, err
		}
		s.agents[r.Declare] = NewAgent(g)
		return object{}, nil
	}

	a := s.agents[r.Declaration]
	if a == nil {
		return nil, fmt.Errorf("unknown declaration %q", r.Declaration)
	}

	s.appMessage = nil
	s.logged = nil
	effects, err := a.Step(ctx, agent.Step{
		Tenant: r.Tenant, Run: r.Run, OriginalName: r.OriginalName, Branch: r.Branch, Agent: r.Agent, Number: r.Step,
		Now: r.Now, Late: time.Duration(r.LateMS) * time.Millisecond, State: r.State, Input: r.Input, Cancelled: r.Cancelled,
	})
	if err != nil {
		return nil, err
	}
	return s.describeEffects(a.group, effects), nil
}

// call ignores the deadline, because a test may stop at a breakpoint in the function.
func (s *simServer) call(_ context.Context, _ string, in agent.Input) (agent.Effects, error) {
	if err := s.write(object{"call": object{"type": in.Type, "data": in.Data}}); err != nil {
		return agent.Effects{}, err
	}
	line, err := s.in.ReadBytes('\n')
	if err != nil {
		return agent.Effects{}, err
	}

	reply, err := agent.DecodeReply(line)
	if err != nil {
		return agent.Effects{}, err
	}
	if reply.Error != nil {
		return agent.Effects{}, reply.Error
	}

	// The members stay raw, so that a payload keeps the order of its keys.
	var forms struct{ Messages []map[string]json.RawMessage }
	if decodeJSON(line, &forms) == nil && len(forms.Messages) > 0 {
		s.appMessage = object{}
		for name, value := range forms.Messages[0] {
			s.appMessage[name] = value
		}
	}
	return reply.Effects, nil
}

// describeEffects returns a reply of the agent protocol.
func (s *simServer) describeEffects(g *Group, e agent.Effects) object {
	if e.State == nil {
		return object{}
	}

	var events, commands, messages, calls []object
	for _, event := range e.Events {
		events = append(events, object{"type": event.Type, "data": event.Data})
	}
	for _, c := range e.Commands {
		commands = append(commands, describeCommand(c))
	}
	for _, m := range e.Messages {
		messages = append(messages, s.describeMessage(g, m, e.State))
	}
	for _, c := range e.Calls {
		calls = append(calls, object{"id": c.ID, "tool": c.Tool, "args": c.Args, "expires_in": durationText(c.ExpiresIn)})
	}

	reply := object{"state": e.State, "cancellable": true}
	setList(reply, "events", events)
	setList(reply, "commands", commands)
	setList(reply, "messages", messages)
	setList(reply, "calls", calls)
	setList(reply, "cancel", e.Cancel)
	setList(reply, "cancel_calls", e.CancelCalls)
	setList(reply, "log", s.logged)
	return reply
}

func setList[T any](o object, name string, list []T) {
	if len(list) > 0 {
		o[name] = list
	}
}

func describeCommand(c agent.Command) object {
	o := object{"type": c.Type, "data": c.Data}
	for name, text := range map[string]string{"agent": c.Agent, "run": c.Run, "id": c.ID, "reply_to": c.ReplyTo} {
		if text != "" {
			o[name] = text
		}
	}

	if c.In > 0 {
		o["in"] = durationText(c.In)
	}
	if !c.At.IsZero() {
		o["at"] = c.At.UTC().Format(timestampLayout)
	}
	return o
}

// describeMessage tells text from JSON, because a Sim shows a payload with the type that the app has given it.
func (s *simServer) describeMessage(g *Group, m agent.Message, state json.RawMessage) object {
	var after struct{ Wanted any }
	_ = json.Unmarshal(state, &after) // the rules have just encoded it
	_, isText := after.Wanted.(string)

	o := s.appMessage
	switch {
	case o != nil:
	case isText && g.Field == "":
		o = object{"text": string(m.Payload)}
	default:
		o = object{"data": json.RawMessage(m.Payload)}
	}

	o["topic"] = m.Topic
	o["expires_in"] = durationText(m.ExpiresIn)
	return o
}

func durationText(d time.Duration) string { return fmt.Sprintf("%dms", d.Milliseconds()) }

func describeError(err error) object {
	reported, _ := errors.AsType[*agent.Error](err)
	reported = cmp.Or(reported, &agent.Error{Code: agent.Broken, Message: err.Error()})
	return object{"code": reported.Code, "message": reported.Message, "detail": reported.Detail}
}

// simLog collects the errors of the app's functions with their private text, which the test's author may see.
type simLog struct{ server *simServer }

func (simLog) Enabled(context.Context, slog.Level) bool { return true }
func (l simLog) WithAttrs([]slog.Attr) slog.Handler     { return l }
func (l simLog) WithGroup(string) slog.Handler          { return l }

func (l simLog) Handle(_ context.Context, r slog.Record) error {
	texts := []string{r.Message}
	for attr := range r.Attrs {
		if private, ok := attr.Value.Any().(secret.Private); ok {
			texts = append(texts, private.Text)
		}
	}
	l.server.logged = append(l.server.logged, strings.Join(texts, ": "))
	return nil
}
