//go:build sdk

package sdktest

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/test/testkit"
)

// Without revisions, each function takes two steps.
func TestQuickFunctionsSaveAStep(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		const functions = 100
		n := p.serve(p.hosting("quick", "--max-continue", "3")...)
		n.send("counts", "r", "start", functions)
		n.awaitResult("r", fmt.Sprint(functions))

		if steps, executions := n.run("r").Step, len(p.log()); steps >= 2*functions || executions != functions {
			t.Errorf("%d functions have taken %d steps and %d executions", functions, steps, executions)
		}
		p.cli(0, "replay", "--all", "--db", n.db(), "--app", p.program("quick"))
	})
}

func TestQuickFunctionsLetEarlierInputsGoFirst(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		n := p.serve(p.hosting("quick")...)
		n.send("overdue", "timed", "start", nil)
		n.awaitResult("timed", "20")

		n.send("counts", "endless", "start", -1)
		n.awaitLogged("endless 20")
		n.post(n.run("endless").path()+"/cancel", object{})
		n.awaitStop("endless")
		n.wantStatus("endless", "failed")
	})
}

// A function's argument is the result of the previous one. So if the code had seen an uncommitted result, a kill would
// take the log back by more than the function in flight.
func TestQuickFunctionsRepeatOnlyTheOneInFlight(t *testing.T) {
	const runs, functions, kills = 8, 100, 3
	inBothLanguages(t, func(t *testing.T, p *project) {
		n := p.serve(p.hosting("quick")...)
		for i := range runs {
			n.send("counts", fmt.Sprint("r", i), "start", functions)
		}
		for i := range kills {
			testkit.Eventually(t, "the runs advance", func() bool { return len(p.log()) > (i+1)*runs*functions/(kills+2) })
			n.stop(syscall.SIGKILL)
			n.start()
		}
		for i := range runs {
			n.awaitResult(fmt.Sprint("r", i), fmt.Sprint(functions))
		}

		last := map[string]int{}
		for _, line := range p.log() {
			var run string
			var argument int
			_, err := fmt.Sscan(line, &run, &argument)
			must(t, err)
			if step := argument - last[run]; step != 0 && step != 1 {
				t.Errorf("run %s has gone from %d to %d", run, last[run], argument)
			}
			last[run] = argument
		}
	})
}

// Any failed attempt would pause its run.
func TestCrashAmongBatchedStepsPausesOnlyItsRun(t *testing.T) {
	const runs, culprit = 24, 11
	inBothLanguages(t, func(t *testing.T, p *project) {
		n := p.serve(p.hosting("quick", "--max-attempts", "1")...)
		for i := range runs {
			n.send("acts", fmt.Sprint("r", i, "x"), "start", i == culprit)
		}

		for i := range runs {
			name := fmt.Sprint("r", i, "x")
			if n.awaitStop(name); i == culprit {
				n.wantStatus(name, "paused", "exit status 3")
				continue
			}

			n.wantResult(name, "10")
			if acts := strings.Count(p.read("log"), name+" "); acts != 10 {
				t.Errorf("run %s has acted %d times, want 10", name, acts)
			}
			for _, line := range n.logLines(name + " is at") {
				wantText(t, "the output", line, "run="+name)
			}
		}
		n.awaitNodeLog("r0x is at 1.")
	})
}
