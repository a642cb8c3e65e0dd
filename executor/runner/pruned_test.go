package runner_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor"
	"postrider/executor/runner"
)

// inJournal adds the state of a workflow to effects.
func inJournal(effects, entries string) string {
	return with(effects, fmt.Sprintf(`"state":{"postrider_journal":2,"journal":[%s]}`, entries))
}

// report sends an input that no operator could have repeated, and lets retention make a pass.
func (w *world) report(effects string) {
	_, err := executor.Submit(w.Context(), w.store, executor.Input{
		Tenant: "default", Agent: "a", Run: "r", Type: "do", Source: "mqtt:button", Data: []byte(effects),
	})
	w.must(err)
	w.pass(2 * time.Minute)
}

const wait = `{"next":"wait"}`

func TestPruningDoesNotStopTheUndoOfARestoredWorkflow(t *testing.T) {
	const start = `{"step":1,"kind":"start"}`
	test(t, runner.Options{Poll: 10 * time.Second}, func(w *world) {
		w.workflow, w.steps.KeepSteps, w.steps.Poll = true, 1, 10*time.Second
		w.agent = keepState
		w.leaveUnattended()
		w.report(inJournal(wait, start))
		w.restore(time.Second, false)

		w.report(inJournal(callsOf("open pay"), start))
		w.report(inJournal(wait, start))
		w.report(inJournal(callsOf("close pay"), start+`,{"step":5,"kind":"input","ops":["fail"]}`))
		if n := len(w.performed()); n != 2 {
			w.Errorf("%d calls were performed, want the action and its undo", n)
		}
	})
}

func TestPruningDoesNotHideThatAWorkflowsStartWasMarked(t *testing.T) {
	test(t, runner.Options{Poll: 10 * time.Second}, func(w *world) {
		w.workflow, w.steps.KeepSteps, w.steps.Poll = true, 1, 10*time.Second
		w.agent = keepState
		startAt := func(step int) string {
			return fmt.Sprintf(`{"step":%d,"kind":"start","now":%q}`, step, time.Now().Add(time.Hour).Format(time.RFC3339))
		}
		w.stop()
		w.submit("r", inJournal(wait, startAt(1)))
		w.restore(time.Second, false)

		w.report(inJournal(wait, startAt(1)))
		w.report(inJournal(callsOf("charge pay"), startAt(1)))
		if n := len(w.performed()); n != 0 {
			w.Errorf("%d calls were performed that the lost history may have performed too", n)
		}

		w.report(inJournal(wait, startAt(4)))
		w.report(inJournal(wait, startAt(4)))
		w.equal("oldest step of a new workflow", w.column("SELECT oldest FROM run WHERE name = 'r'"), "5")
	})
}

// keepState is script, except that the result of a call leaves the journal unchanged.
func keepState(ctx context.Context, s agent.Step) (agent.Effects, error) {
	if s.Input.Source == "call" {
		return agent.Effects{}, nil
	}
	return script(ctx, s)
}
