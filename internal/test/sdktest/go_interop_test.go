//go:build sdk

package sdktest

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/test/bintest"
)

// programOf returns the shell command that starts a program of another project from any directory.
func programOf(p *project, name string) string { return p.program(filepath.Join(p.dir, name)) }

// errand is a chain of runs of the apps named asks. Each workflow opens, registers its undo, and asks the next agent.
type errand struct {
	*node
	name   string
	agents []string
	logged int // lines before its start
}

func (n *node) startErrand(route, end string) errand {
	n.t.Helper()
	e := errand{n, strings.ReplaceAll(route, " ", "_") + "_" + end, strings.Fields(route), len(n.log())}
	n.send(e.agents[0], e.name, "start", object{"via": e.agents[1:], "end": end})
	return e
}

// workflows returns the agents, apart from a handler at the end.
func (e errand) workflows() []string {
	return slices.DeleteFunc(slices.Clone(e.agents), func(agent string) bool { return strings.HasSuffix(agent, "-desk") })
}

func (e errand) runAt(depth int) string { return e.name + strings.Repeat("-child", depth) }

func (e errand) opens() (lines []string) {
	for _, agent := range e.workflows() {
		lines = append(lines, agent+" open")
	}
	return lines
}

// wantUndone checks that each workflow has failed for a cause, and that each child has closed before its parent.
func (e errand) wantUndone(cause string, between ...string) {
	e.t.Helper()
	e.awaitStop(e.name)
	want := append(e.opens(), between...)
	for depth, agent := range slices.Backward(e.workflows()) {
		e.wantStatus(e.runAt(depth), "failed")
		if outcome := e.state(e.runAt(depth))["outcome"].(object); outcome["cause"] != cause {
			e.t.Errorf("run %s has the outcome %v, want the cause %s", e.runAt(depth), outcome, cause)
		}
		want = append(want, agent+" close")
	}
	e.wantLog(e.logged, want...)
}

// wantCaught checks the error that each parent's code has seen.
func (e errand) wantCaught(want string) {
	e.t.Helper()
	for depth := range len(e.agents) - 1 {
		if got := e.state(e.runAt(depth))["progress"]; got != want {
			e.t.Errorf("run %s has caught %v, want %s", e.runAt(depth), got, want)
		}
	}
}

func TestWorkflowsOfGoAndTheSDKsAskEachOther(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, sdk *project) {
		p := newProject(t, golang)
		n := p.serve(p.hosting("asks", "--app", programOf(sdk, "asks"))...)
		chains := []string{"go " + sdk.name + " go", sdk.name + " go " + sdk.name}

		for _, route := range append(chains, "go "+sdk.name+"-desk", sdk.name+" go-desk") {
			e := n.startErrand(route, "return")
			visited, err := json.Marshal(e.agents)
			must(t, err)
			n.awaitResult(e.name, string(visited))
			n.wantLog(e.logged, e.opens()...)

			e = n.startErrand(route, "fail")
			e.wantUndone("failure")
			e.wantCaught("declined no_funds")
		}

		for _, route := range chains {
			e := n.startErrand(route, "lose")
			e.wantUndone("uncertain", e.agents[0]+" lose")
			e.wantCaught("uncertain")

			e = n.startErrand(route, "wait")
			n.wantStatus(e.name, "idle")
			n.stop(syscall.SIGKILL)
			n.start()
			n.direct(e.name + ":cancel")
			e.wantUndone("cancelled")
		}

		(&scenario{node: n, where: "the console"}).checkWorkflowPages()
	})
}

// Each order waits for its decision when the node changes its language.
func TestGoAndPythonFinishEachOthersOrders(t *testing.T) {
	t.Parallel()
	for _, first := range []language{python, golang} {
		t.Run(first.name+" begins", func(t *testing.T) {
			t.Parallel()
			p := newProject(t, golang)
			n := p.newNode(p.hosting("shop", "serve", "--no-relay")...)
			goArgs, inPython := n.args, []string{"--app", programOf(newProject(t, python), "shop")}
			start := func(inGo bool) {
				n.stop(syscall.SIGKILL)
				if p.binary, n.args = goProgram, goArgs; !inGo {
					p.binary, n.args = bintest.Release, slices.Concat(goArgs, inPython)
				}
				n.start()
			}

			start(first.name == golang.name)
			for _, id := range []string{"shipped", "refused", "cancelled"} {
				n.send("order", id, "start", object{"id": id, "customer": "c1", "cents": 1250})
				n.wantStatus(id, "waiting")
			}
			begun := len(p.log())

			start(first.name != golang.name)
			n.send("order", "shipped", "decision", object{"ok": true})
			n.wantResult("shipped", `"ship done"`)
			n.send("order", "refused", "decision", object{"ok": false})
			n.wantStatus("refused", "failed")
			n.direct("cancelled:cancel")
			p.wantLog(begun, "ship shipped", "refund refused", "release refused", "refund cancelled", "release cancelled")

			// The handler has kept its state: this order exceeds the rest of the credit.
			n.send("order", "large", "start", object{"id": "large", "customer": "c1", "cents": 1251})
			n.wantStatus("large", "failed")
			wantText(t, "the outcome", fmt.Sprint(n.state("large")["outcome"]), "no credit")
		})
	}
}
