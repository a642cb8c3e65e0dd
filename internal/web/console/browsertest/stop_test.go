//go:build browser

package browsertest

import (
	"testing"

	"postrider/executor/query"
)

func TestRunIsPausedAndCancelledByForce(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.send("invoice-1", "pay", `{"amount":900}`)
	n.awaitCall("invoice-1", query.CallAwaitingApproval)
	b := newTab(t, n.origin)
	b.open("/runs/default/invoice-1")

	b.click("Pause…")
	b.follow("Pause")
	b.wantConfirmation("The run was paused.")
	b.click("Approve…")
	b.follow("Approve")
	b.see(wholePage, "This call cannot start")

	b.click("Cancel by force…")
	b.follow("Cancel by force")
	b.wantConfirmation("The run was ended as failed.")
	n.awaitCall("invoice-1", query.CallCancelled)
	n.wantPerformed()
}
