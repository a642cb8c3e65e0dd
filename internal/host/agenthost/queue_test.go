package agenthost

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"postrider/internal/host/subprocess"
	"postrider/internal/test/testkit"
)

// slowImport imports until the file "imported" exists, and then fails if "broken" does. A step whose input has the ID
// "slow" lasts until the file "done" exists.
const slowImport = `await() { until [ -e "$dir/$1" ]; do sleep 0.01; done; }
await imported
[ ! -e "$dir/broken" ] || exit 3
while IFS= read -r line; do
	case $line in *'"id":"slow"'*) echo in flight >&2; await done ;; esac
	echo "${line%%,\"tenant\"*},\"state\":$$}"
done`

// openGate admits all files.
type openGate struct {
	Gate
	probe string
}

func (openGate) Admits(int) bool   { return true }
func (openGate) Running(int, bool) {}
func (g openGate) Probe() string   { return g.probe }

// appHost is the pool of an app with the program slowImport.
type appHost struct {
	*host
	dir string
}

func newAppHost(t *testing.T, probe string, o ExecOptions) appHost {
	dir := t.TempDir()
	h := newGrowingHost(t, "dir='"+dir+"'; "+slowImport, o)
	h.ofApp, h.reserved = true, map[string]chan struct{}{}
	if !o.Reload {
		h.gate = openGate{probe: probe}
	}
	return appHost{h, dir}
}

// inEachKindOfApp runs a test with the ways in which a pool learns that a process is ready.
func inEachKindOfApp(t *testing.T, test func(*testing.T, appHost)) {
	t.Parallel()
	for name, probe := range map[string]string{"probe": "a", "no probe": "", "dev": ""} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, newAppHost(t, probe, ExecOptions{Reload: name == "dev"}))
		})
	}
}

func (h appHost) create(file string) {
	testkit.Must(h.t, os.WriteFile(filepath.Join(h.dir, file), nil, 0o600))
}

// begin starts a step, and returns a function that waits for it.
func (h appHost) begin(agent, input string) (wait func() error) {
	s, done := step(input), make(chan error, 1)
	s.Agent = agent

	var running sync.WaitGroup
	h.t.Cleanup(running.Wait)
	running.Go(func() {
		_, err := h.Step(h.t.Context(), s)
		done <- err
	})
	return func() error { return testkit.Receive(h.t, "the step of "+agent, done) }
}

func (h appHost) await(what string, holds func() bool) {
	h.t.Helper()
	testkit.Eventually(h.t, what, func() bool {
		h.mu.Lock()
		defer h.mu.Unlock()
		return holds()
	})
}

// occupy leaves the pool with one process, which has a slow step, and whose imports seem to have taken loadTime.
func (h appHost) occupy(loadTime time.Duration) {
	h.create("imported")
	h.begin("assistant", "slow")
	h.waitLog("in flight", 1)

	h.mu.Lock()
	defer h.mu.Unlock()
	h.queue.loadTime = loadTime
}

func TestNoProcessStartsWhileTheFirstImports(t *testing.T) {
	inEachKindOfApp(t, func(t *testing.T, h appHost) {
		var steps []func() error
		for i := range 12 {
			steps = append(steps, h.begin(fmt.Sprint("agent", i), "connect"))
		}

		h.await("the steps have waited for long", func() bool {
			if len(h.live) > 1 {
				t.Fatalf("%d processes are importing", len(h.live))
			}
			return len(h.queue.waiting) == 11 && h.queue.updated.Sub(h.queue.waiting[10].since) > longQueue
		})
		h.create("imported")
		for _, wait := range steps {
			testkit.Must(t, wait())
		}
	})
}

func TestSlowStepsDoNotHoldUpALamp(t *testing.T) {
	inEachKindOfApp(t, func(t *testing.T, h appHost) {
		h.create("imported")
		for i := range 5 {
			h.begin(fmt.Sprint("agent", i), "slow")
		}

		testkit.Must(t, h.begin("lamp", "press")())
		h.waitLog("in flight", 5)
		testkit.Must(t, h.begin("lamp", "press")())
	})
}

func TestBacklogOfSlowStepsLeavesTheLampItsProcess(t *testing.T) {
	inEachKindOfApp(t, func(t *testing.T, h appHost) {
		h.occupy(time.Hour)
		h.begin("assistant", "slow")
		h.waitLog("in flight", 2)
		testkit.Must(t, h.begin("lamp", "press")())
		_, err := Shared{h.Exec}.Check(t.Context(), Probe("a"), false) // as in a survey of the unfinished runs
		testkit.Must(t, err)

		h.mu.Lock()
		h.queue.wasSlow["lamp"] = false // even on a busy machine
		h.mu.Unlock()

		testkit.Must(t, os.Remove(filepath.Join(h.dir, "imported")))
		h.begin("assistant", "slow")
		h.await("the third slow step has a process or has started one", func() bool {
			return len(h.idle) == 0 || len(h.live) > 3
		})
		testkit.Must(t, h.begin("lamp", "press")())

		h.create("imported")
		h.waitLog("in flight", 3)
	})
}

// addProcess adds a process that has loaded its code, and has just begun or ended a step.
func addProcess(e *Exec, u usage) *process {
	u.started, u.since = true, time.Now()
	p := &process{usage: u, child: &subprocess.Process{}}
	e.live[p] = struct{}{}
	return p
}

func TestWhoMustLeaveTheLastIdleProcess(t *testing.T) {
	t.Parallel()
	two := []string{"camera", "assistant"}
	usedBy := func(agent string) func(*Exec) { return func(e *Exec) { e.idle[0].usage.lastAgent = agent } }
	load := func(e *Exec) { addProcess(e, usage{busy: true}).usage.started = false }
	begin := func(agents ...string) func(*Exec) {
		return func(e *Exec) {
			for _, agent := range agents {
				addProcess(e, usage{busy: true, agent: agent})
			}
		}
	}

	for name, c := range map[string]struct {
		slowSteps []string
		agent     string
		waited    bool // since before the process became idle
		change    func(*Exec)
		want      bool
	}{
		"an agent with a slow step":     {slowSteps: two, agent: "camera", want: true},
		"the same, beside only one":     {slowSteps: two[:1], agent: "camera"},
		"and after it has queued":       {slowSteps: two[:1], agent: "camera", waited: true, want: true},
		"and while the pool grows":      {slowSteps: two[:1], agent: "camera", change: load, want: true},
		"a quick agent":                 {slowSteps: two, agent: "quick", waited: true},
		"an agent that was slow":        {slowSteps: two, agent: "slow"},
		"the same, after it has waited": {slowSteps: two, agent: "slow", waited: true, want: true},
		"an unknown agent":              {slowSteps: two, agent: "new"},
		"the same, after it has queued": {slowSteps: two, agent: "new", waited: true, want: true},
		"and beside only one":           {slowSteps: two[:1], agent: "new", waited: true},
		"its next steps have begun":     {agent: "slow", change: begin("slow", "slow"), want: true},
		"a check":                       {slowSteps: two, waited: true},
		"a new process":                 {slowSteps: two, agent: "camera", change: usedBy("")},
		"a slow agent's process":        {slowSteps: two, agent: "camera", change: usedBy("slow")},
		"the agent's own process":       {slowSteps: two, agent: "camera", change: usedBy("camera")},
		"after a failed start":          {slowSteps: two, agent: "camera", change: func(e *Exec) { e.queue.startFailed = true }},
		"at the explicit limit":         {slowSteps: two, agent: "camera", change: func(e *Exec) { e.reserved = nil }},
	} {
		synctest.Test(t, func(t *testing.T) {
			e := NewExec("app", "true", ExecOptions{Procs: 3})
			e.reserved = map[string]chan struct{}{}
			e.queue.wasSlow = map[string]bool{"lamp": false, "camera": false, "quick": false, "slow": true}
			begin(c.slowSteps...)(e)

			w := e.joinQueue(need{agent: c.agent})
			<-time.After(slowStep)
			e.idle = []*process{addProcess(e, usage{lastAgent: "lamp"})}
			if !c.waited {
				e.leaveQueue(w)
				w = e.joinQueue(w.need)
			}
			if c.change != nil {
				c.change(e)
			}

			if got := e.nextInQueue() != w; got != c.want {
				t.Errorf("%s: must leave it: %t", name, got)
			}
		})
	}
}

// closedGate refuses the files.
type closedGate struct{ openGate }

func (closedGate) Admits(int) bool { return false }

func TestSlowStepTakesTheLampsProcessIfTheFilesAreRefused(t *testing.T) {
	t.Parallel()
	e := NewExec("app", "true", ExecOptions{})
	e.gate, e.reserved, e.queue.wasSlow["camera"] = closedGate{openGate{probe: "a"}}, map[string]chan struct{}{}, true
	for range 2 {
		addProcess(e, usage{busy: true, agent: "camera"}).usage.since = time.Time{}
	}
	last := addProcess(e, usage{lastAgent: "lamp"})
	e.idle = []*process{last}

	if p, err := e.takeAdmitted(true, e.joinQueue(need{agent: "camera"}).need); p != last {
		t.Errorf("the step has not got the idle process: %v", err)
	}
}

func TestStepTakesTheProcessThatIsFreeFirst(t *testing.T) {
	t.Parallel()
	h := newAppHost(t, "a", ExecOptions{})
	h.occupy(time.Hour)
	testkit.Must(t, os.Remove(filepath.Join(h.dir, "imported")))

	lamp := h.begin("lamp", "press")
	h.waitLog("agent process started", 2)
	h.create("done")
	testkit.Must(t, lamp())
}

func TestStepReportsThatNoFurtherProcessCanStart(t *testing.T) {
	t.Parallel()
	h := newAppHost(t, "a", ExecOptions{})
	h.occupy(time.Hour)
	h.create("broken")

	checkError(t, h.begin("lamp", "press")(), "exit status 3")
	if n := h.log.Count("agent process started"); n != 3 {
		t.Errorf("%d processes have started, want the first, one in the background and the step's own", n)
	}
}

func TestDeathOfAnUnusedProcessFailsNoStep(t *testing.T) {
	t.Parallel()
	h := newAppHost(t, "a", ExecOptions{})
	h.create("imported")

	h.mu.Lock()
	p, err := h.start(0)
	testkit.Must(t, err)
	h.loadInBackground(p)
	h.mu.Unlock()

	h.await("the process is idle", func() bool { return len(h.idle) == 1 })
	p.child.Kill(t.Context())
	testkit.Must(t, h.begin("lamp", "press")())
}

func TestRequestDoesNotWaitForeverForAnImport(t *testing.T) {
	t.Parallel()
	h := newAppHost(t, "a", ExecOptions{})
	h.begin("first", "connect")
	h.waitLog("agent process started", 1)

	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	defer cancel()
	_, err := h.acquire(ctx, true, need{patience: time.Millisecond})
	testkit.Must(t, err)
}

func TestWhenAPoolGrows(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		processes string // loading, quick step, slow step, quick step of a process that waits, function
		waiters   int
		waited    time.Duration
		limit     int
		want      bool
	}{
		"no process":                       {want: true},
		"the first imports":                {processes: "l", waiters: 9, waited: time.Minute},
		"only one is ready":                {processes: "q", want: true},
		"the second imports":               {processes: "ql", waiters: 9, waited: time.Minute},
		"a burst":                          {processes: "qq", waiters: 9, waited: longQueue - 1},
		"a lasting load":                   {processes: "qq", waiters: 1, waited: longQueue, want: true},
		"no core is left":                  {processes: "qqq", waiters: 9, waited: time.Minute},
		"steps wait for the network":       {processes: "qqw", waiters: 1, waited: longQueue, want: true},
		"one of two is slow":               {processes: "qs", waiters: 1},
		"all are slow":                     {processes: "ssss", waiters: 1, want: true},
		"the pool doubles":                 {processes: "ssl", waiters: 9, want: true},
		"the pool has doubled":             {processes: "ssll", waiters: 9},
		"each request has a start":         {processes: "ssl", waiters: 1},
		"a function is not worth the wait": {processes: "ff", waiters: 1, want: true},
		"at the explicit limit":            {processes: "q", waiters: 1, waited: time.Minute, limit: 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			e := NewExec("app", "true", ExecOptions{Procs: c.limit})
			e.gate, e.baseProcs = openGate{probe: "a"}, 3
			for range c.waiters {
				e.joinQueue(need{})
			}
			<-time.After(c.waited)

			for _, kind := range c.processes {
				u := usage{busy: true, since: time.Now(), started: kind != 'l', slow: kind == 'f'}
				switch kind {
				case 's':
					u.since = u.since.Add(-slowStep)
				case 'w':
					u.asleep = samplesToConfirm
				}
				e.live[&process{usage: u, startedAt: time.Now(), child: &subprocess.Process{}}] = struct{}{}
			}
			if got := e.shouldGrow(false); got != c.want {
				t.Errorf("%s: the pool grows: %t", name, got)
			}
		})
	}
}

func TestBurstsDoNotAddUpToALongQueue(t *testing.T) {
	t.Parallel()
	for pause, want := range map[time.Duration]time.Duration{slowStep - 1: 3 * time.Millisecond, slowStep: time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			e := NewExec("app", "true", ExecOptions{})
			for range 3 {
				<-time.After(pause)
				w := e.joinQueue(need{})
				<-time.After(time.Millisecond)
				e.leaveQueue(w)
			}
			if e.queue.waited != want {
				t.Errorf("with pauses of %s, the queue has lasted %s, want %s", pause, e.queue.waited, want)
			}
		})
	}
}

func TestAgentWithoutAProcessGoesFirst(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e := NewExec("app", "true", ExecOptions{})
		e.idle, e.reserved = []*process{{}}, map[string]chan struct{}{}
		e.live[&process{usage: usage{busy: true, agent: "camera"}}] = struct{}{}

		e.joinQueue(need{agent: "assistant", slow: true}) // must leave the last process alone
		camera, lamp := e.joinQueue(need{agent: "camera"}), e.joinQueue(need{agent: "lamp"})
		if e.mustWait(need{place: lamp}) || !e.mustWait(need{place: camera}) {
			t.Error("the lamp does not go first")
		}
		if <-time.After(maxOvertaken); e.nextInQueue() != camera {
			t.Error("the camera starves")
		}
	})
}

func TestLampGoesBeforeAgentsThatMayBeSlow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e := NewExec("app", "true", ExecOptions{})
		p := &process{served: true, usage: usage{busy: true, started: true, since: time.Now(), agent: "camera"}}
		<-time.After(slowStep)
		e.release(p, true)

		var waiters []*waiter
		for _, name := range []string{"camera", "unknown", "lamp", "camera"} {
			waiters = append(waiters, e.joinQueue(need{agent: name}))
		}
		if next := e.nextInQueue(); next != waiters[1] {
			t.Errorf("a process that was in use goes to %s", next.agent)
		}
		if p.served = false; e.nextInQueue() != waiters[2] {
			t.Errorf("a new process goes to %s", e.nextInQueue().agent)
		}
	})
}

func TestWithoutAProbeTheLampStartsTheNextProcess(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e := NewExec("app", "true", ExecOptions{})
		e.reserved = map[string]chan struct{}{}
		addProcess(e, usage{busy: true, agent: "camera"})
		<-time.After(slowStep)

		var starts []string
		for _, name := range []string{"camera", "unknown", "lamp", "camera"} {
			e.joinQueue(need{agent: name})
		}
		for _, w := range e.queue.waiting {
			if !e.mustWait(w.need) {
				starts = append(starts, w.agent)
			}
		}
		if !slices.Equal(starts, []string{"lamp"}) {
			t.Errorf("%v may start a process", starts)
		}
	})
}

func TestHungImportDoesNotStopThePoolFromGrowing(t *testing.T) {
	t.Parallel()
	h := newAppHost(t, "a", ExecOptions{})
	h.command = "if rm '" + h.dir + "/hang' 2>/dev/null; then echo the import hangs; exec sleep 1000; fi; " + h.command
	h.occupy(time.Hour)
	h.create("hang")

	lamp := h.begin("lamp", "press")
	h.waitLog("the import hangs", 1)
	h.mu.Lock()
	h.queue.loadTime = time.Millisecond
	h.mu.Unlock()
	testkit.Must(t, lamp())
}

// Otherwise the function and the workflow's next step would hold both slots while the second process imports.
func TestOnlyAFunctionWaitsForTheNextSpareProcess(t *testing.T) {
	t.Parallel()
	e := NewExec("app", "true", ExecOptions{Procs: 2})
	e.gate, e.idle = openGate{probe: "a"}, []*process{{child: &subprocess.Process{}}}
	e.live = map[*process]struct{}{e.idle[0]: {}, {usage: usage{busy: true}, child: &subprocess.Process{}}: {}}

	if step, function := e.hasIdle(need{slow: true}), e.hasIdle(need{slow: true, function: true}); !step || function {
		t.Errorf("the last process is for a step with an input: %t, and for a function: %t", step, function)
	}
}
