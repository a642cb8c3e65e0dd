package runner

import (
	"context"
	"encoding/json"
	"errors"
	"regexp"
	"slices"
	"strings"
	"time"

	"postrider/agent"
	"postrider/executor/internal/calls"
	"postrider/executor/internal/runstate"
	"postrider/internal/errcode"
	"postrider/internal/retry"
	"postrider/internal/sqlite"
)

// For an unattended agent, the runner takes the operator's place: once no process works on an uncertain call, it gives up
// the call. It finds such calls in the database, so crashes, restores, rewinds and cancellations need no rules of their own.

// searchPauseFactor gives the search for uncertain calls a small share of the time, however many calls are unfinished.
const searchPauseFactor = 20

func (r *Runner) isUnattended(name string) bool { return slices.Contains(r.o.Unattended(), name) }

func (r *Runner) isUnattendedWorkflow(name string) bool {
	return r.o.IsWorkflow(name) && r.isUnattended(name)
}

// isUnattendedCall is false if the call cannot be read. Its next attempt asks again.
func (r *Runner) isUnattendedCall(ctx context.Context, row int64) bool {
	var name string
	err := r.store.Get(ctx, "SELECT r.agent FROM call c JOIN run r ON r.id = c.run WHERE c.id = ?", []any{row}, &name)
	return err == nil && r.isUnattended(name)
}

// Failures describes the recent causes for which calls of unattended agents have failed.
func (r *Runner) Failures() []string { return r.failures.Recent() }

// watchUncertain gives up uncertain calls until ctx ends. older is as for scan.
func (r *Runner) watchUncertain(ctx context.Context, older string) {
	poller := r.store.Poller(r.o.Poll)
	for delay := time.Duration(0); poller.Wait(ctx, nil, delay); {
		begin := time.Now()
		found, err := r.findUncertain(ctx, older)
		pause := searchPauseFactor * time.Since(begin)

		for _, u := range found {
			err = errors.Join(err, r.giveUp(ctx, u))
		}
		if err != nil && ctx.Err() == nil && r.throttle.Allow("giveUp") {
			r.log.Error("cannot end the uncertain calls of unattended agents; will retry", "err", err)
		}

		delay = sqlite.Forever
		if err != nil || len(found) > 0 { // no commit announces the end of a process
			delay = r.o.Poll
		}
		retry.Sleep(ctx, min(pause, 10*time.Second))
	}
}

type uncertainCall struct {
	row, attempts int64
	key, tool     string
}

// findUncertain returns the uncertain calls of unattended agents. An older copy of the database leaves them alone.
func (r *Runner) findUncertain(ctx context.Context, older string) ([]uncertainCall, error) {
	names := r.o.Unattended()
	if len(names) == 0 || older != "" {
		return nil, nil
	}

	list, _ := json.Marshal(names) // strings always marshal
	return sqlite.All(ctx, r.store, "list uncertain calls", `SELECT c.id, c.attempts, c.ulid, c.tool
		FROM call c INDEXED BY call_unfinished
		CROSS JOIN run r ON r.id = c.run
		WHERE c.finished = 0 AND c.status = 'uncertain' AND r.agent IN (SELECT value FROM json_each(?))
			AND (SELECT outdated = '' FROM meta WHERE id = 1)
		ORDER BY c.run, c.id`,
		[]any{string(list)},
		func(u *uncertainCall) []any { return []any{&u.row, &u.attempts, &u.key, &u.tool} })
}

// giveUp ends an uncertain call, unless a process may still work on it.
func (r *Runner) giveUp(ctx context.Context, u uncertainCall) error {
	if ctx.Err() != nil || !r.endAttempt(ctx, u.tool, u.key) {
		return nil
	}

	defer r.Wake()
	return r.change(ctx, u.row, func(ctx context.Context, tx *sqlite.Tx, c *calls.Call) error {
		if c.Status != calls.Uncertain || c.Attempts != u.attempts { // an operator was faster
			return nil
		}
		return c.GiveUp(ctx, tx, c.Error)
	})
}

// sharedProcessTool is a tool that performs several calls in one process of this node.
type sharedProcessTool interface {
	// EndAttempt reports whether no such process works on the call with the key. Otherwise that process takes no new
	// call, and is stopped once its other calls have finished or timed out. EndAttempt does not wait for that.
	EndAttempt(key string) (ended bool)
}

// endAttempt begins to stop the processes that may still perform a call, and reports whether all have ended.
func (r *Runner) endAttempt(ctx context.Context, name, key string) bool {
	tool, _ := r.find(name)
	if t, ok := tool.(sharedProcessTool); ok && !t.EndAttempt(key) {
		return false
	}

	t, ok := tool.(processTool)
	if !ok {
		return true
	}
	group, err := t.SurvivingGroup(key)
	if group != 0 {
		err = t.StopSurvivors(ctx, key, true)
	}
	if err != nil && r.throttle.Allow("uncertain survivors") {
		r.log.Warn("an uncertain call waits for its processes to end", "tool", name, "call", key, "err", err)
	}
	return err == nil
}

// publicReason matches the start of a call's error, as far as it can have no data of the call: the type and place of an
// exception, or the node's own words.
var publicReason = regexp.MustCompile(`^([\w.]+ at [\w.-]+:\d+|\w*(Error|Exception)\b|timeout|no answer|` +
	`(exit )?status \d+|` +
	`the node (crashed|stopped)|the tool panicked|the call (expired|was cancelled)|the database was restored|` +
	`its cause is older than the restore|its step was undone|` + calls.EarlierAttempt + `|` +
	`the tool ran, but its result exceeds the limit of \w+ ` + regexp.QuoteMeta(errcode.ToolMaxResult.Advice()) + `)`)

// causeOf returns the cause of a call that has just changed, if it has failed and its agent is unattended.
func (r *Runner) causeOf(c *calls.Call) (cause retry.Cause, failed bool) {
	switch c.Outcome {
	case agent.CallUncertain:
		cause.Text = strings.TrimSuffix(" is uncertain: "+publicReason.FindString(c.Error), ": ")
	case agent.CallError:
		cause.Text = " has failed"
	case agent.CallExpired:
		cause.Text = " has expired"
	default:
		return cause, false
	}

	cause.Subject = "agent " + c.Agent
	cause.Text = "a call of " + c.Tool + cause.Text
	return cause, r.isUnattended(c.Agent)
}

// reportFailure emits the event that a call may be due, in the transaction that has changed its status.
func (r *Runner) reportFailure(ctx context.Context, tx *sqlite.Tx, c *calls.Call) error {
	if cause, failed := r.causeOf(c); failed {
		if count, report := r.failures.Peek(cause, c.ID); report {
			return runstate.ReportFailure(ctx, tx, c.Run, cause.Text, count,
				runstate.Cause{Correlation: c.Correlation, Causation: c.ID, Trace: c.Trace})
		}
	}
	return nil
}

// logChange logs the committed change of a call's status, if it needs attention.
func (r *Runner) logChange(c *calls.Call) {
	if c.Status == calls.Uncertain && !r.isUnattended(c.Agent) {
		r.log.Warn("outcome of a call is unknown; it waits to be retried or resolved",
			"tenant", c.Tenant, "run", c.RunName, "tool", c.Tool, "call", c.ID,
			"cause", publicReason.FindString(c.Error))
	}

	if cause, failed := r.causeOf(c); failed {
		if count, report := r.failures.Add(cause, c.ID); report {
			r.log.Warn("call did not succeed; its run continues", "tenant", c.Tenant, "run", c.RunName, "agent", c.Agent,
				"tool", c.Tool, "call", c.ID, "cause", cause.Text, "count", count)
		}
	}
}
