//go:build sdk

package sdktest

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/test/testkit"
)

// These rules are the node's, and both SDKs write the same journal, so one of them is enough.
var restoredLanguages = []language{python, golang}

// startRestored starts run r of a workflow of the app restored.
func startRestored(t *testing.T, l language, agent string, flags ...string) *node {
	t.Parallel()
	p := newProject(t, l)
	n := p.serve(p.hosting("restored", flags...)...)
	n.send(agent, "r", "start", nil)
	n.settle()
	return n
}

// direct performs actions of the form [RUN:]NAME. A name that is no operator's action is an input for the workflow.
func (n *node) direct(actions string) {
	n.t.Helper()
	for action := range strings.FieldsSeq(actions) {
		name := "r"
		if before, after, found := strings.Cut(action, ":"); found {
			name, action = before, after
		}

		switch action {
		case "backup":
			n.cli(0, "backup", "backup.db", "--db", n.db())
		case "restore":
			n.stop(syscall.SIGTERM)
			n.cli(0, "restore", "backup.db", "--db", n.db())
			n.start()
		case "cancel", "resume", "reopen":
			n.cli(0, "runs", action, name, "--db", n.db())
		case "force":
			n.cli(0, "runs", "cancel", "--force", name, "--db", n.db())
		case "rewind":
			n.rewindBefore(name, "do")
		case "retry":
			n.cli(0, "calls", "retry", n.onlyCall("act", "uncertain").ID, "--db", n.db())
		case "resolve":
			n.cli(0, "calls", "resolve", n.onlyCall("act", "uncertain").ID, "--result", "null", "--db", n.db())
		case "break":
			n.write("no-unpay", "")
		case "repair":
			must(n.t, os.Remove(filepath.Join(n.dir, "no-unpay")))
		case "sensed": // unlike an operator's input, another run's command counts as new
			n.send("sensor", "sensor", "start", nil)
		case "start", "left", "right":
			n.send(n.run("r").Agent, name, action, nil)
		default:
			n.send(n.run(name).Agent, name, "do", action)
		}

		n.settle()
	}
}

func TestRestoredWorkflowRepeatsNoAction(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		agent, actions, log string
		uncertain           int
	}{
		{"order", "pay backup cancel restore cancel", "pay unpay", 1},
		{"order", "pay backup cancel restore fail", "pay unpay", 1},
		{"order", "pay backup cancel restore ship retry fail retry", "pay unpay ship unship", 1},
		{"order", "pay break cancel backup repair resume restore resume", "pay unpay", 1},
		{"order", "backup pay ship restore pay resolve ship", "pay ship", 1},
		{"order", "pay backup rewind ship restore rewind ship", "pay ship", 1},
		{"order", "force backup reopen pay restore reopen pay", "pay", 1},
		{"order", "child child:pay backup cancel restore cancel", "pay unpay", 1},
		{"order", "pay child backup child:force restore child:force", "pay unpay", 1},
		{"order", "backup child child:pay restore child child:pay", "pay", 1},
		{"pair", "backup right restore left retry right", "right left", 1},
		{"valve", "pay backup cancel restore cancel", "pay unpay", 0},
		{"valve", "pay pay backup cancel restore cancel", "pay pay unpay unpay", 0},
		{"valve", "backup pay restore pay", "pay", 0},
		{"valve", "guard pay backup cancel restore sensed cancel", "pay unpay close open unopen close", 0},
		{"valve", "pay backup cancel restore sensed bug", "pay unpay open unopen", 0},

		// These are new.
		{"order", "backup restore pay retry ship bill", "pay ship bill", 0},
		{"order", "backup restore restart pay cancel", "pay unpay", 0},
		{"order", "backup restore new:start new:pay new:cancel", "pay unpay", 0},
	} {
		for _, l := range restoredLanguages {
			t.Run(l.name+" "+c.agent+" "+c.actions, func(t *testing.T) {
				n := startRestored(t, l, c.agent)
				n.direct(c.actions)
				if c.agent == "valve" { // settle does not wait for the node to give up an uncertain call
					testkit.Eventually(t, "the run fails", func() bool { return n.run("r").Status == "failed" })
				}

				n.wantLog(0, strings.Fields(c.log)...)
				if calls := n.calls("uncertain"); len(calls) != c.uncertain {
					t.Fatalf("uncertain calls: %+v, want %d", calls, c.uncertain)
				}
			})
		}
	}
}

func TestUnattendedWorkflowCleansUpAndIsReported(t *testing.T) {
	t.Parallel()
	for actions, cause := range map[string]string{
		"open crash":            "a workflow was aborted",
		"open spin":             "a workflow was aborted",
		"open pay break cancel": "an undo did not succeed",
	} {
		for _, l := range restoredLanguages {
			if l.name == golang.name && actions == "open crash" {
				continue // this ends the node; see TestGoWorkflowThatCrashesTheNodeIsGivenUp
			}

			t.Run(l.name+" "+actions, func(t *testing.T) {
				n := startRestored(t, l, "valve", "--max-continue", "3", "--max-attempts", "1")
				n.direct(actions)
				n.wantStatus("r", "failed")
				n.wantLog(len(n.log())-1, "unopen")

				testkit.Eventually(t, "the log and the health check have the cause", func() bool {
					_, body, _ := testkit.Fetch(t.Context(), "http://"+n.addr+"/readyz")
					return strings.Contains(string(body), cause) && len(n.logLines(cause)) > 0
				})
			})
		}
	}
}
