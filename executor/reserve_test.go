package executor

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/executor/internal/inbox"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

var defaultReserve = Options{Limits: Limits{MinFree: 64 * mib}}

// timedValve answers the input "open" with a timer. That leads to the event "closed" through a step without input and a
// command to another run.
func timedValve(_ context.Context, s agent.Step) (e agent.Effects, _ error) {
	switch {
	case s.Input == nil:
		e.Commands = []agent.Command{{Run: "driver", Type: "close"}}
	case string(s.Input.Data) == `"open"`:
		e.Commands = []agent.Command{{Type: "due", In: 10 * time.Second}}
	case s.Input.Type == "due":
		e.Next = agent.Continue
	case s.Input.Type == "close":
		e.Events = []agent.Event{{Type: "closed"}}
	}
	return e, nil
}

const (
	closedCount  = "SELECT count(*) FROM outbox WHERE type = 'closed'"
	pendingCount = "SELECT count(*) FROM inbox i WHERE " + inbox.PendingSQL
)

// mustHaveAfter lets simulated time pass, and checks the result of a query.
func (n *node) mustHaveAfter(d time.Duration, query, want string) {
	n.T.Helper()
	advance(d)
	if got := n.Value(query); got != want {
		n.T.Fatalf("%s: got %s, want %s", query, got, want)
	}
}

func TestTimerUsesTheReserveWhileQueuedInputsWait(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log testkit.Log
		o := defaultReserve
		o.Workers, o.Logger = 2, log.Logger()
		n, left := nodeOnDisk(t, timedValve, o)
		n.Send("a", "valve", "", `"open"`)
		n.settle()
		for i := range 20 { // more than one scan lists, and more than stepsPerTimer
			n.Send("a", fmt.Sprint("other-", i), "", `"open"`)
			n.Send("a", "valve", "", `"report"`)
		}

		left.Store(12 * mib)
		n.start(t)
		n.mustHaveAfter(5*time.Second, pendingCount, "41")
		n.mustHaveAfter(7*time.Second, closedCount, "1")
		n.mustHaveAfter(0, pendingCount, "20")
		if log.Count("queued inputs and looping runs wait") != 1 || log.Count("steps and the relay continue") != 0 {
			t.Errorf("the log does not say what waits:\n%s", &log)
		}

		left.Store(512 * mib)
		n.mustHaveAfter(12*time.Second, closedCount, "21")
	})
}

func TestQueueContinuesOnALowDiskWhileRetentionFreesItsSpace(t *testing.T) {
	t.Parallel()
	for eventBytes, want := range map[int]string{0: "= 0", 100_000: "BETWEEN 20 AND 39"} {
		runInBubble(t, fmt.Sprint(eventBytes), func(t *testing.T) {
			o := defaultReserve
			o.MaxDisk = testBudget
			n, left := nodeOnDisk(t, func(context.Context, agent.Step) (agent.Effects, error) {
				return agent.Effects{Events: []agent.Event{{Type: "e", Data: fmt.Appendf(nil, `"%*s"`, eventBytes, "")}}}, nil
			}, o)
			for range 40 {
				n.Send("a", "r", "", padded(""))
			}

			left.Store(2 * mib)
			n.start(t)
			n.mustHaveAfter(time.Minute, "SELECT ("+pendingCount+") "+want, "1")
		})
	}
}

func TestLoopGetsOnlyAShareOfTheReserve(t *testing.T) {
	t.Parallel()
	command := func(c agent.Command) agent.Effects { return agent.Effects{Commands: []agent.Command{c}} }
	for name, again := range map[string]func(step int64) agent.Effects{
		"continue": func(int64) agent.Effects { return agent.Effects{Next: agent.Continue} },
		"command":  func(int64) agent.Effects { return command(agent.Command{Type: "loop"}) },
		"timer":    func(int64) agent.Effects { return command(agent.Command{Type: "loop", In: time.Millisecond}) },
		"two runs": func(i int64) agent.Effects { return command(agent.Command{Type: "loop", Run: fmt.Sprint("loop", i%2)}) },
		"new runs": func(i int64) agent.Effects { return command(agent.Command{Type: "loop", Run: fmt.Sprint("loop", i)}) },
	} {
		runInBubble(t, name, func(t *testing.T) {
			const stepBytes, maxSteps = 100 << 10, 60
			var steps atomic.Int64
			var left *atomic.Int64
			n, left := nodeOnDisk(t, func(ctx context.Context, s agent.Step) (agent.Effects, error) {
				if !strings.HasPrefix(s.Run, "loop") || steps.Load() == maxSteps {
					return timedValve(ctx, s)
				}

				left.Add(-stepBytes)
				e := again(steps.Add(1))
				e.Events = []agent.Event{{Type: "noise", Data: fmt.Appendf(nil, "%q", strings.Repeat("x", stepBytes))}}
				return e, nil
			}, Options{Limits: Limits{MinFree: 8 * mib}})
			n.Send("a", "valve", "", `"open"`)
			n.Send("a", "driver", "", "1")
			n.settle()
			n.Send("a", "loop", "", "1")

			left.Store(2 * mib)
			n.start(t)
			n.mustHaveAfter(2*time.Minute, closedCount, "1")
			if steps.Load() < minShareSteps || steps.Load() > maxSteps/2 {
				t.Errorf("the loop took %d steps", steps.Load())
			}
		})
	}
}

func TestTicksUseTheReserveButStopBeforeTimers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n, left := nodeOnDisk(t, timedValve, defaultReserve)
		n.store.LimitWAL(0) // so that it adds no room
		n.Send("a", "valve", "", `"open"`)
		n.settle()
		synctest.Wait()

		for free, accepted := range map[int64]bool{12 * mib: true, mib / 2: true, mib / 4: false} {
			left.Store(free)
			if err := inbox.OwnIntake(t.Context(), n.store, ""); (err == nil) != accepted {
				t.Errorf("a tick with %d bytes free: %v", free, err)
			}
		}

		left.Store(0)
		n.start(t)
		n.mustHaveAfter(12*time.Second, closedCount, "0")
		left.Store(mib / 4)
		n.mustHaveAfter(time.Second, closedCount, "1")
	})
}

func TestFullDiskDoesNotRepeatAStep(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var invoked, refused atomic.Int64
		n := newNode(t, singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
			invoked.Add(1)
			return adder(ctx, s)
		}), Options{})
		n.Send("a", "r", "", "1")
		n.before = func(query string) error {
			if strings.Contains(query, "INSERT INTO checkpoint") && refused.Add(1) <= 10 {
				return sqlite.ErrFull
			}
			return nil
		}

		n.start(t)
		n.mustHaveAfter(time.Minute, "SELECT count(*) FROM checkpoint WHERE step = 1 AND attempt IS NULL", "1")
		if invoked.Load() != 1 {
			t.Errorf("the agent was invoked %d times", invoked.Load())
		}
	})
}
