//go:build faults && models

package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"postrider/executor/query"
	"postrider/internal/sqlite"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// A Pydantic AI agent asks for a refund, and the node is killed while that call awaits its approval.
func TestTrainedModelRunsAFrameworkAgent(t *testing.T) {
	a := &alarmTest{T: t, dir: t.TempDir(), model: startTrainedModel(t)}
	a.tap = startModelTap(t, a.model.addr, func() string { return "all" })
	root, err := filepath.Abs("../../..")
	a.must(err)

	app := fmt.Sprintf("cd '%s' && exec '%s/.ci/frameworks/venv/bin/python' '%[2]s/testdata/frameworks/python/pydantic_app.py'",
		a.dir, root)
	f := newFleet(t, &contractBroker{url: mqtttest.StartBroker(t).URL()})
	a.node = f.member([]string{"serve", "--node", "shop", "--app", app})
	a.node.env = append(a.node.env, "MODEL_URL="+a.tap.url, "PYTHONPATH="+root+"/sdk/python",
		"PYDANTIC_AI_NO_VERSION_CHECK=1", "PYDANTIC_AI_NO_BANNER=1")
	a.startNode()
	a.store = testkit.OpenStore(t, a.node.db, "shop", sqlite.Options{ReadOnly: true})

	a.node.run("send", "support", "r", "--type", "start", "--data", `"Please refund order A17."`)
	approved := 0
	a.await("the run ends", func() bool {
		for _, call := range a.calls("r") {
			if call.Status == query.CallAwaitingApproval {
				a.node.proc.stop(syscall.SIGKILL)
				a.startNode()
				a.node.run("calls", "approve", call.ID)
				approved++
			}
		}
		status := a.show("r").Status
		return status == "done" || status == "failed" || status == "paused"
	})

	shown, log := a.show("r"), output(t, "cat", filepath.Join(a.dir, "log"))
	if shown.Status != "done" || approved == 0 || strings.Count(log, "r refund ") != approved {
		t.Errorf("the run is %s after %d approvals, and the tools have logged %q", shown.Status, approved, log)
	}

	a.tap.mu.Lock()
	defer a.tap.mu.Unlock()
	if recorded := strings.Count(string(shown.State), `"run model_request"`); a.tap.requests["all"] != recorded {
		t.Errorf("the server has answered %d requests, and the journal has %d", a.tap.requests["all"], recorded)
	}
}
