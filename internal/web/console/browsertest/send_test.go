//go:build browser

package browsertest

import (
	"testing"

	"postrider/internal/test/llmtest"
	"postrider/node"
)

func TestTypedInputSurvivesRefreshesAndErrors(t *testing.T) {
	t.Parallel()
	const label, incomplete = "Data (JSON)", `{"serial": ` + bigNumber
	n := startNode(t)
	n.send("press", "started", "{}")
	b := newTab(t, n.origin)
	b.open("/runs/default/press")
	b.fill("Type", "inspected")
	b.fill(label, incomplete)

	// The dead letter adds a section above the form.
	n.send("press", "moved", "{}")
	n.send("press", "refuse", `"jammed"`)
	b.see("Timeline", "Step 2")
	b.see("Inbox", "refuse")
	equal(t, "the data after a refresh", b.value(label), incomplete)
	equal(t, "the focus after a refresh", b.focused(), label)

	b.click("Send")
	b.see(alerts, "JSON")
	equal(t, "the data after the error", b.value(label), incomplete)

	b.fill(label, incomplete+"}")
	b.follow("Send")
	b.wantConfirmation("The input was stored.")
	b.see("Timeline", "Step 3 inspected")
	equal(t, "the state", string(n.show("press").State), `{"last":`+incomplete+"}}")
}

func TestLLMRunReadsAsAConversation(t *testing.T) {
	t.Parallel()
	n := startNode(t, withModel(t, llmtest.Calls("lookup", `{"order":7}`), llmtest.Text("It left on Monday."), llmtest.Text("By rail.")))
	n.submit(node.Input{Agent: "assistant", Run: "chat", Data: []byte(`{"text":"Where is order 7?"}`)})
	b := newTab(t, n.origin)
	b.open("/runs/default/chat")
	b.see("Conversation", "User Where is order 7? Tool lookup ok Assistant It left on Monday.")
	b.click("Tool lookup ok")
	b.see("Conversation", `{"found":{"order":7}}`)

	b.fill("Message", `How does it "travel"?`)
	b.follow("Send")
	b.see("Conversation", `Assistant It left on Monday. User How does it "travel"? Assistant By rail.`)
	equal(t, "the message field", b.value("Message"), "")
	equal(t, "the step", n.show("chat").Step, 3)
}

func TestFormWorksAgainAfterTheBackButton(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	b := newTab(t, n.origin)
	b.open("/send")
	b.navigate("a restore from the browser's cache", func() {
		eval[int](b, `setTimeout(() => dispatchEvent(new PageTransitionEvent("pageshow", {persisted: true})))`)
	})
	for step := range int64(2) {
		b.fill("Run", "oven")
		b.follow("Send")
		n.awaitStep("oven", step+1)
		b.navigate("going back", func() { eval[int](b, "setTimeout(() => history.back())") })
	}
}
