package agenthost

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"postrider/agent"
	"postrider/internal/test/testkit"
)

func TestCrashesOfAnUnattendedAgentAreLoggedAtABoundedRate(t *testing.T) {
	t.Parallel()
	for unattended, want := range map[bool]int{true: maxLoggedCrashes, false: 8} {
		var log testkit.Log
		e := NewExec("a", "read -r line; echo KeyError >&2; exit 1", ExecOptions{Logger: log.Logger()})
		for range 8 {
			_, err := e.Step(t.Context(), agent.Step{Unattended: unattended})
			if _, outage := errors.AsType[*agent.OutageError](err); outage || !strings.Contains(fmt.Sprint(err), "KeyError") {
				t.Errorf("got %v, want a failed attempt with its stderr", err)
			}
		}

		_ = e.Close(t.Context())
		if log.Count("KeyError") != want || log.Count("agent process") != 2*want {
			t.Errorf("want %d crashes in the log:\n%s", want, &log)
		}
	}
}

func TestCancelledStepsAreNoCrashes(t *testing.T) {
	t.Parallel()
	var log testkit.Log
	o := ExecOptions{Logger: log.Logger(), Procs: maxLoggedCrashes}
	e := NewExec("a", "read -r line; echo in flight >&2; exec sleep 1000", o)

	ctx, cancel := context.WithCancel(t.Context())
	var steps sync.WaitGroup
	for range maxLoggedCrashes {
		steps.Go(func() { _, _ = e.Step(ctx, agent.Step{Unattended: true}) })
	}
	testkit.Eventually(t, "all steps are in flight", func() bool { return log.Count("in flight") == maxLoggedCrashes })
	cancel()
	steps.Wait()

	if _ = e.Close(t.Context()); log.Count("keeps crashing") > 0 {
		t.Errorf("the log reports crashes:\n%s", &log)
	}
}
