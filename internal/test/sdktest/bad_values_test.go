//go:build sdk

package sdktest

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"postrider/internal/test/testkit"
)

// awaitFailure returns how a run has stopped: its status and error, or the error of its uncertain call.
func (n *node) awaitFailure(name string) (text string) {
	n.t.Helper()
	testkit.Eventually(n.t, "run "+name+" stops", func() bool {
		uncertain := n.calls("uncertain")
		if i := slices.IndexFunc(uncertain, func(c call) bool { return c.Run == name }); i >= 0 {
			text = "uncertain: " + uncertain[i].Error
			return true
		}

		r := n.run(name)
		text = r.Status + ": " + r.LastError
		return r.hasEnded() || r.Status == "paused"
	})
	return text
}

func TestBadValueFailsOnlyItsRun(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		n := p.serve("--app", p.program("bad_values"), "--max-attempts", "1", "--tool-timeout", "1h")
		n.send("witness", "witness", "start", nil)
		n.awaitLogged("start call")
		n.awaitLogged("start function")

		type trial struct{ workflow, fault, want string }
		trials := []trial{
			{"in_workflow", "oversized", "reply has more than 33554432 bytes"},
			{"in_workflow", "allocation", "paused: agent says pause: " + p.either("MemoryError", "RangeError")},
			{"in_workflow", "no-text", "paused: agent says pause: " + p.either("NoText", "TypeError")},
			{"in_workflow", "no-members", "paused: agent says pause: " + p.either("NoMembers", "TypeError")},
			{"in_function", "oversized", "has more than 16777216 bytes"},
			{"in_function", "no-members", "failed"},
			{"in_function", "failure-data", "failed"},
			{"in_tool", "oversized", "uncertain: the tool ran, but its result exceeds"},
			{"in_tool", "no-text", "uncertain: " + p.either("NoText", "TypeError")},
			{"in_tool", "no-members", "uncertain: " + p.either("NoMembers", "TypeError")},
			{"in_tool", "failure-data", "failed"},
		}
		if p.name == javascript.name {
			trials = append(trials,
				trial{"in_function", "callback", "failed"},
				trial{"in_function", "stream", "failed"},
				trial{"in_tool", "callback", "uncertain: SyntaxError at bad_values.mjs"},
				trial{"in_tool", "callback-failure", "uncertain: Error"},
				trial{"in_tool", "failure-getter", "uncertain: Error"},
				trial{"in_tool", "stream", "uncertain: "})
		}

		for _, c := range trials {
			name := c.workflow + "-" + c.fault
			n.send(c.workflow, name, "start", c.fault)
			wantText(t, "the end of "+name, n.awaitFailure(name), c.want)
		}

		p.openGate("all")
		n.awaitResult("witness", `["call","function"]`)
		p.wantStarts("call", 1)
		p.wantStarts("function", 1)
	})
}

func TestLogNamesTheExceptionOfATool(t *testing.T) {
	for _, command := range []string{"dev", "serve"} {
		t.Run(command, func(t *testing.T) {
			inBothLanguages(t, func(t *testing.T, p *project) {
				var n *node
				if command == "dev" {
					n = p.dev("bad_values")
				} else {
					n = p.serve("--app", p.program("bad_values"))
				}

				const warning = "outcome of a call is unknown"
				n.send("in_tool", "r", "start", "lookup")
				n.awaitNodeLog(warning)

				place := fmt.Sprintf("%s at bad_values%s:%d", p.either("KeyError", "TypeError"), p.extension,
					p.line("bad_values", "secret-key"))
				wantText(t, "the warning", n.logLines(warning)[0], `cause="`+place+`"`)

				withText := strings.Join(n.logLines("secret-key"), "\n")
				if command == "dev" {
					wantText(t, "the line with the text", withText, "run=r tool=faulty", place+": ")
				} else if withText != "" {
					t.Errorf("the log has the exception's text: %s", withText)
				}
			})
		})
	}
}
