//go:build sdk

package sdktest

import (
	"syscall"
	"testing"
)

func (n *node) wantApprovals(waiting, withdrawn int) {
	n.t.Helper()
	n.settle()
	if a, c := n.calls("awaiting_approval"), n.calls("cancelled"); len(a) != waiting || len(c) != withdrawn {
		n.t.Fatalf("%v await approval and %v are cancelled, want %d and %d", a, c, waiting, withdrawn)
	}
}

// The SDK does not know that the tool needs approval.
func TestInvalidQuestionWithdrawsOnlyTheApprovalsOfItsGather(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		n := p.newNode("serve", "--no-relay", "--app", p.program("gathers"), "--approve", "ship")
		n.start()

		n.send("orders", "r", "start", nil)
		n.wantApprovals(2, 0)

		n.send("orders", "r", "count", "many")
		n.wantApprovals(1, 1)

		n.stop(syscall.SIGKILL)
		n.start()
		n.send("orders", "r", "packed", nil)
		n.wantApprovals(1, 2)

		p.cli(0, "calls", "approve", n.onlyCall("ship", "awaiting_approval").ID, "--db", n.db())
		n.wantResult("r", `"recovered"`)
		p.wantLog(0, "ship second")
	})
}

func TestGatherWithdrawsTheApprovalsOfItsChildren(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		n := p.newNode("serve", "--no-relay", "--app", p.program("gathers"), "--approve", "ship")
		n.start()

		n.send("purchase", "r", "start", nil)
		n.wantApprovals(1, 0)
		n.send("purchase", "r", "declined", "no funds")
		n.wantApprovals(0, 1)

		n.stop(syscall.SIGKILL)
		n.start()
		n.send("purchase", "r", "confirm", nil) // starts a child that ends before it hears of the failure
		n.send("delivery", "child", "packed", nil)
		n.wantResult("r", `"no funds"`)
		n.wantApprovals(0, 2)
		if dead := n.deadLetters(); len(dead) > 0 {
			t.Errorf("dead letters: %v", dead)
		}
	})
}
