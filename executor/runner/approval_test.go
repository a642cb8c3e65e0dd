package runner_test

import (
	"context"
	"testing"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/runner"
)

func TestMistypedApprovalPatternHoldsCalls(t *testing.T) {
	for _, pattern := range []string{"Pay", "'pay'", `"PA*"`} {
		t.Run(pattern, func(t *testing.T) {
			test(t, runner.Options{Approve: []string{pattern}}, func(w *world) {
				w.send("r", callsOf("c1 refund", "c2 pay"))
				w.want("c1:done c2:awaiting_approval", "c1", "c1:ok")

				w.decide(admin.ApproveCall, "c2")
				w.want("c1:done c2:done", "c1 c2", "c1:ok c2:ok")
			})
		})
	}
}

func TestPatternThatMatchesAsWrittenHoldsNothingElse(t *testing.T) {
	test(t, runner.Options{Approve: []string{"Pay"}}, func(w *world) {
		w.stop()
		w.tools["Pay"] = w.tools["pay"]
		w.restart()

		w.send("r", callsOf("c1 pay", "c2 Pay"))
		w.want("c1:done c2:awaiting_approval", "c1", "c1:ok")
	})
}

// listingServer is a server that lists its tools.
type listingServer struct {
	agent.Tool
	names []string
}

func (s listingServer) ListTools(context.Context) ([]agent.ToolInfo, error) {
	var list []agent.ToolInfo
	for _, name := range s.names {
		list = append(list, agent.ToolInfo{Name: name})
	}
	return list, nil
}

func TestMistypedApprovalPatternHoldsTheCallsOfAServer(t *testing.T) {
	test(t, runner.Options{Approve: []string{"*.Write"}}, func(w *world) {
		w.stop()
		w.tools["one.*"] = listingServer{w.tools["pay"], []string{"one.write"}}
		w.tools["both.*"] = listingServer{w.tools["pay"], []string{"both.write", "both.Write"}}
		w.tools["unlisted.*"] = w.tools["pay"]
		w.restart()

		w.send("r", callsOf("c1 both.write", "c2 one.write"))
		w.send("s", callsOf("s1 unlisted.write"))
		w.want("c1:done c2:awaiting_approval s1:awaiting_approval", "c1", "c1:ok")
	})
}

func TestMistypedIdempotentPatternRepeatsNothing(t *testing.T) {
	test(t, runner.Options{Idempotent: []string{"Pay", "'pay'"}}, func(w *world) {
		outcome := w.block()
		w.send("r", callsOf("c1 pay"))
		outcome <- &agent.UncertainError{}
		w.settle()
		w.want("c1:uncertain", "c1", "")
	})
}
