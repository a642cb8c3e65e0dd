package app_test

import (
	"context"
	"fmt"
	"testing"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/node"
)

// byUsers declares a tool whose approval a user of the app can give.
func byUsers(name string) string {
	return fmt.Sprintf(`{"name":%q,"approve":true,"userApproval":true}`, name)
}

// confirm makes a run commit a confirmed call.
func (h *host) confirm(run, tool string) {
	h.Helper()
	h.wait(h.send("clerk", run, fmt.Sprintf(`{"calls":[{"tool":%q,"confirmed":true}]}`, tool)))
}

func (h *host) wantOperator(run string) query.CallInfo {
	h.Helper()
	call := h.await(run, query.CallAwaitingApproval, "")
	if call.Approved {
		h.Errorf("the call of %s counts as approved", run)
	}
	return call
}

func TestConfirmationReplacesOnlyADeclaredUserApproval(t *testing.T) {
	t.Parallel()
	tools := []string{
		byUsers("pay"), byUsers("refund"), byUsers("ship"), `{"name":"wipe","approve":true}`,
		byUsers("bank.*"), `{"name":"bank.close","approve":true}`,
	}
	h := start(t, source("v1", tools...), settings{calls: node.Calls{Approve: []string{"ref*", "Ship", "bank.loan"}}})

	for _, tool := range []string{"refund", "ship", "wipe", "bank.close", "bank.loan"} {
		run := fmt.Sprintf("%x", tool)
		h.confirm(run, tool)
		h.wantOperator(run)
	}
	h.call("unconfirmed", "pay", "{}")
	h.wantOperator("unconfirmed")

	h.confirm("function", "pay")
	h.awaitResult("function", `"v1"`)
	h.confirm("server", "bank.pay")
	h.awaitResult("server", `"v1"`)
	h.wantPerformed("start pay v1, end pay v1, start bank.pay v1, end bank.pay v1")

	both := fmt.Sprintf("%x", "refund")
	h.decide(admin.ApproveCall(t.Context(), h.Store(), h.wantOperator(both).ID, ""))
	h.awaitResult(both, `"v1"`)
}

func TestConfirmedCallThatNeedsAnOperatorCanBeWithdrawnAtOnce(t *testing.T) {
	t.Parallel()
	h := start(t, source("v1", byUsers("pay"), refund), settings{calls: node.Calls{Approve: []string{"pay"}}})

	// It waits behind another call, so only its step can have decided that it needs an operator.
	h.wait(h.send("clerk", "r", `{"calls":[{"tool":"refund","args":{"wait":"never"}},{"tool":"pay","confirmed":true}]}`))
	waiting, err := query.Calls(t.Context(), h.Store(), query.CallFilter{Statuses: []string{query.CallAwaitingApproval}})
	if err != nil || len(waiting) != 1 {
		t.Errorf("%d calls await approval, want 1: %v", len(waiting), err)
	}
	h.write("never", "")
}

func TestAgentOutsideTheAppCannotConfirm(t *testing.T) {
	t.Parallel()
	h := start(t, source("v1", byUsers("pay")), settings{more: func(o *node.Options) {
		o.Agents["stranger"] = agent.Func(func(context.Context, agent.Step) (agent.Effects, error) {
			return agent.Effects{Calls: []agent.Call{{Tool: "pay", Confirmed: true}}}, nil
		})
	}})

	h.send("stranger", "r", "null")
	h.wantOperator("r")
}

func TestCodeThatPerformsAConfirmedCallDecidesAboutIt(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		before, after string
		confirmed     bool
	}{
		"the tool needs an operator now": {byUsers("pay"), source("v2", payApproved), true},
		"no user was asked":              {pay, source("v2", byUsers("pay")), false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := start(t, source("v1", c.before), settings{})
			h.wait(h.send("clerk", "warm", "null"))

			// The step still sees the old declarations, and the call reaches a process with the new ones.
			h.write("app.json", c.after)
			h.crashTools()
			h.wait(h.send("clerk", "r", fmt.Sprintf(`{"calls":[{"tool":"pay","confirmed":%t}]}`, c.confirmed)))
			call := h.wantOperator("r")
			h.wantPerformed("")

			h.decide(admin.ApproveCall(t.Context(), h.Store(), call.ID, ""))
			h.await("r", query.CallDone, "")
		})
	}
}
