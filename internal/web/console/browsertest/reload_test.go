//go:build browser

package browsertest

import "testing"

func TestAgentsAreReloadedFromTheOverview(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	b := newTab(t, n.origin)
	b.open("/")

	b.click("Reload agents…")
	b.follow("Reload")
	b.wantConfirmation("The reload is complete.")
	equal(t, "the page", b.location(), "/audit")
	equal(t, "the action", n.audit()[0].Action, "reload")
}
