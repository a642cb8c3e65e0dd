package executor

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"postrider/agent"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/test/testkit"
)

// sameIDWatchdog restarts the timer "dog" in every step. It fails the step for a timer while reject returns true.
func sameIDWatchdog(reject func() bool) map[string]agent.Agent {
	return singleAgent(func(_ context.Context, s agent.Step) (agent.Effects, error) {
		if s.Input.Type == "silence" && reject() {
			return agent.Effects{}, &agent.Error{Code: agent.Terminal, Message: "no"}
		}
		return agent.Effects{Cancel: []string{"dog"}, Commands: []agent.Command{{Type: "silence", ID: "dog", In: time.Minute}}}, nil
	})
}

func TestWatchdogFiresRepeatedly(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		reject := false
		n := newNode(t, sameIDWatchdog(func() bool { return reject }), noBackoff)
		after := func(d time.Duration, wantStep int64) {
			t.Helper()
			advance(d)
			n.settle()
			if got := n.Show("r"); got.Step != wantStep || got.Pending != 1 {
				t.Fatalf("the run is at step %d with %d timers, want step %d with 1 timer", got.Step, got.Pending, wantStep)
			}
		}
		n.Send("a", "r", "", "1")
		after(0, 1)
		after(time.Minute, 2)
		after(time.Minute, 3)
		after(30*time.Second, 3)
		n.Send("a", "r", "", "1") // postpones the timer
		after(0, 4)
		after(59*time.Second, 4)
		after(time.Second, 5)

		n.Rewind("r", 2) // the timer of step 2 is pending again, and overdue
		after(0, 3)
		after(time.Minute, 4)

		reject = true // the timer becomes a dead letter
		advance(time.Minute)
		n.settle()
		reject = false
		n.Send("a", "r", "", "1")
		after(0, 5)
		after(time.Minute, 6)
	})
}

// Retention may have deleted the timer that fired, while its ID is still remembered.
func TestCancelFreesTheIDOfAPrunedTimer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, singleAgent(scripted), noBackoff)
		const restart = `{"cancel": ["dog"], "commands": [{"type": "t", "id": "dog", "in": "1m", "data": {}}]}`
		n.Send("a", "r", "", restart)
		n.settle()
		advance(time.Minute)
		n.settle()
		n.Exec("DELETE FROM inbox WHERE command_id = 'dog'")
		n.Send("a", "r", "", restart)
		n.settle()
		if got := n.Show("r").Pending; got != 1 {
			t.Errorf("%d timers are pending, want 1", got)
		}
	})
}

// A delivered command keeps its ID unless it is a timer that the run set for itself. Sending it again is reported.
func TestDuplicateCommandIsCountedAndLogged(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ command, cancel string }{
		"own timer without cancel": {`"in": "1m"`, ``},
		"command for itself":       {`"run": "r"`, `"c"`},
		"command for another run":  {`"run": "other"`, `"c"`},
		"timer for another run":    {`"run": "other", "in": "1m"`, `"c"`},
		"timer for another node":   {`"agent": "a@n2", "run": "r", "in": "1m"`, `"c"`},
		"timer on a route":         {`"agent": "b", "run": "other", "in": "1m"`, `"c"`},
	} {
		runInBubble(t, name, func(t *testing.T) {
			var log testkit.Log
			n := newLoggingNode(t, &log, singleAgent(scripted), routed("b=n2"))
			for range 3 {
				n.Send("a", "r", "", `{"cancel": [`+c.cancel+`], "commands": [{"type": "t", "id": "c", "data": {}, `+c.command+`}]}`)
				n.settle()
				advance(time.Minute)
				n.settle()
			}
			n.WantValue("SELECT count(*) FROM inbox WHERE command_id = 'c'", "1")
			if got := testutil.ToFloat64(n.m.duplicateCommands); got != 2 {
				t.Errorf("%g duplicates are counted, want 2", got)
			}
			if got := log.String(); !strings.Contains(got, "command dropped as a duplicate") || !strings.Contains(got, "id=pr:n1/d/r/c") {
				t.Errorf("log: %s", got)
			}
		})
	}
}

// The receiver reports a command that reuses an ID, but not the same record arriving twice.
func TestDuplicateCommandFromAnotherNodeIsLogged(t *testing.T) {
	t.Parallel()
	var log testkit.Log
	n := newLoggingNode(t, &log, singleAgent(scripted), noBackoff)
	for _, c := range []struct{ lsn, want int }{{2, 0}, {2, 0}, {3, 1}} {
		in := ingress.Inbound{Tenant: "d", Agent: "a", Run: "r", ID: "pr:n2/d/s/c", Type: "t", Source: "/n2/d/s/b", Data: []byte("{}"),
			FromNode: "n2", From: record.BranchKey{Tenant: "d", Run: "s", Branch: "b"}, LSN: int64(c.lsn)}
		n.Must(Receive(t.Context(), n.store, []ingress.Inbound{in}))
		if logged, counted := log.Count("command dropped as a duplicate"), testutil.ToFloat64(n.m.duplicateCommands); logged != c.want || int(counted) != c.want {
			t.Errorf("after LSN %d: logged %d and counted %g, want %d", c.lsn, logged, counted, c.want)
		}
	}
}
