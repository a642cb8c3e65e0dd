package console_test

import (
	"context"
	"encoding/json"
	"errors"
	"sync/atomic"
	"testing"

	"postrider/agent"
	"postrider/node"
)

// lostTool has an unknown outcome in each attempt.
type lostTool struct{ attempts atomic.Int64 }

func (l *lostTool) Call(context.Context, agent.ToolRequest) (json.RawMessage, error) {
	l.attempts.Add(1)
	return nil, &agent.UncertainError{Err: errors.New("connection reset")}
}

func (*lostTool) ResultSchema(string) json.RawMessage { return []byte(`{"type":"string"}`) }

func TestFormOfAnEarlierAttemptIsRefused(t *testing.T) {
	tool := &lostTool{}
	s := newSite(t, func(o *node.Options) { o.Tools = agent.Tools{"lose": tool} })
	s.send("r", "lose", "{}")
	first, second := s.await("/approvals", "connection reset"), s.get("/approvals")

	first.submit("Retry").wantText("The call will be retried.")
	s.await("/approvals", "Attempts2Causeconnection reset")
	second.submit("Retry").wantStatus(409).wantText("has changed")
	second.submit("It was performed", "result", `"receipt"`).wantStatus(409)
	second.submit("Mark as failed", "error", "no such payment").wantStatus(409)
	second.submit("Retry", "version", "").wantStatus(400)
	if n := tool.attempts.Load(); n != 2 {
		t.Errorf("the tool has had %d attempts", n)
	}
}

func TestResultMustBeTyped(t *testing.T) {
	s := newSite(t, func(o *node.Options) { o.Tools = agent.Tools{"lose": &lostTool{}} })
	s.send("r", "lose", "{}")
	p := s.await("/approvals", "connection reset").wantText("has the type string")

	p.submit("It was performed").wantStatus(400).wantText("is required")
	p.submit("It was performed", "result", `"receipt"`).wantText("The call was resolved.")
}

func TestRewindPastACallNamesIt(t *testing.T) {
	s := newSite(t, func(o *node.Options) { o.Tools = agent.Tools{"lose": &lostTool{}} })
	s.send("r", "lose", "{}")
	s.await("/approvals", "connection reset")

	s.get("/runs/default/r/rewind?to=0&inputs=all").wantNoText("leaves the run paused")
	s.get("/runs/default/r/rewind?to=0").wantText("leaves the run paused", "possibly performed").
		submit("Rewind to step 0").wantText("This run is paused", "when it is resumed: lose ")
}

func TestFinishedWorkflowIsNotReopened(t *testing.T) {
	s := newSite(t, nil)
	s.send("finished", "done", `{"postrider_journal":4,"outcome":{"result":null},"journal":[]}`)
	s.await("/runs/default/finished", "This run has ended").wantNoText("Reopen")
	s.do("POST", "/runs/default/finished/reopen", nil).wantStatus(409).wantText("cannot be reopened")
}
