package replay

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"postrider/agent"
	"postrider/internal/record/journal"
	"postrider/internal/setup"
)

// maxBatch is the size in bytes of the pending inputs beyond which each gets a request of its own.
const maxBatch = 4 << 20

// checkWarning is the type of the only event that the reply to a check may have. Its data is a string.
const checkWarning = "workflow.check_warning"

// Target is the code against which a run is checked.
type Target struct {
	Missing  bool // the code no longer has the run's agent
	Workflow bool

	// Results has the tools whose results the agent handles, or "*". If it is nil, the agent is asked only about a
	// journal, because it might mistake a check for a step. FormerResults is the same for the code that it replaces.
	Results, FormerResults []string

	// Ask sends a check. If it is nil, only the run's tools are checked.
	Ask agent.Func

	// Tool reports whether a tool exists, with the JSON Schema of its arguments if that is known. nil: all exist.
	Tool func(name string) (schema json.RawMessage, found bool)

	// Arguments returns an error if a tool cannot read the stored arguments of a call. It may be nil.
	Arguments func(agent.Call) error
}

// Problem is a reason why code cannot continue a run.
type Problem struct {
	Subject         string // the part of the run, such as State; it does not depend on the code
	Message, Detail string
	Fault           bool // the code has crashed or timed out
	Reported        bool // the problem comes from a request, and not from the code's declarations
}

// State is the Subject of a problem that keeps a run from taking any step.
const State = "state"

// Check returns the reasons why code cannot continue the run. No handler, tool or ctx.run is executed. If the code
// cannot be asked, the error comes with the problems that its declarations show.
func (u *Unfinished) Check(ctx context.Context, t Target) ([]Problem, error) {
	switch {
	case t.Missing:
		message := "the code no longer has the agent " + u.Step.Agent + "; " + setup.KeepName(u.Step.Agent)
		return []Problem{{Subject: State, Message: message}}, nil
	case u.Step.State == nil:
		return nil, nil
	}

	reported, err := u.askCode(ctx, t)
	return slices.Concat(reported, u.checkTools(t), u.checkResults(t)), err
}

// askCode needs one request if all is well. Otherwise it asks about each part, so that an input that no version of the
// code accepts cannot hide another problem.
func (u *Unfinished) askCode(ctx context.Context, t Target) (problems []Problem, err error) {
	switch {
	case t.Ask == nil:
		return nil, nil
	case t.Workflow || journal.Is(u.Step.State):
		return u.ask(ctx, t, State)
	case t.Results == nil:
		return nil, nil
	}

	size := 0
	for _, in := range u.pending {
		size += len(in.Data)
	}
	if len(u.pending) > 0 && size <= maxBatch {
		if problems, err = u.ask(ctx, t, State, u.pending...); problems == nil || problems[0].Fault {
			return problems, err
		}
	}

	if problems, err = u.ask(ctx, t, State); problems != nil || err != nil {
		return problems, err
	}
	for _, in := range u.pending {
		found, err := u.ask(ctx, t, "input "+in.ID, in)
		if err != nil {
			return nil, err
		}
		for _, p := range found {
			p.Message = fmt.Sprintf("the pending input %.80q would fail: %s", in.Type, p.Message)
			problems = append(problems, p)
		}
	}
	return problems, nil
}

// ask sends one request, and returns at most one problem.
func (u *Unfinished) ask(ctx context.Context, t Target, subject string, pending ...agent.Input) ([]Problem, error) {
	request := u.Step
	request.Pending = pending
	e, failed, err := send(ctx, request, t.Ask)
	if err != nil {
		return nil, err
	}

	events := 0
	for _, event := range e.Events {
		var text string
		if event.Type == checkWarning && json.Unmarshal(event.Data, &text) == nil {
			u.warnings = append(u.warnings, text)
		} else {
			events++
		}
	}

	effects := events + len(e.Commands) + len(e.Messages) + len(e.Calls) + len(e.Cancel) + len(e.CancelCalls) +
		len(e.CancelUnapproved) + len(e.CancelUnstarted)
	if failed == nil && (e.State != nil || effects > 0 || e.Next != "" && e.Next != agent.Wait || e.Pause != "" ||
		e.Withdraw != "") {
		failed = &failure{message: "the new code answered the check with a state or effects, so it is not a workflow"}
	}
	if failed == nil {
		return nil, nil
	}
	return []Problem{{subject, failed.message, failed.detail, failed.fault, true}}, nil
}

// checkTools checks the unfinished calls, and the stored undo list that a cancellation may have to rely on.
func (u *Unfinished) checkTools(t Target) (problems []Problem) {
	if t.Tool == nil {
		return nil
	}

	add := func(format string, args ...any) {
		message := fmt.Sprintf(format, args...)
		problems = append(problems, Problem{Subject: message, Message: message})
	}
	check := func(what string, c agent.Call) {
		if schema, found := t.Tool(c.Tool); !found {
			add("%s needs the tool %s, which the code does not have", what, c.Tool)
		} else if name := missingArgument(schema, c.Args); name != "" {
			add("%s lacks the argument %s, which the tool %s requires", what, name, c.Tool)
		}

		if t.Arguments == nil {
			return
		}
		if err := t.Arguments(c); err != nil {
			add("%s has arguments that the tool %s cannot read: %v", what, c.Tool, err)
		}
	}

	for _, c := range u.calls {
		check("an unfinished call", c)
	}
	if bytes.Contains(u.Step.State, []byte(`"undo"`)) {
		j, _ := journal.Parse(u.Step.State)
		for _, undo := range j.UndoCalls() {
			check("the undo list", agent.Call{Tool: undo.Effect.Tool, Args: undo.Effect.Args})
		}
	}
	return problems
}

// missingArgument returns the first argument that a schema requires and args lacks, or "".
func missingArgument(schema, args json.RawMessage) string {
	var declared struct{ Required []string }
	var given map[string]json.RawMessage
	if json.Unmarshal(schema, &declared) != nil || json.Unmarshal(args, &given) != nil {
		return ""
	}

	spare := slices.DeleteFunc(slices.Sorted(maps.Keys(given)), func(key string) bool {
		return slices.Contains(declared.Required, key) || key == "postrider/types" // an SDK adds that member
	})
	for _, name := range declared.Required {
		if given[name] == nil && !slices.ContainsFunc(spare, func(key string) bool { return bundlerMayRename(key, name) }) {
			return name
		}
	}
	return ""
}

// bundlerMayRename reports whether one name may be a minified or numbered form of the other. The JavaScript SDK accepts
// such arguments.
func bundlerMayRename(a, b string) bool {
	const affixes = "0123456789$_"
	return min(len(a), len(b)) <= 2 || strings.Trim(a, affixes) == strings.Trim(b, affixes)
}

// checkResults finds the outstanding results that have lost their handler. A result need not have one.
func (u *Unfinished) checkResults(t Target) (problems []Problem) {
	if t.Results == nil {
		return nil
	}

	var tools []string
	for _, c := range u.calls {
		tools = append(tools, c.Tool)
	}
	for _, in := range u.pending {
		var result agent.CallResult
		if in.Type == agent.TypeCallResult && json.Unmarshal(in.Data, &result) == nil {
			tools = append(tools, result.Tool)
		}
	}

	for _, tool := range tools {
		covers := func(name string) bool { return name == tool || name == "*" }
		if slices.ContainsFunc(t.FormerResults, covers) && !slices.ContainsFunc(t.Results, covers) {
			message := fmt.Sprintf("a result of %s is outstanding, but %s no longer has a handler for it", tool, u.Step.Agent)
			problems = append(problems, Problem{Subject: message, Message: message})
		}
	}
	return problems
}
