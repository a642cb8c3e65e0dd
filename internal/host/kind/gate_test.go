package kind

import (
	"testing"
	"time"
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
	if err := c.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	h.stopping.Add(1)
	h.shrink()
	c.Discard(t.Context())

	if !(Shared{h.Exec}).Serving() {
		t.Error("the old process was stopped")
	}
}
