package executor

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"postrider/agent"
	"postrider/internal/test/testkit"
)

// service is an agent that reports an outage while it is down.
type service struct {
	down       atomic.Bool
	calls      atomic.Int64
	retryAfter time.Duration
	stepTime   time.Duration // while it is up
}

func (s *service) Step(ctx context.Context, step agent.Step) (agent.Effects, error) {
	s.calls.Add(1)
	if s.down.Load() || step.Run == "never" {
		return agent.Effects{}, &agent.OutageError{Err: errors.New("refused"), RetryAfter: s.retryAfter}
	}
	select {
	case <-time.After(s.stepTime):
	case <-ctx.Done():
	}
	return agent.Effects{}, nil
}

func (n *node) countRuns(status string) string {
	n.T.Helper()
	return n.Value("SELECT count(*) FROM run WHERE agent = 'a' AND status = ?", status)
}

func TestOutageHoldsRunsWithoutUsingAttempts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log testkit.Log
		var s service
		s.down.Store(true)
		n := newNode(t, map[string]agent.Agent{"a": &s, "other": agent.Func(scripted)}, Options{Workers: 8, MaxAttempts: 1, DeadLetter: true, Logger: log.Logger()})
		checkMetric := func(want string) {
			t.Helper()
			text := "# HELP postrider_agent_outage 1 while the agent's service is unavailable and its runs wait.\n# TYPE postrider_agent_outage gauge\n" +
				`postrider_agent_outage{agent="a"} ` + want + "\n" + `postrider_agent_outage{agent="other"} 0` + "\n"
			if err := testutil.CollectAndCompare(n.Executor, strings.NewReader(text), "postrider_agent_outage"); err != nil {
				t.Error(err)
			}
		}
		n.SendMany(200, 200)
		n.start(t)
		advance(10 * time.Second)
		before := s.calls.Load()
		n.Send("other", "o", "", "{}")
		advance(100 * time.Second)
		if probes := s.calls.Load() - before; probes < 19 || probes > 21 {
			t.Errorf("%d probes in 100 s, want one every 5 s", probes)
		}
		if run := n.Show("r0"); run.Status != "waiting" || run.Attempts != 0 || run.LastError != "service unavailable: refused" {
			t.Errorf("run: %+v", run.RunInfo)
		}
		if got := n.Outages(); got != "agent a: service unavailable: refused" || n.Show("o").Step != 1 {
			t.Errorf("outages: %q; the other agent's run is at step %d", got, n.Show("o").Step)
		}
		checkMetric("1")

		s.down.Store(false)
		advance(outageBackoff.Max + n.o.Poll)
		if consumed := n.Value("SELECT count(consumed_step) FROM inbox WHERE agent = 'a'"); consumed != "200" || n.Outages() != "" {
			t.Errorf("%s inputs were consumed, want 200; outages: %q", consumed, n.Outages())
		}
		checkMetric("0")
		if log.Count("level=WARN") != 2 || log.Count("agent is unavailable") != 2 || log.Count("agent is available again") != 1 {
			t.Errorf("want one warning a minute, and the end of the outage:\n%s", &log)
		}
	})
}

func TestOutageHonorsRetryAfterUpToALimit(t *testing.T) {
	t.Parallel()
	for retryAfter, want := range map[time.Duration]time.Duration{20 * time.Second: 20 * time.Second, time.Hour: maxOutageDelay} {
		synctest.Test(t, func(t *testing.T) {
			s := &service{retryAfter: retryAfter}
			s.down.Store(true)
			n := newNode(t, map[string]agent.Agent{"a": s}, Options{Poll: time.Second})
			n.Send("a", "r1", "", "{}")
			n.start(t)
			s.down.Store(false)
			n.Send("a", "r2", "", "{}")
			if advance(want - time.Second); s.calls.Load() != 1 {
				t.Errorf("%d calls before the delay of %v has passed, want 1", s.calls.Load(), want)
			}
			if advance(2 * time.Second); n.countRuns("idle") != "2" {
				t.Errorf("%s runs are idle after %v, want 2", n.countRuns("idle"), want)
			}
		})
	}
}

func TestOneInputCannotKeepAnOutageGoing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, map[string]agent.Agent{"a": &service{}}, Options{})
		n.Send("a", "never", "", "{}")
		n.start(t)
		advance(20 * time.Second)
		n.SendMany(20, 20)
		if advance(2 * outageBackoff.Max); n.countRuns("idle") != "20" {
			t.Errorf("%s runs are idle, want 20", n.countRuns("idle"))
		}
	})
}

func TestSlowProbeDoesNotHoldTheOtherRuns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &service{stepTime: time.Minute}
		s.down.Store(true)
		n := newNode(t, map[string]agent.Agent{"a": s}, Options{})
		n.SendMany(10, 10)
		n.start(t)
		s.down.Store(false)
		if advance(probeTimeout / 2); n.countRuns("running") != "1" {
			t.Errorf("%s runs are in flight, want only the probe", n.countRuns("running"))
		}
		if advance(probeTimeout); n.countRuns("running") != "10" {
			t.Errorf("%s runs are in flight, want 10", n.countRuns("running"))
		}
	})
}

// A run with a backlog keeps its worker from step to step, but must not do so during an outage.
func TestStepThatWasInFlightDoesNotEndAnOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &service{stepTime: time.Second, retryAfter: time.Minute}
		n := newNode(t, map[string]agent.Agent{"a": s}, Options{})
		n.SendMany(5, 1)
		n.start(t)
		n.Send("a", "never", "", "{}")
		if advance(10 * time.Second); s.calls.Load() != 2 || n.Outages() == "" {
			t.Errorf("%d calls, want 2; outages: %q", s.calls.Load(), n.Outages())
		}
	})
}

func TestOutageWithoutRunsIsForgotten(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var o outage
		o.fail(&worker{}, &agent.OutageError{}, false)
		advance(time.Second)
		probe := &worker{}
		if !o.admit(probe) || o.admit(&worker{}) {
			t.Fatal("want exactly one probe")
		}
		o.leave(probe) // its run had no input left
		if advance(probeTimeout + time.Second); o.current() == "" {
			t.Error("a probe that never invoked the agent ended the outage")
		}
		if advance(outageExpiry); o.current() != "" {
			t.Error("the outage is still reported")
		}
	})
}

// All agents wait for the isolated retries, so an outage must not delay them.
func TestOutageDoesNotHoldIsolatedRetries(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &service{retryAfter: time.Minute}
		s.down.Store(true)
		n := newNode(t, map[string]agent.Agent{"a": s, "other": agent.Func(scripted)}, Options{})
		n.SendMany(3, 3)
		n.Exec("UPDATE run SET status = 'running', wake_us = NULL, claim_alone = 0, claim_boot = ? WHERE agent = 'a'", n.boot)
		n.Send("other", "o", "", "{}")
		n.start(t)
		if advance(time.Second); s.calls.Load() != 3 || n.Show("o").Step != 1 {
			t.Errorf("%d isolated retries, want 3; the other agent's run is at step %d", s.calls.Load(), n.Show("o").Step)
		}
	})
}
