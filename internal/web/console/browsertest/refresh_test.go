//go:build browser

package browsertest

import (
	"fmt"
	"math"
	"testing"

	"postrider/executor/admin"
	"postrider/executor/query"
)

func TestApprovalNeverMovesToAnotherCall(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.send("invoice-1", "pay", "1")
	n.send("invoice-2", "pay", "2")
	b := newTab(t, n.origin)
	b.open("/approvals")
	b.click("Approve…", "invoice-1")
	_, err := admin.RejectCall(t.Context(), n.Store(), n.awaitCall("invoice-1", query.CallAwaitingApproval).ID, "a colleague was faster")
	must(t, err)
	b.refresh()
	b.see(wholePage, "On hold", "pay called by invoice-1")
	b.click("Approve")
	b.see(alerts, "rejected")
	n.awaitCall("invoice-2", query.CallAwaitingApproval)
	n.wantPerformed()
}

func TestSecondClickOfADoubleClickSendsNothing(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.send("oven", "fail", `"jammed"`)
	b := newTab(t, n.origin)
	b.open("/runs/default/oven")
	const clickResume = `(detail) => document.querySelector("main button").dispatchEvent(new MouseEvent("click", {detail, bubbles: true, cancelable: true}))`
	equal(t, "whether the second click takes effect", eval[bool](b, clickResume, 2), false)
	b.navigate("a first click", func() { eval[bool](b, clickResume, 1) })
	equal(t, "the number of actions", len(n.audit()), 1)
}

func TestExpandedStepStaysInPlaceOnABusyRun(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	steps := func(count int) {
		for i := range count {
			n.send("oven", "measured", fmt.Sprint(i))
		}
	}
	n.send("oven", "first", `"what the user reads"`)
	steps(8)
	b := newTab(t, n.origin)
	b.open("/runs/default/oven")
	const summary = `[...document.querySelectorAll("summary")].find((s) => s.innerText.includes("first"))`
	top := func() float64 { return eval[float64](b, summary+".getBoundingClientRect().top") }
	eval[bool](b, `(document.documentElement.style.overflowAnchor = "none", `+summary+`.click(), `+summary+`.scrollIntoView({block: "center"}), true)`)
	before := top()

	steps(4)
	b.see("Timeline", "Step 13")
	if after := top(); math.Abs(after-before) > 1 {
		t.Errorf("the step moved from %.0f to %.0f", before, after)
	}
	steps(15)
	b.see(wholePage, "On hold", "what the user reads")
	eval[bool](b, "("+summary+".click(), true)")
	b.see("Timeline", "Step 28")
	b.seeNo(wholePage, "On hold")
}

// requestIsSent is true unless the page cancels a periodic refresh. It sends no request itself.
const requestIsSent = `["htmx:config:request", "htmx:before:request"].every((name) =>
	document.getElementById("poller").dispatchEvent(new CustomEvent(name, {bubbles: true, cancelable: true})))`

func TestCostlyRefreshDelaysTheNext(t *testing.T) {
	t.Parallel()
	b := newTab(t, startNode(t).origin)
	b.open("/runs")
	// One script plays a refresh that takes a second, so that no real refresh comes in between.
	sent := eval[string](b, `(() => {
		const sentAt = (now) => (performance.now = () => 1e12 + now, `+requestIsSent+`);
		const first = sentAt(0), elt = document.getElementById("poller");
		performance.now = () => 1e12 + 1000;
		const ctx = {sourceElement: elt, response: new Response(), text: ""};
		elt.dispatchEvent(new CustomEvent("htmx:finally:request", {bubbles: true, detail: {ctx}}));
		return [first, sentAt(10900), sentAt(11100)].join();
	})()`)
	equal(t, "whether refreshes are sent at 0, 10.9 and 11.1 s", sent, "true,false,true")
}

func TestUpdatesCanBePaused(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	b := newTab(t, n.origin)
	b.open("/runs")
	b.click("Pause updates")
	b.see(wholePage, "Paused")
	n.send("oven", "measured", "1")
	equal(t, "whether a refresh is sent", eval[bool](b, "(performance.now = () => 1e12, "+requestIsSent+")"), false)
	b.click("Resume updates")
	b.see(wholePage, "Live", "oven")
}
