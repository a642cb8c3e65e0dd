package cli

import (
	"errors"
	"fmt"

	"postrider/executor/query"
	"postrider/internal/ops"
	"postrider/internal/record"
)

// printCallTable prints a blank line and the calls of a run or a step, with title above the IDs. It prints nothing for no calls.
func (a *app) printCallTable(title string, calls []query.CallInfo) error {
	if len(calls) == 0 {
		return nil
	}
	var rows [][]string
	for i := range calls[:min(len(calls), ops.ShownCalls)] {
		c := &calls[i]
		rows = append(rows, []string{c.ID, number(c.Step), c.Tool, c.Status, record.Shorten(string(c.Args), 60), callNote(c)})
	}
	header := []string{title, "STEP", "TOOL", "STATUS", "ARGS", "NOTE"}
	if err := errors.Join(a.blank(), a.table(header, rows)); err != nil || len(calls) <= ops.ShownCalls {
		return err
	}
	_, err := fmt.Fprintf(a.Stdout, "and more; use %s calls ls --run %s to list them all\n", a.name(), calls[0].Run)
	return err
}
