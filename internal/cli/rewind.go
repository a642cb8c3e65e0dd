package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"postrider/executor"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/sqlite"
)

func (a *app) rewindCommand() *cobra.Command {
	var r admin.Rewinding
	var expect int64
	var inputs []string
	var inject string
	c := &cobra.Command{
		Use:   "rewind RUN --to STEP",
		Short: "Take a run back to an earlier step",
		Long: `Open a new live branch of a run at a step of its live lineage (0 is the state before the first). A step in progress is
dropped, records after that step which were not shipped are withheld, and what was pending at it is pending again. The
node may be running. A rewind to its own last step sets a paused run going again.

Inputs from outside that the abandoned steps consumed are not given again, unless --inputs names them by their ids, or
all of them. Where the step was followed by one without input, that one comes first again, then --inject, then everything
else. A run that the step ended stays ended: it takes no --inject, and what it is given waits for postrider runs reopen.

What is done is listed: inputs by what becomes of them, and commands and messages that were sent and cannot be taken
back. --dry-run lists the same and changes nothing.`,
		Example: "  postrider rewind run-1 --to 3 --dry-run\n  postrider rewind run-1 --to 0 --reason 'wrong model' --inputs all\n" +
			"  postrider rewind run-1 --to 3 --inputs order-17,order-18 --inject 'hint={\"careful\": true}'",
		Args:              args(1, "RUN"),
		ValidArgsFunction: a.completeRun(0),
	}
	f := c.Flags()
	f.Int64Var(&r.To, "to", -1, "`STEP` to go back to (required)")
	f.Lookup("to").DefValue = "0" // so that none is shown: it must be given
	f.StringVar(&r.Reason, "reason", "", "`TEXT` that is exported with the new branch, and kept")
	f.StringArrayVar(&inputs, "inputs", nil, "which inputs from outside to give again, by their ids: `none|all|ID,ID`; may be repeated (default none)")
	f.StringVar(&inject, "inject", "", "give the run a new input before all others, `TYPE=JSON`; TYPE=@FILE reads it from a file, TYPE=- from stdin")
	f.Int64Var(&expect, "expect-step", 0, "fail with exit code 4 unless the run is at `STEP`")
	f.BoolVar(&r.DryRun, "dry-run", false, "say what would be done, and change nothing")
	c.RunE = func(c *cobra.Command, given []string) (err error) {
		if err := a.requireTenant(); err != nil {
			return err
		}
		hint := func(err error) error {
			return withHint(err, "postrider runs steps %s lists its steps, postrider runs ls --tenant '' all runs", given[0])
		}
		switch {
		case !c.Flags().Changed("to"):
			return hint(usagef("--to STEP is missing"))
		case r.To < 0:
			return hint(usagef("--to: %d is negative", r.To))
		}
		r.Tenant, r.Run = a.tenant, given[0]
		if c.Flags().Changed("expect-step") {
			r.Expect = &expect
		}
		switch {
		case len(inputs) != 1 || inputs[0] != "none" && inputs[0] != "all":
			r.Inputs = inputs
		default:
			r.AllInputs = inputs[0] == "all"
		}
		if c.Flags().Changed("inject") {
			typ, data, ok := strings.Cut(inject, "=")
			if !ok || typ == "" {
				return usagef("--inject: %q is not TYPE=JSON", inject)
			}
			r.Inject = &executor.Input{Type: typ, Source: "cli"}
			if r.Inject.Data, err = a.data("inject", data); err != nil {
				return err
			}
		}
		return a.withNode(c, false, func(ctx context.Context, store *sqlite.Store) error {
			out, err := r.Do(ctx, store)
			if errors.Is(err, executor.ErrNotFound) {
				if _, other := query.TailFrom(ctx, store, a.tenant, given[0], 0); other != nil { // it is the run that there is not
					return noRun(err)
				}
			}
			if errors.Is(err, executor.ErrNotFound) || errors.Is(err, executor.ErrConflict) {
				return withHint(err, "postrider runs steps %s lists its steps and their inputs", given[0])
			}
			if err != nil {
				return err
			}
			if a.output != "table" {
				return a.printJSON(appendJSON(nil, out))
			}
			return a.printRewound(&out)
		})
	}
	return c
}

// rewoundRows is how much of a list of what a rewind did is shown; -o json has all.
const rewoundRows = 50

func (a *app) printRewound(out *admin.Rewound) error {
	shipped := number(out.Shipped)
	if out.Possibly > 0 {
		shipped = fmt.Sprintf("%s, and possibly %d of those withheld", shipped, out.Possibly)
	}
	pairs := []string{"tenant", out.Tenant, "run", out.Run, "branch", out.Branch, "parent", out.Parent,
		"fork step", number(out.ForkStep), "fork lsn", number(out.ForkLSN), "steps abandoned", number(out.Abandoned),
		"records withheld", number(out.Withheld), "records already shipped", shipped,
		"inputs pending again", number(out.Restored), "inputs removed", number(out.Removed)}
	if out.Injected != "" {
		pairs = append(pairs, "input injected", out.Injected)
	}
	if out.DryRun {
		pairs[4], pairs[5] = "dry run", "nothing was changed"
	}
	if err := a.fields(pairs...); err != nil {
		return err
	}
	var sent, inputs [][]string
	for _, s := range out.Sent {
		sent = append(sent, []string{map[bool]string{true: "possibly sent", false: "sent"}[s.Possibly], number(s.LSN), s.Kind, s.Type, truncate(s.Destination, 120), s.Branch})
	}
	for i := range out.Inputs {
		in := &out.Inputs[i]
		inputs = append(inputs, []string{in.Becomes, number(in.Row), in.Run, truncate(in.ID, 120), in.Type})
	}
	if err := a.printLimited([]string{"NOT TAKEN BACK", "LSN", "KIND", "TYPE", "DESTINATION", "BRANCH"}, sent); err != nil {
		return err
	}
	return a.printLimited([]string{"INPUT IS", "N", "RUN", "ID", "TYPE"}, inputs)
}

// printLimited prints the first rows of a list, if there are any, below what was printed before.
func (a *app) printLimited(head []string, rows [][]string) error {
	if len(rows) == 0 {
		return nil
	}
	more := len(rows) - rewoundRows
	if err := errors.Join(a.blank(), a.table(head, rows[:min(len(rows), rewoundRows)])); err != nil || more <= 0 {
		return err
	}
	_, err := fmt.Fprintf(a.Stdout, "and %d more; -o json lists them all\n", more)
	return err
}
