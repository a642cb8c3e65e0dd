package chat

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"postrider/executor"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/ops"
	"postrider/internal/record"
)

// MaxExcerpt is the number of bytes of arguments and results that chat prints, except in a request for approval.
const MaxExcerpt = 300

// announce prints a call that chat has not seen before, and starts to watch it.
func (c *chat) announce(call *query.CallInfo) {
	if c.seenCalls[call.ID] {
		return
	}
	c.seenCalls[call.ID] = true
	c.report("call %s %s", call.Tool, record.Shorten(string(call.Args), MaxExcerpt))
	if len(call.Args) <= MaxExcerpt {
		c.shownCall = call.ID
	}
	i, _ := slices.BinarySearchFunc(c.open, call.Row, func(open query.CallInfo, row int64) int {
		return cmp.Compare(open.Row, row)
	})
	c.open = slices.Insert(c.open, i, query.CallInfo{Row: call.Row, ID: call.ID}) // reportChanges reads the rest
}

// catchUp prints the run's new history, the unfinished calls of steps from before chat joined, and the changes of all
// calls.
func (c *chat) catchUp(ctx context.Context, t *turn) error {
	// The list is read first, so that a new step's calls are printed with that step.
	calls, err := ops.UnfinishedCalls(ctx, c.store, c.Tenant, c.Run)
	if err == nil {
		err = c.reportHistory(ctx, t)
	}
	if err != nil {
		return err
	}
	for i := range calls {
		c.announce(&calls[i])
	}
	return c.reportChanges(ctx)
}

// reportChanges prints the status changes of the watched calls. They run in order, so it stops at the first unfinished
// one.
func (c *chat) reportChanges(ctx context.Context) error {
	for ; len(c.open) > 0; c.open = c.open[1:] {
		before := c.open[0]
		call, err := query.ReadCall(ctx, c.store, before.ID)
		if errors.Is(err, executor.ErrNotFound) {
			c.report("the outcome of call %s cannot be shown, because retention has removed it", before.ID)
			continue
		}
		if err != nil {
			return err
		}

		if call.Status == query.CallStarted { // keep the last error, so that each retry does not report it again
			call.Error = before.Error
		}
		text := describeCall(&call)
		if text != "" &&
			(call.Error != before.Error || call.Status != before.Status && call.Status != query.CallPending) {
			c.report("%s: %s", call.Tool, text)
		}

		if !call.Finished() {
			c.open[0] = call
			break
		}
	}
	return nil
}

// describeCall returns a call's outcome, or why it is delayed. It returns "" for a call that proceeds normally.
func describeCall(call *query.CallInfo) string {
	summary, _ := ops.CallError(call)
	reason := record.Shorten(summary, 1000)
	switch {
	case call.Outcome == "ok":
		return "ok " + record.Shorten(string(call.Result), MaxExcerpt)
	case call.Outcome != "":
		return call.Outcome + ": " + reason
	case call.Status == query.CallCancelled:
		return "cancelled by a rewind"
	case call.Status == query.CallUncertain:
		return "uncertain: " + reason
	case call.Status == query.CallPending && reason != "":
		return "will be retried: " + reason
	}
	return ""
}

// askApproval asks about a call and applies the answer. It also returns if the call is decided elsewhere.
func (c *chat) askApproval(ctx context.Context, call query.CallInfo) error {
	if c.shownCall != call.ID {
		c.report("approval needed: %s %s", call.Tool, call.Args)
	}
	if discarded, err := c.console.discardTypedAhead(); err != nil {
		return err
	} else if discarded {
		c.report("the text that you typed before this question was discarded")
	}

	c.console.print(fmt.Sprintf("Approve call %s? [y/N, or n REASON] ", call.ID))
	line, err := c.awaitDecision(ctx, call.ID)
	if errors.Is(err, io.EOF) {
		return cmdkit.WithHint(fmt.Errorf("stdin has ended, and call %s still awaits approval", call.ID), "%s",
			cmdkit.CallHint(call.ID, call.Status))
	}
	if err == nil {
		err = c.decide(ctx, call.ID, line)
	}

	switch {
	case errors.Is(err, executor.ErrConflict):
		c.report("the call was decided or cancelled elsewhere in the meantime")
	case errors.Is(err, executor.ErrInvalid):
		c.report("nothing was decided: %s", err)
	default:
		return err
	}
	return nil
}

// awaitDecision returns the next line, or ErrConflict if the call stops waiting for it.
func (c *chat) awaitDecision(ctx context.Context, id string) (string, error) {
	for {
		if line, ok, err := c.console.nextLine(""); ok || err != nil {
			return line, err
		}
		if err := c.console.wait(ctx); err != nil {
			return "", err
		}
		if c.console.unread() > 0 { // the line is meant for this question, even if that is now obsolete
			continue
		}

		call, err := query.ReadCall(ctx, c.store, id)
		if err != nil {
			return "", err
		}
		if call.Status != query.CallAwaitingApproval {
			return "", executor.ErrConflict
		}
	}
}

// decide applies an answer. Only a bare yes approves, because "yes, but only half" is not an approval of these
// arguments. It does not use ops.DecideCall, which would refuse a bare no for lack of a reason.
func (c *chat) decide(ctx context.Context, id, answer string) (err error) {
	ctx, cancel := context.WithTimeout(ctx, cmdkit.DatabaseTimeout)
	defer cancel()

	word, reason, _ := strings.Cut(strings.TrimSpace(answer), " ")
	switch word = strings.ToLower(word); {
	case (word == "y" || word == "yes") && reason == "":
		_, err = admin.ApproveCall(ctx, c.store, id, "in chat")
	case word == "" || strings.TrimRight(word, ",:.") == "n" || strings.TrimRight(word, ",:.") == "no":
		_, err = admin.RejectCall(ctx, c.store, id, strings.TrimSpace(reason))
	case c.console.terminal:
		c.report("that is not y, n or n REASON; nothing was decided")
	default: // the script has not expected this question, so a later "y" is not meant for it either
		err = cmdkit.WithHint(fmt.Errorf("the line is not y, n or n REASON, so call %s still awaits approval", id),
			"%s", cmdkit.CallHint(id, query.CallAwaitingApproval))
	}
	return err
}
