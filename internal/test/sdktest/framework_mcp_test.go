//go:build sdk

package sdktest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/test/testkit"
)

func TestFrameworkStreamsWithAnMCPServer(t *testing.T) {
	for _, f := range []framework{{python, "pydantic_mcp_app", "python"}, {python, "openai_mcp_app", "python"}} {
		t.Run(f.app, func(t *testing.T) {
			t.Parallel()
			n := f.start(t)
			n.checkLostAnswerOfAProxy()
			n.checkKillsWithAnMCPServer()
			n.wantCleanLog()
		})
	}
}

// written returns the text of a file that the app or its server may not have created yet.
func (n *agentNode) written(name string) string {
	text, _ := os.ReadFile(filepath.Join(n.dir, name))
	return string(text)
}

func (n *agentNode) serverIsBusy() bool {
	file, err := os.Open(filepath.Join(n.dir, "actions"))
	must(n.t, err)
	defer func() { must(n.t, file.Close()) }()
	return syscall.Flock(int(file.Fd()), syscall.LOCK_SH|syscall.LOCK_NB) != nil
}

func (n *agentNode) checkLostAnswerOfAProxy() {
	n.prompt("unattended", "paying", "pay proxy")
	n.wantStatus("paying", "failed")
	wantText(n.t, "the outcome", fmt.Sprint(n.state("paying")["outcome"]), "call bank.pay is unknown")

	n.prompt("unattended", "reading", "look proxy")
	n.wantStatus("reading", "done")
	wantText(n.t, "the answer", fmt.Sprint(n.state("reading")["outcome"]), "Request timed out")
}

// checkKillsWithAnMCPServer kills the node in a tool, during an approval, and in the next request.
func (n *agentNode) checkKillsWithAnMCPServer() {
	must(n.t, os.Truncate(filepath.Join(n.dir, "actions"), 0))
	second := n.hold("killed", 2, nil)
	n.prompt("concurrent", "killed", "pay slow refund a")
	testkit.Eventually(n.t, "the payment has started", n.serverIsBusy)
	n.killAndStart()
	testkit.Eventually(n.t, "the server has ended with its app", func() bool { return !n.serverIsBusy() })

	n.decideOnly("bank.refund", "awaiting_approval", "approve", nil)
	n.decideOnly("bank.pay", "uncertain", "resolve", object{"result": "paid"})
	testkit.Receive(n.t, "the second request", second)
	n.killAndStart()

	n.awaitResult("killed", `"done: refund"`)
	n.wantSeen("killed", []int{1, 2, 2})
	if actions, text := n.written("actions"), n.written("text-killed"); strings.Count(actions, "\n") != 2 || text != "done: refund" {
		n.t.Errorf("the server has performed %q, and the handler has got %q; want each once", actions, text)
	}
}
