//go:build browser

package browsertest

import (
	"strings"
	"testing"

	"postrider/executor/query"
)

func TestPausedRunIsResumedFromTheOverview(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.send("labels", "fail", `"the printer has no paper"`)
	n.send("boxes", "fail", `"the scale is offline"`)
	b := newTab(t, n.origin)
	b.open("/")
	b.see(statuses, "2 items need your attention")
	b.see("Needs attention", "paused", "labels", "the printer has no paper")

	n.repaired.Store(true)
	b.follow("Resume", "the printer has no paper")
	b.wantConfirmation("The run was resumed.")
	b.see(statuses, "1 item needs your attention")
	b.seeNo("Needs attention", "labels")
	equal(t, "the state", string(n.awaitStep("labels", 1).State), `{"last":"the printer has no paper"}`)
	equal(t, "the status of the other run", n.show("boxes").Status, "paused")
}

func TestDeadLettersAreRequeuedAndDropped(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.send("order-1", "refuse", `"unknown article"`)
	n.send("order-2", "refuse", `"unknown article"`)
	unwanted := n.send("order-3", "refuse", `"negative quantity"`)
	unwantedState := func() string {
		in, err := query.ReadInput(t.Context(), n.Store(), unwanted.Row)
		must(t, err)
		return in.State
	}
	b := newTab(t, n.origin)
	b.open("/dead")
	b.see("2 inputs could not be processed", "unknown article", "order-1", "order-2")

	n.repaired.Store(true)
	b.follow("Requeue all 2")
	b.wantConfirmation("Requeued.")
	n.awaitStep("order-1", 1)
	n.awaitStep("order-2", 1)
	b.seeNo(wholePage, "unknown article")

	b.click("Drop…", "negative quantity")
	b.see(wholePage, "This cannot be undone.")
	b.fill("Reason for the audit log (optional)", "a test order")
	equal(t, "the input before the confirmation", unwantedState(), query.InputDead)
	b.follow("Drop")
	b.see(wholePage, "No dead letters")
	equal(t, "the input", unwantedState(), query.InputDropped)
	equal(t, "the step of its run", n.show("order-3").Step, 0)
	if last := n.audit()[0]; last.Action != "drop" || !strings.Contains(last.Detail, "a test order") {
		t.Errorf("the last operator action is %+v", last)
	}
}
