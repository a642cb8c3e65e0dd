package durable

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"postrider/agent"
)

// expected returns the entry's next recorded operation, or "".
func (x *execution) expected() string {
	if x.position < len(x.entry.Ops) {
		return x.entry.Ops[x.position]
	}
	return ""
}

// decide reports whether the runtime adds an operation of its own. A replay follows the entry, whose rules may be older.
func (x *execution) decide(op string, wanted bool) bool {
	if x.live {
		return wanted
	}
	return x.expected() == op
}

// record adds an operation to the entry or compares it with the recorded one, and returns its ID.
func (x *execution) record(op string) string { return x.recordEffect(op, nil) }

// recordEffect is record for an operation with arguments. effect returns its call, command or message for a mismatch.
func (x *execution) recordEffect(op string, effect func() json.RawMessage) string {
	op = strings.ToValidUTF8(op, "\ufffd") // as the journal will return it
	if x.live {
		x.growState(len(op) + len(`"",`))
		x.entry.Ops = append(x.entry.Ops, op)
	} else if op != x.expected() {
		x.halt(x.otherOperation(caller(), op, effect))
	}

	id := x.nextID()
	x.position++
	return id
}

func (x *execution) nextID() string { return x.entry.Tag + "." + strconv.Itoa(x.position) }

func (x *execution) mismatch(where, action string) *agent.Error {
	recorded := "nothing more"
	if op := x.expected(); op != "" {
		recorded = strconv.Quote(op)
	}
	return bug("the code does not match the run's journal: %s now %s, but step %d recorded %s; "+
		"restore the old code, guard the change with Changed, or remove what varies between replays, then resume the run",
		where, action, x.entry.Step, recorded)
}

// maxShownEffect limits the bytes of the effect that a mismatch reports.
const maxShownEffect = 1 << 20

// otherOperation is mismatch for an operation. The node compares its effect, which may be nil, with the stored one.
func (x *execution) otherOperation(where, op string, effect func() json.RawMessage) *agent.Error {
	err := x.mismatch(where, "does "+strconv.Quote(op))
	if effect == nil {
		return err
	}

	err.Mismatch = &agent.Mismatch{ID: x.nextID(), Operation: op}
	if encoded := effect(); len(encoded) <= maxShownEffect {
		err.Mismatch.Effect = encoded
	}
	return err
}

// argumentsEffect returns the effect of a call or a function.
func argumentsEffect(args json.RawMessage) func() json.RawMessage {
	return func() json.RawMessage { return slices.Concat([]byte(`{"args":`), args, []byte("}")) }
}

// isNew reports whether the current entry has opened op, so that the node knows nothing of it.
func (x *execution) isNew(op *operation) bool { return strings.HasPrefix(op.ID, x.entry.Tag) }
