package runner_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/executor/runner"
)

func (w *world) leaveUnattended() {
	w.steps.Unattended = []string{"a"}
	w.restart()
}

// losePayments makes the outcome of every call of pay unknown.
func (w *world) losePayments() {
	w.behave(func(_ context.Context, r agent.ToolRequest) (json.RawMessage, error) {
		if r.Tool != "pay" {
			return r.Args, nil
		}
		return nil, &agent.UncertainError{Err: errors.New("OSError at app.py:7: secret\nTraceback")}
	})
}

func (w *world) blocked() []string {
	w.Helper()
	list, err := query.DescribeBlocked(w.Context(), w.store)
	w.must(err)
	return list
}

func TestUnattendedAgentGetsOneUncertainResult(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		w.leaveUnattended()
		w.losePayments()
		w.send("r", callsOf("c1 pay", "c2 pay", "c3 refund"))

		w.equal("events", w.events(w.call("c1")), "done")
		w.equal("error", []string{w.results("r")[0].Error}, "OSError at app.py:7: secret")
		w.contains("health", fmt.Sprint(w.runner.Failures()), "a call of pay is uncertain: OSError at app.py:7 (failures: 2,")
		w.equal("reports", w.column("SELECT data FROM outbox WHERE type = 'postrider.agent.failure'"),
			`{"cause":"a call of pay is uncertain: OSError at app.py:7","count":1}`)

		w.restart()
		w.rewind(1)
		w.want("c1:done c2:done c3:done", "c1 c2 c3", "c1:uncertain c2:uncertain c3:ok")
		w.equal("undone outcomes", each(w.rewind(0).Calls, func(c admin.PerformedCall) string { return c.Outcome }), "  ok")
	})
}

func TestUnattendedAgentWaitsOnlyForMaxAttempts(t *testing.T) {
	test(t, runner.Options{Idempotent: []string{"pay"}, MaxAttempts: 2}, func(w *world) {
		w.leaveUnattended()
		w.losePayments()
		w.send("r", callsOf("c1 pay", "c2 refund"))
		w.pass(5 * time.Second)
		w.want("c1:done c2:done", "c1 c1 c2", "c1:uncertain c2:ok")
	})
}

func TestUncertainCallIsReportedUntilItsAgentIsUnattended(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		w.losePayments()
		w.send("r", callsOf("c1 pay"))
		w.pass(5 * time.Second)
		w.send("r", callsOf("c2 refund parallel"))
		w.equal("blocked", w.blocked(), "")

		w.send("r", callsOf("c3 refund"))
		w.equal("blocked", w.blocked(), "run default/r: the uncertain call "+w.call("c1").ID+" of pay holds up a later call")

		w.leaveUnattended()
		w.want("c1:done c2:done c3:done", "c1 c2 c3", "c2:ok c1:uncertain c3:ok")
		w.equal("blocked", w.blocked(), "")
	})
}

func TestNoKindOfUncertainCallWaitsForAnOperator(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		interrupt func(w *world)
		results   string
	}{
		"expiry":       {func(w *world) { w.pass(3 * time.Second) }, "c1:uncertain c2:ok"},
		"cancellation": {func(w *world) { w.send("r", `{"cancel_calls":["c1"]}`) }, "c1:uncertain c2:ok"},
		"removed tool": {func(w *world) { w.stop(); delete(w.tools, "pay"); w.restart() }, "c1:uncertain c2:ok"},
		"restore":      {func(w *world) { w.options.Idempotent = nil; w.restore(0, true) }, "c1:uncertain c2:ok"},
		"rewind":       {func(w *world) { w.rewind(0) }, "c2:ok"},
	} {
		t.Run(name, func(t *testing.T) {
			test(t, runner.Options{Idempotent: []string{"pay"}}, func(w *world) {
				w.leaveUnattended()
				w.losePayments()
				w.send("r", callsOf("c1 pay 3s"))
				c.interrupt(w)
				w.send("r", callsOf("c2 refund"))

				w.equal("outcomes", each(w.calls(), func(c query.CallInfo) string { return c.Outcome }), "uncertain ok")
				w.equal("results", each(w.results("r"), func(r agent.CallResult) string { return r.ID + ":" + string(r.Status) }),
					c.results)
			})
		})
	}
}

func TestUnattendedCallWaitsForItsSurvivorsAndForApproval(t *testing.T) {
	test(t, runner.Options{Approve: []string{"refund"}}, func(w *world) {
		tool := w.crashWithSurvivor(callsOf("c1 pay"), true)
		w.leaveUnattended()
		w.send("r", callsOf("c2 pay", "c3 refund"))
		w.pass(5 * time.Second)
		w.want("c1:uncertain c2:pending c3:awaiting_approval", "c1", "")

		tool.alive.Store(false)
		w.settle()
		w.want("c1:done c2:done c3:awaiting_approval", "c1 c2", "c1:uncertain c2:ok")
	})
}

// after adds a timer to effects, whose step has the effects then.
func after(effects, delay, then string) string {
	return with(effects, `"commands":[{"type":"do","in":"`+delay+`","data":`+then+`}]`)
}

func TestAfterARestoreOnlyARepeatIsPerformed(t *testing.T) {
	t.Parallel()
	dose, poll := callsOf("dose pay"), callsOf("poll pay")
	timer := func(delay string) string { return `{"type":"do","in":"` + delay + `","data":` + dose + `}` }
	varying := callsOf("last pay")
	for i := range 16 {
		varying = after(callsOf(fmt.Sprint(i, " pay")), "1s", varying)
	}

	for name, c := range map[string]struct{ backup, performed string }{
		"a poll resumes":             {after(`{"next":"wait"}`, "1s", after(poll, "1s", after(poll, "1s", poll))), `"poll" "poll"`},
		"so does one that varies":    {after(`{"next":"wait"}`, "1s", varying), `"last"`},
		"a sequence is not repeated": {after(`{"next":"wait"}`, "1s", after(dose, "1s", callsOf("rinse pay"))), ""},
		"nor what follows a repeat":  {after(`{"next":"wait"}`, "1s", after(poll, "1s", after(poll, "1s", dose))), `"poll"`},
		"nor a timer of the backup":  {`{"commands":[` + timer("1s") + "," + timer("1h5s") + `]}`, ""},
	} {
		t.Run(name, func(t *testing.T) {
			test(t, runner.Options{}, func(w *world) {
				w.leaveUnattended()
				w.send("r", c.backup)
				w.restore(time.Hour, false)
				w.pass(20 * time.Second)

				w.equal("performed", each(w.performed(), func(r agent.ToolRequest) string { return string(r.Args) }), c.performed)
				w.equal("unfinished", w.column("SELECT call_id FROM call WHERE finished = 0"), "")
			})
		})
	}
}

func TestRetentionRemovesAnUncertainCallUnlessItsRepeatNeedsIt(t *testing.T) {
	test(t, runner.Options{Poll: time.Second}, func(w *world) {
		w.steps.KeepSteps, w.steps.Poll = 1, time.Second
		w.leaveUnattended()
		w.stop()
		w.submit("r", after(callsOf("poll refund"), "3m5s", callsOf("poll refund"))) // not at the time of a retention pass
		w.restore(time.Hour, false)

		w.losePayments()
		for _, effects := range append([]string{callsOf("c1 pay")}, slices.Repeat([]string{"{}"}, 40)...) {
			w.send("r", effects)
		}
		w.exec("UPDATE branch SET shipped = exportable")
		w.pass(3 * time.Minute)
		w.want("poll:done poll:done", "c1 poll", "poll:uncertain c1:uncertain poll:ok")
	})
}
