//go:build sdk

package sdktest

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/test/llmtest"
	"postrider/internal/test/released"
	"postrider/internal/test/testkit"
)

// releasedFrameworkStack is releasedStack, with the apps of the frameworks.
func releasedFrameworkStack(t *testing.T) stack {
	old := releasedStack(t)
	old.apps = filepath.Join(released.Last.Extract(t, "testdata/frameworks"), "testdata", "frameworks")
	return old
}

// inEachFramework runs a test for each framework's app on each stack, with a node that has not started.
func inEachFramework(t *testing.T, stacks map[string]stack, test func(framework, *agentNode)) {
	for name, s := range stacks {
		sdkOf := s.binary
		if s.sdk != currentStack().sdk {
			sdkOf = released.Last.Binary
		}

		for _, f := range frameworks {
			t.Run(name+"/"+f.app, func(t *testing.T) {
				t.Parallel()
				test(f, f.newNode(t, s, sdkOf))
			})
		}
	}
}

// frameworkTree returns a source tree with a copy of the SDKs, from which the adapter finds the package ai.
func frameworkTree(t *testing.T, sdk string) string {
	tree := t.TempDir()
	must(t, os.CopyFS(filepath.Join(tree, "sdk"), os.DirFS(sdk)))
	must(t, os.Symlink(installed("node_modules"), filepath.Join(tree, "node_modules")))
	must(t, os.Symlink(filepath.Join(repository, ".ci"), filepath.Join(tree, ".ci")))
	return tree
}

func TestFrameworkPinAPI(t *testing.T) {
	t.Parallel()
	tree := frameworkTree(t, stackUnderTest(t).sdk)
	check := func(l language, program string, modules ...string) {
		lister := filepath.Join(currentStack().apps, l.name, "list_api"+l.extension)
		out := runTool(t, tree, interpreterFor(program), append([]string{lister}, modules...)...)
		released.CheckPin(t, "api-adapters-"+l.name+".txt", strings.Split(strings.TrimSpace(out), "\n"))
	}

	check(python, "python", "postrider.pydantic_ai", "postrider.openai_agents")
	check(javascript, "node", "ai")
}

func TestFrameworkReleasedAppsPassTheirTypeChecksWithTheCurrentSDK(t *testing.T) {
	t.Parallel()
	const options = "--cache-dir .mypy --python-executable .ci/frameworks/venv/bin/python " // the libraries are large

	tree := frameworkTree(t, currentStack().sdk)
	for dir, apps := range map[string]string{
		"released": releasedFrameworkStack(t).apps, "recorded": released.Last.Path("sdk/frameworks"),
	} {
		must(t, os.CopyFS(filepath.Join(tree, dir), os.DirFS(apps)))
		must(t, os.CopyFS(filepath.Join(tree, dir, "javascript/postrider"), os.DirFS(tree+"/sdk/javascript")))
		runTool(t, tree, "sh", "-c", mypy+options+dir+"/python/*_app.py")
	}

	runTool(t, tree, "sh", "-c", tsc+"*/javascript/*_app.mjs")
}

// Each restart takes seconds, so this leaves the kills to the next test.
func TestFrameworkReleasedAppsRunOnTheCurrentNode(t *testing.T) {
	t.Parallel()
	inEachFramework(t, releasedFrameworkStack(t).upgrades(), func(_ framework, n *agentNode) {
		n.start()
		n.checkParallelToolsAndApprovals()
		n.checkUncertainCalls()
		n.checkCancellations()
		n.checkServerErrors()
	})
}

// An agent that a release has left unfinished must repeat no answered request and no call.
func TestFrameworkPinUnfinishedJournals(t *testing.T) {
	t.Parallel()
	for _, r := range released.Since(released.V040) {
		t.Run(r.Version, func(t *testing.T) {
			inEachFramework(t, continuers(t, r, "sdk/frameworks"), func(f framework, n *agentNode) {
				dir := "sdk/frameworks/" + f.app
				if r.ShouldRecord(dir + "/node.sql") {
					recorder := f.newNode(n.t, n.stack, r.Binary)
					recorder.recordAgents()
					recorder.saveRecording(r, dir)
				}

				n.loadRecording(r, dir)
				n.passTwoHours()
				n.continueAgents(r)
			})
		})
	}
}

// recordAgents leaves a run at each point where an agent can wait, and kills the node.
func (n *agentNode) recordAgents() {
	n.start()

	// The last result of the second turn is queued, so the third request has not been sent.
	n.prompt("support", "between-turns", "look a look b", "pay lost", "pay c")
	n.settle()
	n.post(runPath("support", "between-turns")+"/pause", nil)
	n.decideOnly("pay", "uncertain", "resolve", object{"result": "paid"})
	n.wantSeen("between-turns", []int{1, 2}, "look a", "look b", "pay lost")

	n.intercept("approved", 2, llmtest.Script(llmtest.Error(http.StatusTooManyRequests, "slow down")))
	n.prompt("support", "approved", "look a", "pay b refund c")
	n.prompt("unattended", "rejected", "look a", "refund b")
	n.settle()
	n.wantSeen("approved", []int{1, 2, 2}, "look a", "pay b")
	n.wantSeen("rejected", []int{1, 2}, "look a")

	n.recordChats()
	n.recordStreams()

	arrived := n.hold("unanswered", 2, nil)
	n.prompt("support", "unanswered", "pay a", "pay b")
	testkit.Receive(n.t, "the second request", arrived)
	n.stop(syscall.SIGKILL)
}

// recordChats leaves two chats at a request for their user's approval. The second has had one approved before.
func (n *agentNode) recordChats() {
	n.prompt("chat", "chat-approved", "transfer a")
	n.prompt("chat", "chat-denied", "transfer a", "transfer b")
	n.send("chat", "chat-denied", "decision", true)
	n.settle()
	n.wantSeen("chat-approved", []int{1})
	n.wantSeen("chat-denied", []int{1, 2}, "transfer a")
}

// recordStreams leaves the runs of a concurrent workflow that streams at an approval, and in a request. In Python, the
// tool audit belongs to an MCP server.
func (n *agentNode) recordStreams() {
	n.prompt("streaming", "stream-approved", "audit stream-approved refund b")
	testkit.Eventually(n.t, "the audit has begun", func() bool { return slices.Contains(n.log(), "stream-approved audit") })
	n.settle()
	n.wantSeen("stream-approved", []int{1}, "audit", "stream")

	arrived := n.hold("stream-unanswered", 2, nil)
	n.prompt("streaming", "stream-unanswered", "pay a audit stream-unanswered")
	testkit.Receive(n.t, "the second request of the stream", arrived)
}

// continueAgents ends the runs of recordAgents. The model server is new, but the log includes the recorded calls.
// A result has the model's answer, and the orders that look and refund have added to the run's context.
func (n *agentNode) continueAgents(r *released.Release) {
	n.expectResults("between-turns", 3, "look a ok", "look b ok", "paid")
	n.expectResults("approved", 3, "look a ok", "pay b ok", "refund c ok")
	n.expectResults("unanswered", 2, "pay a ok")
	n.expectResults("stream-approved", 2, "audit ok", "refund b ok")
	n.expectResults("stream-unanswered", 2, "pay a ok", "audit ok")
	n.start()

	s := &scenario{node: n.node}
	s.perform(wait{Run: "between-turns", Agent: "support"}, "resume")
	s.perform(wait{Run: "approved"}, "approve")
	s.perform(wait{Run: "rejected"}, "reject")

	n.wantResult("between-turns", `["pay c ok", ["a", "b"]]`)
	n.wantSeen("between-turns", []int{3, 4}, "look a", "look b", "pay c", "pay lost")

	n.wantResult("approved", `["refund c ok", ["a", "c"]]`)
	n.wantSeen("approved", []int{3}, "look a", "pay b", "refund c")

	n.wantStatus("rejected", "done")
	wantText(n.t, "the model's answer", fmt.Sprint(n.state("rejected")["outcome"]), "rejected", "[a]")
	n.wantSeen("rejected", []int{3}, "look a")

	n.wantResult("unanswered", `["pay b ok", []]`)
	n.wantSeen("unanswered", []int{2, 3}, "pay a", "pay b")

	if r.AtLeast(released.V050) {
		n.continueStreams()
	}
	if r.AtLeast(released.V060) {
		n.continueChats()
	}
}

// continueChats ends the runs of recordChats. Their requests must still be open, and need no operator.
func (n *agentNode) continueChats() {
	n.send("chat", "chat-approved", "decision", true)
	n.wantResult("chat-approved", `"transfer a ok"`)
	n.wantSeen("chat-approved", []int{2}, "transfer a")

	n.send("chat", "chat-denied", "decision", false)
	n.wantStatus("chat-denied", "done")
	n.wantSeen("chat-denied", []int{3}, "transfer a")
}

// continueStreams ends the runs of recordStreams. The handler logs "stream" for each answer, but not in a replay.
func (n *agentNode) continueStreams() {
	(&scenario{node: n.node}).perform(wait{Run: "stream-approved"}, "approve")
	n.awaitResult("stream-approved", `["refund b ok", ["b"]]`)
	n.wantSeen("stream-approved", []int{2}, "audit", "refund b", "stream", "stream")

	n.awaitResult("stream-unanswered", `["audit ok", []]`)
	n.wantSeen("stream-unanswered", []int{2}, "audit", "pay a", "stream", "stream")
}

// expectResults checks the results of tools that a later request shows to the model.
func (n *agentNode) expectResults(name string, turn int, want ...string) {
	n.intercept(name, turn, func(r llmtest.Request) llmtest.Reply {
		var got []string
		for _, m := range r.Messages {
			if m.Role == "tool" {
				got = append(got, m.Content)
			}
		}

		if !slices.Equal(got, want) {
			n.t.Errorf("turn %d of run %s has the results %q, want %q", turn, name, got, want)
		}
		return llmtest.Reply{}
	})
}
