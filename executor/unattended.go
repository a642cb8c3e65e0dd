package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"postrider/agent"
	"postrider/executor/internal/runstate"
	"postrider/internal/errcode"
	"postrider/internal/record"
	"postrider/internal/record/journal"
	"postrider/internal/retry"
	"postrider/internal/sqlite"
)

// A failed step of an unattended agent never pauses its run. Retries hold up the run's timers too, so it gets only those
// that may help. Package runner has the rules for its calls.

// An attempt that takes slowAttempt or longer to fail is retried only once.
const slowAttempt = 10 * time.Second

// Unattended returns the sorted names of the agents that are unattended now.
func (e *Executor) Unattended() (names []string) {
	for name := range e.agents {
		if e.isUnattended(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// Failures describes the recent causes for which steps of unattended agents have failed.
func (e *Executor) Failures() []string { return e.failures.Recent() }

// plainBug matches the errors that odd data typically causes in Python, JavaScript and Go. It is for agents that crash on
// them, or report every exception as retryable.
var plainBug = regexp.MustCompile(`\b(Key|Index|Attribute|ZeroDivision)Error\b|'NoneType'|` +
	`TypeError: Cannot read properties|panic: (runtime error|interface conversion)`)

// retryMayHelp reports whether a step that has attempts left is worth another one.
func (e *Executor) retryMayHelp(a *attempt, stepErr error) bool {
	c := a.claim
	_, awaitsCalls := errors.AsType[*unfinishedCallsError](stepErr)
	wouldRecur := !awaitsCalls && (errcode.IsRefusal(stepErr) || plainBug.MatchString(stepErr.Error()))
	switch {
	case wouldRecur:
		return false
	case errors.Is(stepErr, errCrashed), c.isOwnWork():
		return true // a run's own work has no successor that could make up for it
	case c.attempt > 1 && time.Since(a.begin) >= slowAttempt:
		return false
	}

	// Retries have just failed to cure this cause. More of them would let a device's reports queue up without bound.
	return !e.failures.Repeats(causeOf(c, stepErr))
}

var (
	stepPrefix = regexp.MustCompile(`^agent \S+, step .*?: `)
	numbers    = regexp.MustCompile(`\d+`)

	// values matches quoted text and numbers, except for the line in FILE:LINE.
	values = regexp.MustCompile(`(^|[^\w:])(?:"(?:[^"\\]|\\.)*"|'[^']*'|-?\d[\w.:+-]*)`)
)

func withoutValues(message string) string {
	return record.Shorten(values.ReplaceAllString(record.Truncate(message, 4096), "$1…"), 200)
}

// causeOfReason is causeOf for the stored reason of a dead letter.
func causeOfReason(reason string) string {
	reason, _, _ = strings.Cut(stepPrefix.ReplaceAllString(reason, ""), "\n")
	return withoutValues(reason)
}

// causeOf returns what the repetitions of an error have in common. Unless the agent has worded the error for publication,
// only the node's own first words are published.
func causeOf(c *claim, stepErr error) retry.Cause {
	cause := retry.Cause{Subject: "agent " + c.agent, Text: "an error of the agent"}
	if reported, ok := errors.AsType[*agent.Error](stepErr); ok {
		cause.Text = cmp.Or(withoutValues(reported.Message), cause.Text)
		return cause
	}

	text := record.Truncate(stepErr.Error(), 1024)
	if prefix := stepPrefix.FindString(text); prefix != "" || errors.Is(stepErr, errCrashed) {
		text = text[len(prefix):]
		cause.Text = strings.TrimSpace(text[:strings.IndexAny(text+":", `:;("`)])
	}
	cause.Private = numbers.ReplaceAllString(text, "")
	return cause
}

var errLoop = errors.New("too many steps in a row without input (--max-continue)")

// planUnattended adjusts the valid plan of an unattended agent's step.
func (e *Executor) planUnattended(a *attempt, plan *stepPlan) error {
	c := a.claim
	if plan.next == agent.Continue && c.continues+1 >= e.o.MaxContinue { // which pauses any other run
		switch j, _ := journal.Parse(plan.state); {
		case !a.traits.workflow:
			return &agent.Error{Code: agent.Terminal, Message: errLoop.Error()}
		case !j.Stopped():
			return invalidEffects(c, errLoop)
		}
		c.continues = -1 // its compensation may need such steps too, and is finite
	}

	e.planReportedFailures(a, plan)
	return nil
}

// resumeUnattended resumes the runs that a failure had paused before their agent became unattended.
func (e *Executor) resumeUnattended(ctx context.Context) (more bool, err error) {
	names := e.Unattended()
	for _, name := range names {
		if slices.Contains(e.resumed, name) {
			continue
		}

		var runs int
		err := e.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) (err error) {
			runs, err = runstate.ResumeFailing(ctx, tx, name, "its agent is unattended")
			return err
		})
		if err != nil {
			return false, fmt.Errorf("resume the runs of agent %s: %w", name, err)
		}
		if runs > 0 {
			e.log.Info("resumed the failing runs of an unattended agent", "agent", name, "runs", runs)
			e.o.Notify()
		}
	}

	e.resumed = names
	return false, nil
}
