//go:build sdk

package sdktest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/test/testkit"
)

// serveValves starts a node with the run w1, which has opened its valve.
func (p *project) serveValves(flags ...string) *node {
	p.t.Helper()
	n := p.serve(append([]string{"--app", p.program("valves")}, flags...)...)
	n.send("water", "w1", "start", nil)
	n.wantStatus("w1", "idle")
	return n
}

// editValves replaces pairs of texts in one save, and makes the app log as the new edition.
func (p *project) editValves(pairs ...string) (revert func()) {
	name := "valves" + p.extension
	source := p.read(name)
	p.write(name, strings.NewReplacer(append(pairs, `"old"`, `"new"`)...).Replace(source))
	return func() { p.write(name, source) }
}

func (p *project) strandWater() (revert func()) { return p.editValves("OPEN 100", "OPEN 80") }

func (p *project) valvesLine(text string) string {
	return fmt.Sprintf("valves%s:%d", p.extension, p.line("valves", text))
}

func (n *node) reload(code int, flags ...string) string {
	n.t.Helper()
	return n.cli(code, append([]string{"reload", "--db", n.db()}, flags...)...)
}

// awaitStranded waits until the metric has a count, and checks parts of the readiness report.
func (n *node) awaitStranded(count int, parts ...string) {
	n.t.Helper()
	get := func(path string) string {
		_, body, err := testkit.Fetch(n.t.Context(), "http://"+n.addr+path)
		must(n.t, err)
		return string(body)
	}

	line := fmt.Sprintf("postrider_stranded_runs %d\n", count)
	testkit.Eventually(n.t, line, func() bool {
		return strings.Contains(get("/metrics"), line) && strings.Contains(get("/readyz"), `"stranded"`) == (count > 0)
	})
	wantText(n.t, "/readyz", get("/readyz"), parts...)
}

// pids returns the IDs of an agent process and of the tool process.
func (n *node) pids() (agent, tools int) {
	n.t.Helper()
	n.send("where", "pids", "start", nil)
	n.wantStatus("pids", "done")

	var state struct{ Outcome struct{ Result [2]int } }
	must(n.t, json.Unmarshal(fetch[struct{ State json.RawMessage }](n, runPath("where", "pids"), nil).State, &state))
	n.write("log", "")
	return state.Outcome.Result[0], state.Outcome.Result[1]
}

func (n *node) killProcess(pid int) {
	n.t.Helper()
	group, err := syscall.Getpgid(pid)
	must(n.t, err)
	must(n.t, syscall.Kill(pid, syscall.SIGKILL))
	testkit.Eventually(n.t, "the process has ended", func() bool { return syscall.Kill(group, 0) != nil })
}

func (n *node) awaitNodeLog(text string) {
	n.t.Helper()
	testkit.Eventually(n.t, text, func() bool { return len(n.logLines(text)) > 0 })
}

func TestReloadAndReplayRefuseCodeThatStrandsARun(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		n := p.serveValves()
		n.send("tank", "t1", "fill", nil)
		n.settle()
		replay := []string{"replay", "--all", "--allow-changes", "--db", n.db(), "--app", p.program("valves")}
		p.cli(0, replay...)

		named := func(kind, name string) string { return kind + p.either(`(name="`, `("`) + name + `"` }
		type edit struct {
			run, want string
			pairs     []string
		}
		edits := []edit{
			{"w1", p.valvesLine("OPEN 100"), []string{"OPEN 100", "OPEN 80"}},
			{"w1", "the undo list needs the tool close", []string{named("tool", "close"), named("tool", "shut")}},
			{"w1", "agent", []string{`"water"`, `"irrigate"`}},
			{"w1", "is the journal of a workflow", []string{`"water"`, `"tank"`, `"tank"`, `"water"`}},
			{"t1", p.valvesLine(`"tank"`), []string{"level: int = 0", `level: str = ""`, "level: 0", `level: ""`}},
			{"t1", "no handler for the type full", []string{`on("full"`, `on("filled"`}},
			{"t1", `input "full" would fail`, []string{"level: int)", "level: str)", `only("number")`, `only("string")`}},
			{"t1", "call needs the tool drain", []string{named("tool", "drain"), named("tool", "empty")}},
			{"t1", "result of drain is outstanding", []string{"result=drain", `"other"`, "{ result: drain }", `"other"`}},
		}
		if p.name == python.name {
			edits = append(edits, edit{"t1", "lacks the argument gallons", []string{"liters", "gallons"}})
		}

		for _, e := range edits {
			revert := p.editValves(e.pairs...)
			wantText(t, "replay", p.cli(1, replay...), e.run, e.want)

			p.write("log", "")
			wantText(t, "reload", n.reload(1), "run "+e.run, e.want, "--force")
			p.wantLog(0) // no handler has run
			revert()
		}
		n.reload(0)
	})
}

func TestInputThatNoCodeAcceptsNeitherBlocksAReloadNorHidesAProblem(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		n := p.serveValves()
		n.send("tank", "t1", "fill", nil)
		n.settle()
		n.post(runPath("tank", "t1")+"/pause", nil)
		for range 210 {
			n.send("tank", "t1", "junk", nil)
		}
		n.reload(0)

		p.editValves(`on("full"`, `on("filled"`)
		wantText(t, "reload", n.reload(1), "no handler for the type full")
	})
}

func TestStartReportsATimerWithoutAHandlerButNotAnInvalidArrival(t *testing.T) {
	inBothLanguages(t, func(_ *testing.T, p *project) {
		n := p.serveValves()
		p.cli(0, "send", "tank", "t0", "--type", "junk", "--in", "2h", "--db", n.db())
		n.send("tank", "t1", "fill", nil)
		n.settle()

		n.stop(syscall.SIGTERM)
		p.editValves(`on("full"`, `on("filled"`)
		n.start()
		n.awaitStranded(1, "run t1")
	})
}

func TestRefusedCodeTakesNoStep(t *testing.T) {
	for name, reloads := range map[string]bool{"after a reload": true, "without a reload": false} {
		t.Run(name, func(t *testing.T) {
			inBothLanguages(t, func(t *testing.T, p *project) {
				n := p.serveValves("--agent-procs", "2")
				n.stop(syscall.SIGTERM)
				n.start() // the old code has a process although it has taken no step
				p.strandWater()
				if reloads {
					if code, body := n.request("/reload", object{}); code != http.StatusConflict {
						t.Fatalf("status %d: %s", code, body)
					}
				}

				n.send("slow", "s", "start", nil)
				n.awaitLogged("gate old")
				n.send("where", "x", "start", nil) // the pool would grow
				n.awaitNodeLog("cannot continue run w1")
				testkit.Eventually(t, "x has asked for a process", func() bool { return n.run("x").Status != "ready" })

				p.write("gate", "")
				n.send("water", "w1", "stop", nil)
				n.wantStatus("w1", "done")
				p.wantLog(0, "first old", "gate old", "where old", "pid old")
			})
		})
	}
}

func TestHarmlessEditIsPickedUpWhenThePoolGrows(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		n := p.serveValves("--agent-procs", "3")
		n.send("slow", "s", "start", nil)
		n.awaitLogged("gate old")

		p.editValves()
		n.send("slow", "s2", "start", nil)
		testkit.Eventually(t, "the spare process is busy too", func() bool { return len(p.log()) == 4 })

		n.send("where", "x", "start", nil)
		n.awaitLogged("pid new")
		p.write("gate", "")
		n.wantStatus("s", "done")
		n.wantStatus("s2", "done")
		p.wantLog(0, "first old", "gate old", "first old", "gate old", "where new", "pid new")
	})
}

func TestRefusedCodeReplacesOnlyADeadToolProcess(t *testing.T) {
	for name, reloads := range map[string]bool{"after a reload": true, "without a reload": false} {
		t.Run(name, func(t *testing.T) {
			inBothLanguages(t, func(t *testing.T, p *project) {
				n := p.serveValves()
				_, tools := n.pids()
				revert := p.strandWater()
				if reloads {
					n.reload(1)
				}
				n.killProcess(tools)

				for _, run := range []string{"x", "y"} {
					n.send("where", run, "start", nil)
					n.wantStatus(run, "done")
				}
				p.wantLog(0, "where old", "pid new", "where old", "pid new")
				n.awaitNodeLog("calls use the app's refused files")
				wantText(t, "reload", n.reload(1), "run w1")

				revert()
				n.reload(0)
				n.send("where", "z", "start", nil)
				n.wantStatus("z", "done")
				p.wantLog(4, "where old", "pid old")
			})
		})
	}
}

func TestWithoutAnOldProcessReloadRefusesAndCancellationWorks(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		n := p.serveValves("--agent-procs", "1")
		n.send("water", "w2", "start", nil)
		agent, _ := n.pids()
		n.killProcess(agent)

		p.strandWater()
		wantText(t, "reload", n.reload(1), "run w1", "run w2", "no agent process of the old code is left")

		n.post(runPath("water", "w1")+"/cancel", nil)
		n.awaitLogged("close new")
		n.awaitStranded(1, "run w2")
	})
}

func TestStrandedRunsAreReportedUntilTheyEndOrTheCodeIsFixed(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		n := p.serveValves()
		n.send("water", "w2", "start", nil)
		n.settle()
		line, revert := p.valvesLine("OPEN 100"), p.strandWater()

		n.reload(0, "--force")
		n.awaitStranded(2, "run w1", "run w2", line)
		wantText(t, "the audit log", p.cli(0, "audit", "--db", n.db()), "forced; reloaded")
		n.reload(0) // the running code cannot continue them either

		n.stop(syscall.SIGTERM)
		n.start()
		n.awaitStranded(2, "run w1", line)
		testkit.Eventually(t, "each node logs each run", func() bool { return len(n.logLines("continue a run")) == 4 })

		n.post(runPath("water", "w1")+"/cancel", object{"force": true})
		n.awaitStranded(1, "run w2")
		revert()
		n.reload(0)
		n.awaitStranded(0)

		n.stop(syscall.SIGTERM)
		p.editValves(`"water"`, `"irrigate"`)
		n.start()
		n.awaitStranded(1, "run w2: the code no longer has the agent water")
	})
}

func TestRunOfARenamedWorkflowWaitsForItUnlessItIsCancelled(t *testing.T) {
	inBothLanguages(t, func(_ *testing.T, p *project) {
		n := p.serveValves()
		n.send("water", "w2", "start", nil)
		n.send("garden", "g", "start", nil)
		n.settle()

		n.stop(syscall.SIGTERM)
		p.cli(0, "send", "water", "w2", "--type", "stop", "--db", n.db())
		p.write("busy", "")
		revert := p.editValves(`"water"`, `"irrigate"`, `"garden"`, `"park"`)
		n.start()
		n.wantStatus("w2", "unhosted")

		p.cli(0, "runs", "cancel", "w1", "--db", n.db())
		n.wantStatus("w1", "failed")
		p.wantLog(0, "close new")

		p.cli(0, "runs", "cancel", "g", "--db", n.db()) // its child answers to the old name
		n.wantStatus("g", "failed")
		p.wantLog(1, "close new")

		n.stop(syscall.SIGTERM)
		revert()
		n.start()
		n.wantStatus("w2", "done")
	})
}

func TestDevAppliesAnEditAndReportsStrandedRuns(t *testing.T) {
	inBothLanguages(t, func(_ *testing.T, p *project) {
		n := p.dev("valves")
		n.send("water", "w1", "start", nil)
		n.settle()

		revert := p.strandWater()
		n.awaitStranded(1, "run w1")
		revert()
		n.awaitStranded(0)
	})
}

func TestReloadChecksARunThatAdvancesMeanwhile(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		n := p.serveValves()
		p.editValves("ctx.publish(", `hold("check"); ctx.publish(`, `on("full"`, `on("filled"`)

		var out strings.Builder
		reload := p.postrider("reload", "--db", n.db())
		reload.Stderr = &out
		must(t, reload.Start())
		n.awaitLogged("check new")
		n.send("tank", "t1", "fill", nil)
		n.settle()

		p.write("check", "")
		_ = reload.Wait()
		wantText(t, "reload", out.String(), "cannot continue run t1")
	})
}

func TestStepInFlightDuringAReloadStrandsNoRun(t *testing.T) {
	inBothLanguages(t, func(_ *testing.T, p *project) {
		n := p.serveValves()
		n.send("slow", "s", "start", nil)
		n.awaitLogged("gate old")

		p.editValves(`hold, "gate"`, `log, "second"`)
		n.reload(0)
		p.write("gate", "")
		n.wantStatus("s", "done")
		p.wantLog(0, "first old", "gate old", "second new")
	})
}

func TestCheckThatHangsRefusesTheCode(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		n := p.serveValves("--step-timeout", "7s")
		p.editValves("ctx.publish(", `hold("check"); ctx.publish(`)
		wantText(t, "reload", n.reload(1), "run w1: no reply")

		n.send("water", "w1", "stop", nil)
		n.wantStatus("w1", "done")
	})
}

func TestReplayWarnsOfASideEffectOnce(t *testing.T) {
	t.Parallel()
	p := newProject(t, python)
	n := p.serveValves()
	n.send("water", "w2", "start", nil)
	n.settle()

	p.editValves("ctx.publish(", `os.system("true"); ctx.publish(`)
	out := p.cli(0, "replay", "--all", "--db", n.db(), "--app", p.program("valves"))
	if strings.Count(out, "workflow.side_effect:") != 1 || !strings.Contains(out, p.valvesLine("os.system")) {
		t.Errorf("want one warning with the line:\n%s", out)
	}
}
