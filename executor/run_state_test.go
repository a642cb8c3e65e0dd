package executor

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

var hourlyRetries = Options{BackoffMin: time.Hour, BackoffMax: time.Hour}

// stop applies admin.Pause, Cancel or ForceCancel to a run.
func (n *node) stop(
	action func(context.Context, *sqlite.Store, string, string, string) (admin.Stopped, error), run string,
) admin.Stopped {
	n.T.Helper()
	out, err := action(context.Background(), n.store, "d", run, "")
	testkit.Must(n.T, err)
	return out
}

func (n *node) endRetryDelays() { n.Exec("UPDATE run SET wake_us = 1 WHERE status = 'waiting'") }

// claimRetry claims the retry of the first run's failed step.
func (n *node) claimRetry() (c *claim) {
	n.endRetryDelays()
	n.Write(func(ctx context.Context, tx *sqlite.Tx) (err error) {
		c, err = n.claimAs(ctx, tx, 1, n.claimInfo())
		return err
	})
	return c
}

func TestOperatorsPauseKeepsTheError(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		code     agent.Code
		inFlight bool
	}{
		"paused":          {code: agent.Pause},
		"retry delay":     {code: agent.Retryable},
		"retry in flight": {code: agent.Retryable, inFlight: true},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, failsWithDetail(new(false)), hourlyRetries)
			n.Send("a", "r", "", `"`+string(c.code)+`"`)
			n.settle()
			want := n.Show("r")
			if c.inFlight {
				n.claimRetry()
			}
			check := func(after string, attempts int64) {
				t.Helper()
				n.settle()
				if d := n.Show("r"); d.Status != "paused" || !d.Held || d.Attempts != attempts ||
					d.LastError != want.LastError || d.ErrorDetail != "line 1\nline 2" {
					t.Errorf("after %s: %+v, with the detail %q", after, d.RunInfo, d.ErrorDetail)
				}
			}

			n.stop(admin.Pause, "r")
			check("the pause", 1)
			in, err := query.ReadInput(t.Context(), n.store, 1)
			if err != nil || in.LastError != want.LastError || in.ErrorDetail != want.ErrorDetail || in.NextUS != 0 {
				t.Errorf("the input is %+v; error %v", in, err)
			}

			n.restart(t, n.agents, n.o)
			check("a restart", 1)
			n.Drop(1)
			check("dropping the input", 0)

			n.Must(admin.Resume(t.Context(), n.store, "d", "r", ""))
			if d := n.Show("r"); d.LastError != "" || d.ErrorDetail != "" {
				t.Errorf("the resumed run has the error %q, with the detail %q", d.LastError, d.ErrorDetail)
			}
		})
	}
}

// A fold shows the reason of a run's last pause.
func TestOperatorsPauseRepeatsThePublishedCause(t *testing.T) {
	t.Parallel()
	n := newFailingNode(t, failByID{"bad": agent.Pause}, noBackoff)
	n.Send("a", "r", "bad", "{}")
	n.settle()

	n.stop(admin.Pause, "r")
	const want = `{"reason":"paused by an operator; before that: no bad"}`
	n.WantValue("SELECT data FROM outbox ORDER BY id DESC", want)
}

func TestOperatorsPauseKeepsTheReportOfDamage(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Send("a", "r", "", "{}")
	testkit.Must(t, n.stopDamagedRun(t.Context(), 1, &worker{}, nil, sqlite.ErrDamaged))

	n.stop(admin.Pause, "r")
	if runs := n.damagedRuns(t); !slices.Equal(runs, []string{"r"}) {
		t.Errorf("the health checks name %v", runs)
	}
}

// The input "bad" has failed once in each case. However it loses its turn, the next input starts with its first attempt.
func TestFailedAttemptsStayWithTheirInput(t *testing.T) {
	t.Parallel()
	for name, overtake := range map[string]func(*node){
		"expiry": func(n *node) {
			n.Send("a", "r", "later", "{}")
			n.Exec("UPDATE inbox SET expires_us = 1 WHERE input_id = 'bad'")
		},
		"requeue during the retry delay": func(n *node) { n.Requeue(1) },
		"requeue during the retry": func(n *node) {
			c := n.claimRetry()
			n.Requeue(1)
			n.takeSteps(t.Context(), c.run, &worker{pool: newPool(nil, 1, 1)}, c, nil)
		},
		"requeue after a shutdown": func(n *node) {
			n.releaseRun(t.Context(), n.claimRetry().run)
			n.Requeue(1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			var seen []string
			failing := failByID{"earlier": agent.Terminal, "bad": agent.Retryable}
			n := newNode(t, singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
				if failing[s.Input.ID] == "" {
					seen = append(seen, fmt.Sprintf("attempt %d after %q", s.Attempt, s.LastError))
				}
				return failing.Step(ctx, s)
			}), hourlyRetries)
			n.Send("a", "r", "earlier", "{}")
			n.Send("a", "r", "bad", "{}")
			n.settle()
			delete(failing, "earlier")

			overtake(n)
			n.endRetryDelays()
			n.settle()
			if !slices.Equal(seen, []string{`attempt 1 after ""`}) {
				t.Errorf("the other input got %v", seen)
			}
		})
	}
}

func TestRunStopsRetryingWhenItsInputIsGone(t *testing.T) {
	t.Parallel()
	for name, remove := range map[string]func(*testing.T, *node){
		"expired": func(_ *testing.T, n *node) { n.Exec("UPDATE inbox SET expires_us = 1") },
		"dropped": func(_ *testing.T, n *node) { n.Drop(1) },
		"dropped while unhosted": func(t *testing.T, n *node) {
			n.restart(t, nil, n.o)
			n.settle()
			n.Must(admin.DropPending(t.Context(), n.store, "d", "r", ""))
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, failsWithDetail(new(false)), hourlyRetries)
			n.Send("a", "r", "", `"retryable"`)
			n.settle()
			n.endRetryDelays()

			remove(t, n)
			n.settle()
			n.WantValue("SELECT concat(attempts, last_error, error_detail, claim_input) FROM run", "0")
		})
	}
}

// Nothing overtakes a cancellation, so a requeued input must not restart its attempts.
func TestRequeueLeavesTheRetriesOfACancellation(t *testing.T) {
	t.Parallel()
	failing := failByID{"dead": agent.Terminal}
	n := newFailingNode(t, failing, hourlyRetries)
	n.Send("a", "r", "dead", "{}")
	n.Send("a", "r", "", `{"cancellable": true}`)
	n.settle()
	n.stop(admin.Cancel, "r")
	failing[n.Value("SELECT input_id FROM inbox WHERE source = 'cancel'")] = agent.Retryable
	n.settle()

	n.Requeue(1)
	if d := n.Show("r"); d.Status != "waiting" || d.Attempts != 1 {
		t.Errorf("the run is %s after %d attempts", d.Status, d.Attempts)
	}
}

// A restore releases a step in flight as a reboot does.
func TestRestoreKeepsTheAttemptsOfAStepInFlight(t *testing.T) {
	t.Parallel()
	n := newFailingNode(t, failByID{"bad": agent.Retryable}, hourlyRetries)
	n.Send("a", "r", "bad", "{}")
	n.settle()
	n.claimRetry()

	n.salvage(t)
	n.settle()
	if d := n.Show("r"); d.Attempts != 2 {
		t.Errorf("the run has %d failed attempts, want 2", d.Attempts)
	}
}

func TestEndedRunIsNeitherHeldNorCancelling(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*testing.T, *node){
		"step":   func(_ *testing.T, n *node) { n.settle() },
		"force":  func(_ *testing.T, n *node) { n.stop(admin.ForceCancel, "r") },
		"rewind": func(_ *testing.T, n *node) { n.Rewind("r", 1) },
		"salvage": func(t *testing.T, n *node) {
			n.Exec("UPDATE run SET oldest = 1")
			n.Exec("DELETE FROM checkpoint")
			n.salvage(t)
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, singleAgent(func(context.Context, agent.Step) (agent.Effects, error) {
				return agent.Effects{State: []byte("1"), Cancellable: true, Next: agent.Fail}, nil
			}), noBackoff)
			n.Send("a", "r", "", "{}")
			n.settle()
			n.Must(admin.Reopen(t.Context(), n.store, "d", "r", ""))
			n.stop(admin.Pause, "r")
			n.stop(admin.Cancel, "r")

			end(t, n)
			runs, err := query.Runs(t.Context(), n.store, "d", "", "", 1)
			testkit.Must(t, err)
			if r := runs[0]; r.Status != "failed" || r.Held || r.Cancelling || r.Pending != 0 {
				t.Errorf("the run is %+v", r)
			}
			n.checkRunCounts(t)
		})
	}
}

// A consumer finds a pause and its end by the correlation ID of the input at which the run stopped.
func TestPauseAndResumeShareTheInputsCorrelation(t *testing.T) {
	t.Parallel()
	for name, pauseAndResume := range map[string]func(*testing.T, *node){
		"failure and drop": func(_ *testing.T, n *node) {
			n.settle()
			n.Drop(1)
		},
		"crash and resume": func(t *testing.T, n *node) {
			n.claimRetry()
			n.restart(t, n.agents, n.o)
			n.Must(admin.Resume(t.Context(), n.store, "d", "r", ""))
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := newFailingNode(t, failByID{"bad": agent.Retryable}, Options{MaxAttempts: 1})
			n.Send("a", "r", "bad", "{}")

			pauseAndResume(t, n)
			for _, event := range []string{record.TypeRunPaused, record.TypeRunResumed} {
				if got := n.Value("SELECT correlation FROM outbox WHERE type = ?", event); got != "bad" {
					t.Errorf("%s has the correlation ID %q", event, got)
				}
			}
		})
	}
}
