//go:build sdk

package sdktest

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/test/testkit"
)

// gathered is the number of calls with which an order of the app shop starts. They are logged in any order.
const gathered = 3

func (n *node) startOrder(agent, id string) {
	n.t.Helper()
	n.send(agent, "r", "start", object{"id": id, "customer": "c1", "cents": 1250})
	n.settle()
}

// rewindBefore undoes the first step of a run that has consumed an input of a type.
func (n *node) rewindBefore(name, inputType string) rewind {
	n.t.Helper()
	r := n.run(name)
	steps := n.steps(r)
	i := slices.IndexFunc(steps, func(s step) bool { return s.InputType == inputType })
	if i < 0 {
		n.t.Fatalf("run %s has not consumed a %s: %v", name, inputType, steps)
	}
	return n.rewindAndResume(r.path(), steps[i].Step-1)
}

// rewindAndResume lets a run continue even if the rewind has passed a performed call.
func (n *node) rewindAndResume(path string, to int) rewind {
	n.t.Helper()
	report := fetch[rewind](n, path+"/rewind", object{"to": to})
	if report.Paused {
		n.post(path+"/resume", nil)
	}
	return report
}

func (n *node) awaitLogged(line string) {
	n.t.Helper()
	testkit.Eventually(n.t, "the app logs "+line, func() bool { return slices.Contains(n.log(), line) })
}

func wantListed(t *testing.T, report rewind, want ...string) {
	t.Helper()
	var tools []string
	for _, c := range report.Calls {
		tools = append(tools, c.Tool)
	}
	if !slices.Equal(tools, want) {
		t.Fatalf("the rewind lists the calls %q, want %q", tools, want)
	}
}

// Only the rewind's list of performed calls tells the operator what to correct.
func TestRewindNeitherRunsNorReversesUndo(t *testing.T) {
	inAllLanguages(t, func(t *testing.T, p *project) {
		n := p.dev("shop")
		n.startOrder("order", "o1")
		p.wantLog(gathered, "reserve o1", "charge o1")

		wantListed(t, n.rewindBefore("r", "reply"), "reserve", "charge")
		n.wantStatus("r", "waiting")
		p.wantLog(gathered+2, "reserve o1", "charge o1")

		n.send("order", "r", "decision", object{"ok": false})
		n.wantStatus("r", "failed")
		p.wantLog(gathered+4, "refund o1", "release o1")

		wantListed(t, n.rewindBefore("r", "decision"), "refund", "release")
		n.send("order", "r", "decision", object{"ok": true})
		n.wantResult("r", `"ship done"`)
		p.wantLog(gathered+6, "ship o1")
	})
}

// A JavaScript Set keeps the order of insertion, so it needs no such test.
func TestLoopOverASetKeepsItsOrderOrPauses(t *testing.T) {
	t.Parallel()
	p := newProject(t, python)
	n := p.serve("--app", p.program("traps"))
	restart := func(env ...string) {
		n.stop(syscall.SIGTERM)
		n.env = env
		n.start()
	}

	fruits := []string{"fig", "pear", "apple", "banana", "apricot", "mandarin", "pineapple", "blackberry"}
	const prices = `{"fig":3, "pear":4, "apple":5, "banana":6, "apricot":7, "mandarin":8, "pineapple":9, "blackberry":10}`
	n.send("basket", "first", "start", fruits)
	n.send("basket", "second", "start", fruits)
	n.settle()

	restart()
	n.send("basket", "first", "go", nil)
	n.wantResult("first", prices)

	restart("PYTHONHASHSEED=1")
	n.send("basket", "second", "go", nil)
	n.wantStatus("second", "paused", fmt.Sprint("traps.py:", p.line("traps", "ctx.call(price, fruit)")))

	restart()
	n.post(runPath("basket", "second")+"/resume", nil)
	n.wantResult("second", prices)
	p.wantLog(2 * len(fruits))
}

func TestGatheredCallsOverlap(t *testing.T) {
	inBothLanguages(t, func(_ *testing.T, p *project) {
		n := p.dev("traps")
		n.send("party", "r", "start", nil)
		n.wantResult("r", `["a", "b", "c"]`)
	})
}

func TestRunOutlastsTheStepTimeoutAndIsNeverReplayed(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		n := p.dev("traps", "--step-timeout", "3s")
		candidate := newProject(t, p.language)
		candidate.write("gate", "")
		replay := func() {
			candidate.cli(0, "replay", "r", "--app", p.program("traps"), "--db", n.db())
			candidate.wantLog(0)
		}

		n.send("ponder", "r", "start", 4) // seconds
		n.awaitLogged("thought")
		replay() // the journal has the operation, but no result

		p.write("gate", "")
		n.wantStatus("r", "idle")
		replay()

		n.send("ponder", "r", "go", nil)
		n.wantResult("r", "1")
		p.wantLog(0, "think", "thought")
	})
}

// awaitPostponed waits until the retry of a tool's call is held back by the first attempt.
func (n *node) awaitPostponed(tool string) {
	n.t.Helper()
	testkit.Eventually(n.t, "the retry waits for the function", func() bool {
		return slices.ContainsFunc(n.calls("pending"), func(c call) bool {
			return c.Tool == tool && strings.Contains(c.Error, "is still running")
		})
	})
}

func TestRetryAndReloadWaitForAFunctionThatHasTimedOut(t *testing.T) {
	inBothLanguages(t, func(_ *testing.T, p *project) {
		n := p.dev("traps", "--tool-timeout", "1s", "--max-attempts", "100")
		n.send("once", "r", "start", "export")
		n.awaitLogged("begin")
		n.awaitPostponed("export")

		n.post("/reload", nil)
		n.send("once", "other", "start", "pay") // the new tool process is ready for the retry
		n.awaitLogged("pay")
		p.wantLog(0, "begin", "pay")

		p.write("gate", "")
		n.wantStatus("r", "done")

		// On a slow machine the retry can time out too, and is then repeated.
		log := strings.Join(p.log()[2:], " ")
		if retries := strings.Count(log, "begin"); retries == 0 || log != "end"+strings.Repeat(" begin end", retries) {
			p.t.Fatalf("after the gate has opened, the log is %q", log)
		}
	})
}

func TestLateSuccessReplacesAnOperatorsRetry(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		n := p.dev("traps", "--tool-timeout", "1s")
		n.send("once", "r", "start", "transfer")
		n.awaitLogged("begin")
		n.settle()

		id := n.onlyCall("transfer", "uncertain").ID
		wantText(t, "calls show", p.cli(0, "calls", "show", id, "--db", n.db()), "the function is still running")
		n.post("/calls/"+id+"/retry", nil)
		n.awaitPostponed("transfer")
		n.post("/reload", nil)

		p.write("gate", "")
		n.wantResult("r", `"transferred"`)
		p.wantLog(0, "begin", "end")
	})
}

func TestEditedApprovalAppliesToTheNextCall(t *testing.T) {
	inBothLanguages(t, func(_ *testing.T, p *project) {
		n := p.dev("traps")
		n.send("once", "before", "start", "pay")
		n.wantResult("before", "95")

		p.edit("traps", p.either("approve=False", "approve: false"), p.either("approve=True", "approve: true"))
		n.send("once", "after", "start", "pay")
		n.settle()
		p.wantLog(0, "pay")

		n.post("/calls/"+n.onlyCall("pay", "awaiting_approval").ID+"/approve", nil)
		n.wantResult("after", "95")
		p.wantLog(0, "pay", "pay")
	})
}

func TestDevReloadsAModuleInASubdirectory(t *testing.T) {
	inBothLanguages(t, func(_ *testing.T, p *project) {
		n := p.dev("traps")
		n.send("offer", "before", "start", nil)
		n.wantResult("before", "[5, 95]")

		p.edit("lib/rules", "DISCOUNT = 5", "DISCOUNT = 20")
		n.send("offer", "after", "start", nil)
		n.wantResult("after", "[20, 80]") // from the workflow and from the tool
	})
}

func TestBugIsShownWithItsLineAndItsRun(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		n := p.dev("shop")
		n.startOrder("buggy", "o1")
		n.send("buggy", "r", "reading", object{"degrees": 21})
		n.wantStatus("r", "paused")

		line := p.line("shop", "celsius")
		frame := fmt.Sprintf(p.either(`/shop.py", line %d, in buggy`, "/shop.mjs:%d:"), line)
		wantText(t, "runs show", p.cli(0, "runs", "show", "r", "--db", n.db()), frame, "celsius")

		testkit.Eventually(t, "the app's stderr is logged", func() bool { return len(n.logLines("agent stderr")) > 0 })
		wantText(t, "the log", n.logLines("agent stderr")[0], "agent=buggy", " run=r ", "celsius")
	})
}

func TestMismatchKeepsTheResultDespiteDeadLettering(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		n := p.dev("shop", "--on-exhausted", "dead-letter", "--max-attempts", "1")
		n.startOrder("order", "lose-charge")
		n.deploy(2)
		n.post("/calls/"+n.onlyCall("charge", "uncertain").ID+"/resolve", object{"result": "by hand"})
		n.wantStatus("r", "paused", "does not match the run's journal")
		if dead := n.deadLetters(); len(dead) > 0 {
			t.Fatalf("dead letters: %+v", dead)
		}

		n.deploy(3)
		n.post(runPath("order", "r")+"/resume", nil)
		n.send("order", "r", "decision", object{"ok": true})
		n.wantResult("r", `"ship done"`)
		p.wantLog(gathered, "reserve lose-charge", "charge lose-charge", "ship lose-charge")
	})
}
