//go:build faults

package compat

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"postrider/internal/test/released"
)

// TestPinAppProtocol covers what the node sends to an app, and what it makes of the declarations and the tools' outcomes.
func TestPinAppProtocol(t *testing.T) {
	t.Parallel()
	b := current(t, t.TempDir())
	node := b.start("serve --node n1 --app app.sh --broker " + startBroker(t))
	var f facts

	for tool, status := range map[string]string{
		"succeed": "done", "fail": "done", "lose": "uncertain", "guarded": "awaiting_approval",
	} {
		b.run(fmt.Sprintf(`send a %s --wait --data {"calls":[{"tool":%[1]q,"args":{"n":1}}]}`, tool))
		b.awaitOutput("calls ls -o json --run "+tool, `"status":"`+status+`"`)
		f.addJSON(t, "calls show "+tool, b.run("calls show -o json "+b.callID(tool)))
	}
	f.addOutput(t, b, "json", "reload")

	node.stop() // a running node's report may lag
	b.expect("status -o json", `"hall/+"`, `"@every 1000h"`, `"idempotent":true`)
	f.addOutput(t, b, "json", "status")

	for line := range strings.Lines(readFile(t, filepath.Join(b.dir, "mcp.jsonl"))) {
		var request struct{ Method string }
		must(t, json.Unmarshal([]byte(line), &request))
		if request.Method != "ping" { // an app cannot depend on liveness checks
			f.addJSON(t, request.Method, line)
		}
	}
	for variable := range strings.Lines(readFile(t, filepath.Join(b.dir, "app.env"))) {
		f.add("variable %s", variable)
	}
	released.CheckPin(t, "app-protocol.txt", f)
}

// TestPinAgentFeatures covers the parts of the agent protocol that the SDKs are built on.
func TestPinAgentFeatures(t *testing.T) {
	t.Parallel()
	b := current(t, t.TempDir())
	node := b.start("serve --no-relay --node n1 --agent a=exec:agent.sh --agent-procs 1" + toolFlags)
	step := func(run, reply string) { b.run("send a " + run + " --wait --data " + reply) }

	step("asking", `{"commands":[{"id":"q","run":"asked","type":"question","data":{"state":1}}]}`)
	b.awaitStep("asked", 1)
	step("asked", `{"commands":[{"run":"asking","type":"answer","reply_to":"q","data":{"state":1}}]}`)
	step("expired", `{"calls":[{"tool":"pay","expires_in":"1ms","parallel":true}]}`)
	step("withdrawn", `{"calls":[{"id":"c","tool":"pay"}]}`)
	step("withdrawn", `{"cancel_calls":["c"]}`)
	step("cancelled", `{"cancellable":true}`)
	step("workflow", `{"state":{"postrider_journal":1}}`)
	b.run("runs cancel cancelled --reason r")
	for run, last := range map[string]int{"asking": 2, "expired": 2, "withdrawn": 3, "cancelled": 2} {
		b.awaitStep(run, last)
	}

	node.stop()
	b.run("replay asking --agent a=exec:agent.sh")
	b.run("replay workflow --agent a=exec:agent.sh")

	var f facts
	for line := range strings.Lines(readFile(t, filepath.Join(b.dir, "frames.jsonl"))) {
		var frame struct {
			Run, Replay string
			Step        int
			Features    []string
			Input       struct {
				Type string
				Data struct{ Status string }
			}
		}
		must(t, json.Unmarshal([]byte(line), &frame))

		label := strings.Fields(fmt.Sprintln(frame.Run, frame.Step, frame.Replay, frame.Input.Type, frame.Input.Data.Status))
		f.addJSON(t, strings.Join(label, " "), line)
		for _, feature := range frame.Features {
			f.add("feature %s", feature)
		}
	}
	released.CheckPin(t, "agent-features.txt", f)
}

// The current version must recognize a release's copy of an SDK as unedited, or it would refuse to replace it.
func TestReleasedCopiesOfTheSDKsAreUpdated(t *testing.T) {
	t.Parallel()
	b := current(t, t.TempDir())
	for _, lang := range []string{"python", "node"} {
		lastRelease(t, b.dir).run("sdk " + lang + " --lang " + lang)
		b.expect("sdk -o json "+lang, `"previous":"`+last.Version+`"`, `"kept":[]`)
		b.expect("sdk -o json "+lang, `"added":[],"changed":[],"removed":[]`)
	}
}
