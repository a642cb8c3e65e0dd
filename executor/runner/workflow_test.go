package runner_test

import (
	"context"
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor"
	"postrider/executor/runner"
)

func TestUnattendedWorkflowRetriesACallForAnHour(t *testing.T) {
	t.Parallel()
	for outcome, err := range map[string]error{
		"uncertain": &agent.UncertainError{},
		"expired":   &agent.OutageError{RetryAfter: time.Minute},
	} {
		t.Run(outcome, func(t *testing.T) {
			test(t, runner.Options{Idempotent: []string{"pay"}, Poll: 10 * time.Second}, func(w *world) {
				w.workflow, w.steps.Poll = true, 10*time.Second
				w.behave(func(context.Context, agent.ToolRequest) (json.RawMessage, error) { return nil, err })
				w.leaveUnattended()
				w.send("r", callsOf("c1 pay"))
				w.pass(59 * time.Minute)
				w.restart()
				w.equal("status", []string{w.call("c1").Status}, "pending")

				w.pass(2 * time.Minute)
				w.equal("outcome", []string{w.call("c1").Outcome}, outcome)
			})
		})
	}
}

func TestUnattendedWorkflowRepeatsOnlyIdempotentCallsOfTheBackup(t *testing.T) {
	test(t, runner.Options{Idempotent: []string{"refund"}}, func(w *world) {
		w.workflow = true
		w.block()
		w.leaveUnattended()
		w.send("r", callsOf("c1 pay", "c2 pay", "c3 refund"))
		w.exec("UPDATE meta SET outdated = 'no further call starts'")
		w.stop()
		w.exec("UPDATE meta SET outdated = ''")

		w.behave(nil)
		w.restore(time.Second, false)
		w.pass(time.Second)
		w.want("c1:done c2:done c3:done", "c1 c3", "c1:uncertain c2:uncertain c3:ok")
	})
}

func TestUnattendedWorkflowKeepsAFailingInput(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		w.workflow, w.steps.BackoffMax = true, time.Second
		w.agent = func(ctx context.Context, s agent.Step) (agent.Effects, error) {
			if s.Number == 1 && s.Attempt < 9 {
				return agent.Effects{Withdraw: "invalid"}, nil
			}
			return script(ctx, s)
		}
		w.leaveUnattended()
		w.send("r", with(callsOf("c1 pay"), `"events":[{"type":"workflow.undo_failed","data":{"operation":"close"}}]`))
		w.pass(10 * time.Second)

		w.want("c1:done", "c1", "c1:ok")
		w.equal("reports", w.column("SELECT data FROM outbox WHERE type = 'postrider.agent.failure' ORDER BY id"),
			`{"cause":"invalid effects","count":1} {"cause":"an undo did not succeed: close","count":1}`)
	})
}

func TestUnattendedWorkflowUndoesWhatADeviceHasCausedSinceTheRestore(t *testing.T) {
	const start = `{"step":1,"kind":"start"}`
	test(t, runner.Options{}, func(w *world) {
		w.workflow = true
		w.leaveUnattended()
		w.send("r", inJournal(`{"next":"wait"}`, start))
		w.restore(time.Second, false)

		_, err := executor.Submit(w.Context(), w.store, executor.Input{
			Tenant: "default", Agent: "a", Run: "r", Type: "do", Source: "mqtt:button",
			Data: []byte(inJournal(callsOf("open pay"), start)),
		})
		w.must(err)
		w.settle()
		w.send("r", inJournal(callsOf("close pay"), start+`,{"step":4,"kind":"input","ops":["fail"]}`))
		w.want("open:done close:done", "open close", "close:ok")
	})
}

func TestWorkflowDoesNotRepeatAnIdempotentCallOfTheBackup(t *testing.T) {
	test(t, runner.Options{Idempotent: []string{"pay"}}, func(w *world) {
		w.workflow = true
		w.block()
		w.restart()
		w.send("r", callsOf("c1 pay"))
		w.stop()

		w.behave(nil)
		w.restore(time.Second, false)
		w.pass(time.Second)
		w.want("c1:uncertain", "c1", "")
	})
}

func TestOnlyTheFirstRestartOfARestoredWorkflowMayRepeatTheLostHistory(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		w.workflow = true
		w.agent = func(_ context.Context, s agent.Step) (e agent.Effects, _ error) {
			if s.Input != nil && s.Number > 1 {
				e.State = []byte(`{"postrider_journal":2,"next":{"kind":"start"},"journal":[]}`)
				e.Next = agent.Continue
				return e, nil
			}

			e.State = fmt.Appendf(nil, `{"postrider_journal":2,"journal":[{"step":%d,"kind":"start","now":%q}]}`,
				s.Number, time.Now().Format(time.RFC3339Nano))
			if s.Input == nil {
				e.Calls = []agent.Call{{ID: fmt.Sprint("c", s.Number), Tool: "pay", Parallel: true}}
			}
			return e, nil
		}
		w.block()
		w.restart()
		w.send("r", "{}")
		w.restore(time.Second, false)

		w.send("r", "{}")
		w.send("r", "{}")
		w.equal("statuses", []string{w.call("c3").Status, w.call("c5").Status}, "uncertain started")
	})
}
