package agenthost

import (
	"context"
	"sync"
	"testing"
	"time"

	"postrider/internal/test/testkit"
)

func TestCandidateDoesNotMakeTheLastOldProcessSurplus(t *testing.T) {
	t.Parallel()
	command, release := blocking(t)
	h := newHost(t, command, ExecOptions{Procs: 1, IdleTimeout: time.Nanosecond})
	steps := h.startSteps(1)
	h.waitLog("in flight", 1)
	release()
	steps.Wait()

	c := h.NewCandidate()
	testkit.Must(t, c.Start(t.Context()))
	h.stopping.Add(1)
	h.shrink()
	c.Discard(t.Context())

	if !(Shared{h.Exec}).Serving() {
		t.Error("the old process was stopped")
	}
}

// refusingGate admits no files, and calls asked whenever the pool asks.
type refusingGate struct {
	Gate
	asked func()
}

func (g *refusingGate) Admits(int) bool { g.asked(); return false }
func (*refusingGate) Running(int, bool) {}
func (*refusingGate) Probe() string     { return "" }

func TestCancelledStepLeavesAProcessThatCannotBeReplaced(t *testing.T) {
	t.Parallel()
	command, release := blocking(t)
	h := newHost(t, command, ExecOptions{Procs: 1, CloseGrace: testkit.Timeout})
	ctx, cancel := context.WithCancel(t.Context())
	h.gate = &refusingGate{asked: func() {
		if ctx.Err() != nil {
			release()
		}
	}}

	var steps sync.WaitGroup
	steps.Go(func() { _, _ = h.Step(ctx, step("1")) })
	h.waitLog("in flight", 1)
	cancel()
	steps.Wait()

	if !(Shared{h.Exec}).Serving() {
		t.Error("the last process of the old code was killed")
	}
}
