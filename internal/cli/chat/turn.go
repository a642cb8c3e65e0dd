package chat

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"postrider/executor"
	"postrider/executor/query"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/host/llm"
	"postrider/internal/ops"
	"postrider/internal/record"
)

const (
	historyPage       = 1000 // rows that one query reads
	nodeCheckInterval = 2 * time.Second
	silenceNotice     = 15 * time.Second // a wait without any output is explained after this time
)

// turn is the wait for the answer to one message. Without an input, it is the wait for the calls of a run that chat has
// joined.
type turn struct {
	input    executor.Submitted
	ended    bool // an answer or error event has arrived
	rewound  bool
	hadCalls bool

	// lastError and obstacle are the texts that were reported last.
	lastError, obstacle string

	nodeChecked      time.Time
	silenceExplained bool
}

func (t *turn) joining() bool { return t.input.ID == "" }

// await reports what the run does until the turn is over.
func (c *chat) await(ctx context.Context, t *turn) (err error) {
	if c.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.Timeout)
		defer cancel()
	}

	t.nodeChecked, c.nodeIsDown = time.Now(), false // the caller has just checked
	for over := false; !over && err == nil; {
		if over, err = c.poll(ctx, t); !over && err == nil {
			err = c.proceed(ctx, t)
		}
	}

	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return cmdkit.WithHint(&cmdkit.TimeoutError{Text: fmt.Sprintf("run %s did not answer within %s", c.Run,
			c.Timeout)},
			"the run continues; run postrider runs show %s to see its status", c.Run)
	}
	return err
}

// proceed asks for the approval that the run waits for, or else waits for the next poll.
func (c *chat) proceed(ctx context.Context, t *turn) error {
	if len(c.open) > 0 && c.open[0].Status == query.CallAwaitingApproval {
		return c.askApproval(ctx, c.open[0])
	}
	if !t.silenceExplained && c.console.silence() > silenceNotice {
		t.silenceExplained = true
		c.report("still waiting; the agent or a tool is slow, busy or unreachable")
	}
	return c.console.wait(ctx)
}

// poll reports what has happened since the last poll, and whether the turn is over.
func (c *chat) poll(ctx context.Context, t *turn) (over bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, cmdkit.DatabaseTimeout)
	defer cancel()

	// The order of the reads matters. If the input was consumed and the run was quiet afterwards, then the history that
	// is read last has all effects of the input.
	in := query.InputInfo{State: query.InputConsumed}
	if !t.joining() {
		in, err = query.ReadInput(ctx, c.store, t.input.Row)
		if errors.Is(err, executor.ErrNotFound) { // retention can prune the first step of a long turn
			in.State = query.InputConsumed
		} else if err != nil {
			return false, cmdkit.StoredButUnreadable(t.input, err)
		}
	}
	run, err := query.ReadActivity(ctx, c.store, c.Tenant, c.Run)
	// The node has yet to assign the input to its run.
	if errors.Is(err, executor.ErrNotFound) && in.State == query.InputPending {
		return false, nil
	}
	if err == nil {
		err = cmp.Or(c.catchUp(ctx, t), c.store.Check(), c.console.err)
	}
	if err != nil {
		return false, err
	}

	if c.isOver(t, &in, &run) {
		return true, nil
	}
	return false, c.reportDelay(t, &run)
}

// isOver reports whether a turn has ended. If it has ended without an answer, isOver prints the reason.
func (c *chat) isOver(t *turn, in *query.InputInfo, run *query.Activity) bool {
	t.hadCalls = t.hadCalls || run.Calls > 0
	outcome := ops.Classify(in)
	settled := outcome == ops.Consumed && run.Quiet && run.Calls == 0

	var failure string
	switch {
	case t.ended:
	case outcome == ops.Dead:
		failure = fmt.Sprintf("the message is a dead letter; "+
			"run postrider inbox requeue %d to retry it, or postrider inbox drop %[1]d to discard it", in.Row)
	case outcome == ops.Dropped || outcome == ops.HandedOver:
		failure = fmt.Sprintf("the message was %s: %s", in.State, in.Reason)
	case run.Status == "failed":
		failure = "the run has failed"
	case run.Status == "done" && outcome == ops.RunEnded:
		failure = "the run ended before it consumed the message"
	case run.Status == "done":
		c.report("the run is done")
	case t.joining():
		return settled || !t.hadCalls && run.Status != "paused"
	case !settled:
		return false
	case t.rewound && c.isLLM:
		failure = "the message has no answer after the rewind; send it again if you still want one"
	case c.isLLM:
		failure = "the run is idle, but has no answer to the message"
	}

	if failure != "" {
		c.failures++
		c.report("%s", failure)
	}
	return true
}

// reportDelay explains why a turn does not proceed. If it needs an operator and stdin has ended, it returns that as an
// error.
func (c *chat) reportDelay(t *turn, run *query.Activity) error {
	if reason := record.Shorten(ops.Cause(run.LastError), 1000); reason != "" && reason != t.lastError &&
		run.Status != "paused" {
		t.lastError = reason
		c.report("the step failed and will be retried: %s", reason)
	}

	obstacle := c.obstacle(t, run)
	switch {
	case obstacle == nil:
		t.obstacle = ""
	case c.console.ended():
		return obstacle
	case obstacle.Error() != t.obstacle:
		t.obstacle = obstacle.Error()
		c.report("%s", obstacle)
		c.report("waiting; %s", cmp.Or(cmdkit.HintOf(obstacle), "press Ctrl-C to leave"))
	}
	return nil
}

// obstacle returns what an operator must deal with before the run can proceed, or nil.
func (c *chat) obstacle(t *turn, run *query.Activity) error {
	switch {
	case run.Status == "paused":
		return cmdkit.WithHint(fmt.Errorf("run %s is paused: %s", c.Run,
			record.Shorten(ops.Cause(run.LastError), 1000)), "run postrider runs resume %s to continue%s", c.Run,
			cmdkit.QueueHint(ops.DescribeQueue(run.Pending, run.OldestDueUS)))
	case run.Status == "unhosted":
		return c.notHosted()
	case run.Quiet && run.Calls > 0 && len(c.open) > 0 && c.open[0].Status == query.CallUncertain:
		id := c.open[0].ID
		return cmdkit.WithHint(fmt.Errorf("call %s is uncertain: it may or may not have been performed", id), "%s",
			cmdkit.CallHint(id, query.CallUncertain))
	}

	// Testing the lock of a killed node can make its restart fail, so a node that is known to be down is not polled.
	if c.nodeIsDown && !c.console.ended() {
		return cmdkit.WithHint(fmt.Errorf("%w on %s", cmdkit.ErrNoNode, c.DB),
			"start the node again, and the run continues")
	}
	if time.Since(t.nodeChecked) < nodeCheckInterval {
		return nil
	}

	err := c.checkNode()
	t.nodeChecked, c.nodeIsDown = time.Now(), errors.Is(err, cmdkit.ErrNoNode)
	return err
}

// reportHistory prints the steps, rewinds and dead letters that are new.
func (c *chat) reportHistory(ctx context.Context, t *turn) error {
	for more := true; more; {
		tail, err := query.Tail(ctx, c.store, c.Tenant, c.Run, &c.cursor, historyPage, false)
		if err != nil {
			return err
		}

		for i := range tail.Events {
			switch e := &tail.Events[i]; e.Kind {
			case "step":
				c.nodeIsDown = false
				if err := c.reportStep(ctx, t, e); err != nil {
					return err
				}
			case "rewind":
				t.rewound = true
				c.report("the run was rewound to step %d", e.Step)
			case "dead":
				c.report("input %s was dead-lettered: %s", e.Input, record.Shorten(ops.Cause(e.Reason), 1000))
			}
		}
		more = tail.More
	}
	return nil
}

// reportStep prints the outcomes of earlier calls, and then the events and calls of a step.
func (c *chat) reportStep(ctx context.Context, t *turn, e *query.Event) error {
	if err := c.reportChanges(ctx); err != nil {
		return err
	}

	step, err := query.EffectsOf(ctx, c.store, e.Branch, e.Step)
	if errors.Is(err, executor.ErrNotFound) {
		c.report("step %d cannot be shown, because retention has removed it", e.Step)
		return nil
	}
	if err != nil {
		return err
	}

	_, c.isLLM = llm.UsageOf(step.State)
	for i := range step.Records {
		switch r := &step.Records[i]; {
		case r.Kind == "message":
			c.report("publish %s %s", r.Destination, record.Shorten(string(r.Data), MaxExcerpt))
		case r.Kind == "event" && !strings.HasPrefix(r.Type, "postrider."):
			c.reportEvent(t, r)
		}
	}

	calls, err := query.CallsOfStep(ctx, c.store, e.Branch, e.Step)
	for i := range calls {
		c.announce(&calls[i])
	}
	return err
}

func (c *chat) reportEvent(t *turn, r *query.RecordInfo) {
	var data struct{ Text *string }
	if r.Type != "answer" && r.Type != "error" || json.Unmarshal(r.Data, &data) != nil || data.Text == nil {
		c.report("event %s %s", r.Type, record.Shorten(string(r.Data), 2000))
		return
	}

	own := r.Subject != "" && r.Subject == t.input.ID
	t.ended = t.ended || own
	if c.isLLM && !own && !t.joining() {
		c.report("for input %s:", r.Subject)
	}

	if r.Type == "error" {
		if own || t.joining() {
			c.failures++
		}
		c.report("error: %s", *data.Text)
		return
	}

	c.shownCall = ""
	for line := range strings.Lines(strings.TrimRight(*data.Text, "\r\n") + "\n") {
		c.console.printWrapped("| ", "| ", strings.ReplaceAll(strings.TrimRight(line, "\r\n"), "\t", "    "))
	}
}
