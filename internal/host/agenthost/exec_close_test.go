package agenthost

import (
	"context"
	"errors"
	"regexp"
	"strconv"
	"syscall"
	"testing"
	"time"

	"postrider/internal/test/testkit"
)

func TestCloseEndsStdinAndWaits(t *testing.T) {
	t.Parallel()
	fifo := newLivenessFIFO(t)
	h := newHost(t, "HOLD="+fifo.path+" "+odd("forks"), ExecOptions{CloseGrace: time.Hour, KillGrace: time.Hour})
	h.pid("x")
	if err := h.Close(context.Background()); err != nil { // the grandchild holds the pipes open until SIGTERM stops it
		t.Error(err)
	}
	fifo.waitAllExited()
	h.waitLog("agent process exited", 1)
	if _, err := h.step("y"); !errors.Is(err, errClosed) {
		t.Error(err)
	}
	if err := h.Close(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestCloseSendsTermAndThenKill(t *testing.T) {
	t.Parallel()
	h := newHost(t, odd("polite"), ExecOptions{CloseGrace: 20 * time.Millisecond, KillGrace: time.Hour})
	h.pid("x")
	_ = h.Close(context.Background())
	h.waitLog("text=TERM", 1)

	fifo := newLivenessFIFO(t)
	h = newHost(t, "HOLD="+fifo.path+" "+odd("stubborn"), ExecOptions{CloseGrace: 20 * time.Millisecond, KillGrace: 20 * time.Millisecond})
	h.pid("x")
	h.waitLog("ignoring", 1)
	_ = h.Close(context.Background())
	fifo.waitAllExited()
	h.waitLog(`status="signal: killed"`, 1)
}

func TestCloseKillsWhatTheChildLeftBehind(t *testing.T) {
	t.Parallel()
	fifo := newLivenessFIFO(t)
	h := newHost(t, "HOLD="+fifo.path+" "+odd("forks-stubborn"), ExecOptions{KillGrace: 20 * time.Millisecond})
	h.pid("x")
	h.waitLog("ignoring", 1)
	_ = h.Close(context.Background())
	fifo.waitAllExited()
}

func TestCancelledCloseSkipsGracePeriods(t *testing.T) {
	t.Parallel()
	fifo := newLivenessFIFO(t)
	h := newHost(t, "HOLD="+fifo.path+" "+odd("stubborn"), ExecOptions{CloseGrace: time.Hour, KillGrace: time.Hour})
	h.pid("x")
	h.waitLog("ignoring", 1)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_ = h.Close(ctx)
	fifo.waitAllExited()
}

func TestCloseEndsStepsInFlightAndStepsThatWait(t *testing.T) {
	t.Parallel()
	h := newHost(t, odd("silent"), ExecOptions{CloseGrace: 20 * time.Millisecond})
	errs := make(chan error, 2)
	for _, id := range []string{"x", "y"} {
		go func() { _, err := h.step(id); errs <- err }()
	}
	h.waitLog("in flight", 1)
	_ = h.Close(context.Background())
	for range 2 {
		if testkit.Receive(t, "the step to end", errs) == nil {
			t.Error("the step succeeded")
		}
	}
	if n := h.log.Count("agent process started"); n != 1 {
		t.Errorf("%d processes", n)
	}
}

func TestAClosedAgentStartsNoFreshProcess(t *testing.T) {
	t.Parallel()
	h := newHost(t, odd("leaves"), ExecOptions{CloseGrace: time.Hour})
	h.pid("x")
	done := make(chan error, 1)
	go func() { _, err := h.step("y"); done <- err }()
	h.waitLog("in flight", 1)
	_ = h.Close(context.Background()) // the process exits with status 0, which normally causes a new one to start
	if err := <-done; !errors.Is(err, errClosed) {
		t.Error(err)
	}
	if n := h.log.Count("agent process started"); n != 1 {
		t.Errorf("%d processes", n)
	}
}

func TestStepInFlightMayReplyDuringClose(t *testing.T) {
	t.Parallel()
	h := newHost(t, odd("last"), ExecOptions{CloseGrace: time.Hour})
	done := make(chan error, 1)
	go func() { _, err := h.step("x"); done <- err }()
	h.waitLog("in flight", 1)
	_ = h.Close(context.Background())
	if err := <-done; err != nil {
		t.Error(err)
	}
}

func TestDetachedChildDoesNotBlock(t *testing.T) {
	t.Parallel()
	h := newHost(t, program("escape")+" & "+odd("say", `"next":"wait"`), ExecOptions{KillGrace: 20 * time.Millisecond})
	if _, err := h.step("x"); err != nil {
		t.Fatal(err)
	}
	h.waitLog("escaped", 1)
	pid, err := strconv.Atoi(regexp.MustCompile(`escaped (\d+)`).FindStringSubmatch(h.log.String())[1])
	testkit.Must(t, err)
	closed := make(chan error, 1)
	go func() { closed <- h.Close(context.Background()) }()
	testkit.Receive(t, "Close to return", closed)
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Errorf("the escaped process did not outlive Close: %v", err)
	}
}
