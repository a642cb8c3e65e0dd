//go:build sdk

package sdktest

import (
	"net/http"
	"strings"
	"testing"

	"postrider/internal/test/bintest"
	"postrider/internal/test/testkit"
)

func (n *node) page(path string) string {
	n.t.Helper()
	_, body, err := testkit.Fetch(n.t.Context(), "http://"+n.addr+path, "", "Authorization: Bearer "+adminToken)
	must(n.t, err)
	return string(body)
}

// loseCharge starts run r of the app lost, and returns the ID of its uncertain call.
func loseCharge(p *project) (*node, string) {
	n := p.serve(p.hosting("lost")...)
	n.send("order", "r", "start", nil)
	n.settle()
	return n, n.onlyCall("charge", "uncertain").ID
}

// resolveWithNumber uses the plain command, because a Go program would refuse the result.
func (n *node) resolveWithNumber(id string) {
	n.t.Helper()
	plain := *n.project
	plain.binary = bintest.Release
	plain.cli(0, "calls", "resolve", id, "--result", "7", "--db", n.db())
	n.wantStatus("r", "paused", "does not have its declared type")
}

func TestResultThatDoesNotFitIsResolvedAgain(t *testing.T) {
	inAllLanguages(t, func(t *testing.T, p *project) {
		n, id := loseCharge(p)
		wantText(t, "the form", n.page("/calls/"+id), "has the type <code>string</code>", "required></textarea>")

		n.resolveWithNumber(id)
		wantText(t, "the run's page", n.page("/runs/default/r"), "Replace the result")
		wantText(t, "runs show", n.cli(0, "runs", "show", "r", "--db", n.db()), id)

		n.cli(0, "calls", "resolve", id, "--result", `"receipt"`, "--db", n.db())
		n.send("order", "r", "delivered", nil)
		n.wantResult("r", `"receipt"`)
		n.cli(4, "calls", "resolve", id, "--result", `"other"`, "--db", n.db())
		p.wantLog(0, "charge")

		n.wantNoReopening()
		n.wantResult("r", `"receipt"`)
	})
}

func TestCancelledWorkflowCompensatesOnceItsResultFits(t *testing.T) {
	inAllLanguages(t, func(t *testing.T, p *project) {
		n, id := loseCharge(p)
		n.resolveWithNumber(id)
		n.direct("cancel")

		n.post("/calls/"+id+"/resolve", object{"result": "receipt"})
		n.wantStatus("r", "failed")
		p.wantLog(0, "charge", "refund")
		n.wantNoReopening()
	})
}

func (n *node) wantNoReopening() {
	n.t.Helper()
	n.cli(4, "runs", "reopen", "r", "--db", n.db())
	if code, body := n.request(n.run("r").path()+"/reopen", object{}); code != http.StatusConflict {
		n.t.Fatalf("reopening the run: status %d: %s", code, body)
	}
	if strings.Contains(n.page("/runs/default/r"), "Reopen") {
		n.t.Fatal("the run's page offers to reopen it")
	}
}

func TestRewindPausesOnlyAnAttendedWorkflow(t *testing.T) {
	for agent, status := range map[string]string{"order": "paused", "valve": "idle"} {
		for _, l := range restoredLanguages {
			t.Run(l.name+" "+agent, func(t *testing.T) {
				n := startRestored(t, l, agent)
				n.direct("pay")
				n.cli(0, "rewind", "r", "--to", "1", "--db", n.db())
				n.wantStatus("r", status)
			})
		}
	}
}
