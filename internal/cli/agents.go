package cli

import (
	"context"
	"errors"
	"time"

	"postrider/agent"
	"postrider/executor"
	"postrider/internal/host/kind"
	"postrider/internal/host/llm"
	"postrider/internal/record"
)

// hostAgents creates an agent for each value of --agent. An agent starts no process before its first step.
func hostAgents(specs []string, o kind.ExecOptions, models llm.Options) (map[string]agent.Agent, error) {
	agents := map[string]agent.Agent{}
	for _, spec := range specs {
		name, hosted, err := hostAgent(spec, o, models)
		if agents[name] != nil {
			return nil, usagef("agent %s is specified more than once", name)
		}
		if err != nil {
			return nil, err
		}
		agents[name] = hosted
	}
	return agents, nil
}

// keyVariables lists the environment variables from which the agents read API keys.
// It skips invalid values, which hostAgents reports.
func keyVariables(specs []string) (names []string) {
	for _, spec := range specs {
		if _, kindName, path, err := kind.ParseSpec(spec); err == nil && kindName == "llm" {
			if f, err := llm.Load(path); err == nil && f.KeyEnv != "" {
				names = append(names, f.KeyEnv)
			}
		}
	}
	return names
}

func hostAgent(flag string, o kind.ExecOptions, models llm.Options) (name string, hosted kind.Hosted, err error) {
	name, kindName, spec, err := kind.ParseSpec(flag)
	if err == nil && kindName == "llm" {
		hosted, err = hostModel(name, spec, models)
		return name, hosted, err
	}
	if err == nil {
		hosted, err = kind.New(kindName, name, spec, o)
	}
	if err != nil && !errors.Is(err, kind.ErrNoProgram) {
		err = &usageError{err}
	}
	return name, hosted, err
}

// dryRunAgent starts the agent described by one --agent value, invokes it for a step that is not committed, and stops it.
func dryRunAgent(ctx context.Context, spec string, topics record.Topics, timeout time.Duration) (*executor.Dry, error) {
	name, hosted, err := hostAgent(spec, kind.ExecOptions{Procs: 1, StepTimeout: timeout}, llm.Options{})
	if err != nil {
		return nil, err
	}
	dry, err := executor.DryStep(ctx, hosted, name, topics, timeout)
	if _, outage := errors.AsType[*agent.OutageError](err); outage {
		err = withHint(err, "check that the service is running at this address; a node would wait for it")
	} else if errors.Is(err, kind.ErrNoReply) {
		err = withHint(err, "for a slow agent, raise --step-timeout")
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout/2)
	defer cancel()
	return dry, errors.Join(err, hosted.Close(ctx))
}
