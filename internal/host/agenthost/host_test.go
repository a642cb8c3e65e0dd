package agenthost

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"postrider/agent"
	"postrider/internal/test/testkit"
)

var stepTime = time.Date(2026, 2, 3, 4, 5, 6, 7_000, time.UTC)

func step(input string) agent.Step {
	return agent.Step{
		Tenant: "t", Run: "r", Branch: "b", Agent: "a", Number: 1, Attempt: 1, Now: stepTime, Deadline: stepTime.Add(time.Minute),
		State: json.RawMessage("null"),
		Input: &agent.Input{ID: input, Type: "in", Data: json.RawMessage(`{}`), At: stepTime, Source: "cli"},
	}
}

func odd(mode ...string) string {
	command := "exec sh ../../../testdata/agents/odd.sh"
	for _, m := range mode {
		command += " '" + m + "'"
	}
	return command
}

// host is an Exec under test, with its log.
type host struct {
	*Exec
	t   *testing.T
	log testkit.Log

	ready func() // if set, a step cannot finish until this function returns
}

func (h *host) step(input string) (agent.Effects, error) {
	return h.Step(gatedContext{h.t.Context(), h}, step(input))
}

// gateOnLog prevents steps from finishing until the log contains s n times.
func (h *host) gateOnLog(s string, n int) { h.ready = func() { h.waitLog(s, n) } }

// pid runs one step on an agent that replies with its process ID, and returns that ID.
func (h *host) pid(input string) int {
	h.t.Helper()
	eff, err := h.step(input)
	testkit.Must(h.t, err)
	pid, err := strconv.Atoi(string(eff.Events[0].Data))
	testkit.Must(h.t, err)
	return pid
}

// fails runs one step and checks that it fails with an error that contains every string in want.
func (h *host) fails(input string, want ...string) {
	h.t.Helper()
	eff, err := h.step(input)
	checkError(h.t, err, append(want, "agent a, step t/r/b/1/"+input+": ")...)
	if eff.State != nil || eff.Events != nil {
		h.t.Errorf("got effects %+v with the error, want none", eff)
	}
}

// waitLog waits until the log contains s n times.
func (h *host) waitLog(s string, n int) {
	h.t.Helper()
	testkit.Eventually(h.t, fmt.Sprintf("%q %d times in the log", s, n), func() bool { return h.log.Count(s) >= n })
}

func newHost(t *testing.T, command string, o ExecOptions) *host {
	t.Helper()
	h := &host{t: t}
	if o.Procs == 0 {
		o.Procs = 1
	}
	for _, timeout := range []*time.Duration{&o.StepTimeout, &o.CloseGrace, &o.KillGrace} {
		*timeout = cmp.Or(*timeout, 2*testkit.Timeout) // only the timeout under test may expire
	}
	o.Logger = cmp.Or(o.Logger, h.log.Logger())
	h.Exec = NewExec("a", command, o)
	t.Cleanup(func() { _ = h.Close(t.Context()) }) // the context is cancelled by then, which skips the grace periods
	return h
}

// gatedContext blocks a step where it waits for its reply until host.ready returns, so that a short timeout cannot kill a
// shell that is still starting.
type gatedContext struct {
	context.Context
	h *host
}

func (c gatedContext) Done() <-chan struct{} {
	if c.h.ready != nil && len(c.h.slots) > 0 { // do not block while the step waits for a free process
		c.h.ready()
	}
	return c.Context.Done()
}

func checkError(t *testing.T, err error, want ...string) {
	t.Helper()
	for _, w := range want {
		if err == nil || !strings.Contains(err.Error(), w) {
			t.Errorf("error %v\ndoes not contain %s", err, w)
		}
	}
}

// livenessFIFO is a FIFO that an agent and all its descendants keep open, so EOF shows that all have exited.
type livenessFIFO struct {
	t    *testing.T
	path string
	r    *os.File
}

// waitAllExited fails the test unless at least one process opened the FIFO and all such processes exit.
func (h livenessFIFO) waitAllExited() {
	h.t.Helper()
	testkit.Must(h.t, h.r.SetReadDeadline(time.Now().Add(testkit.Timeout)))
	if b, err := io.ReadAll(h.r); err != nil || !strings.HasPrefix(string(b), "held\n") {
		h.t.Errorf("read %q, %v from the FIFO: a process is still running, or none opened it", b, err)
	}
}

func newLivenessFIFO(t *testing.T) livenessFIFO {
	t.Helper()
	path := filepath.Join(t.TempDir(), "hold")
	testkit.Must(t, syscall.Mkfifo(path, 0o600))
	r, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	testkit.Must(t, err)
	t.Cleanup(func() { r.Close() })
	return livenessFIFO{t, path, r}
}
