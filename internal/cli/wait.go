package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"postrider/agent"
	"postrider/executor"
	"postrider/executor/query"
	"postrider/internal/sqlite"
	"postrider/node"
)

// waitPoll is the interval for polling an input's state; the node cannot wake another process.
const waitPoll = 100 * time.Millisecond

// timeoutError reports that --wait timed out. It has the exit code of context.DeadlineExceeded.
type timeoutError struct{ text string }

func (e *timeoutError) Error() string        { return e.text }
func (e *timeoutError) Is(target error) bool { return target == context.DeadlineExceeded }

// wait waits for the step that consumes an input and prints that step's effects.
func (a *app) wait(ctx context.Context, sent executor.Submitted, limit time.Duration) error {
	store, err := node.OpenStore(ctx, a.db, node.StoreOptions{ReadOnly: true, Logger: a.Log})
	if err != nil {
		return storedButUnreadable(sent, err)
	}
	err = a.await(ctx, store, sent, limit)
	if gone := store.Check(); err != nil && gone != nil {
		err = withHint(gone, "select the database with --db FILE")
	}
	return errors.Join(err, store.Close())
}

func (a *app) await(ctx context.Context, store *sqlite.Store, sent executor.Submitted, limit time.Duration) error {
	deadline := time.After(limit)
	poll := time.NewTicker(waitPoll)
	defer poll.Stop()
	read := func() (query.InputInfo, error) {
		ctx, cancel := context.WithTimeout(ctx, databaseTimeout)
		defer cancel()
		if sent.Row != 0 {
			return query.ReadInput(ctx, store, sent.Row)
		}
		return query.FindInput(ctx, store, sent.Tenant, sent.Run, sent.ID)
	}
	for {
		in, err := read()
		if err != nil {
			return storedButUnreadable(sent, err)
		}
		what := fmt.Sprintf("input %s of run %s", in.ID, in.Run)
		switch in.State {
		case query.InputConsumed:
			return a.printEffects(ctx, store, sent, &in)
		case query.InputHanded:
			return a.printHandedOver(sent, &in)
		case query.InputDead:
			return withHint(fmt.Errorf("%s was dead-lettered: %s", what, in.Reason), "run postrider inbox requeue %d to retry it, or postrider inbox drop %d to discard it", in.Row, in.Row)
		case query.InputDropped:
			return fmt.Errorf("%s was %s: %s", what, in.State, in.Reason)
		case query.InputCancelled:
			return fmt.Errorf("%s was cancelled by the agent that sent it", what)
		case query.InputPaused:
			return withHint(fmt.Errorf("%s was not consumed: the run is paused at this input: %s", what, in.LastError),
				"run postrider runs resume %s to retry the input, or postrider inbox drop %d to continue without it", in.Run, in.Row)
		}
		if in.RunOver() {
			return withHint(fmt.Errorf("%s was not consumed: run %s is %s", what, in.Run, in.RunStatus),
				"run postrider runs reopen %s to let the run accept inputs again, or postrider inbox drop %d to discard this input", in.Run, in.Row)
		}
		select {
		case <-poll.C:
		case <-deadline:
			return waitTimeoutError(what, &in, limit)
		}
	}
}

// storedButUnreadable keeps a user from sending an input again only because waiting for it failed.
func storedButUnreadable(sent executor.Submitted, err error) error {
	return fmt.Errorf("input %s of run %s was stored, but its state cannot be read: %w", sent.ID, sent.Run, err)
}

// waitTimeoutError describes the state of an input that was not consumed in time.
func waitTimeoutError(what string, in *query.InputInfo, limit time.Duration) error {
	text := fmt.Sprintf("%s was not consumed within %s: %s", what, limit, in.State)
	switch {
	case in.LastError != "":
		text += fmt.Sprintf(", failed %d times", in.Attempts)
		if in.NextUS != 0 {
			text += ", next retry at " + timestamp(in.NextUS)
		}
		text += ": " + query.Cause(in.LastError)
	case in.Reason != "":
		text += ", " + in.Reason
	case in.State == query.InputWaiting:
		text += " until " + timestamp(in.DueUS)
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
	return withHint(&timeoutError{text}, "%s", hint)
}

func (a *app) printHandedOver(sent executor.Submitted, in *query.InputInfo) error {
	if a.output != "table" {
		return a.printJSON(object("tenant", sent.Tenant, "run", sent.Run, "id", sent.ID, "duplicate", sent.Duplicate, "outcome", in.State, "node", in.Node))
	}
	return a.fields("tenant", sent.Tenant, "run", sent.Run, "id", sent.ID, "duplicate", yesNo(sent.Duplicate), "outcome", in.State, "node", in.Node)
}

func (a *app) printEffects(ctx context.Context, store *sqlite.Store, sent executor.Submitted, in *query.InputInfo) error {
	ctx, cancel := context.WithTimeout(ctx, databaseTimeout)
	defer cancel()
	l, err := query.EffectsOf(ctx, store, in.Branch, in.Step)
	var calls []query.CallInfo
	if err == nil {
		calls, err = query.CallsOfStep(ctx, store, in.Branch, in.Step)
	}
	if err == nil {
		err = readResults(ctx, store, calls[:min(len(calls), shownCalls)])
	}
	if err != nil {
		return fmt.Errorf("input %s of run %s was consumed, but its step cannot be shown: %w", in.ID, in.Run, err)
	}
	// The inbox attributes a call's result to the step, but the step has not sent it.
	l.Commands = slices.DeleteFunc(l.Commands, func(c query.InputInfo) bool { return c.Type == agent.TypeCallResult })
	if a.output != "table" {
		var events, commands, messages [][]byte
		for i := range l.Records {
			r := &l.Records[i]
			pairs := []any{"lsn", r.LSN}
			switch r.Kind {
			case "event":
				events = append(events, object(append(append(pairs, "type", r.Type, "subject", r.Subject), payload(r.Data)...)...))
			case "command":
				commands = append(commands, object(append(append(pairs, "agent", r.Destination, "run", r.Run, "type", r.Type, "id", r.InputID), payload(r.Data)...)...))
			default:
				messages = append(messages, object(append(append(pairs, "topic", r.Destination), payload(r.Data)...)...))
			}
		}
		for i := range l.Commands {
			c := &l.Commands[i]
			commands = append(commands, object(append([]any{"n", c.Row, "agent", c.Agent, "run", c.Run, "type", c.Type, "id", c.ID, "due_at", timestampOrNull(c.DueUS)},
				payload(c.Data)...)...))
		}
		return a.printJSON(object(append([]any{"tenant", sent.Tenant, "run", sent.Run, "id", sent.ID, "duplicate", sent.Duplicate, "outcome", in.State,
			"branch", l.Branch, "step", l.Step, "live", l.Live, "next", l.Next, "lsn", l.LSN, "state", raw(l.State),
			"events", array(events), "commands", array(commands), "messages", array(messages)}, callPairs(calls)...)...))
	}
	pairs := []string{"tenant", sent.Tenant, "run", sent.Run, "id", sent.ID, "duplicate", yesNo(sent.Duplicate), "branch", l.Branch, "step", number(l.Step),
		"next", l.Next, "state", truncate(string(l.State), 2000)}
	if !l.Live {
		pairs = append(pairs, "undone", "yes: a rewind abandoned this step")
	}
	if err := errors.Join(a.fields(pairs...), a.printCallTable("CALL", calls)); err != nil || len(l.Records)+len(l.Commands) == 0 {
		return err
	}
	if err := a.blank(); err != nil {
		return err
	}
	var rows [][]string
	for i := range l.Records {
		r := &l.Records[i]
		rows = append(rows, []string{number(r.LSN), r.Kind, r.Type, truncate(r.InputID, 80), truncate(where(r), 120), truncate(string(r.Data), 200)})
	}
	for i := range l.Commands {
		c := &l.Commands[i]
		rows = append(rows, []string{"", "command", c.Type, truncate(c.ID, 80), c.Agent + " " + c.Run, truncate(string(c.Data), 200)})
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

// array builds a JSON array, copying each value byte for byte.
func array(values [][]byte) raw {
	b := []byte{'['}
	for i, v := range values {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(b, v...)
	}
	return append(b, ']')
}
