//go:build sdk

package sdktest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"time"

	"postrider/internal/test/testkit"
)

const programsPerRound = 20

// Random workflows share a node, while an operator decides their calls and cancels some of them. Each round adds one fault
// of the node. POSTRIDER_TEST_SEED selects the first seed, and POSTRIDER_TEST_SEEDS their number. A seed fixes the
// programs and the faults, but not the interleaving. At the end, each step must have the same effects without the cache.
//
// A Go program is restarted where an SDK's app is reloaded, and replay --all takes the place of the reload's check.
func TestGeneratedWorkflows(t *testing.T) {
	t.Parallel()
	first := setting(t, "POSTRIDER_TEST_SEED", "1")
	for i := range setting(t, "POSTRIDER_TEST_SEEDS", "1") {
		for _, concurrent := range []bool{false, true} {
			t.Run(fmt.Sprintf("seed=%d,concurrent=%t", first+i, concurrent), func(t *testing.T) {
				inLanguages := inBothLanguages
				if concurrent { // as every Go app is
					inLanguages = inAllLanguages
				}

				inLanguages(t, func(t *testing.T, p *project) {
					testGeneratedWorkflows(t, p, first+i, concurrent)
				})
			})
		}
	}
}

var generatedFaults = []struct {
	name   string
	inject func(*trial)
}{
	{"reload", (*trial).reloadCompatibleCode},
	{"kill", (*trial).killTwice},
	{"refused", (*trial).reloadRefusedCode},
	{"forced", (*trial).forceRefusedCode},
	{"restore", (*trial).restoreBackup},
	{"crash", (*trial).killResidentTwice},
}

// Only the concurrent workflows have functions.
func testGeneratedWorkflows(t *testing.T, p *project, seed int, concurrent bool) {
	p.write("concurrent", fmt.Sprint(concurrent))
	// Some calls last until the operator acts, so a stop must interrupt them.
	n := p.newNode(p.hosting("generated", "serve", "--no-relay", "--agent-procs", "2", "--tool-timeout", "10m",
		"--stop-timeout", "1s")...)
	n.env = []string{"PROBE=record"}
	n.start()
	counts := map[string]int{}

	for i, fault := range generatedFaults {
		if fault.name == "crash" && !concurrent {
			continue
		}

		tr := &trial{node: n, name: fault.name, random: rand.New(rand.NewPCG(uint64(seed), uint64(i))), counts: counts}
		for number := range programsPerRound {
			if number == programsPerRound/2 { // so that the fault finds runs of different ages
				tr.proceed()
			}
			tr.begin(generate(tr.random, fmt.Sprint(fault.name, number), concurrent))
		}

		fault.inject(tr)
		tr.operateUntil(tr.hasEnded)
		if tr.judge(seed); t.Failed() {
			return
		}
	}
	t.Log(counts)
	if concurrent && counts["functions recorded"] == 0 {
		t.Error("the resident process has recorded no result")
	}

	n.stop(syscall.SIGTERM)
	if !p.isGo() {
		compareCacheModes(p, seed, concurrent)
	}
}

// trial is one round: some programs, their operator and a fault.
type trial struct {
	*node
	name     string
	random   *rand.Rand
	programs []*execution
	counts   map[string]int
	backedUp map[string]bool // results of functions that the backup is known to have

	mismatching bool // the running code may not match the journals
	doomed      bool // a restore will lose what happens now
}

func (tr *trial) begin(p *program) {
	e := &execution{program: p, project: tr.project}
	tr.programs = append(tr.programs, e)
	e.note("start", e.ID)

	for range tr.random.IntN(5) {
		tr.sendInput(e)
	}
	tr.send(p.Agent, p.ID, "start", p.Body)
}

// operateUntil returns once done is true, or after a timeout. The judge then reports the runs that have not ended.
func (tr *trial) operateUntil(done func() bool) {
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()

	for deadline := time.Now().Add(testkit.Timeout); !done() && time.Now().Before(deadline); <-tick.C {
		tr.operate()
	}
}

// proceed lets a random number of lines be logged. It also returns after a silence, because the programs may be waiting.
func (tr *trial) proceed() {
	seen, active := tr.logged(), time.Now()
	goal := seen + 1 + tr.random.IntN(8*programsPerRound)
	tr.operateUntil(func() bool {
		if lines := tr.logged(); lines > seen {
			seen, active = lines, time.Now()
		}
		return seen >= goal || time.Since(active) > time.Second
	})
}

func (tr *trial) logged() (lines int) {
	for _, e := range tr.programs {
		lines += len(e.history())
	}
	return lines
}

func (tr *trial) noteInAll(event string) {
	for _, e := range tr.programs {
		e.note(event, "node")
	}
}

// workflows returns the round's runs, without the children whose question was withdrawn before their first step.
func (tr *trial) workflows() []run {
	return slices.DeleteFunc(list[run](tr.node, "/runs?limit=1000&search="+tr.name), func(r run) bool {
		return r.Step == 0 && r.Status == "idle" && tr.execution(r.Run).ID != r.Run
	})
}

func (r run) hasEnded() bool { return r.Status == "done" || r.Status == "failed" }

// hasEnded reports whether nothing more can happen. An input for a run that has ended stays pending.
func (tr *trial) hasEnded() bool {
	runs := tr.workflows()
	isBusyRun := func(r run) bool { return !r.hasEnded() }
	isBusyInput := func(in input) bool { return in.Run == "device" || in.Type == "start" }

	return !slices.ContainsFunc(runs, isBusyRun) &&
		!slices.ContainsFunc(list[input](tr.node, "/inbox?state=pending,running"), isBusyInput) &&
		len(tr.calls("pending,started,awaiting_approval,uncertain")) == 0 &&
		slices.Equal(runs, tr.workflows())
}

// kill also ends the tools, which die with the node. So the log has all that an uncertain call will ever do.
func (tr *trial) kill() {
	tr.stop(syscall.SIGKILL)
	tr.noteInAll("kill")
}

// killTwice stays below the three crashed attempts after which a workflow may give up its code.
func (tr *trial) killTwice() {
	for range 2 {
		tr.proceed()
		tr.kill()
		tr.start()
	}
}

func (tr *trial) reload(code int, flags ...string) string {
	if !tr.isGo() {
		return tr.node.reload(code, flags...)
	}
	if code != 0 {
		return tr.cli(code, "replay", "--all", "--db", tr.db())
	}

	tr.stop(syscall.SIGTERM)
	tr.noteInAll("kill") // the calls that wait for the operator are interrupted
	tr.start()
	return ""
}

func (tr *trial) reloadCompatibleCode() {
	tr.proceed()
	tr.write("version", tr.read("version")+"\n")
	tr.noteInAll("reload")
	tr.reload(0)
}

// attemptEdit changes the arguments of some calls, which reload must refuse. A further program guarantees that one run has
// passed such a call, and waits until cancel is called.
func (tr *trial) attemptEdit() (cancel func()) {
	witness := waitingProgram(tr.name + "witness")
	tr.begin(witness)
	tr.operateUntil(func() bool { return len(tr.execution(witness.ID).history().of(witness.Body[1].ID)) > 0 })

	tr.proceed()
	if !tr.isGo() {
		// A forced cancellation may have killed the last process of the old code. The next step would then start the edited
		// code without a check. A reload leaves a process, and the operator does nothing between it and the refusal.
		tr.noteInAll("reload")
		tr.reload(0)
	}
	tr.write("version", "2")
	tr.noteInAll("edit")

	refusal, place := tr.reload(1), "generated"+tr.extension+":"
	if tr.isGo() { // replay --all names only the first runs of each difference
		wantText(tr.t, "the refusal", refusal, "journal rejected", place)
		wantText(tr.t, "the replay of the witness", tr.cli(1, "replay", witness.ID, "--db", tr.db()), witness.ID, place)
	} else {
		wantText(tr.t, "the refusal", refusal, "cannot continue run "+tr.name, place)
	}
	return func() { tr.cancel(witness.statement, false) }
}

func (tr *trial) reloadRefusedCode() {
	cancel := tr.attemptEdit()
	cancel()
	tr.operateUntil(tr.hasEnded)

	tr.write("version", "1")
	tr.reload(0)
}

func (tr *trial) forceRefusedCode() {
	cancel := tr.attemptEdit()
	tr.mismatching = true
	if tr.random.IntN(3) > 0 {
		tr.reload(0, "--force")
		tr.proceed()
	}

	tr.kill()
	tr.start()
	cancel()
}

// restoreBackup follows the manual: before the node starts, it repeats the cancellations of the lost history.
func (tr *trial) restoreBackup() {
	tr.proceed()
	tr.doomed, tr.backedUp = true, tr.recordedResults()
	tr.noteInAll("backup")
	tr.cli(0, "backup", "backup.db", "--db", tr.db())

	tr.proceed()
	tr.kill()
	tr.cli(0, "restore", "backup.db", "--db", tr.db())
	tr.noteInAll("restore")
	tr.doomed = false

	for _, e := range tr.programs {
		for _, l := range e.history().lost().with("cancel", "force") {
			// This fails if the backup does not have the run's first step.
			if tr.postrider("runs", "cancel", l.id, fmt.Sprint("--force=", l.event == "force"), "--db", tr.db()).Run() == nil {
				e.note(l.event, l.id)
			}
		}
	}
	tr.start()
}
