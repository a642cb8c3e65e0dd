package scenariotest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/agent"
	"postrider/durable"
	"postrider/executor"
	"postrider/internal/builtin"
	"postrider/internal/record/ingress"
	"postrider/internal/replay"
	"postrider/node"
)

var silent = slog.New(slog.DiscardHandler)

func declared(app durable.App) builtin.App {
	d, err := app.Build(silent)
	must(err)
	return d
}

// validate returns the error with which a node would refuse an app.
func validate(app durable.App) error {
	d, err := app.Build(silent)
	if err != nil {
		return err
	}

	o, err := d.AddTo(node.Options{Name: "test", Broker: node.Broker{URL: "tcp://broker.invalid"}, Logger: silent})
	if err != nil {
		return err
	}
	return o.Validate()
}

// stranded describes the runs that an app could continue with its present code, but not with other code.
func (p *player) stranded(other durable.App) (problems string) {
	check := func(ctx context.Context, u *replay.Unfinished, app durable.App) []replay.Problem {
		found, err := u.Check(ctx, declared(app).Target(u.Step.Agent, func(string) bool { return false }))
		must(err)
		return found
	}

	p.store(func(ctx context.Context, s *node.Store) error {
		return executor.UnfinishedRuns(s).Each(ctx, func(u *replay.Unfinished) error {
			before := check(ctx, u, p.app)
			for _, problem := range check(ctx, u, other) {
				if !slices.ContainsFunc(before, func(b replay.Problem) bool { return b.Subject == problem.Subject }) {
					problems += "\n" + u.Step.Run + ": " + problem.Message
				}
			}
			return nil
		})
	})
	return problems
}

// subscriptions describes an app's rules as an SDK does.
func subscriptions(app durable.App) (rules list) {
	d := declared(app)
	for _, r := range d.Rules {
		rule := object{"filter": r.Filter, "agent": r.Agent, "run": r.Run}
		if d.Retained[r]&ingress.RetainedDefault == 0 && d.Retained[r] != 0 {
			rule["retained"] = d.Retained[r] == ingress.RetainedAlways
		}
		for _, skip := range d.Skips {
			maps.Copy(rule, present(object{"max_age_ms": skip.MaxAge.Milliseconds(), "latest": skip.Latest}))
		}
		rules = append(rules, rule)
	}
	return rules
}

// request gives an agent one request of the agent protocol, and returns its reply in that form.
func request(app durable.App, name string, fields object) any {
	var r struct {
		ID, Run               string
		Step, Attempt         int64
		Now                   time.Time
		State                 json.RawMessage
		Cancelled, Unattended bool
		Replay                agent.Replay
		OriginalName          string `json:"original_name"`
		Input                 *struct {
			agent.Input
			ReplyTo string `json:"reply_to"`
		}
	}
	must(json.Unmarshal(encode(fields), &r))

	s := agent.Step{
		Tenant: "default", Run: cmp.Or(r.Run, "r"), Branch: "b", Agent: name, Number: max(r.Step, 1), Attempt: max(r.Attempt, 1),
		Now: cmp.Or(r.Now, start), State: encode(r.State), OriginalName: r.OriginalName,
		Cancelled: r.Cancelled, Unattended: r.Unattended, Replay: r.Replay,
	}
	if r.Input != nil {
		s.Input, r.Input.Input.ReplyTo = &r.Input.Input, r.Input.ReplyTo
	}
	if parts := strings.Split(r.ID, "/"); len(parts) == 5 {
		if s.Run, s.Branch = parts[1], parts[2]; s.Input != nil {
			s.Input.ID = parts[4]
		}
	}

	a := declared(app).Agents[name]
	if a == nil {
		failf("the app has no agent %s", name)
	}
	effects, err := a.Step(context.Background(), s)
	if failed, ok := errors.AsType[*agent.Error](err); ok {
		if failed.Code == agent.Broken && !s.Unattended { // the same to a node, and what the SDKs send
			failed.Code = agent.Pause
		}
		return object{"error": present(object{"code": string(failed.Code), "message": failed.Message, "detail": failed.Detail})}
	}
	must(err)

	reply := replyOf(effects)
	reply["id"] = r.ID
	return decode(encode(present(reply)))
}

func replyOf(e agent.Effects) object {
	var events, commands, messages, calls list
	for _, v := range e.Events {
		events = append(events, object{"type": v.Type, "data": v.Data})
	}
	for _, c := range e.Commands {
		command := present(object{"agent": c.Agent, "run": c.Run, "id": c.ID, "reply_to": c.ReplyTo, "in": milliseconds(c.In)})
		command["type"], command["data"] = c.Type, c.Data
		commands = append(commands, command)
	}
	for _, m := range e.Messages {
		message := object{"topic": m.Topic, "text": string(m.Payload), "expires_in": milliseconds(m.ExpiresIn)}
		if json.Valid(m.Payload) {
			message["text"], message["data"] = nil, json.RawMessage(m.Payload)
		}
		messages = append(messages, present(message))
	}
	for _, c := range e.Calls {
		calls = append(calls, present(object{
			"id": c.ID, "tool": c.Tool, "args": c.Args, "parallel": c.Parallel, "expires_in": milliseconds(c.ExpiresIn),
		}))
	}

	return object{
		"state": e.State, "events": events, "commands": commands, "messages": messages, "calls": calls, "cancel": e.Cancel,
		"next": e.Next, "pause": e.Pause, "withdraw": e.Withdraw, "cancellable": e.Cancellable,
		"cancel_calls": e.CancelCalls, "cancel_unapproved": e.CancelUnapproved,
	}
}

func milliseconds(d time.Duration) string {
	if d == 0 {
		return ""
	}
	return fmt.Sprint(d.Milliseconds(), "ms")
}

// present removes the members that have a zero value.
func present(members object) object {
	maps.DeleteFunc(members, func(_ string, v any) bool {
		return slices.Contains([]string{"null", `""`, "0", "false", "[]"}, string(encode(v)))
	})
	return members
}

// vector makes a scenario of a function that panics with a mismatch.
func vector(name string, number int, f func()) scenario {
	return scenario{name, number, func(*testing.T) (failure string) {
		defer catch(&failure)
		f()
		return ""
	}}
}

// journals has the requests with stored journals. Of a state, only the entries' operations and the summary must be equal.
// Go reads only version 4, so the older journals get that number.
func journals() (all []scenario) {
	comparable := func(reply object) object {
		state := reply["state"]
		entries, _ := at(state, "journal").(list)
		reply["state"] = object{
			"ops": pick(entries, "ops"), "waiting": at(state, "waiting"), "unread": at(state, "unread"),
			"result": at(state, "outcome.result"), "error": at(state, "outcome.error"),
		}
		reply["next"] = cmp.Or(reply["next"], "wait")
		return reply
	}

	for version := 1; version <= 4; version++ {
		for name, c := range decode(readFile(fmt.Sprintf("%s/../stored/journals/%d.json", testdata, version))).(object) {
			all = append(all, vector(fmt.Sprintf("journals/%d: %s", version, name), 1, func() {
				app := newShop(integer(at(c, "app")), func(line string) int { panic(line + " was executed") })
				fields := at(c, "request").(object)
				if state, ok := fields["state"].(object); ok {
					state["postrider_journal"] = 4
				}

				reply := request(app, text(fields["agent"]), fields).(object)
				equal(reply["error"], nil)
				if call, ok := at(reply, "calls.0").(object); ok && fields["input"] == nil {
					call["id"] = at(c, "reply.calls.0.id") // it depends on the step's ID, which a Sim forms otherwise
				}
				equal(comparable(reply), comparable(at(c, "reply").(object)))
			}))
		}
	}
	return all
}

// checksums has the values whose checksums a journal stores.
func checksums() (all []scenario) {
	for i, row := range elements(readFile(testdata + "/checksums.json")) {
		all = append(all, vector("checksums: values", i+1, func() {
			value, checksum := elements(row)[0], text(decode(elements(row)[1]))
			app := durable.App{durable.NewWorkflow("w", func(w *workflow, _ any) (none, error) {
				w.Publish(durable.Message{Topic: "t", Payload: value})
				return nil, nil
			})}
			reply := request(app, "w", object{"input": object{"type": "start", "data": nil}})
			equal(list{string(value), at(reply, "state.journal.0.ops.0")}, list{string(value), "publish t " + checksum})
		}))
	}
	return all
}
