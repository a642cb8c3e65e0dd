package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"postrider/executor/query"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
	"postrider/internal/ops"
	"postrider/internal/record"
	"postrider/internal/sqlite"
)

func (a *app) inboxCommand() *cobra.Command {
	return a.group(&cobra.Command{
		Use:     "inbox",
		Short:   "List, requeue and drop inputs",
		Example: "  postrider inbox ls\n  postrider inbox dead\n  postrider inbox requeue 17\n  postrider inbox drop --run run-1",
	}, a.inboxLs(), a.inboxDead(), a.inboxRequeue(), a.inboxDrop())
}

func (a *app) inboxLs() *cobra.Command {
	var states []string
	f := query.InputFilter{}
	c := &cobra.Command{
		Use:   "ls",
		Short: "List inputs in the order they are due",
		Long: `List inputs in the order they are due. By default, only unfinished inputs are listed. Their states are:

  waiting       not due yet, or a command from another node that waits for an earlier one
  pending       due, and waiting for its turn or for the reason in the WHY column
  running       a step is processing it
  paused        its run is paused at this input
  unhosted      its agent is not hosted on this node
  elsewhere     belongs to another node and will be handed over

Use --state to list inputs in the other states:

  dead          a dead letter; see postrider inbox dead
  dropped       dropped by an operator
  handed-over   handed over to another node
  cancelled     cancelled by the agent that sent it
  consumed      consumed by a step; listed only with --run

The N column is the number to pass to inbox requeue and inbox drop.`,
		Example: "  postrider inbox ls\n" +
			"  postrider inbox ls --run run-1 --state all\n" +
			"  postrider inbox ls --tenant '' --state paused --state dead -o jsonl",
		Args: a.noArgs,
	}
	c.Flags().StringArrayVar(&states, "state", nil, "list only inputs in this `STATE`, or all; may be repeated (default: unfinished inputs)")
	config.AllowVariables(c.Flags(), "state")
	a.inputFlags(c, &f)
	completeFlag(c, "state", cobra.FixedCompletions(append(slices.Clone(query.InputStates), "all"), cobra.ShellCompDirectiveNoFileComp))
	c.RunE = func(c *cobra.Command, _ []string) (err error) {
		switch f.States, err = ops.InputStates(states, f.Run); {
		case errors.Is(err, ops.ErrNeedsRun):
			return cmdkit.Usagef("--state consumed requires --run RUN")
		case err != nil:
			return cmdkit.Usagef("--state: %w", err)
		}
		return a.listInputs(c, f, inboxColumns)
	}
	return c
}

func (a *app) inboxDead() *cobra.Command {
	f := query.InputFilter{States: []string{query.InputDead}}
	c := &cobra.Command{
		Use:   "dead",
		Short: "List dead-lettered inputs and why they failed",
		Long: `List the dead letters in the inbox, with the reason for each. A dead letter stays until you requeue or drop it:

  postrider inbox requeue N   redeliver the input to its run, after you have fixed the cause
  postrider inbox drop N      discard the input; inbox ls --state dropped still lists it

A malformed message from the broker can only be dropped. To requeue an input for a run that is done or failed, first run
postrider runs reopen RUN.`,
		Example: "  postrider inbox dead\n  postrider inbox dead --run run-1 --data --detail\n  postrider inbox dead --tenant '' -o json",
		Args:    a.noArgs,
	}
	a.inputFlags(c, &f)
	c.RunE = func(c *cobra.Command, _ []string) error { return a.listInputs(c, f, deadColumns) }
	return c
}

// inputFlags adds the flags that inbox ls and inbox dead share.
func (a *app) inputFlags(c *cobra.Command, f *query.InputFilter) {
	c.Flags().StringVar(&f.Run, "run", "", "list only inputs of this `RUN`")
	c.Flags().StringVar(&f.Agent, "agent", "", "list only inputs for this `AGENT`")
	c.Flags().BoolVar(&f.Data, "data", false, "include each input's data (truncated in table output), and in JSON output its attributes")
	c.Flags().Bool("detail", false, "print the traceback or stderr of each failed input below the table; JSON output always has it")
	c.Flags().IntVar(&f.Limit, "limit", 100, fmt.Sprintf("maximum `NUMBER` of inputs to list, up to %d", maxListed))
	c.Flags().Int64Var(&f.After, "after", 0, "start the list after input number `N`")
	config.AllowVariables(c.Flags(), "run", "after", "detail", "limit")
	completeFlag(c, "run", a.completeRun(0))
	completeFlag(c, "agent", a.completeAgent)
}

var (
	inboxColumns = []string{"N", "TENANT", "RUN", "AGENT", "ID", "TYPE", "STATE", "DUE", "ATTEMPTS", "NEXT TRY", "WHY"}
	deadColumns  = []string{"N", "TENANT", "RUN", "AGENT", "ID", "TYPE", "FROM", "DIED", "ATTEMPTS", "WHY"}
)

// inputRow returns the table row of an input. columns is inboxColumns or deadColumns.
func inputRow(in *query.InputInfo, columns []string) []string {
	agent := in.Agent
	if in.Node != "" {
		agent += "@" + in.Node
	}
	reason := in.Reason
	if in.LastError != "" && reason == "" {
		reason = ops.Cause(in.LastError)
	}

	cells := map[string]string{
		"N":        number(in.Row),
		"TENANT":   in.Tenant,
		"RUN":      in.Run,
		"AGENT":    agent,
		"ID":       record.Shorten(in.ID, 80),
		"TYPE":     record.Shorten(in.Type, 80),
		"STATE":    in.State,
		"DUE":      ops.Timestamp(in.DueUS),
		"ATTEMPTS": number(in.Attempts),
		"NEXT TRY": ops.Timestamp(in.NextUS),
		"FROM":     record.Shorten(in.Source, 120),
		"DIED":     ops.Timestamp(in.EndedUS),
		"WHY":      record.Shorten(ops.Cause(reason), 200),
	}

	row := make([]string, len(columns))
	for i, name := range columns {
		row[i] = cells[name]
	}
	return row
}

func (a *app) listInputs(c *cobra.Command, f query.InputFilter, columns []string) error {
	if err := checkPage(f.Limit, f.After); err != nil {
		return err
	}
	detail, err := c.Flags().GetBool("detail")
	if err != nil {
		return err
	}

	f.Tenant = a.tenant
	return a.withNode(c, true, func(ctx context.Context, store *sqlite.Store) error {
		return a.printInputs(ctx, store, f, columns, detail)
	})
}

// inputsPageWithData is the number of inputs that one query reads with --data. It is small because each may hold 8 MiB.
const inputsPageWithData = 16

func (a *app) printInputs(ctx context.Context, store *sqlite.Store, f query.InputFilter, columns []string, detail bool) error {
	out := list{app: a}
	var rows [][]string
	var details [][2]string // heading and text
	listed, left, more := 0, f.Limit, true
	for more && left > 0 {
		if f.Limit = left; f.Data {
			f.Limit = min(left, inputsPageWithData)
		}
		var inputs []query.InputInfo
		var err error
		inputs, more, err = query.Inputs(ctx, store, f)
		if err != nil {
			return err
		}

		for i := range inputs {
			in := &inputs[i]
			if a.output == "table" {
				row := inputRow(in, columns)
				if f.Data {
					row = append(row, record.Shorten(string(in.Data), 200))
				}
				rows = append(rows, append(row, in.OriginalName))
				if detail {
					details = append(details, [2]string{"ERROR DETAIL OF INPUT " + number(in.Row), in.ErrorDetail})
				}
			} else if err := out.add(ops.Input(in, f.Data)); err != nil {
				return err
			}
			f.After = in.Row
		}
		listed, left = listed+len(inputs), left-len(inputs)
	}

	if listed == 0 {
		if err := ops.CheckRun(ctx, store, f.Tenant, f.Run); err != nil {
			return noRun(err)
		}
	}

	var err error
	if a.output == "table" {
		if f.Data {
			columns = append(slices.Clone(columns), "DATA")
		}
		err = a.runTable(columns, rows)
		for i := 0; err == nil && i < len(details); i++ {
			err = a.printDetail(details[i][0], details[i][1])
		}
	} else {
		err = out.end()
	}

	if err == nil && more {
		fmt.Fprintf(a.Stderr, "more inputs follow; list them with --after %d\n", f.After)
	}
	return err
}
