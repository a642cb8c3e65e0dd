package ops

import (
	"context"
	"slices"

	"postrider/agent"
	"postrider/executor"
	"postrider/executor/query"
	"postrider/internal/sqlite"
)

// Effects is a step with its state and everything that it has sent or requested.
type Effects struct {
	query.Link
	Calls []query.CallInfo // the first ShownCalls have their results
}

// ReadEffects reads one step of any branch. It returns executor.ErrNotFound if there is no such step.
func ReadEffects(ctx context.Context, store *sqlite.Store, branch string, step int64) (l Effects, err error) {
	if l.Link, err = query.EffectsOf(ctx, store, branch, step); err != nil {
		return l, err
	}
	// The inbox attributes a call's result to the step, but the step has not sent it.
	l.Commands = slices.DeleteFunc(l.Commands, func(c query.InputInfo) bool { return c.Type == agent.TypeCallResult })
	if l.Calls, err = query.CallsOfStep(ctx, store, branch, step); err != nil {
		return l, err
	}
	return l, ReadResults(ctx, store, l.Calls[:min(len(l.Calls), ShownCalls)])
}

// Consumed returns the output of send --wait for the input that the step has consumed.
func (l *Effects) Consumed(sent executor.Submitted) []byte {
	return Object(append(outcomePairs(sent, query.InputConsumed), l.pairs()...)...)
}

// WithInput returns the step of a run, with its input and that input's data.
func (l *Effects) WithInput(tenant, run string) []byte {
	input := Raw("null")
	if l.In != nil {
		input = Input(l.In, true)
	}
	return Object(append([]any{"tenant", tenant, "run", run, "input", input}, l.pairs()...)...)
}

func (l *Effects) pairs() []any {
	var events, commands, messages [][]byte
	for i := range l.Records {
		r := &l.Records[i]
		pairs := []any{"lsn", r.LSN}
		switch r.Kind {
		case "event":
			events = append(events, Object(append(append(pairs, "type", r.Type, "subject", r.Subject), payload(r.Data)...)...))
		case "command":
			commands = append(commands, Object(append(append(pairs, "agent", r.Destination, "run", r.Run, "type", r.Type, "id", r.InputID), payload(r.Data)...)...))
		default:
			messages = append(messages, Object(append(append(pairs, "topic", r.Destination), payload(r.Data)...)...))
		}
	}
	for i := range l.Commands {
		c := &l.Commands[i]
		commands = append(commands, Object(append([]any{"n", c.Row, "agent", c.Agent, "run", c.Run, "type", c.Type, "id", c.ID, "due_at", timestampOrNull(c.DueUS)},
			payload(c.Data)...)...))
	}
	return append([]any{"branch", l.Branch, "step", l.Step, "live", l.Live, "next", l.Next, "lsn", l.LSN, "state", Raw(l.State),
		"events", Array(events), "commands", Array(commands), "messages", Array(messages)},
		append(deletedPair(&l.Link), callPairs(l.Calls)...)...)
}

// deletedPair marks a step whose lists of records may be incomplete.
func deletedPair(l *query.Link) []any {
	if !l.RecordsDeleted {
		return nil
	}
	return []any{"records_deleted", true}
}
