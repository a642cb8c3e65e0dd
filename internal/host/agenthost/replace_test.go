package agenthost

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"postrider/internal/test/testkit"
)

// hold starts a step that stays in flight until the gate opens. finish opens the gate and waits for the step.
func (f reloadFixture) hold(version string) (finish func()) {
	f.t.Helper()
	testkit.Must(f.t, os.RemoveAll(f.gate))

	started := f.log.Count("in flight")
	done := make(chan struct{})
	go func() { defer close(done); f.runs(version) }()
	f.waitLog("in flight", started+1)

	return func() {
		writeFile(f.t, f.gate, "")
		testkit.Receive(f.t, "the step to end", done)
	}
}

// bothRun checks the version of two concurrent steps, which need two processes.
func (f reloadFixture) bothRun(version string) {
	f.t.Helper()
	first, second := f.hold(version), f.hold(version)
	first()
	second()
}

func TestOldProcessTakesNoStepAfterANewOneHasCompletedOne(t *testing.T) {
	t.Parallel()
	f := newReloadFixture(t, ExecOptions{Procs: 2})
	finishOld := f.hold("1")
	f.saveByRename(2)
	finishNew := f.hold("2")
	finishNew()
	finishOld()

	f.waitLog("agent process exited", 1)
	f.bothRun("2")
	if n := f.log.Count("older processes take no new step"); n != 1 {
		t.Errorf("logged the change %d times:\n%s", n, &f.log)
	}
}

func TestOldProcessOutlivesAnEditThatCompletesNoStep(t *testing.T) {
	t.Parallel()
	for name, code := range map[string]string{
		"crash": "exit 3",
		"error": `read -r line; echo '{"id":"t/r/b/1/x","error":{"code":"retryable","message":"no"}}'`,
	} {
		t.Run(name, func(t *testing.T) {
			f := newReloadFixture(t, ExecOptions{Procs: 2})
			finish := f.hold("1")
			writeFile(t, f.script+".tmp", code)
			testkit.Must(t, os.Rename(f.script+".tmp", f.script))

			if _, err := f.step("x"); err == nil {
				t.Fatal("the edited agent completed a step")
			}
			finish()
			f.runs("1")
		})
	}
}

func TestEditDuringTheStartOfAProcessIsNoticed(t *testing.T) {
	t.Parallel()
	f := newReloadFixture(t, ExecOptions{})
	dir := filepath.Dir(f.script)
	startGate := filepath.Join(dir, "start")
	writeFile(t, startGate, "")
	f.host = newHost(t, "cd '"+dir+"'; echo starting; until [ -e start ]; do sleep 0.02; done; "+
		"exec sh 'my agent.sh' data.txt gate", ExecOptions{Procs: 2})
	finishOld := f.hold("1")

	testkit.Must(t, os.Remove(startGate))
	done := make(chan struct{})
	go func() { defer close(done); f.runs("2") }()
	f.waitLog("starting", 2)
	f.saveByRename(2)
	writeFile(t, startGate, "")
	finishOld()
	testkit.Receive(t, "the step to end", done)

	f.bothRun("2")
}

func TestReplacedProgramInThePathIsNoticed(t *testing.T) {
	f := newReloadFixture(t, ExecOptions{})
	dir := filepath.Dir(f.script)
	install := func(version int) {
		writeFile(t, filepath.Join(dir, "new"), "#!/bin/sh\n"+versioned(version))
		testkit.Must(t, os.Rename(filepath.Join(dir, "new"), filepath.Join(dir, "my-agent")))
	}
	install(1)
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	f.host = newHost(t, "my-agent /dev/null "+f.gate, ExecOptions{Procs: 2})

	finishOld := f.hold("1")
	install(2)
	f.hold("2")()
	finishOld()
	f.bothRun("2")
}

func TestReloadReplacesIdleAndBusyProcesses(t *testing.T) {
	t.Parallel()
	f := newReloadFixture(t, ExecOptions{Procs: 2})
	f.bothRun("1")
	finish := f.hold("1")

	f.saveByRename(2)
	testkit.Must(t, f.Reload(t.Context()))
	f.waitLog("agent process exited", 1)
	finish()
	f.waitLog("agent process exited", 2)
	f.bothRun("2")
}

// The agent may depend on a file that is not watched.
func TestReloadReplacesProcessesWithoutAnEdit(t *testing.T) {
	t.Parallel()
	for _, dev := range []bool{false, true} {
		f := newReloadFixture(t, ExecOptions{Reload: dev})
		f.runs("1")
		testkit.Must(t, f.Reload(t.Context()))

		f.waitLog("agent process exited", 1)
		f.runs("1")
		if n := f.log.Count("agent process started"); n != 2 {
			t.Errorf("%d processes started, want the old one and its successor", n)
		}
	}
}

func TestFailedReloadKeepsTheOldProcesses(t *testing.T) {
	t.Parallel()
	for code, want := range map[string]string{
		"echo broken >&2; exit 3": `exit status 3; last stderr line "broken"`,
		"":                        "exited without waiting for a request: exit status 0",
		`echo '{"a":1}'; cat`:     "protocol error",
	} {
		f := newReloadFixture(t, ExecOptions{})
		f.runs("1")
		writeFile(t, f.script+".tmp", code)
		testkit.Must(t, os.Rename(f.script+".tmp", f.script))

		checkError(t, f.Reload(t.Context()), want)
		f.runs("1")
		if n := f.log.Count("agent process exited"); n != 1 {
			t.Errorf("%q: %d processes exited, want the new one", code, n)
		}
	}
}

func TestFailedReloadSaysIfNoOldProcessIsLeft(t *testing.T) {
	t.Parallel()
	checkError(t, newHost(t, "exit 1", ExecOptions{}).Reload(t.Context()), "no earlier process is running")
}

func TestReloadedProcessMayExitBeforeItsFirstStep(t *testing.T) {
	t.Parallel()
	f := newReloadFixture(t, ExecOptions{})
	testkit.Must(t, f.Reload(t.Context()))

	f.idle[0].child.Kill(t.Context())
	f.runs("1")
}

func TestCloseEndsAReload(t *testing.T) {
	t.Parallel()
	h := newHost(t, "echo compiling; while :; do :; done", ExecOptions{})
	reloaded := make(chan error, 1)
	go func() { reloaded <- h.Reload(t.Context()) }()
	h.waitLog("compiling", 1)

	ended, cancel := context.WithCancel(t.Context())
	cancel()
	testkit.Must(t, h.Close(ended))
	testkit.Receive(t, "the reload to end", reloaded)
	checkError(t, h.Reload(t.Context()), "shut down")
	if started, exited := h.log.Count("process started"), h.log.Count("process exited"); started != 1 || exited != 1 {
		t.Errorf("%d processes started and %d exited", started, exited)
	}
}

// A command such as "go build && ./agent" changes its own program whenever it starts.
func TestAgentThatBuildsItselfIsNotRestartedForever(t *testing.T) {
	t.Parallel()
	f := newReloadFixture(t, ExecOptions{})
	f.host = newHost(t, "cd '"+filepath.Dir(f.script)+"'; cp 'my agent.sh' $$.tmp; mv $$.tmp built.sh; "+
		"exec sh built.sh data.txt gate", ExecOptions{Procs: 2})

	for range 2 * maxChangingStarts {
		f.bothRun("1")
	}
	started := f.log.Count("agent process started")
	for range 3 {
		f.bothRun("1")
	}

	if more := f.log.Count("agent process started") - started; more != 0 || f.log.Count("whenever a process starts") != 1 {
		t.Errorf("%d more processes started, want none and one warning:\n%s", more, &f.log)
	}
}

func TestOneEditDuringManyStartsCountsOnce(t *testing.T) {
	t.Parallel()
	var starts changingStarts
	for edit := range 2 * maxChangingStarts {
		for range 2 * maxChangingStarts {
			if starts.add(edit, edit+1) {
				t.Fatalf("edit %d was blamed on the agent's command", edit)
			}
		}
		starts.add(edit+1, edit+1)
	}
}
