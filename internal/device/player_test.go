package device_test

import (
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"postrider/agent"
	"postrider/durable"
	"postrider/internal/builtin"
	"postrider/internal/device"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
)

var epoch = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

// player gives an app's agents their inputs in the order of the SDKs' Sims, in which the shared histories were recorded.
// The real node would need minutes for them, and cannot set its clock in a test.
type player struct {
	t   *testing.T
	app builtin.App
	disk
	wrap func(name string, a agent.Agent) agent.Agent // optional

	now      time.Time
	branch   int
	stopped  bool
	queued   []*input          // at the broker
	retained map[string]string // by topic

	messages []agent.Message
	events   []agent.Event
	commands []agent.Command
	dead     []error
}

// disk is what a backup has.
type disk struct {
	runs   map[string]run
	inbox  []*input // in the order of arrival
	timers []*input
	calls  []*input // their requests are in call
}

func (d disk) clone() disk {
	return disk{maps.Clone(d.runs), slices.Clone(d.inbox), slices.Clone(d.timers), slices.Clone(d.calls)}
}

type run struct {
	agent string
	state json.RawMessage
	steps int64
	ended bool
}

type input struct {
	agent.Input
	agent, run string
	wallClock  bool // a timer with At
	call       agent.Call
}

func newPlayer(t *testing.T) *player {
	return &player{t: t, runs: map[string]run{}, now: epoch, stopped: true, retained: map[string]string{}}
}

func (p *player) install(app durable.App) {
	p.t.Helper()
	var err error
	if p.app, err = app.Build(nil); err != nil {
		p.t.Fatal(err)
	}

	for name, a := range p.app.Agents {
		if p.wrap != nil {
			p.app.Agents[name] = p.wrap(name, a)
		}
	}
}

func (p *player) send(to, run, typ string, data any) {
	in := agent.Input{Type: typ, Data: jsonOf(data), At: p.now, Source: "cli", Origin: agent.Origin{Admin: true}}
	p.inbox = append(p.inbox, &input{Input: in, agent: to, run: run})
	p.settle()
}

func (p *player) cancel(name string) { p.control(name, device.Control{}) }

func (p *player) control(name string, c device.Control) {
	in := agent.Input{Type: agent.TypeCancel, Data: c.Encode(), At: p.now, Source: "cancel"}
	p.inbox = slices.Insert(p.inbox, 0, &input{Input: in, agent: p.runs[name].agent, run: name})
	p.settle()
}

func (p *player) publish(topic, payload string, qos int, retain bool) {
	if retain {
		p.retained[topic] = payload
	}
	switch in := p.route(topic, payload, false); {
	case !p.stopped:
		p.inbox = append(p.inbox, in...)
		p.settle()
	case qos > 0:
		p.queued = append(p.queued, in...)
	}
}

func (p *player) route(topic, payload string, retained bool) (list []*input) {
	data := map[string]any{"topic": topic, "retained": retained}
	if json.Valid([]byte(payload)) {
		data["json"] = json.RawMessage(payload)
	} else {
		data["text"] = payload
	}

	for _, rule := range p.app.Rules {
		if rule.Filter == topic && (!retained || p.app.Retained[rule] == ingress.RetainedAlways) {
			in := agent.Input{Type: ingress.TypeRaw, Data: jsonOf(data), At: p.now, Source: "mqtt:" + topic}
			list = append(list, &input{Input: in, agent: rule.Agent, run: rule.Run})
		}
	}
	return list
}

// connect also starts a stopped node. The broker's messages come before the overdue timers.
func (p *player) connect() {
	for topic, payload := range p.retained {
		p.queued = append(p.queued, p.route(topic, payload, true)...)
	}
	for _, in := range p.queued {
		in.At = p.now
	}

	first := slices.IndexFunc(p.inbox, func(in *input) bool { return in.Source == "timer" })
	if first < 0 {
		first = len(p.inbox)
	}
	p.inbox, p.queued, p.stopped = slices.Insert(p.inbox, first, p.queued...), nil, false

	for _, c := range p.app.Connects {
		in := agent.Input{Type: "mqtt.connected", Data: json.RawMessage("{}"), At: p.now, Source: "connect"}
		p.inbox = append(p.inbox, &input{Input: in, agent: c.Agent, run: c.Run})
	}
	p.settle()
}

func (p *player) advance(to time.Time) {
	for len(p.timers) > 0 {
		next := slices.MinFunc(p.timers, func(a, b *input) int { return a.At.Compare(b.At) })
		if next.At.After(to) {
			break
		}

		p.timers = slices.DeleteFunc(p.timers, func(in *input) bool { return in == next })
		if next.At.After(p.now) {
			p.now = next.At
		}
		p.inbox = append(p.inbox, next)
		p.settle()
	}
	p.now = to
}

// setClock moves the wall clock, which only the timers with a time follow.
func (p *player) setClock(shift time.Duration) {
	p.now = p.now.Add(shift)
	for _, in := range p.timers {
		if !in.wallClock {
			in.At = in.At.Add(shift)
		}
	}
}

func (p *player) settle() {
	for !p.stopped && len(p.inbox)+len(p.calls) > 0 {
		if len(p.inbox) == 0 {
			p.perform(p.calls[0])
		}
		in := p.inbox[0]
		p.inbox = p.inbox[1:]
		p.step(in)
	}
}

func (p *player) perform(in *input) {
	status := agent.CallOK
	if _, err := p.app.Tools[in.call.Tool].Call(p.t.Context(), agent.ToolRequest{Args: in.call.Args}); err != nil {
		status = agent.CallError
	}

	data := jsonOf(map[string]any{"id": in.call.ID, "tool": in.call.Tool, "status": status})
	result := agent.Input{Type: agent.TypeCallResult, Data: data, At: p.now, Source: "call"}
	p.inbox, p.calls = append(p.inbox, &input{Input: result, agent: in.agent, run: in.run}), p.calls[1:]
}

func (p *player) step(in *input) {
	p.t.Helper()
	r := p.runs[in.run]
	if r.ended {
		p.dead = append(p.dead, errors.New("the run has ended"))
		return
	}

	request := agent.Step{
		Tenant: record.DefaultTenant, Run: record.ResolveRun(in.run), OriginalName: in.run, Agent: in.agent,
		Branch: strconv.Itoa(p.branch), Number: r.steps + 1, Attempt: 1, Now: p.now, Late: p.now.Sub(in.At),
		State: r.state, Input: &in.Input, Cancelled: in.Source == "cancel", Unattended: true,
	}
	if r.state == nil {
		request.State = json.RawMessage("null")
	}

	for {
		out, err := p.app.Agents[in.agent].Step(p.t.Context(), request)
		if err != nil {
			p.dead = append(p.dead, err)
			return
		}

		if out.State != nil {
			request.State = out.State
		}
		p.runs[in.run] = run{in.agent, request.State, request.Number, out.Next == agent.Done || out.Next == agent.Fail}
		p.commit(in, out)
		if out.Next != agent.Continue {
			return
		}
		request.Input, request.Cancelled, request.Number = nil, false, request.Number+1
	}
}

func (p *player) commit(from *input, out agent.Effects) {
	isCancelled := func(in *input) bool {
		return in.run == from.run && (in.Source == "timer" && slices.Contains(out.Cancel, in.From.ID) ||
			slices.Contains(out.CancelCalls, in.call.ID))
	}
	for _, list := range []*[]*input{&p.inbox, &p.timers, &p.calls} {
		*list = slices.DeleteFunc(*list, isCancelled)
	}

	for _, c := range out.Commands {
		in := &input{agent: cmp.Or(c.Agent, from.agent), run: cmp.Or(c.Run, from.run), wallClock: !c.At.IsZero()}
		in.Input = agent.Input{Type: c.Type, Data: c.Data, At: cmp.Or(c.At, p.now.Add(c.In))}
		in.From = &agent.Sender{Agent: from.agent, Run: record.ResolveRun(from.run), ID: c.ID}
		if c.In == 0 && c.At.IsZero() {
			p.inbox = append(p.inbox, in)
		} else {
			in.Source = "timer"
			p.timers = append(p.timers, in)
		}
	}
	for _, call := range out.Calls {
		p.calls = append(p.calls, &input{agent: from.agent, run: from.run, call: call})
	}

	p.messages, p.events = append(p.messages, out.Messages...), append(p.events, out.Events...)
	p.commands = append(p.commands, out.Commands...)
}

// outputs returns the payloads of the commands since the last call, followed by the notices and the dead letters.
func (p *player) outputs() (words []string) {
	for _, m := range p.messages {
		words = append(words, string(m.Payload))
	}

	for _, e := range p.events {
		var notice durable.DeviceNotice
		switch name, isNotice := strings.CutPrefix(e.Type, "device."); {
		case name == "hold_missed" && json.Unmarshal(e.Data, &notice) == nil:
			words = append(words, "missed:"+notice.Reason)
		case isNotice || name == "told":
			words = append(words, name)
		}
	}

	words = append(words, slices.Repeat([]string{"dead"}, len(p.dead))...)
	p.messages, p.events, p.dead = nil, nil, nil
	return words
}

func jsonOf(v any) json.RawMessage {
	encoded, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return encoded
}
