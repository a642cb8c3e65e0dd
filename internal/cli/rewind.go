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
	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
	"postrider/internal/ops"
	"postrider/internal/record"
	"postrider/internal/sqlite"
)

func (a *app) rewindCommand() *cobra.Command {
	var r ops.Rewind
	var expect int64
	var inputs []string
	var inject, expectBranch string
	c := &cobra.Command{
		Use:   "rewind RUN --to STEP",
		Short: "Rewind a run to an earlier step",
		Long: `Rewind a run by opening a new live branch at a step of its live lineage. Step 0 is the state before the first step. A
step in flight is discarded, later records that were not yet shipped are withheld, and the run's own timers and
commands that were pending at the target step are pending again. A rewind resumes a paused run, unless an operator has
paused it. The node may be running.

Call results and replies that the abandoned steps consumed are pending again if a kept step made the call or sent the
command. External inputs, including other commands from other runs, are not redelivered unless you select them with
--inputs. If the target step returned "continue", the run first takes a step without input. The --inject input comes
next, then all other inputs. If the target step ended the run, the run stays ended: --inject is rejected, and pending
inputs are not delivered.

Tool calls of the abandoned steps are cancelled if they have not started. A call that is started or uncertain blocks the
run's later calls until it ends, and its result is not delivered. The calls of kept steps are not repeated.

If a call of the abandoned steps was or may have been performed, the run is left paused, because it could make that call
again. Check the listed calls, and then use postrider runs resume. With --inputs the run continues, and so do devices
and unattended agents.

A device keeps the locks that it has now, and its other holds end, whatever the target step. Its inputs cannot be
redelivered.

The output lists what happens to each affected input, the commands and messages that were already sent and cannot be
recalled, and the calls that were or may have been performed and cannot be undone. Tables show at most 50 rows; -o json
has them all. --dry-run prints the same report and changes nothing.

Every rewind opens a new branch, so a command with --expect-branch is safe to repeat. postrider runs show and --dry-run
print the live branch. --expect-step alone also matches the same step on a later branch.

The exit code is 3 if the run, the step or a selected input is not found. It is 4 if the run is not at --expect-step or
on --expect-branch, or if an input cannot be injected or redelivered.`,
		Example: "  postrider rewind run-1 --to 3 --dry-run\n  postrider rewind run-1 --to 0 --reason 'wrong model' --inputs all\n" +
			"  postrider rewind run-1 --to 3 --inputs order-17,order-18 --inject 'hint={\"careful\": true}'",
		Args:              a.args(1, "RUN"),
		ValidArgsFunction: a.completeRun(0),
	}
	f := c.Flags()
	f.Int64Var(&r.To, "to", -1, "`STEP` to rewind to (required)")
	f.Lookup("to").DefValue = "0" // hides the default in the help, because the flag is required
	f.StringVar(&r.Reason, "reason", "", "`TEXT` to publish with the new branch and to record in the audit table")
	f.StringArrayVar(&inputs, "inputs", nil, "external inputs to redeliver, as `none|all|ID,ID`; may be repeated (default: none)")
	f.StringVar(&inject, "inject", "", "input to deliver first, as `TYPE=JSON`; TYPE=@FILE reads a file, TYPE=- reads stdin")
	f.Int64Var(&expect, "expect-step", 0, "fail with exit code 4 unless the run is at `STEP`")
	f.StringVar(&expectBranch, "expect-branch", "", "fail with exit code 4 unless `BRANCH` is the run's live branch")
	f.BoolVar(&r.DryRun, "dry-run", false, "print what would happen without changing anything")
	config.AllowVariables(f, "to", "reason", "inputs", "inject", "expect-step", "expect-branch", "dry-run")
	c.RunE = func(c *cobra.Command, given []string) (err error) {
		hint := func(err error) error {
			return cmdkit.WithHint(err,
				"run postrider runs steps %s to list its steps, or postrider runs ls --tenant '' to list all runs",
				given[0])
		}
		if !c.Flags().Changed("to") {
			return hint(cmdkit.Usagef("--to STEP is required"))
		}

		r.Tenant, r.Run = a.tenant, given[0]
		if c.Flags().Changed("expect-step") {
			r.ExpectStep = &expect
		}
		if c.Flags().Changed("expect-branch") {
			r.ExpectBranch = &expectBranch
		}
		switch {
		case len(inputs) != 1 || inputs[0] != "none" && inputs[0] != "all":
			r.Inputs = inputs
		default:
			r.AllInputs = inputs[0] == "all"
		}

		switch err := r.Validate(); {
		case errors.Is(err, ops.ErrNegativeStep):
			return hint(cmdkit.Usagef("--to: %d is negative", r.To))
		case errors.Is(err, ops.ErrInvalidBranch):
			return cmdkit.Usagef("--expect-branch must be a branch ID, which is a ULID of 26 characters")
		}

		if c.Flags().Changed("inject") {
			typ, data, ok := strings.Cut(inject, "=")
			if !ok || typ == "" {
				return cmdkit.Usagef("--inject: %q is not TYPE=JSON", inject)
			}
			r.Inject = &executor.Input{Type: typ, Source: "cli"}
			if r.Inject.Data, err = a.data("inject", data); err != nil {
				return err
			}
		}
		return a.withNode(c, false, func(ctx context.Context, store *sqlite.Store) error {
			pending, oldestDueUS, _ := query.ReadQueue(ctx, store, r.Tenant, r.Run) // the rewind reports any error
			out, err := r.Do(ctx, store)
			if err != nil {
				return withRemedy(err)
			}
			defer a.warn(out.Warning)

			if a.output != "table" {
				return a.printJSON(ops.AppendJSON(nil, out))
			}
			return a.printRewound(&out, ops.DescribeQueue(pending, oldestDueUS))
		})
	}
	return c
}

// rewoundRows is the maximum number of rows in each table that rewind prints. JSON output is not limited.
const rewoundRows = 50

// printRewound prints the result of a rewind. queue describes the run's inputs before it.
func (a *app) printRewound(out *admin.Rewound, queue string) error {
	shipped := number(out.Shipped)
	if out.Possibly > 0 {
		shipped = fmt.Sprintf("%s, and possibly %d of the withheld records", shipped, out.Possibly)
	}

	pairs := []string{"tenant", out.Tenant, "run", out.Run, "branch", out.Branch, "parent", out.Parent,
		"fork step", number(out.ForkStep), "fork lsn", number(out.ForkLSN), "steps abandoned", number(out.Abandoned),
		"records withheld", number(out.Withheld), "records already shipped", shipped,
		"inputs pending again", number(out.Restored), "inputs removed", number(out.Removed)}
	if out.Injected != "" {
		pairs = append(pairs, "input injected", out.Injected)
	}
	if out.CancelledCalls > 0 {
		pairs = append(pairs, "calls cancelled", number(out.CancelledCalls))
	}
	if out.Paused {
		pairs = append(pairs, "paused", "yes: the run may repeat the calls that cannot be undone",
			"", a.named("check them, and then: postrider runs resume ")+out.Run)
	}
	if out.Resumes {
		pairs = append(pairs, "resumes", "yes: the run was paused, with "+queue)
	}
	if out.Resumes && out.DryRun {
		pairs = append(pairs, "", a.named("to discard its queue first: postrider inbox drop --pending --run ")+out.Run)
	}
	if out.DryRun {
		pairs[4], pairs[5] = "dry run", "nothing was changed"
		pairs = append(pairs, "live branch", out.PreviousBranch)
	}
	if err := a.fields(pairs...); err != nil {
		return err
	}

	var sent, calls, inputs [][]string
	for _, c := range out.Calls {
		performed := "performed"
		if c.Outcome == "" {
			performed = "possibly performed"
		}
		calls = append(calls, []string{performed, c.ID, number(c.Step), c.Tool, c.Status, c.Outcome})
	}
	for _, s := range out.Sent {
		sent = append(sent, []string{map[bool]string{true: "possibly sent", false: "sent"}[s.Possibly], number(s.LSN),
			s.Kind, s.Type, record.Shorten(s.Destination, 120), s.Branch})
	}
	for i := range out.Inputs {
		in := &out.Inputs[i]
		inputs = append(inputs, []string{in.Becomes, number(in.Row), in.Run, record.Shorten(in.ID, 120), ops.UndoneType(in)})
	}

	if err := a.printLimited([]string{"CANNOT BE RECALLED", "LSN", "KIND", "TYPE", "DESTINATION", "BRANCH"}, sent); err != nil {
		return err
	}
	if err := a.printLimited([]string{"CANNOT BE UNDONE", "CALL", "STEP", "TOOL", "STATUS", "OUTCOME"}, calls); err != nil {
		return err
	}
	return a.printLimited([]string{"INPUT OUTCOME", "N", "RUN", "ID", "TYPE"}, inputs)
}

// printLimited prints a blank line and a table of at most rewoundRows rows. It prints nothing if rows is empty.
func (a *app) printLimited(head []string, rows [][]string) error {
	if len(rows) == 0 {
		return nil
	}
	more := len(rows) - rewoundRows
	if err := errors.Join(a.blank(), a.table(head, rows[:min(len(rows), rewoundRows)])); err != nil || more <= 0 {
		return err
	}
	_, err := fmt.Fprintf(a.Stdout, "and %d more; use -o json to list them all\n", more)
	return err
}
