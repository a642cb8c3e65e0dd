package cmdkit

import (
	"errors"
	"io/fs"
	"strings"

	"postrider/agent"
	"postrider/internal/host/agenthost"
	"postrider/internal/host/llm"
	"postrider/internal/host/subprocess"
)

// HostAgents creates an agent for each value of --agent. An agent starts no process before its first step.
func HostAgents(specs []string, o agenthost.ExecOptions, models llm.Options) (map[string]agent.Agent, error) {
	agents := map[string]agent.Agent{}
	for _, spec := range specs {
		name, hosted, err := HostAgent(spec, o, models)
		if agents[name] != nil {
			return nil, Usagef("agent %s is specified more than once", name)
		}
		if err != nil {
			return nil, err
		}
		agents[name] = hosted
	}
	return agents, nil
}

// SpecNames returns the names in values of --agent or --tool.
func SpecNames(specs []string) (names []string) {
	for _, spec := range specs {
		name, _, _ := strings.Cut(spec, "=")
		names = append(names, name)
	}
	return names
}

// KeyVariables lists the environment variables from which the agents read API keys and headers.
// It skips invalid values, which HostAgents reports.
func KeyVariables(specs []string) (names []string) {
	for _, spec := range specs {
		if _, kindName, path, err := agenthost.ParseSpec(spec); err == nil && kindName == "llm" {
			if f, err := llm.Load(path); err == nil {
				names = append(names, f.SecretVariables()...)
			}
		}
	}
	return names
}

// HostAgent creates the agent for one value of --agent.
func HostAgent(flag string, o agenthost.ExecOptions, models llm.Options) (name string, hosted agenthost.Hosted, err error) {
	name, kindName, spec, err := agenthost.ParseSpec(flag)
	if err == nil && kindName == "llm" {
		model, err := HostModel(name, spec, models)
		if err != nil {
			return name, nil, err
		}
		return name, llm.NewReloadable(name, model, models), nil
	}
	if err == nil {
		hosted, err = agenthost.New(kindName, name, spec, o)
	}
	if err != nil && !errors.Is(err, subprocess.ErrNoProgram) {
		err = &UsageError{err}
	}
	return name, hosted, err
}

// HostModel creates an agent of kind llm from its file.
func HostModel(name, path string, o llm.Options) (*llm.Agent, error) {
	f, err := llm.Load(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, WithHint(Usagef("agent %s: %w", name, err),
			"check the path, or create an agent file with postrider init DIR --lang llm")
	}

	var model *llm.Agent
	if err == nil {
		model, err = llm.New(name, f, o)
	}
	if err != nil {
		return nil, WithHint(Usagef("agent %s: %w", name, err),
			"docs/reference/llm.md describes the agent file, its key and its tools")
	}
	return model, nil
}
