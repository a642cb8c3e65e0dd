//go:build browser

package browsertest

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp/kb"

	"postrider/agent"
	"postrider/executor/query"
)

// callResult waits for the result of the call that the run's first step requested.
func (n *testNode) callResult(run string) agent.CallResult {
	n.t.Helper()
	var state struct{ Last agent.CallResult }
	must(n.t, json.Unmarshal(n.awaitStep(run, 2).State, &state))
	return state.Last
}

func TestApprovalShowsAndPerformsTheExactArguments(t *testing.T) {
	t.Parallel()
	// Decoding and encoding would change the spacing, the order, both numbers, the escape and the duplicate key.
	const args = `{"to":  "caf\u00e9 <b>",` + "\n\t" + `"amount": 1.50, "invoice": ` + bigNumber + `, "to": "someone else"}`
	n := startNode(t)
	n.send("invoice-1", "pay", args)
	b := newTab(t, n.origin)
	b.open("/")
	b.follow("Review")
	b.click("Exact bytes")
	b.see("pay", `caf\u00e9`)
	blocks := eval[[]string](b, `[...document.querySelectorAll("pre")].map((block) => block.innerText)`)
	if want := []string{strings.Replace(args, `\u00e9`, "é", 1), args}; !slices.Equal(blocks, want) {
		t.Errorf("the page shows %q, want %q", blocks, want)
	}
	n.wantPerformed()

	b.click("Approve…")
	b.follow("Approve")
	b.wantConfirmation("The call was approved.")
	b.see("Needs attention", "Nothing needs attention")
	equal(t, "the status of the result", n.callResult("invoice-1").Status, agent.CallOK)
	n.wantPerformed("pay " + args)
}

func TestCallIsRejectedByKeyboard(t *testing.T) {
	t.Parallel()
	const reasonLabel = "Reason, which the agent receives"
	n := startNode(t, withLogin(t, ""))
	n.send("invoice-1", "pay", `{"amount":900}`)
	n.awaitCall("invoice-1", query.CallAwaitingApproval)
	b := newTab(t, n.origin)
	enter := func() { b.navigate("pressing Enter", func() { b.press(kb.Enter) }) }

	b.open("/")
	b.await("the focus on the token", func() bool { return b.focused() == "Admin token" })
	b.press(adminToken)
	enter()
	b.tabTo("Approvals 1")
	enter()
	b.tabTo("Reject…")
	b.refresh()
	equal(t, "the focus after a refresh", b.focused(), "Reject…")

	b.press(kb.Enter)
	b.tabTo(reasonLabel)
	b.press(kb.Escape)
	b.seeNo(wholePage, reasonLabel)
	equal(t, "the focus after Escape", b.focused(), "Reject…")

	b.press(kb.Enter)
	b.tabTo(reasonLabel)
	b.press("over the limit")
	enter()
	b.see(wholePage, "No call waits for a decision")
	if result := n.callResult("invoice-1"); result.Status != agent.CallRejected || !strings.Contains(result.Error, "over the limit") {
		t.Errorf("the agent received %+v", result)
	}
	n.wantPerformed()
}

func TestUncertainCallIsResolved(t *testing.T) {
	t.Parallel()
	const receipt = `{"receipt": ` + bigNumber + `}`
	n := startNode(t)
	n.send("transfer-1", "wire", `{"amount":40}`)
	n.awaitCall("transfer-1", query.CallUncertain)
	b := newTab(t, n.origin)
	b.open("/")
	b.see("Needs attention", "the bank hung up")

	b.follow("Resolve")
	b.click("It was performed…")
	b.fill("Result for the agent (JSON)", receipt)
	b.follow("It was performed")
	b.wantConfirmation("The call was resolved.")
	result := n.callResult("transfer-1")
	equal(t, "the status of the result", result.Status, agent.CallOK)
	equal(t, "the result", string(result.Result), receipt)
	n.wantPerformed(`wire {"amount":40}`)
}
