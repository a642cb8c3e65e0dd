package executor

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/internal/test/testkit"
)

// failing returns an agent that calls how to fail the first attempts of each step, up to times.
func failing(times int64, how func(s agent.Step) error) agent.Func {
	return func(ctx context.Context, s agent.Step) (agent.Effects, error) {
		if s.Attempt <= times {
			if err := how(s); err != nil {
				return agent.Effects{}, err
			}
		}
		return scripted(ctx, s)
	}
}

func TestFailedAttemptIsRetried(t *testing.T) {
	t.Parallel()
	var ids []string
	for name, how := range map[string]func(s agent.Step) error{
		"error":     func(agent.Step) error { return errors.New("broken") },
		"panic":     func(agent.Step) error { panic("broken") },
		"nil map":   func(agent.Step) error { map[string]int(nil)["broken"] = 1; return nil }, //nolint:staticcheck // the panic is intended
		"retryable": func(agent.Step) error { return &agent.Error{Code: agent.Retryable, Message: "broken"} },
	} {
		t.Run(name, func(t *testing.T) {
			ids = nil
			n := newNode(t, singleAgent(failing(3, func(s agent.Step) error {
				ids = append(ids, s.ID())
				if s.Attempt > 1 && s.LastError == "" {
					t.Error("LastError is empty on a retry")
				}
				return how(s)
			})), noBackoff)
			n.Send("a", "r", "x", "{}")
			n.settle()
			n.MustBe("r", "idle", "1")
			if len(ids) != 3 || ids[0] != ids[2] {
				t.Errorf("got step IDs %v, want the same ID for 3 attempts", ids)
			}
			if d := n.Show("r"); d.Attempts != 0 || d.LastError != "" {
				t.Errorf("after success: %d attempts, last error %q", d.Attempts, d.LastError)
			}
		})
	}
}

func TestExhaustedAttemptsPauseTheRunAndEmitAnEvent(t *testing.T) {
	t.Parallel()
	o := noBackoff
	o.MaxAttempts = 3
	var notifications atomic.Int64
	o.Notify = func() { notifications.Add(1) }
	n := newNode(t, map[string]agent.Agent{"a": failing(100, func(s agent.Step) error {
		return fmt.Errorf("attempt %d: \xff \"quoted\"\n", s.Attempt)
	}), "b": agent.Func(scripted)}, o)
	n.Send("a", "r", "x", "{}")
	n.Send("a", "r", "y", "{}")
	n.Send("b", "healthy", "", "{}")
	n.settle()
	n.MustBe("r", "paused", "null")
	n.MustBe("healthy", "idle", "1")
	d := n.Show("r")
	if d.Pending != 2 || d.Attempts != 3 || !strings.HasPrefix(d.LastError, "attempt 3: ") {
		t.Errorf("run %+v", d.RunInfo)
	}
	if got := strings.Join(n.Exported("r"), ", "); got != "1 postrider.run.started, 2 postrider.run.paused" {
		t.Errorf("records %s", got)
	}
	n.WantValue("SELECT CAST(data AS TEXT) FROM outbox WHERE type = 'postrider.run.paused'",
		`{"reason":"3 failed attempts"}`)
	n.WantValue("SELECT attempts FROM inbox WHERE input_id = 'x'", "3")
	if notifications.Load() == 0 {
		t.Error("Notify was not called for the new record")
	}
	n.Send("a", "r", "z", "{}") // a new input does not overtake the paused one
	n.settle()
	n.MustBe("r", "paused", "null")
}

func TestFailedInputBecomesADeadLetter(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		deadLetter bool
		attempts   int64
		err        error
	}{
		"exhausted": {true, 3, errors.New("broken")},
		"terminal":  {false, 1, &agent.Error{Code: agent.Terminal, Message: "broken"}},
	} {
		t.Run(name, func(t *testing.T) {
			o := noBackoff
			o.MaxAttempts, o.DeadLetter = 3, c.deadLetter
			asked := int64(0)
			n := newNode(t, singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
				if s.Input.ID == "x" {
					asked++
					return agent.Effects{}, c.err
				}
				if s.Attempt != 1 || s.Number != 1 || s.LastError != "" {
					t.Errorf("the next input got step %d, attempt %d, last error %q; want 1, 1 and no error", s.Number, s.Attempt, s.LastError)
				}
				return scripted(ctx, s)
			}), o)
			n.Send("a", "r", "x", "{}")
			n.Send("a", "r", "y", "{}")
			n.settle()
			n.MustBe("r", "idle", "1")
			if asked != c.attempts {
				t.Errorf("%d attempts, want %d", asked, c.attempts)
			}
			if got := n.Value("SELECT reason FROM inbox WHERE outcome = 'dead' AND input_id = 'x' AND ended_us > 0"); !strings.Contains(got, "broken") {
				t.Errorf("dead letter with reason %q", got)
			}
		})
	}
	// A step without input has no input to dead-letter.
	o := noBackoff
	o.DeadLetter, o.MaxAttempts = true, 2
	n := newNode(t, singleAgent(func(_ context.Context, s agent.Step) (agent.Effects, error) {
		if s.Input != nil {
			return agent.Effects{Next: agent.Continue}, nil
		}
		return agent.Effects{}, errors.New("broken")
	}), o)
	n.Send("a", "r", "x", "{}")
	n.settle()
	n.MustBe("r", "paused", "null")
}

func TestBusyAgentIsRetriedWithoutUsingAttempts(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(failing(1, func(s agent.Step) error { return &agent.Error{Code: agent.Busy, RetryAfter: time.Hour} })), noBackoff)
	n.Send("a", "r", "x", "{}")
	const hour = int64(time.Hour / time.Microsecond)
	for range 20 {
		before := n.store.SteadyUS()
		n.settle()
		after := n.store.SteadyUS()
		var wake int64
		testkit.Must(t, n.store.Get(t.Context(), "SELECT COALESCE(wake_us, 0) FROM run", nil, &wake))
		if d := n.Show("r"); d.Status != "waiting" || d.Attempts != 0 || wake < before+hour || wake > after+hour {
			t.Fatalf("got run %+v with a retry after %s, want it waiting for 1h with no failed attempts", d.RunInfo, time.Duration(wake-before)*time.Microsecond)
		}
		n.Exec("UPDATE run SET wake_us = 1")
	}
}

// The retry delay of a busy agent has a lower and an upper bound, and a busy reply never counts as an attempt.
func TestBusyDelayIsBoundedAndUsesNoAttempts(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), Options{BackoffMin: 20 * time.Millisecond})
	for after, want := range map[time.Duration]time.Duration{
		math.MinInt64: 20 * time.Millisecond, -1: 20 * time.Millisecond, 0: 20 * time.Millisecond, 1: busyMin, time.Minute: time.Minute, math.MaxInt64: 24 * time.Hour,
	} {
		for _, number := range []int64{1, 5, 1e6} {
			begin := n.store.SteadyUS()
			a := &attempt{claim: &claim{attempt: number}}
			v := n.failureOf(a, fmt.Errorf("wrapped: %w", &agent.Error{Code: agent.Busy, RetryAfter: after}))
			end := n.store.SteadyUS()
			if v.status != "waiting" || v.attempts != number-1 || v.wakeUS < begin+want.Microseconds() || v.wakeUS > end+want.Microseconds() {
				t.Errorf("retry after %s at attempt %d: got %+v, want a delay of %s from %d", after, number, v, want, begin)
			}
		}
	}
}

func TestSlowStepIsCancelledAtItsDeadline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := noBackoff
		o.StepDeadline, o.MaxAttempts = 50*time.Millisecond, 2
		n := newNode(t, singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
			if d, ok := ctx.Deadline(); !ok || !d.Equal(s.Deadline) || s.Deadline.Sub(s.Now) != o.StepDeadline || s.Now.Location() != time.UTC {
				t.Errorf("step has Now %s and Deadline %s, context has deadline %s", s.Now, s.Deadline, d)
			}
			<-ctx.Done()
			return agent.Effects{State: []byte("1")}, nil // a reply after the deadline
		}), o)
		n.Send("a", "r", "x", "{}")
		n.settle()
		n.MustBe("r", "paused", "null")
		if d := n.Show("r"); !strings.Contains(d.LastError, "deadline") {
			t.Errorf("last error %q", d.LastError)
		}
	})
}

func TestBackoffGrowsWithinItsBounds(t *testing.T) {
	t.Parallel()
	for _, least := range []time.Duration{1, time.Second, 1<<39 + 1, 5 * time.Minute} {
		for attempt, want := range map[int64]time.Duration{1: least, 2: 2 * least, 3: 4 * least, 26: 1 << 62, 33: 1 << 62, 34: 1 << 62, 63: 1 << 62, 64: 1 << 62, 65: 1 << 62, 1e6: 1 << 62} {
			if attempt > 3 && least == 1 && attempt < 60 {
				want = 1 << (attempt - 1)
			}
			want = min(want, 20*time.Minute)
			most := time.Duration(0)
			for range 200 {
				d := retryDelay(least, 20*time.Minute, attempt)
				if d <= 0 || d > want {
					t.Fatalf("attempt %d, minimum %s: got delay %s, want at most %s", attempt, least, d, want)
				}
				most = max(most, d)
			}
			if most < want/2 {
				t.Errorf("attempt %d, minimum %s: the longest of 200 delays is %s, want at least half of %s", attempt, least, most, want)
			}
		}
	}
}

// For any attempt and any bounds, the retry delay does not overflow, exceed its maximum or approach zero.
func TestBackoffAtAnyAttempt(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ least, most time.Duration }{
		{time.Second, 5 * time.Minute}, {1, 1}, {1, math.MaxInt64}, {math.MaxInt64, math.MaxInt64}, {time.Hour, time.Second}, {3, 1 << 62}, {-5, -7}, {0, 0},
	} {
		for _, attempt := range []int64{math.MinInt64, 0, 1, 2, 33, 62, 63, 64, 65, 1e6, math.MaxInt64} {
			limit := max(c.most, 1)
			if least := max(c.least, 1); attempt < 62 && least < limit>>(max(attempt, 1)-1) {
				limit = least << (max(attempt, 1) - 1)
			}
			for range 100 {
				if d := retryDelay(c.least, c.most, attempt); d <= 0 || d > limit || d < min(c.least, limit)/10 {
					t.Fatalf("attempt %d, bounds %s to %s: got delay %s, want a non-negligible delay of at most %s", attempt, c.least, c.most, d, limit)
				}
			}
		}
	}
}

// A step's attempts and last error carry over to the process that makes the next attempt.
func TestAttemptsSurviveRestarts(t *testing.T) {
	t.Parallel()
	var got []string
	agents := singleAgent(func(_ context.Context, s agent.Step) (agent.Effects, error) {
		got = append(got, fmt.Sprintf("%d %s", s.Attempt, s.LastError))
		return agent.Effects{}, fmt.Errorf("broken %d", s.Attempt)
	})
	o := Options{MaxAttempts: 3, BackoffMin: time.Hour, BackoffMax: time.Hour}
	n := newNode(t, agents, o)
	n.Send("a", "r", "1", "{}")
	for range 5 {
		n.Exec("UPDATE run SET wake_us = 0 WHERE status = 'waiting'")
		n.settle()
		n.restart(t, agents, o)
	}
	if want := []string{"1 ", "2 broken 1", "3 broken 2"}; !slices.Equal(got, want) {
		t.Errorf("attempts: %q", got)
	}
	if got := n.stepStatus("r"); got != "paused, 3" {
		t.Errorf("got status and attempts %s, want paused, 3", got)
	}
}

// Run continues however its agents fail.
func TestExecutorSurvivesFailingAgents(t *testing.T) {
	t.Parallel()
	n := newNode(t, map[string]agent.Agent{
		"a": agent.Func(scripted),
		"panics": agent.Func(func(_ context.Context, s agent.Step) (agent.Effects, error) {
			panic(s)
		}),
		"errs":    agent.Func(func(context.Context, agent.Step) (agent.Effects, error) { return agent.Effects{}, context.Canceled }),
		"invalid": agent.Func(func(context.Context, agent.Step) (agent.Effects, error) { return agent.Effects{Next: "?"}, nil }),
		"nil":     agent.Func(nil),
	}, noBackoff)
	n.start(t)
	for name := range n.agents {
		for i := range 5 {
			n.Send(name, fmt.Sprint(name, i), "", "{}")
		}
	}
	n.Wake()
	testkit.Eventually(t, "the healthy runs are idle and the failing runs are paused", func() bool {
		return n.Value("SELECT count(*) FROM run WHERE status = 'paused'") == "20" && n.Value("SELECT count(*) FROM run WHERE status = 'idle'") == "5"
	})
	n.Send("a", "later", "", "{}")
	n.Wake()
	testkit.Eventually(t, "a later run takes its step", func() bool { return n.Show("later").Step == 1 })
}

// If these failures did not count as attempts, the step would be retried immediately and forever.
func TestBrokenGoAgentUsesUpItsAttempts(t *testing.T) {
	t.Parallel()
	for want, fail := range map[string]func() error{
		"nil *agent.Error":        func() error { return (*agent.Error)(nil) },
		"returned a nil":          func() error { return fmt.Errorf("wrapped: %w", (*agent.Error)(nil)) },
		"nil pointer dereference": func() error { return (*os.PathError)(nil) },
		"runtime.Goexit":          func() error { runtime.Goexit(); return nil },
	} {
		synctest.Test(t, func(t *testing.T) {
			var calls atomic.Int64
			n := newNode(t, singleAgent(func(context.Context, agent.Step) (agent.Effects, error) {
				if calls.Add(1) > 10 {
					return agent.Effects{}, nil // ends a retry loop, which would stop the bubble's clock
				}
				return agent.Effects{}, fail()
			}), Options{MaxAttempts: 2})
			n.Send("a", "r", "x", "{}")
			n.start(t)
			<-time.After(2 * time.Second)
			if run := n.Show("r"); run.Status != "paused" || calls.Load() != 2 || !strings.Contains(run.LastError, want) {
				t.Errorf("%s: run is %s after %d calls, with error %q", want, run.Status, calls.Load(), run.LastError)
			}
		})
	}
}
