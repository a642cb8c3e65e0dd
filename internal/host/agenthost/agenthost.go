// Package agenthost hosts agents. A kind is a way to run code behind the agent.Agent interface: go (compiled into the
// binary), exec (child processes that exchange JSON lines) or http (a web service that receives the same JSON). The
// package does not depend on the database or the broker.
package agenthost

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"postrider/agent"
	"postrider/internal/host/subprocess"
	"postrider/internal/trait"
)

// Hosted is an agent with the resources that run it. Close releases those resources and returns when all are gone.
// Cancelling ctx shortens the grace periods but does not skip any cleanup. For an exec agent, steps in flight during Close
// may fail, and later steps always fail.
type Hosted interface {
	agent.Agent
	Close(ctx context.Context) error
}

// builtin holds the agents of kind go. To compile in another agent, model it on counter.go and add it here.
var builtin = map[string]func() agent.Agent{
	"counter": func() agent.Agent { return counter{} },
}

var validName = regexp.MustCompile(`^[A-Za-z0-9_-]{1,64}$`)

// ParseSpec parses a value of the --agent flag, which has the form NAME=KIND:SPEC. NAME=URL is short for
// NAME=http:URL.
func ParseSpec(s string) (name, kind, spec string, err error) {
	name, rest, ok := strings.Cut(s, "=")
	if !ok {
		return "", "", "", fmt.Errorf("agent %q: want NAME=KIND:SPEC, such as counter=exec:./counter.py", Redact(s))
	}
	if !validName.MatchString(name) {
		return "", "", "", fmt.Errorf("agent %q: name %q must be 1 to 64 characters from A-Z a-z 0-9 _ -", Redact(s), Redact(name))
	}
	kind, spec, ok = strings.Cut(rest, ":")
	if !ok || kind == "" || strings.TrimSpace(spec) == "" {
		return "", "", "", fmt.Errorf("agent %q: want NAME=KIND:SPEC, such as counter=exec:./counter.py", Redact(s))
	}
	if scheme := strings.ToLower(kind); (scheme == "http" || scheme == "https") && strings.HasPrefix(spec, "//") {
		return name, "http", rest, nil
	}
	return name, kind, spec, nil
}

// New returns a host for the agent that ParseSpec parsed. No process starts before the first step. New returns an error
// that wraps subprocess.ErrNoProgram if it can tell that an exec agent's program cannot be run. For the kind llm, use package llm.
func New(kind, name, spec string, o ExecOptions) (Hosted, error) {
	switch kind {
	case "exec":
		if _, err := subprocess.FindProgram(spec); err != nil {
			return nil, fmt.Errorf("agent %s: %w", name, err)
		}
		return NewExec(name, spec, o), nil
	case "http":
		h, err := NewHTTP(name, spec, o)
		if err != nil {
			return nil, err
		}
		return h, nil
	case "go":
		if newAgent, ok := builtin[spec]; ok {
			return goHost{newAgent()}, nil
		}
		return nil, fmt.Errorf("agent %s: unknown Go agent %q; available: %s", name, spec,
			strings.Join(slices.Sorted(maps.Keys(builtin)), ", "))
	}
	return nil, fmt.Errorf("agent %s: unknown kind %q; must be exec, http, llm or go", name, kind)
}

// goHost runs an agent in this process. It does not recover from panics: the executor does, and logs the stack trace.
type goHost struct{ agent.Agent }

func (h goHost) Traits() trait.Set { return trait.Of(h.Agent) }

func (h goHost) Close(ctx context.Context) error {
	if closer := h.Traits().Closer; closer != nil {
		return closer.Close(ctx)
	}
	return nil
}

// urlDetails matches the first URL in a text, and everything after it.
var urlDetails = regexp.MustCompile(`(?s)://.*`)

// Redact returns a value of the --agent flag for use in a message. It cuts the value at a URL, which may contain secrets.
func Redact(spec string) string { return urlDetails.ReplaceAllString(spec, "://…") }
