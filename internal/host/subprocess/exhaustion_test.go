package subprocess

import (
	"testing"
	"testing/synctest"
	"time"

	"postrider/internal/retry"
)

func TestExhaustedProgramIsReplacedOnceAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var throttle retry.Throttle
		start := func(exhausted bool) *Process {
			p := &Process{PID: -1}
			p.exhaustion.started = time.Now()
			p.NoteFailure(exhausted)
			return p
		}
		want := func(p *Process, replaced bool) {
			t.Helper()
			if reason := p.NeedsReplacing(&throttle, "app"); (reason != "") != replaced {
				t.Errorf("got the reason %q, want one: %v", reason, replaced)
			}
		}

		want(start(false), false)
		want(start(true), true)

		successor, sibling := start(true), start(true)
		<-time.After(time.Minute - time.Second)
		want(successor, false)
		<-time.After(time.Second)
		want(successor, true)
		want(sibling, true)
		want(start(true), false)
	})
}
