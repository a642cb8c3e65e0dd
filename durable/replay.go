package durable

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"postrider/agent"
)

// replayCursor is an execution's place in the journal. An entry is either replayed or live. In a replay, the code's operations
// must match the recorded ones, and have no effect. In a live entry, they are recorded and carried out.
//
// Each entry gets a new cursor.
type replayCursor struct {
	// entry is the journal entry that is being applied. It is nil before the first.
	entry *entry

	// position is the index of the next operation in entry.Ops.
	position int

	// live means that the replay is over, so effects count.
	live bool

	// refusals counts the entry's operations that have ended without a wait.
	refusals int

	// growth is what the entry has added, for the limits of a step.
	growth growth
}

// expected returns the entry's next recorded operation, or "".
func (c *replayCursor) expected() string {
	if c.position < len(c.entry.Ops) {
		return c.entry.Ops[c.position]
	}
	return ""
}

// decide reports whether the runtime adds an operation of its own. A replay follows the entry, whose rules may be older.
func (c *replayCursor) decide(op string, wanted bool) bool {
	if c.live {
		return wanted
	}
	return c.expected() == op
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

func (c *replayCursor) nextID() string { return c.entry.Tag + "." + strconv.Itoa(c.position) }

func (c *replayCursor) mismatch(where, action string) *agent.Error {
	recorded := "nothing more"
	if op := c.expected(); op != "" {
		recorded = strconv.Quote(op)
	}
	return bug("the code does not match the run's journal: %s now %s, but step %d recorded %s; "+
		"restore the old code, guard the change with Changed, or remove what varies between replays, then resume the run",
		where, action, c.entry.Step, recorded)
}

// maxShownEffect limits the bytes of the effect that a mismatch reports.
const maxShownEffect = 1 << 20

// otherOperation is mismatch for an operation. The node compares its effect, which may be nil, with the stored one.
func (c *replayCursor) otherOperation(where, op string, effect func() json.RawMessage) *agent.Error {
	err := c.mismatch(where, "does "+strconv.Quote(op))
	if effect == nil {
		return err
	}

	err.Mismatch = &agent.Mismatch{ID: c.nextID(), Operation: op}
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
func (c *replayCursor) isNew(op *operation) bool { return strings.HasPrefix(op.ID, c.entry.Tag) }
