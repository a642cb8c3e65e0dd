//go:build sdk

package sdktest

import (
	"syscall"
	"testing"
)

func TestFrameworkRestoreClosesUserApprovals(t *testing.T) {
	for _, f := range []framework{{python, "approval_app", "python"}, {javascript, "approval_app", "node"}} {
		t.Run(f.name, func(t *testing.T) {
			t.Parallel()
			n := f.start(t)
			ask := func(name string) (history any) {
				n.prompt("ask", name, "refund "+name)
				n.wantStatus(name, "done")
				return n.state(name)["outcome"].(object)["result"]
			}

			old := ask("old")
			n.direct("backup")
			n.send("approve", "first", "start", old)
			n.wantResult("first", `"refund old ok"`)

			n.direct("restore")
			n.send("approve", "second", "start", old)
			n.wantStatus("second", "failed")
			if code := n.state("second")["outcome"].(object)["code"]; code != "approval_not_open" {
				t.Fatalf("the second approval has failed with the code %v", code)
			}

			// A later request stays open, also after a restart.
			later := ask("later")
			n.stop(syscall.SIGTERM)
			n.start()
			n.send("approve", "third", "start", later)
			n.wantResult("third", `"refund later ok"`)
			n.wantLog(0, "first refund old", "third refund later")
		})
	}
}
