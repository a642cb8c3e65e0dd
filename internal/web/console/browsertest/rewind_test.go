//go:build browser

package browsertest

import (
	"testing"

	"postrider/internal/test/mqtttest"
)

func TestRewindOpensABranchAfterItsDryRun(t *testing.T) {
	t.Parallel()
	broker := mqtttest.StartBroker(t)
	fold := newTab(t, startFold(t, broker.URL()))
	n := startNode(t, withLogin(t, broker.URL()))
	for _, data := range []string{`"kept"`, `"first mistake"`, `"second mistake"`} {
		n.send("batch", "noted", data)
	}
	original := n.show("batch").Branch
	fold.logIn("/events")
	fold.see(wholePage, `"kept"`, "first mistake", "second mistake")

	b := newTab(t, n.origin)
	b.logIn("/runs/default/batch")
	b.expand()
	b.follow("Rewind to this step…", `Step 1`)
	b.see(wholePage, "Rewind to step 1", "nothing has changed yet")
	b.see("What the rewind does", "Steps abandoned 2")
	if d := n.show("batch"); d.Branch != original || d.Step != 3 || len(n.audit()) != 0 {
		t.Fatalf("the dry run changed the run: %+v", d)
	}

	b.follow("Rewind to step 1")
	b.wantConfirmation("The run was rewound.")
	if d := n.show("batch"); d.Branch == original || d.Step != 1 || string(d.State) != `{"last":"kept"}` {
		t.Fatalf("after the rewind, the run is %+v", d)
	}
	n.send("batch", "noted", `"corrected"`)
	b.see("Branches", "Branch 1 steps 1 to 3", "Branch 2 step 2 live")
	const rowsOfTheTree = `new Set([...document.querySelectorAll("svg[role=img] circle")].map((dot) => dot.getBoundingClientRect().y)).size`
	equal(t, "the number of drawn branches", eval[int](b, rowsOfTheTree), 2)
	b.follow("Branch 1")
	b.see("Timeline", "no longer live", "abandoned", "second mistake")

	fold.see(wholePage, "corrected", `"kept"`)
	fold.seeNo(wholePage, "mistake")
}

func TestStaleDryRunIsRefused(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.send("batch", "noted", "1")
	n.send("batch", "noted", "2")
	b := newTab(t, n.origin)
	b.open("/runs/default/batch/rewind?to=1")

	n.send("batch", "noted", "3")
	b.refresh() // must not replace the dry run that the user has read
	b.click("Rewind to step 1")
	b.see(alerts, "has changed since this dry run")
	equal(t, "the step after the refusal", n.show("batch").Step, 3)

	b.click("Also abandon any steps that the run has taken since this dry run")
	b.follow("Rewind to step 1")
	equal(t, "the step", n.show("batch").Step, 1)
}
