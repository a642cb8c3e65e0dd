package doctor

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"postrider/agent"
	"postrider/executor"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/host/agenthost"
	"postrider/internal/host/llm"
)

func checkAgent(ctx context.Context, d Options, agent string) Finding {
	name, _, _ := strings.Cut(agenthost.Redact(agent), "=")
	check := "agent " + name
	if name, kindName, path, err := agenthost.ParseSpec(agent); err == nil && kindName == "llm" {
		return checkModel(ctx, d, name, path)
	}

	dry, err := dryRunAgent(ctx, d, agent)
	switch {
	case err != nil:
		f := failedCheck(check, err)
		if _, usage := errors.AsType[*cmdkit.UsageError](err); f.Hint == "" && !usage {
			f.Hint = "the test input has the data null, which the agent may not expect; " +
				"see docs/reference/agent-protocol.md for the agent protocol"
		}
		return f
	case dry.Said != "":
		return Finding{check, StateWarn,
			fmt.Sprintf("responds, but rejected the test input (type message, data null): %s", dry.Said),
			"ignore this if the agent is meant to reject that input"}
	}
	return Finding{check, StateOK,
		fmt.Sprintf("completed a step in %s; events: %d, commands: %d, messages: %d",
			dry.Took.Truncate(time.Millisecond)+time.Millisecond, dry.Events, dry.Commands, dry.Messages), ""}
}

// dryRunAgent starts the agent described by one --agent value, invokes it for a step that is not committed, and stops
// it.
func dryRunAgent(ctx context.Context, d Options, spec string) (*executor.Dry, error) {
	o := agenthost.ExecOptions{Procs: 1, StepTimeout: d.Exec.StepTimeout, Headers: d.Exec.Headers}
	name, hosted, err := cmdkit.HostAgent(spec, o, llm.Options{})
	if err != nil {
		return nil, err
	}

	dry, err := executor.DryStep(ctx, hosted, name, d.Topics(), d.Exec.StartTimeout()+d.Exec.StepTimeout)
	if _, outage := errors.AsType[*agent.OutageError](err); outage {
		err = cmdkit.WithHint(err, "check that the service is running at this address; a node would wait for it")
	} else if errors.Is(err, agenthost.ErrNoReply) {
		err = cmdkit.WithHint(err, "for a slow agent, raise --step-timeout")
	} else if errors.Is(err, agenthost.ErrNoStart) {
		err = cmdkit.WithHint(err, "an agent reads its requests from stdin; "+
			"if it needs longer to start, set --step-timeout to more than that limit")
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cmdkit.ShutdownTimeout/2)
	defer cancel()
	return dry, errors.Join(err, hosted.Close(ctx))
}

// checkModel checks the file, the key, the tools and the model of an agent of kind llm.
func checkModel(ctx context.Context, d Options, name, path string) Finding {
	check := "agent " + name
	model, err := cmdkit.HostModel(name, path, llm.Options{Tools: d.tools, Approve: d.Calls.Approve, Topics: d.Topics()})
	if err != nil {
		return failedCheck(check, err)
	}
	defer model.Close(ctx)

	ctx, cancel := context.WithTimeout(ctx, d.Exec.StartTimeout()) // MCP servers may have to start, and the model to load
	defer cancel()
	start := time.Now()
	tools, problem := model.Check(ctx)
	switch {
	case problem == nil:
		return Finding{check, StateOK,
			fmt.Sprintf("the model responded in %s; tools offered: %d",
				time.Since(start).Truncate(time.Millisecond)+time.Millisecond, tools), ""}
	case problem.Fatal:
		return Finding{check, StateFail, problem.Text, problem.Hint}
	}
	return Finding{check, StateWarn, problem.Text, problem.Hint}
}

// builtinTools returns the tools that the llm agents perform by themselves. checkModel reports invalid files.
func builtinTools(specs []string) (names []string) {
	for _, spec := range specs {
		if _, kindName, path, err := agenthost.ParseSpec(spec); err == nil && kindName == "llm" {
			if f, err := llm.Load(path); err == nil {
				names = append(names, f.BuiltinTools()...)
			}
		}
	}
	return names
}
