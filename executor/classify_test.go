package executor

import (
	"strings"
	"testing"
	"time"

	"postrider/agent"
)

func TestClassify(t *testing.T) {
	t.Parallel()
	var (
		pause    = decision{status: thenPause}
		dead     = decision{status: thenGiveUp}
		reported = decision{status: thenGiveUp, report: true}
		retry    = decision{status: thenRetry, delay: time.Hour}
		soon     = decision{status: thenRetry, delay: time.Minute}
		endless  = decision{status: thenRetry, delay: time.Minute, report: true}
		busy     = decision{status: thenRetry, delay: time.Second, keepsAttempt: true}
		wait     = decision{status: thenRetry, delay: 6 * time.Second, keepsAttempt: true, report: true}
		waitLong = decision{status: thenRetry, delay: time.Minute, keepsAttempt: true, report: true}
	)

	for _, c := range []struct {
		code                                     agent.Code
		when                                     string
		attended, unattended, unattendedWorkflow decision
	}{
		{agent.Busy, "last attempt", busy, busy, busy},
		{agent.Retryable, "", retry, retry, soon},
		{agent.Retryable, "futile", retry, reported, soon},
		{agent.Retryable, "futile, cancelled", retry, retry, soon},
		{agent.Retryable, "last attempt", pause, reported, endless},
		{agent.Retryable, "last attempt, dead letters", dead, reported, endless},
		{agent.Retryable, "last attempt, dead letters, no input", pause, reported, endless},
		{agent.Retryable, "last attempt, dead letters, cancelled", pause, pause, endless},
		{"unknown", "", retry, retry, soon},
		{agent.Terminal, "", dead, reported, reported},
		{agent.Terminal, "no input", pause, reported, soon},
		{agent.Terminal, "cancelled", pause, pause, soon},
		{agent.Pause, "dead letters", pause, reported, wait},
		{agent.Broken, "", pause, wait, wait},
		{agent.Broken, "no input", pause, waitLong, waitLong},
		{agent.Broken, "cancelled", pause, pause, wait},
	} {
		is := func(condition string) bool { return strings.Contains(c.when, condition) }
		o := Options{MaxAttempts: 2, BackoffMin: time.Second, DeadLetter: is("dead letters")}
		f := failedAttempt{
			code: c.code, number: 1, hasInput: !is("no input"), cancelled: is("cancelled"),
			backoff: time.Hour, inputWaited: time.Minute, retryMayHelp: func() bool { return !is("futile") },
		}
		if is("last attempt") {
			f.number = 2
		}

		for declared, want := range map[traits]decision{
			{}:                                 c.attended,
			{workflow: true}:                   c.attended,
			{unattended: true}:                 c.unattended,
			{unattended: true, workflow: true}: c.unattendedWorkflow,
		} {
			f.traits = declared
			if got := classify(f, &o); got != want {
				t.Errorf("%s (%s) with %+v: got %+v, want %+v", c.code, c.when, declared, got, want)
			}
		}
	}
}
