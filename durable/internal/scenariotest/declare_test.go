package scenariotest

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"postrider/durable"
	"postrider/executor/query"
)

// script builds the app of a scripted scenario. Its workflow flow has the given code, unless that is nil.
func (p *player) script(flow any) durable.App {
	options, _ := p.parts["options"].(object)
	app := p.tools()
	if flow != nil {
		app = append(app, withOptions(scripted[any](p, "flow", flow), options))
	} else {
		app = append(app, scripted[any](p, "other", list{})) // only a workflow can cancel the runs of a removed one
	}
	if code := p.parts["child"]; code != nil {
		app = append(app, scripted[*int](p, "child", code))
	}
	if code := p.parts["parent"]; code != nil {
		app = append(app, scripted[any](p, "parent", code))
	}

	agents, _ := p.parts["handlers"].(object)
	for name, handlers := range agents {
		app = append(app, p.agent(name, handlers.(object)))
	}
	if at(p.parts["fakes"], "bank") != nil {
		app = append(app, durable.NewAgent("bank", durable.OnAsk("pay", func(*stateless, *durable.Step, any) (any, error) {
			return p.fake("bank")(context.Background(), toolArgs{})
		})))
	}

	switch specs, _ := p.parts["home"].(list); {
	case at(p.parts["fields"], "level") == "":
		app = append(app, home[string](p, specs, options))
	case specs != nil:
		app = append(app, home[int](p, specs, options))
	}
	return app
}

func (p *player) tools() (app durable.App) {
	functions := map[string]func(context.Context, toolArgs) (any, error){"act": p.act, "held": p.act}
	declared, _ := p.parts["tools"].(object)
	for _, name := range slices.AppendSeq([]string{"charge", "ship", "check", "refund", "release"}, maps.Keys(declared)) {
		functions[name] = func(context.Context, toolArgs) (any, error) { return nil, nil }
	}
	fakes, _ := p.parts["fakes"].(object)
	for name := range fakes {
		functions[inGo(name)] = p.fake(name)
	}

	for name, f := range functions {
		tool := durable.NewTool(name, p.inOrder(f))
		if at(declared[name], "concurrency") != nil {
			tool = tool.Concurrency(1) // no scenario has another
		}

		switch name {
		case "charge":
			app = append(app, tool.Idempotent())
		case "ship", "held":
			app = append(app, tool.Approve())
		default:
			app = append(app, tool)
		}
	}
	return app
}

// inOrder makes the calls that a node starts at once act in the order of their creation, as in a Sim.
func (p *player) inOrder(f func(context.Context, toolArgs) (any, error)) func(context.Context, toolArgs) (any, error) {
	return func(ctx context.Context, args toolArgs) (any, error) {
		<-time.After(time.Microsecond) // after a start, until the player has the store
		call, err := query.ReadCall(ctx, p.running.Load(), durable.Key(ctx))
		if err != nil {
			return nil, err
		}

		<-time.After(time.Duration(call.Row) * time.Microsecond)
		return f(ctx, args)
	}
}

func (p *player) act(_ context.Context, args toolArgs) (any, error) {
	what := text(args.What)
	switch p.log(what); {
	case strings.HasPrefix(what, "refuse"):
		return nil, durable.Fail("%s", what)
	case strings.HasPrefix(what, "lose"):
		return nil, errors.New("connection reset")
	}
	return nil, nil
}

// fake returns a function that gives the next of a fake's outcomes.
func (p *player) fake(name string) func(context.Context, toolArgs) (any, error) {
	return func(ctx context.Context, args toolArgs) (any, error) {
		p.mu.Lock()
		defer p.mu.Unlock()
		if name == "charge" {
			p.keys = append(p.keys, durable.Key(ctx))
		}
		p.times = append(p.times, time.Since(start).Round(time.Second).Seconds())

		outcomes := p.parts["fakes"].(object)[name].(list)
		outcome := outcomes[min(p.invoked[name], len(outcomes)-1)]
		p.invoked[name]++

		if f, failed := outcome.(object); failed {
			return nil, &durable.Failure{Text: text(f["failure"]), Code: text(f["code"]), Final: f["retry"] == false}
		}
		switch text(outcome) {
		case "lost":
			return nil, errors.New("no answer")
		case "SystemExit":
			panic("exit")
		case "DEEP":
			return json.RawMessage(p.deep), nil
		case "echo":
			return args, nil
		}
		return outcome, nil
	}
}

func scripted[In any](p *player, name string, code any) durable.WorkflowDef[In, any] {
	return durable.NewWorkflow(name, func(w *workflow, data In) (any, error) {
		return (&scope{p: p, w: w, variables: object{"data": data}}).evaluate(code)
	})
}

func withOptions(def durable.WorkflowDef[any, any], options object) durable.WorkflowDef[any, any] {
	if options["unattended"] == true {
		def = def.Unattended()
	}
	if filter := options["listen"]; filter != nil {
		def = def.Listen(text(filter))
	}
	if filter := options["topic"]; filter != nil {
		def = def.OnTopic(text(filter), duration(options["max_age"]))
	}
	if spec := options["schedule"]; spec != nil {
		def = def.OnSchedule(text(spec))
	}
	switch options["overlap"] {
	case true:
		def = def.Overlap()
	case false:
		def = def.NoOverlap()
	}
	return def
}

// agent declares an agent of the key handlers.
func (p *player) agent(name string, statements object) durable.Declaration {
	var handlers []durable.Handler[stateless]
	for trigger, code := range statements {
		answer := func(_ *stateless, s *durable.Step, _ *int) (any, error) {
			return (&scope{p: p, step: s}).evaluate(code)
		}

		if !strings.Contains(trigger, "/") {
			handlers = append(handlers, durable.OnAsk(trigger, answer))
			continue
		}
		topic := durable.Topic{Filter: trigger}
		handlers = append(handlers, durable.OnTopic(topic, func(_ *stateless, s *durable.Step, n *int) error {
			_, err := answer(nil, s, n)
			return err
		}))
	}
	return durable.NewAgent(name, handlers...)
}

type homeState[Level any] struct {
	Level Level `json:"level,omitzero"`
}

func home[Level any](p *player, specs list, options object) durable.Declaration {
	var handlers []durable.Handler[homeState[Level]]
	for _, spec := range specs {
		run := func(state *homeState[Level], s *durable.Step, data any) error {
			set := func(value any) { must(json.Unmarshal(encode(value), &state.Level)) }
			_, err := (&scope{p: p, step: s, set: set, variables: object{"data": data}}).evaluate(at(spec, "do"))
			return err
		}

		for _, trigger := range at(spec, "on").(list) {
			if at(spec, "text") == true {
				handlers = append(handlers, handlerOf[string](trigger, run))
			} else {
				handlers = append(handlers, handlerOf[any](trigger, run))
			}
		}
	}

	if options["unattended"] == true {
		return durable.NewAgent("home", handlers...).Unattended()
	}
	return durable.NewAgent("home", handlers...)
}

func handlerOf[In, S any](trigger any, run func(*S, *durable.Step, any) error) durable.Handler[S] {
	typed := func(state *S, s *durable.Step, data In) error { return run(state, s, data) }
	o, _ := trigger.(object)
	switch name := text(trigger); {
	case strings.Contains(name, "/"):
		return durable.OnTopic(durable.Topic{Filter: name}, typed)
	case name != "":
		return durable.On(name, typed)
	case o["schedule"] != nil:
		return durable.OnSchedule(text(o["schedule"]), text(o["run"]), typed)
	case o["connect"] != nil:
		return durable.OnConnect(text(o["run"]), func(state *S, s *durable.Step) error { return run(state, s, nil) })
	case o["result"] != nil:
		return durable.OnResult(toolOf(o["result"], nil), func(state *S, s *durable.Step, result any, err error) error {
			data := object{"status": statusOf(err), "ok": err == nil, "result": result}
			if f, ok := errors.AsType[*durable.Failure](err); ok {
				data["code"] = f.Code
			}
			return run(state, s, data)
		})
	}

	return durable.OnTopic(durable.Topic{
		Filter: text(o["topic"]), Run: text(o["run"]), MaxAge: duration(o["max_age"]),
		Latest: o["latest"] == true, Retained: o["retained"] == true,
	}, typed)
}
