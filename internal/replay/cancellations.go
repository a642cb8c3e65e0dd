package replay

import (
	"context"
	"math"
	"slices"

	"postrider/agent"
	"postrider/internal/sqlite"
)

// A cancellation leaves a trace only if it takes effect. An ID that only the new code cancels is therefore a difference only
// if its command or call was certainly still open at that step. The rows of earlier steps show that.

// maxOpenIDs bounds each map of openEffects.
const maxOpenIDs = 50_000

// span says until which step a command was pending, or a call was unfinished.
type span struct {
	certainly, possibly int64 // the last step that could cancel it
	createdUS           int64
	keepsID             bool // a later cancellation may not free its ID, as it does for a timer
}

const forever = math.MaxInt64

// openEffects is what a run's earlier steps show about the commands and calls that a later one may name.
type openEffects struct {
	commands map[string]span // every ID that a step has used, because a repeat is dropped
	calls    map[string]span
	overflow bool // an ID is missing from commands or calls

	cancelledCalls map[int64][]call // keyed by the step that may have cancelled them
}

func (o *openEffects) add(s *step) {
	if o.commands == nil {
		o.commands, o.calls, o.cancelledCalls = map[string]span{}, map[string]span{}, map[int64][]call{}
	}
	n := s.request.Number
	delete(o.cancelledCalls, n)

	for _, cmd := range s.commands {
		if cmd.ID != "" {
			o.extend(o.commands, cmd.ID, cmd.pending, s)
		}
	}
	for _, id := range s.sent {
		if !slices.ContainsFunc(s.commands, func(cmd command) bool { return cmd.ID == id }) {
			o.extend(o.commands, id, span{possibly: forever}, s)
		}
	}

	for _, c := range s.calls {
		// A call's last event follows the last step during which it was unfinished.
		open := span{certainly: c.reportedStep, possibly: c.reportedStep + 1}
		if !c.finished {
			open = span{certainly: forever, possibly: forever}
		}
		if c.stopped != "" { // the node does not store which step stopped it
			open.certainly = 0
		}
		o.extend(o.calls, c.ID, open, s)

		if c.outcome == string(agent.CallCancelled) && len(o.cancelledCalls) < maxOpenIDs {
			c.Args = nil
			o.cancelledCalls[c.reportedStep+1] = append(o.cancelledCalls[c.reportedStep+1], c)
		}
	}
}

func (o *openEffects) extend(spans map[string]span, id string, more span, s *step) {
	old, known := spans[id]
	if !known && len(spans) >= maxOpenIDs {
		o.overflow = true
		return
	}
	if old.possibly <= s.request.Number {
		old.createdUS = s.committedUS
	}
	old.certainly, old.possibly = max(old.certainly, more.certainly), max(old.possibly, more.possibly)
	old.keepsID = old.keepsID || more.keepsID
	spans[id] = old
}

func (s *step) readCancelled(ctx context.Context, tx *sqlite.Snapshot, r *run) (err error) {
	n := s.request.Number
	s.cancelled, err = sqlite.Column[string](ctx, tx, "list cancelled commands", `SELECT DISTINCT
			iif(command_id < ' ', attributes ->> '$.from.id', command_id) -- the wait for a topic has its key there
		FROM inbox
		WHERE cancelled_branch = ? AND cancelled_step = ? AND command_id IS NOT NULL`,
		r.branchOf(n).id, n)
	return err
}

func (c *comparison) compareCancel(replayed []string) {
	c.compareCancellations("cancel", c.step.cancelled, replayed, c.run.open.commands, c.node.requeuedUS)
}

func (c *comparison) compareCancelCalls(replayed []string) {
	// A call that has not started ends in the transaction of the step that cancels it.
	var recorded []string
	for _, call := range c.run.open.cancelledCalls[c.step.request.Number] {
		if call.updatedUS == c.step.committedUS {
			recorded = append(recorded, call.ID)
		}
	}
	c.compareCancellations("cancel_calls", recorded, replayed, c.run.open.calls, c.node.retriedUS)
}

// compareCancellations compares the IDs whose cancellation took effect with those that a reply names. revivedUS is the last
// time at which an operator may have made one of them open again.
func (c *comparison) compareCancellations(field string, recorded, replayed []string, spans map[string]span, revivedUS int64) {
	for _, id := range recorded {
		if !slices.Contains(replayed, id) {
			c.diff(root(field), quote(id), nil)
		}
	}

	n := c.step.request.Number
	for _, id := range replayed {
		open, known := spans[id]
		switch {
		case slices.Contains(recorded, id):
		case open.certainly >= n && revivedUS < open.createdUS:
			c.diff(root(field), nil, quote(id))
		case open.possibly >= n, !known && (c.run.partial || c.run.open.overflow):
			c.gap(NoCancel)
		}
	}
}
