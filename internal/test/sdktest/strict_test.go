//go:build sdk

package sdktest

import (
	"syscall"
	"testing"
)

// The SDK does not know that the tool needs approval, and the run begins before its app is strict.
func TestInvalidQuestionWithdrawsOnlyTheApprovalsOfItsStrictGather(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		n := p.newNode("serve", "--no-relay", "--app", p.program("strict"), "--approve", "ship")
		n.start()
		wantCalls := func(waiting, withdrawn int) {
			t.Helper()
			n.settle()
			if a, c := n.calls("awaiting_approval"), n.calls("cancelled"); len(a) != waiting || len(c) != withdrawn {
				t.Fatalf("%v await approval and %v are cancelled, want %d and %d", a, c, waiting, withdrawn)
			}
		}

		n.send("orders", "r", "start", nil)
		wantCalls(2, 0)

		p.write("version", "2")
		p.cli(0, "reload", "--db", n.db())
		n.send("orders", "r", "count", "many")
		wantCalls(1, 1)

		n.stop(syscall.SIGKILL)
		n.start()
		n.send("orders", "r", "packed", nil)
		wantCalls(1, 2)

		p.cli(0, "calls", "approve", n.onlyCall("ship", "awaiting_approval").ID, "--db", n.db())
		n.wantResult("r", `"recovered"`)
		p.wantLog(0, "ship second")
	})
}
