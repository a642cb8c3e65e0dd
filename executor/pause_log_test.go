package executor

import (
	"slices"
	"testing"

	"postrider/agent"
)

// A step that succeeds and pauses its run logs no "step failed", so the pause needs a warning of its own.
func TestPauseAfterASuccessfulStepIsLogged(t *testing.T) {
	t.Parallel()
	for name, replies := range map[string][]agent.Effects{
		"too many steps without input": slices.Repeat([]agent.Effects{{Next: agent.Continue}}, 10),
		"requested by the agent":       {{Pause: "the budget is used up"}},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, singleAgent(returns(replies...)), Options{MaxContinue: 3})
			n.Send("a", "r", "", "1")
			n.settle()

			n.MustBe("r", "paused", "")
			if got := n.store.Warnings("run paused after a step; it waits to be resumed"); got != 1 {
				t.Errorf("logged %d warnings, want 1", got)
			}
		})
	}
}
