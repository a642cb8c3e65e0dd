package agenthost

import (
	"context"
	"encoding/json"
	"fmt"

	"postrider/agent"
)

// counter is the built-in agent go:counter, which counts its inputs. Use it as a template for other Go agents. It keeps
// all its data in the run's state, so one value can serve all runs concurrently and a retried step gives the same result.
type counter struct{}

func (counter) Step(_ context.Context, s agent.Step) (agent.Effects, error) {
	var state struct {
		N int64 `json:"n"`
	}
	// Before the first step the state is null, which leaves N at 0.
	if err := json.Unmarshal(s.State, &state); err != nil {
		return agent.Effects{}, fmt.Errorf("decode state: %w", err)
	}
	n := fmt.Appendf(nil, `{"n":%d}`, state.N+1)
	return agent.Effects{
		State:  n,
		Events: []agent.Event{{Type: "counted", Data: n}},
	}, nil
}
