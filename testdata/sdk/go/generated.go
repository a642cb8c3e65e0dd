package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"postrider/durable"
)

// statement is defined in internal/test/sdktest/generated_program_test.go.
type statement struct {
	Kind      string      `json:"kind"`
	ID        string      `json:"id"`
	Body      []statement `json:"body,omitempty"`
	Time      string      `json:"time,omitempty"`
	Takes     int         `json:"takes,omitempty"`
	Caught    bool        `json:"caught,omitempty"`
	Agent     string      `json:"agent,omitempty"`
	Detach    bool        `json:"detach,omitempty"`
	Outcomes  []string    `json:"outcomes,omitempty"`
	Tool      string      `json:"tool,omitempty"`
	Retry     int         `json:"retry,omitempty"`
	Edited    bool        `json:"edited,omitempty"`
	Undo      *statement  `json:"undo,omitempty"`
	UndoFirst bool        `json:"undo_first,omitempty"`
	Cancels   string      `json:"cancels,omitempty"`
}

type action struct {
	Action  statement `json:"action"`
	Version int       `json:"version,omitempty"`
}

var generatedTools = map[string]durable.Tool[action, nothing]{
	"plain":      durable.NewTool("plain", act(false)),
	"idempotent": durable.NewTool("idempotent", act(true)).Idempotent(),
	"approved":   durable.NewTool("approved", act(false)).Approve(),
}

// generated interprets the programs of TestGeneratedWorkflows. Its tools keep their whole state in their logs, which a
// restore does not change.
func generated() durable.App {
	interpret := func(w *durable.Workflow, body []statement) (nothing, error) { return nil, sequence(w, body) }
	app := durable.App{
		durable.NewWorkflow("attended", interpret),
		durable.NewWorkflow("unattended", interpret).Unattended(),
		durable.NewAgent("device", durable.On("command", obeyCommand)),
	}

	for _, tool := range generatedTools {
		app = append(app, tool)
	}
	return app
}

func logOf(id string) string {
	program, _, _ := strings.Cut(id, "-")
	return program + ".log"
}

func note(event, id, key string) { appendLine(logOf(id), event, id, key) }

func count(event, id, key string) int { return strings.Count(read(logOf(id)), event+" "+id+" "+key) }

func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func act(idempotent bool) func(context.Context, action) (nothing, error) {
	return func(ctx context.Context, a action) (nothing, error) {
		s, key, outcome := a.Action, durable.Key(ctx), "ok"
		if attempt := count("begin", s.ID, ""); attempt < len(s.Outcomes) {
			outcome = s.Outcomes[attempt]
		}
		repeated := idempotent && count("act", s.ID, key) > 0
		if repeated && outcome == "final" {
			outcome = "error"
		}

		note("begin", s.ID, key)
		time.Sleep(5 * time.Millisecond)
		if (outcome == "ok" || outcome == "lost") && !repeated {
			note("act", s.ID, key)
		}
		time.Sleep(5 * time.Millisecond)
		for s.Cancels != "" && count("release", s.ID, "") == 0 {
			if err := pause(ctx, 10*time.Millisecond); err != nil {
				return nil, err
			}
		}
		note(outcome, s.ID, key)

		switch outcome {
		case "ok":
			return nil, nil
		case "error", "final":
			return nil, &durable.Failure{Text: outcome, Final: outcome == "final"}
		}
		return nil, errors.New(outcome)
	}
}

type device struct{ Received map[string]int }

// obeyCommand numbers the commands of each statement, so that it can recognize a step that a kill has repeated.
func obeyCommand(d *device, _ *durable.Step, id string) error {
	if d.Received == nil {
		d.Received = map[string]int{}
	}
	d.Received[id]++

	if key := strconv.Itoa(d.Received[id]); count("act", id, key+"\n") == 0 {
		note("act", id, key)
	}
	return nil
}

func (s statement) command() durable.Command {
	return durable.Command{Agent: "device", Run: "device", Type: "command", Data: s.ID}
}

func (s statement) message() durable.Message { return durable.Message{Topic: "device", Payload: s.ID} }

func (s statement) timeout() time.Duration {
	if s.Time == "" {
		return durable.Forever
	}

	d, err := time.ParseDuration(s.Time)
	must(err)
	return d
}

func (s statement) tool() durable.Tool[action, nothing] {
	return generatedTools[s.Tool].Retry(s.Retry, 10*time.Millisecond).Within(s.timeout())
}

func (s statement) arguments() action {
	if s.Edited {
		return action{s, version}
	}
	return action{Action: s}
}

func sequence(w *durable.Workflow, body []statement) error {
	for _, s := range body {
		if err := execute(w, s); err != nil {
			return err
		}
	}
	return nil
}

func execute(w *durable.Workflow, s statement) error {
	if s.UndoFirst {
		register(w, *s.Undo)
	}

	err := perform(w, s)
	if err == nil && s.Undo != nil && !s.UndoFirst {
		register(w, *s.Undo)
	}

	if s.Caught && !errors.Is(err, durable.ErrCancelled) {
		return nil
	}
	return err
}

func register(w *durable.Workflow, s statement) {
	switch s.Kind {
	case "call":
		s.tool().Undo(w, s.arguments())
	case "send":
		w.Undo().Send(s.command())
	default:
		w.Undo().Publish(s.message())
	}
}

func perform(w *durable.Workflow, s statement) (err error) {
	switch s.Kind {
	case "call":
		_, err = s.tool().Call(w, s.arguments())
	case "send":
		w.Send(s.command())
	case "publish":
		w.Publish(s.message())
	case "workflow":
		child := durable.Command{Agent: s.Agent, Run: s.ID, Type: "start", Data: s.Body, Detach: s.Detach}
		_, err = durable.Ask[nothing](w, child, s.timeout())
	case "run":
		err = runFunction(w, s)
	case "sequence":
		err = sequence(w, s.Body)
	case "gather", "all":
		err = durable.All(w, branches(w, s.Body)...)
	case "race":
		err = race(w, s.Body)
	case "select", "receives":
		err = followInputs(w, s.Body)
	case "sleep":
		err = w.Sleep(s.timeout())
	case "wait":
		_, err = durable.Receive[nothing](w, "never", s.timeout())
		err = ignore(err, durable.ErrTimeout)
	case "fail":
		err = durable.Fail("planned failure")
	case "bug":
		panic("planned bug")
	}
	return err
}

func branches(w *durable.Workflow, body []statement) (functions []func() error) {
	for _, s := range body {
		functions = append(functions, func() error { return execute(w, s) })
	}
	return functions
}

// race lets the losers continue.
func race(w *durable.Workflow, body []statement) error {
	var futures []*durable.Future[nothing]
	for _, f := range branches(w, body) {
		futures = append(futures, durable.Go(w, func() (nothing, error) { return nil, f() }))
	}

	_, err := futures[first(w, futures)].Wait()
	return err
}

func followInputs(w *durable.Workflow, body []statement) error {
	for range body {
		var i int
		_, err := durable.Select(w, durable.Forever, durable.Case("open", &i, nil), durable.Case("close", &i, nil))
		if err != nil {
			return err
		}

		if err := execute(w, body[i]); err != nil {
			return err
		}
	}
	return nil
}

// runFunction writes each result that the workflow sees to the file "seen". Such a result must have been committed.
func runFunction(w *durable.Workflow, s statement) error {
	run := func() (string, error) {
		f, isAssigned := request, false
		if s.ID[len(s.ID)-1]%2 == 0 { // only a closure makes the run replay
			f = func(ctx context.Context, s statement) (string, error) {
				isAssigned = true
				return request(ctx, s)
			}
		}

		result, err := durable.Run(w, "request", s, f)
		if isAssigned {
			panic("the workflow sees what its function has assigned")
		}
		if err == nil {
			appendLine("seen", fmt.Sprintf("%q", result))
		}
		return result, err
	}

	if s.Time != "" {
		return within(w, s.timeout(), run)
	}
	_, err := run()
	return err
}

func request(ctx context.Context, s statement) (string, error) {
	result := fmt.Sprintf("result:%s:%d:%s", s.ID, os.Getpid(), rand.Text())
	note("request", s.ID, result)
	if err := pause(ctx, time.Duration(s.Takes)*time.Millisecond); err != nil {
		return "", err
	}

	note("return", s.ID, result)
	return result, nil
}
