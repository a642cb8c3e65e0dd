package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"postrider/executor"
	"postrider/executor/query"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/ops"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/node"
)

// wait waits for the step that consumes an input and prints that step's effects.
func (a *app) wait(ctx context.Context, sent executor.Submitted, limit time.Duration) error {
	store, err := node.OpenStore(ctx, a.db, node.StoreOptions{ReadOnly: true, Logger: a.Log})
	if err != nil {
		return cmdkit.StoredButUnreadable(sent, err)
	}
	err = a.await(ctx, store, sent, limit)
	if gone := store.Check(); err != nil && gone != nil {
		err = cmdkit.WithHint(gone, "select the database with --db FILE")
	}
	return errors.Join(err, store.Close())
}

func (a *app) await(ctx context.Context, store *sqlite.Store, sent executor.Submitted, limit time.Duration) error {
	deadline := time.After(limit)
	poll := time.NewTicker(cmdkit.WaitPoll)
	defer poll.Stop()

	read := func() (query.InputInfo, error) {
		ctx, cancel := context.WithTimeout(ctx, cmdkit.DatabaseTimeout)
		defer cancel()
		return ops.ReadSubmitted(ctx, store, sent)
	}

	for {
		in, err := read()
		if errors.Is(err, ops.ErrOriginalDeleted) {
			return cmdkit.WithHint(err, "use another --id if this is a new input; postrider runs show has the run's status and result")
		}
		if err != nil {
			return cmdkit.StoredButUnreadable(sent, err)
		}

		switch ops.Classify(&in) {
		case ops.Consumed:
			return a.printEffects(ctx, store, sent, &in)
		case ops.HandedOver:
			return a.printHandedOver(sent, &in)
		}
		canReopen := func() bool { return ops.CanReopen(ctx, store, in.Tenant, in.Run) }
		if err := ops.NotConsumed(&in, canReopen); err != nil {
			return withRemedy(err)
		}

		select {
		case <-poll.C:
		case <-deadline:
			return waitTimeoutError(fmt.Sprintf("input %s of run %s", in.ID, in.Run), &in, limit)
		}
	}
}

// waitTimeoutError describes the state of an input that was not consumed in time.
func waitTimeoutError(what string, in *query.InputInfo, limit time.Duration) error {
	text := fmt.Sprintf("%s was not consumed within %s: %s", what, limit, in.State)
	switch {
	case in.LastError != "":
		text += fmt.Sprintf(", failed %d times", in.Attempts)
		if in.NextUS != 0 {
			text += ", next retry at " + ops.Timestamp(in.NextUS)
		}
		text += ": " + ops.Cause(in.LastError)
	case in.Reason != "":
		text += ", " + in.Reason
	case in.State == query.InputWaiting && in.DueUS != 0:
		text += " until " + ops.Timestamp(in.DueUS)
	}

	hint := "run postrider runs show " + in.Run + " to see the run's status; the input stays queued"
	if in.RunStatus == "" { // the run does not exist on this node
		hint = "run postrider inbox ls --run " + in.Run + " --state all to see the input's state; the input stays queued"
	}
	if in.State == query.InputRunning && in.LastError == "" {
		hint = "the agent has not replied yet; an exec agent must flush stdout after each reply; " + hint
	}
	if in.State == query.InputPending && in.LastError == "" && in.Reason == "" {
		hint = "check that a node is running on this database; the input stays queued"
	}
	return cmdkit.WithHint(&cmdkit.TimeoutError{Text: text}, "%s%s", hint, cmdkit.QueueHint(ops.PausedQueue(in)))
}

func (a *app) printHandedOver(sent executor.Submitted, in *query.InputInfo) error {
	if a.output != "table" {
		return a.printJSON(ops.HandOver(sent, in))
	}
	return a.fields("tenant", sent.Tenant, "run", sent.Run, "id", sent.ID, "duplicate", yesNo(sent.Duplicate), "outcome", in.State, "node", in.Node)
}

func (a *app) printEffects(ctx context.Context, store *sqlite.Store, sent executor.Submitted, in *query.InputInfo) error {
	ctx, cancel := context.WithTimeout(ctx, cmdkit.DatabaseTimeout)
	defer cancel()
	l, err := ops.ReadEffects(ctx, store, in.Branch, in.Step)
	if err != nil {
		return fmt.Errorf("input %s of run %s was consumed, but its step cannot be shown: %w", in.ID, in.Run, err)
	}

	if a.output != "table" {
		return a.printJSON(l.Consumed(sent))
	}

	pairs := []string{"tenant", sent.Tenant, "run", sent.Run, "id", sent.ID, "duplicate", yesNo(sent.Duplicate), "branch", l.Branch, "step", number(l.Step),
		"next", l.Next, "state", record.Shorten(string(l.State), 2000)}
	if !l.Live {
		pairs = append(pairs, "undone", "yes: a rewind abandoned this step")
	}
	if err := errors.Join(a.fields(pairs...), a.printCallTable("CALL", l.Calls)); err != nil || len(l.Records)+len(l.Commands) == 0 {
		return err
	}

	if err := a.blank(); err != nil {
		return err
	}
	var rows [][]string
	for i := range l.Records {
		r := &l.Records[i]
		rows = append(rows, []string{number(r.LSN), r.Kind, r.Type, record.Shorten(r.InputID, 80),
			record.Shorten(where(r), 120), record.Shorten(string(r.Data), 200)})
	}
	for i := range l.Commands {
		c := &l.Commands[i]
		rows = append(rows, []string{"", "command", c.Type, record.Shorten(c.ID, 80), c.Agent + " " + c.Run,
			record.Shorten(string(c.Data), 200)})
	}
	return a.table([]string{"LSN", "KIND", "TYPE", "ID", "TO", "DATA"}, rows)
}

// where returns a record's destination, followed by the target run if the record is a command.
func where(r *query.RecordInfo) string {
	if r.Run != "" {
		return r.Destination + " " + r.Run
	}
	return r.Destination
}
