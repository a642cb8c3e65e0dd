//go:build sdk

package sdktest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/test/testkit"
)

func (p *project) serveOverlap(flags ...string) *node {
	p.t.Helper()
	return p.serve(p.hosting("overlap", flags...)...)
}

// openGate lets a function of the app overlap return. The name "all" stands for every function.
func (p *project) openGate(name string) { p.write("open-"+name, "") }

func (p *project) closeGate(name string) { must(p.t, os.Remove(filepath.Join(p.dir, "open-"+name))) }

func (p *project) starts(name string) int { return strings.Count(p.read("log"), "start "+name+"\n") }

func (p *project) wantStarts(name string, want int) {
	p.t.Helper()
	if got := p.starts(name); got != want {
		p.t.Fatalf("%s has started %d times, want %d; the log is %q", name, got, want, p.log())
	}
}

// residentProcess returns the ID of the one process in which all functions have started.
func (p *project) residentProcess() int {
	p.t.Helper()
	pids := slices.Compact(strings.Fields(p.read("pids")))
	if len(pids) != 1 {
		p.t.Fatalf("the functions have started in the processes %v, want one", pids)
	}

	pid, err := strconv.Atoi(pids[0])
	must(p.t, err)
	return pid
}

// awaitStop waits until a run has ended or paused. settle does not wait for the functions of a concurrent workflow.
func (n *node) awaitStop(name string) {
	n.t.Helper()
	testkit.Eventually(n.t, "run "+name+" ends or pauses", func() bool {
		r := n.run(name)
		return r.hasEnded() || r.Status == "paused"
	})
}

func (n *node) awaitResult(name, result string) {
	n.t.Helper()
	n.awaitStop(name)
	n.wantResult(name, result)
}

func (n *node) awaitRecorded(name, result string) {
	n.t.Helper()
	testkit.Eventually(n.t, "the journal has the result "+result, func() bool {
		entries, _ := n.state(name)["journal"].([]any)
		return slices.ContainsFunc(entries, func(entry any) bool { return entry.(object)["data"] == result })
	})
}

// startChain returns when a run has recorded the results of its functions a and b, and c is in flight.
func (n *node) startChain(name string) {
	n.t.Helper()
	n.openGate(name + ".a")
	n.send("chain", name, "start", nil)
	n.awaitRecorded(name, name+".a")

	n.send("chain", name, "do", nil)
	n.awaitLogged("start " + name + ".c")
	n.openGate(name + ".b")
	n.awaitRecorded(name, name+".b")
}

// pressLamp returns the process that has handled the press, and the version of its code.
func (n *node) pressLamp() (pid, version int) {
	n.t.Helper()
	path := runPath("lamp", "lamp") + "/inputs?type=press&wait=2m"
	step := fetch[struct{ State struct{ PID, Version int } }](n, path, object{})
	return step.State.PID, step.State.Version
}

func TestFunctionsOverlapInOneProcess(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		n, names := p.serveOverlap(), []string{"r1", "r2", "r3"}
		for _, name := range names {
			n.send("pair", name, "start", nil)
			n.awaitLogged("start " + name + ".a")
			n.awaitLogged("start " + name + ".b")
		}
		p.residentProcess()

		p.openGate("all")
		for _, name := range names {
			n.awaitResult(name, fmt.Sprintf(`["%s.a","%[1]s.b"]`, name))
			for _, function := range []string{name + ".a", name + ".b"} {
				p.wantStarts(function, 1)
				n.wantOutput(name, "stdout of "+function)
				n.wantOutput(name, "stderr of "+function)
			}
		}

		stored := p.read("node.db-wal") + p.read("node.db")
		if !strings.Contains(stored, "r3.b") || strings.Contains(stored, "unstored-argument") {
			t.Error("the database must have the results and not the arguments")
		}
	})
}

// wantOutput checks that the node logs a text once, with the name of its run.
func (n *node) wantOutput(name, text string) {
	n.t.Helper()
	n.awaitNodeLog(text)
	if lines := n.logLines(text); len(lines) != 1 || !strings.Contains(lines[0], "run="+name) {
		n.t.Errorf("the log has %q, want one line with the run %s", lines, name)
	}
}

func TestFunctionsAreInterrupted(t *testing.T) {
	inAllLanguages(t, func(_ *testing.T, p *project) {
		n := p.serveOverlap()
		n.send("timed", "timed", "start", nil)
		n.awaitLogged("interrupt timed")
		n.direct("timed:go")
		n.awaitResult("timed", "null")

		n.startChain("bystander")
		for action, status := range map[string]string{"cancel": "failed", "force": "failed", "rewind": "idle"} {
			n.startChain(action)
			n.direct(action + ":" + action)
			n.awaitLogged("interrupt " + action + ".c")
			n.wantStatus(action, status)
			p.wantStarts(action+".c", 1)
		}

		n.send("race", "race", "start", nil)
		n.awaitLogged("start race.a")
		p.openGate("race.b")
		n.awaitResult("race", `"race.b"`)
		n.awaitLogged("interrupt race.a")

		p.openGate("all")
		n.awaitResult("bystander", `["bystander.a","bystander.b","bystander.c"]`)
		p.wantStarts("bystander.c", 1)
		p.residentProcess()
	})
}

func TestFunctionsAreRetriedAfterAnException(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		n := p.serveOverlap()
		n.send("flaky", "r", "start", 0)
		n.send("flaky", "retried", "start", 2)
		n.awaitResult("retried", `"TypeError"`)
		p.wantStarts("retried", 3)

		n.awaitStop("r")
		n.wantStatus("r", "paused", "has failed 5 times", "TypeError")
		p.wantStarts("r", 5)

		frame := fmt.Sprint(p.either(`overlap.py", line `, "overlap.mjs:"), p.line("overlap", "planned bug"))
		wantText(t, "runs show", p.cli(0, "runs", "show", "r", "--db", n.db()), frame, "TypeError: planned bug")

		p.openGate("r")
		n.direct("resume")
		n.awaitResult("r", `"r"`)
		p.wantStarts("r", 6)
	})
}

// functionFaults hit the run r of the workflow chain. The numbers say how often its functions b and c start in all.
var functionFaults = []struct {
	name   string
	b, c   int
	inject func(*node)
}{
	{"killed node", 1, 2, func(n *node) { n.stop(syscall.SIGKILL); n.start() }},
	{"stopped node", 1, 2, (*node).restart},
	{"killed process", 1, 2, func(n *node) { n.killProcess(n.residentProcess()) }},
	{"reload", 1, 2, func(n *node) { n.write("version", "2"); n.reload(0) }},
	{"restore", 1, 2, func(n *node) { n.direct("backup restore") }},
	{"rewind to a wait", 2, 2, func(n *node) { n.direct("rewind go") }},
	{"rewind to a function in flight", 1, 2, func(n *node) {
		n.settle()
		r := n.run("r")
		n.direct("unread")
		n.post(r.path()+"/rewind", object{"to": r.Step})
		n.awaitLogged("interrupt r.c")
	}},
	{"refused reload", 1, 1, func(n *node) {
		n.write("version", "3")
		wantText(n.t, "the refusal", n.reload(1), "cannot continue run r")
		if _, version := n.pressLamp(); version != 1 {
			n.t.Errorf("the handler has version %d of the code, want 1", version)
		}
	}},
}

func TestFunctionsStartAgainOnlyWithoutARecordedResult(t *testing.T) {
	t.Parallel()
	for _, fault := range functionFaults {
		t.Run(fault.name, func(t *testing.T) {
			inLanguages := inAllLanguages
			if fault.name == "killed process" || strings.HasSuffix(fault.name, "reload") { // Go has neither
				inLanguages = inBothLanguages
			}

			inLanguages(t, func(t *testing.T, p *project) {
				n := p.serveOverlap()
				n.startChain("r")
				fault.inject(n)
				testkit.Eventually(t, "the function is in flight", func() bool { return p.starts("r.c") >= fault.c })

				p.openGate("r.c")
				n.awaitResult("r", `["r.a","r.b","r.c"]`)
				p.wantStarts("r.a", 1)
				p.wantStarts("r.b", fault.b)
				p.wantStarts("r.c", fault.c)
			})
		})
	}
}

func TestFunctionsInFlightAtABackupMakeTheNextCallUncertain(t *testing.T) {
	inAllLanguages(t, func(t *testing.T, p *project) {
		n, names := p.serveOverlap(), []string{"quiet", "ignores", "listens"}
		for _, name := range names {
			n.send("order", name, "start", name == "listens")
			n.awaitLogged("start " + name)
		}

		n.direct("quiet:backup listens:go")
		p.openGate("all")
		for _, name := range names {
			n.awaitResult(name, "null")
		}

		p.closeGate("all")
		n.direct("restore ignores:go listens:go")
		p.openGate("all")
		for _, name := range names {
			testkit.Eventually(t, "run "+name+" has made its call", func() bool {
				isOwn := func(c call) bool { return c.Run == name }
				return n.run(name).hasEnded() || slices.ContainsFunc(n.calls("uncertain"), isOwn)
			})
			if acts := strings.Count(p.read("log"), "act "+name); acts != 1 {
				t.Errorf("run %s has acted %d times", name, acts)
			}
		}

		for _, c := range n.calls("uncertain") {
			n.post("/calls/"+c.ID+"/resolve", object{"result": nil})
			n.awaitResult(c.Run, "null")
		}
	})
}

func TestFunctionsShareTheOnlyAgentProcessWithHandlers(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		n := p.serveOverlap("--agent-procs", "1")
		before, _ := n.pressLamp()
		n.startChain("r")
		during, _ := n.pressLamp()
		if resident := p.residentProcess(); before != resident || during != resident {
			t.Errorf("the handler has run in the processes %d and %d, and the functions in %d", before, during, resident)
		}

		p.openGate("all")
		n.awaitResult("r", `["r.a","r.b","r.c"]`)
		p.wantStarts("r.c", 1)
	})
}

func TestFunctionsBeyondTheLimitWaitTheirTurn(t *testing.T) {
	const limit, runs, each = 512, 28, 20 // the limit falls within a run
	inBothLanguages(t, func(t *testing.T, p *project) {
		n := p.serveOverlap()
		for i := range runs {
			n.send("crowd", fmt.Sprint("r", i), "start", each)
		}
		testkit.Eventually(t, "the limit is reached", func() bool { return len(p.log()) >= limit })
		n.settle()

		p.openGate("all")
		for i := range runs {
			n.awaitResult(fmt.Sprint("r", i), strconv.Itoa(each))
		}

		var started, ended, peak int
		for _, line := range p.log() {
			if strings.HasPrefix(line, "start ") {
				started++
			} else {
				ended++
			}
			peak = max(peak, started-ended)
		}
		if started != runs*each || peak != limit {
			t.Errorf("%d functions have started, up to %d at once; want %d and %d", started, peak, runs*each, limit)
		}
		p.residentProcess()
	})
}
