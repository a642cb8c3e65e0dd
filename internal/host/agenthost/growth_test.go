package agenthost

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"sync"
	"testing"
	"time"

	"postrider/agent"
	"postrider/internal/host/subprocess"
	"postrider/internal/test/testkit"
)

func TestPoolSize(t *testing.T) {
	t.Parallel()
	for in, want := range map[[2]int][2]int{{0, 2}: {2, 16}, {0, 16}: {16, 16}, {0, 48}: {48, 48}, {1, 8}: {1, 1}, {40, 2}: {40, 40}} {
		if base, maximum := poolSize(in[0], in[1]); [2]int{base, maximum} != want {
			t.Errorf("limit %d on %d cores: %d to %d processes, want %v", in[0], in[1], base, maximum, want)
		}
	}
}

// newGrowingHost returns a host whose pool starts with one process and may grow to three.
func newGrowingHost(t *testing.T, command string, o ExecOptions) *host {
	o.Procs = 3
	h := newHost(t, command, o)
	h.baseProcs = 1
	return h
}

// startSteps starts steps in the background. The test's cleanup cancels them.
func (h *host) startSteps(n int) *sync.WaitGroup {
	var steps sync.WaitGroup
	ctx, cancel := context.WithCancel(context.Background())
	h.t.Cleanup(func() { cancel(); steps.Wait() })
	for i := range n {
		steps.Go(func() {
			if _, err := h.Step(ctx, step(strconv.Itoa(i))); err != nil && ctx.Err() == nil {
				h.t.Error(err)
			}
		})
	}
	return &steps
}

// blocking returns the command of an agent that logs "in flight" and replies when release has been called.
func blocking(t *testing.T) (command string, release func()) {
	gate := filepath.Join(t.TempDir(), "gate")
	return odd("gated", gate), func() {
		testkit.Must(t, os.WriteFile(gate, nil, 0o600))
	}
}

func TestPoolGrowsWhileProcessesWaitAndShrinksWhenIdle(t *testing.T) {
	t.Parallel()
	command, release := blocking(t)
	h := newGrowingHost(t, command, ExecOptions{IdleTimeout: time.Millisecond})
	if h.Slots() != 1 || h.ExtraSlots() != 0 {
		t.Errorf("an unused agent has %d+%d slots", h.Slots(), h.ExtraSlots())
	}
	steps := h.startSteps(3)
	h.waitLog("in flight", 3)
	testkit.Eventually(t, "the pool grows to its maximum", func() bool { return h.ExtraSlots() == 2 })
	release()
	steps.Wait()
	testkit.Eventually(t, "the pool shrinks", func() bool {
		h.mu.Lock()
		defer h.mu.Unlock()
		return len(h.live) == 1 && h.shrinkTimer == nil
	})
	h.pid("x")
	if started, exited := h.log.Count("agent process started"), h.log.Count(`status="exit status 0"`); started != 3 || exited != 2 {
		t.Errorf("%d processes started and %d exited, want 3 and 2", started, exited)
	}
}

func TestCloseDoesNotWaitForThePoolToShrink(t *testing.T) {
	t.Parallel()
	command, release := blocking(t)
	h := newGrowingHost(t, command, ExecOptions{IdleTimeout: time.Hour})
	steps := h.startSteps(2)
	h.waitLog("in flight", 2)
	release()
	steps.Wait()
	if n := h.log.Count("agent process exited"); n != 0 {
		t.Errorf("%d processes exited before the idle timeout", n)
	}
	closed := make(chan error, 1)
	go func() { closed <- h.Close(context.Background()) }()
	testkit.Receive(t, "Close to return", closed)
}

// sampleOften samples the processes as if their steps had been in flight for a long time.
func (h *host) sampleOften() {
	for i := range 5 {
		h.sample(time.Now().Add(time.Duration(i+1) * time.Minute))
	}
}

func TestExplicitLimitDoesNotGrow(t *testing.T) {
	t.Parallel()
	h := newHost(t, odd("silent"), ExecOptions{Procs: 2})
	h.startSteps(2)
	h.waitLog("in flight", 2)
	if h.sampleOften(); h.Slots() != 2 || h.ExtraSlots() != 0 {
		t.Errorf("%d+%d slots, want 2+0", h.Slots(), h.ExtraSlots())
	}
}

func TestComputingProcessDoesNotGrowThePool(t *testing.T) {
	t.Parallel()
	const spin = `echo in flight; while :; do :; done`
	for _, command := range []string{"read -r line; " + spin, "read -r line; (" + spin + ") & wait"} { // the second is like go run
		h := newGrowingHost(t, command, ExecOptions{})
		h.startSteps(1)
		h.waitLog("in flight", 1)
		h.sampleOften()
		if grew := h.ExtraSlots() > 0; grew != (runtime.GOOS != "linux") {
			t.Errorf("%s: the pool grew: %v", command, grew)
		}
	}
}

func TestProcessThatWaitsForTheNodeDoesNotGrowThePool(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*process){
		"unwritten request": func(p *process) { p.call.wrote = nil },
		"undecoded reply":   func(p *process) { p.decoding.Store(true) },
		"delivered reply":   func(p *process) { p.call = nil },
		"starting app":      func(p *process) { p.call.step.Replay = agent.ReplayCheck },
		"unread reply": func(p *process) {
			p.child.TryWrite([]byte("{}\n"))
			testkit.Eventually(t, "the reply is in the pipe", p.child.HasOutput)
		},
	} {
		ignore := func(io.Reader) {}
		child, err := subprocess.Start(subprocess.ShellCommand("cat"),
			subprocess.Options{ReadStdout: ignore, ReadStderr: ignore})
		testkit.Must(t, err)
		defer child.Kill(t.Context())

		p := &process{child: child, usage: usage{busy: true}, call: &call{step: &agent.Step{}, wrote: make(chan struct{})}}
		close(p.call.wrote)
		change(p)

		e := &Exec{live: map[*process]struct{}{p: {}}}
		if e.sample(time.Now()); !p.usage.sampled.IsZero() {
			t.Errorf("%s: the process was sampled", name)
		}
	}
}

func TestFastStepsDoNotCountAsWaiting(t *testing.T) {
	t.Parallel()
	u := usage{asleep: samplesToConfirm}
	u.beginStep(stepTime)
	if u.needsSample(stepTime.Add(minWait - 1)) {
		t.Error("a fast step is sampled")
	}
	if u.endStep(stepTime.Add(minWait)); !u.waits() || u.needsSample(stepTime.Add(time.Hour)) {
		t.Errorf("after a slow step: %+v", u)
	}
	u.beginStep(stepTime)
	if u.endStep(stepTime.Add(minWait - 1)); u.waits() {
		t.Errorf("after a fast step: %+v", u)
	}
}
