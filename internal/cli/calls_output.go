package cli

import (
	"fmt"
	"strings"

	"postrider/executor/query"
	"postrider/internal/ops"
	"postrider/internal/record"
)

var callLayout = layout[query.CallInfo]{
	tableHead: []string{"ID", "TENANT", "RUN", "STEP", "TOOL", "STATUS", "OUTCOME", "UPDATED", "ARGS", "NOTE"},
	tableRow: func(c *query.CallInfo) []string {
		return []string{c.ID, c.Tenant, c.Run, number(c.Step), c.Tool, c.Status, c.Outcome, ops.Timestamp(c.UpdatedUS),
			record.Shorten(string(c.Args), 60), callNote(c)}
	},
	extraHead: originalNameColumn,
	extra:     func(c *query.CallInfo) string { return c.OriginalName },
	json:      func(c *query.CallInfo, b []byte) []byte { return append(b, ops.Call(c)...) },
}

// callNote summarizes why a call has failed or does not proceed.
func callNote(c *query.CallInfo) string {
	var notes []string
	if c.Undone {
		notes = append(notes, "undone by a rewind")
	}
	if c.Replaceable {
		notes = append(notes, "its run cannot take the result; use calls resolve again")
	}
	if c.Held {
		notes = append(notes, "held while an operator pauses or cancels its run")
	}
	if c.Stopped != "" && !c.Finished() {
		notes = append(notes, c.Stopped+" too late")
	}
	if c.WaitsFor != "" {
		notes = append(notes, "waits for "+c.WaitsFor)
	}
	if summary, _ := ops.CallError(c); summary != "" {
		notes = append(notes, record.Shorten(summary, 200))
	}
	return strings.Join(notes, "; ")
}

// printCall prints a call for calls show. It truncates nothing, because an approval covers all arguments.
func (a *app) printCall(c *query.CallInfo) error {
	if a.output != "table" {
		return a.printJSON(ops.Call(c))
	}

	pairs := []string{"id", c.ID, "tenant", c.Tenant, "run", c.Run, "agent", c.Agent, "step", number(c.Step), "call id", c.CallID,
		"created", ops.Timestamp(c.CreatedUS), "updated", ops.Timestamp(c.UpdatedUS), "attempts", number(c.Attempts),
		"version", c.Version(), "approved", yesNo(c.Approved), "tool", c.Tool, "args", string(c.Args), "status", c.Status}
	pairs = withOriginalName(pairs, c.OriginalName)
	summary, detail := ops.CallError(c)
	for _, p := range [][2]string{
		{"outcome", c.Outcome}, {"result", string(c.Result)}, {"structured", string(c.Structured)}, {"error", summary},
		{"waits for", c.WaitsFor},
	} {
		if p[1] != "" {
			pairs = append(pairs, p[0], p[1])
		}
	}

	if c.Parallel {
		pairs = append(pairs, "parallel", "yes")
	}
	if c.ExpiresUS != 0 {
		pairs = append(pairs, "expires", ops.Timestamp(c.ExpiresUS))
	}
	if c.Held {
		pairs = append(pairs, "held", "yes: it cannot start while an operator pauses or cancels its run")
	}
	if c.Stopped != "" && !c.Finished() {
		pairs = append(pairs, c.Stopped, "yes, but too late to rule out its effect; it is not retried automatically")
	}
	if c.Undone {
		pairs = append(pairs, "undone", "yes: a rewind abandoned its step, so the agent gets no result")
	}
	if c.Replayed {
		pairs = append(pairs, "replayed", "yes: the history that was lost in a restore may include this action, possibly under another ID")
	}

	label := "next"
	for _, line := range callAdvice(c) {
		pairs, label = append(pairs, label, a.named(line)), ""
	}

	if err := a.fields(pairs...); err != nil {
		return err
	}
	return a.printDetail("ERROR DETAIL", detail)
}

// callAdvice returns the instructions for a call that waits for an operator, one per line.
func callAdvice(c *query.CallInfo) []string {
	call := c.ID + " --expect-version " + c.Version()
	if c.Replaceable {
		return []string{"its run cannot take the result; to replace it: postrider calls resolve " + call + " --result JSON"}
	}

	switch c.Status {
	case query.CallAwaitingApproval:
		return []string{fmt.Sprintf("postrider calls approve %s, or postrider calls reject %[1]s --reason TEXT", call)}
	case query.CallUncertain:
		lines := []string{
			"check in the tool's own records whether the action happened",
			"if it did: postrider calls resolve " + call + " --result JSON",
			"only if it did not: postrider calls retry " + call,
			"to mark it as failed: postrider calls resolve " + call + " --error TEXT",
		}
		if c.Stopped != "" {
			lines[2] = "only if it did not, and you still want the " + c.Stopped + " call: postrider calls retry " + call
		}
		if c.Undone {
			lines[2] = "only if it did not, and you still want it despite the rewind: postrider calls retry " + call
		} else if c.Replayed {
			lines = append(lines, "a retry also tells the node that the lost history did not get this far, so the calls that follow from this one run normally",
				"so if the call had failed or was rejected before the restore, use --error instead")
		}
		return lines
	}
	return nil
}
