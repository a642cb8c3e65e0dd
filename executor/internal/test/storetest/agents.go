package storetest

import (
	"context"
	"fmt"
	"strings"

	"postrider/agent"
	"postrider/executor/internal/inbox"
)

// Scripted is an agent that returns the effects encoded as JSON in its input's data. Unless they set a state, it keeps a
// count of its steps in the state.
func Scripted(_ context.Context, s agent.Step) (agent.Effects, error) {
	var e agent.Effects
	if s.Input != nil {
		var err error
		if e, err = agent.DecodeEffects(s.Input.Data); err != nil {
			return e, &agent.Error{Code: agent.Terminal, Message: err.Error()}
		}
	}
	if e.State == nil {
		var n int
		_, _ = fmt.Sscan(string(s.State), &n) // a state that is no number counts as 0
		e.State = fmt.Append(nil, n+1)
	}
	return e, nil
}

// FailByID behaves like Scripted, but fails each input whose ID is in the map, with the mapped code.
type FailByID map[string]agent.Code

// Step implements agent.Agent.
func (m FailByID) Step(ctx context.Context, s agent.Step) (agent.Effects, error) {
	if s.Input != nil && m[s.Input.ID] != "" {
		return agent.Effects{}, &agent.Error{Code: m[s.Input.ID], Message: "no " + s.Input.ID}
	}
	return Scripted(ctx, s)
}

// Routes parses routes of the form AGENT=NODE or AGENT=NODE,best-effort.
func Routes(routes ...string) map[string]inbox.Route {
	all := map[string]inbox.Route{}
	for _, r := range routes {
		name, to, _ := strings.Cut(r, "=")
		to, _, best := strings.Cut(to, ",")
		all[name] = inbox.Route{Node: to, BestEffort: best}
	}
	return all
}
