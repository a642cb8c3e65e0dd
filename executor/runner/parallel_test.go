package runner_test

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/executor/runner"
)

func (w *world) statuses(want string) {
	w.Helper()
	w.equal("calls", each(w.calls(), func(c query.CallInfo) string { return c.CallID + ":" + c.Status }), want)
}

// takeAsLongAsTheID is a tool for calls whose ID is a duration.
func takeAsLongAsTheID(_ context.Context, r agent.ToolRequest) (json.RawMessage, error) {
	d, err := time.ParseDuration(strings.Trim(string(r.Args), `"`))
	<-time.After(d)
	return r.Args, err
}

func TestParallelCallsOverlapTheOthers(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		w.behave(takeAsLongAsTheID)
		w.send("r", callsOf("9s pay parallel", "3s pay", "1s pay", "2s pay parallel"))
		w.statuses("9s:started 3s:started 1s:pending 2s:started")
		w.equal("waits for", []string{w.call("1s").WaitsFor}, w.call("3s").ID)

		w.pass(9 * time.Second)
		w.equal("results", each(w.results("r"), func(r agent.CallResult) string { return r.ID }), "2s 3s 1s 9s")
	})
}

func TestParallelCallNeitherWaitsNorBlocks(t *testing.T) {
	test(t, runner.Options{Approve: []string{"refund"}}, func(w *world) {
		w.send("r", callsOf("asked refund parallel", "first pay", "gate refund", "behind pay"))
		w.send("r", callsOf("alarm pay parallel"))
		w.want("asked:awaiting_approval first:done gate:awaiting_approval behind:pending alarm:done", "first alarm",
			"first:ok alarm:ok")

		w.behave(fail(errLost))
		w.decide(admin.ApproveCall, "asked")
		w.behave(nil)
		w.decide(admin.ApproveCall, "gate")
		w.statuses("asked:uncertain first:done gate:done behind:done alarm:done")
	})
}

func TestUndoneCallBlocksParallelCalls(t *testing.T) {
	t.Parallel()
	for _, undone := range []string{"old pay", "old pay parallel"} {
		t.Run(undone, func(t *testing.T) {
			test(t, runner.Options{Approve: []string{"refund"}}, func(w *world) {
				outcome := w.block()
				w.send("r", callsOf("kept refund parallel"))
				w.send("r", callsOf(undone))
				w.rewind(1)
				w.decide(admin.ApproveCall, "kept")
				w.send("r", callsOf("new pay parallel", "ordered pay"))
				w.want("kept:pending old:started new:pending ordered:pending", "old", "")

				outcome <- errLost
				w.behave(nil)
				w.restart()
				w.want("kept:pending old:uncertain new:pending ordered:pending", "old", "")
				for _, id := range []string{"kept", "new", "ordered"} {
					w.equal(id+" waits for", []string{w.call(id).WaitsFor}, w.call("old").ID)
				}

				w.resolve("old", "1")
				w.statuses("kept:done old:done new:done ordered:done")
			})
		})
	}
}

func TestParallelCallsKeepTheLimitOfTheirTool(t *testing.T) {
	test(t, runner.Options{Concurrency: 2}, func(w *world) {
		w.block()
		w.send("r", callsOf("c1 pay parallel", "c2 pay parallel", "c3 pay parallel", "c4 refund parallel"))
		w.statuses("c1:started c2:started c3:pending c4:started")
	})
}

func TestResultOutlastsLaterChangesOfItsCall(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		w.behave(fail(errLost))
		w.send("r", callsOf("c1 pay"))
		w.resolve("c1", "7")
		w.rewind(0)
		w.equal("result", w.column("SELECT CAST(result AS TEXT) FROM call WHERE undone"), "7")
	})
}

func TestRetryOfAnUndoneCallBlocksEarlierCalls(t *testing.T) {
	test(t, runner.Options{Approve: []string{"refund"}}, func(w *world) {
		w.behave(fail(errLost))
		w.send("r", callsOf("kept refund parallel"))
		w.send("r", callsOf("old pay parallel"))
		w.rewind(1)

		w.block()
		w.decide(admin.RetryCall, "old")
		w.decide(admin.ApproveCall, "kept")
		w.statuses("kept:pending old:started")
	})
}
