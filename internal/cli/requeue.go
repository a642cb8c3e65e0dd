package cli

import (
	"context"
	"errors"
	"strconv"

	"github.com/spf13/cobra"

	"postrider/executor"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/ops"
	"postrider/internal/sqlite"
)

func (a *app) inboxRequeue() *cobra.Command {
	return a.operation("requeue", "Redeliver dead-lettered inputs to their runs", `Redeliver dead-lettered inputs to their runs. Each input keeps its ID and its position in the run's order, and its
attempt count is reset. An input whose expiry time has passed no longer expires. The node may be running.

If you pass input numbers, either all of them are requeued or none. With --run or --all, the inputs that cannot be
requeued are skipped and listed. The exit code is 4 if nothing was requeued because an input was not eligible.

A malformed input cannot be requeued. For a run that is done or failed, first run postrider runs reopen RUN. The input
at which a run is paused is not a dead letter; retry it with postrider runs resume RUN.`,
		"  postrider inbox requeue 17 18\n  postrider inbox requeue --run run-1 --reason 'disk replaced'\n  postrider inbox requeue --all --tenant ''",
		admin.Requeue, a.completeInput([]string{query.InputDead}, false)) // a malformed input cannot be requeued
}

func (a *app) inboxDrop() *cobra.Command {
	return a.operation("drop", "Discard inputs permanently", `Discard inputs permanently. By number, you can drop dead letters and unfinished inputs. --run and --all select only dead
letters. The node may be running.

If a step is processing the input, its result is ignored. A run that is paused at the input continues with the next one.
A dropped input is kept for at least the node's --dedup-window, counted from its arrival and not from the drop. Until
then, postrider inbox ls --state dropped lists it, and its ID still counts for deduplication.`,
		"  postrider inbox drop 17 --reason 'ordered twice'\n  postrider inbox drop --run run-1\n  postrider inbox drop --all",
		admin.Drop, a.completeInput(append([]string{query.InputDead}, query.InputStates[:query.LiveStates]...), true))
}

func (a *app) outboxRequeue() *cobra.Command {
	return a.operation("requeue", "Resend dead-lettered records", `Resend dead-lettered records. Each is sent on its own, after all pending records. It keeps its original key, so
consumers put it in the right position and count it only once. A record stays a dead letter until the broker
acknowledges it. A retained message is skipped as superseded if the broker has acknowledged a later one on its topic.
The node may be running.

If you pass record IDs, either all of them are requeued or none. With --run or --all, the records that cannot be
requeued are skipped and listed. The exit code is 4 if nothing was requeued because a record was not eligible. A record
that has expired, or whose step a rewind abandoned, cannot be requeued.`,
		"  postrider outbox requeue 17 18\n  postrider outbox requeue --run run-1 --reason 'limit raised'\n  postrider outbox requeue --all --tenant ''",
		admin.RequeueRecords, a.completeRecord)
}

func (a *app) outboxDrop() *cobra.Command {
	return a.operation("drop", "Discard records permanently", `Discard dead-lettered records permanently. Consumers keep the mark (the placeholder) of a dropped event. Dropped records
are not deleted early: postrider outbox ls --state dropped lists them until retention removes them. The node may be
running.

--run and --all select only dead letters. By ID, you can also drop:

  - The record that blocks a held branch. The records behind it are then shipped.
  - A command that is awaiting a receipt. It is not resent, and it may or may not have arrived.`,
		"  postrider outbox drop 17 --reason 'no longer needed'\n  postrider outbox drop --run run-1\n  postrider outbox drop --all",
		admin.DropRecords, a.completeRecord)
}

// listed maps a command group to the noun for the items that it handles.
var listed = map[string]string{"inbox": "input", "outbox": "record"}

// operation builds a requeue or drop command for inputs or records. offer completes the numbers in a shell.
func (a *app) operation(name, short, long, example string,
	do func(context.Context, *sqlite.Store, admin.Selection, string) ([]admin.Handled, error), offer cobra.CompletionFunc) *cobra.Command {
	var which admin.Selection
	var reason string
	c := &cobra.Command{
		Use:               name + " {N… | --run RUN | --all}",
		Short:             short,
		Long:              long,
		Example:           example,
		ValidArgsFunction: offer,
	}
	c.Flags().StringVar(&which.Run, "run", "", "select all dead letters of this `RUN`")
	c.Flags().BoolVar(&which.All, "all", false, "select all dead letters of the tenant")
	c.Flags().StringVar(&reason, "reason", "", "`TEXT` to record in the audit table")
	must(c.RegisterFlagCompletionFunc("run", a.completeRun(0)))
	c.RunE = func(c *cobra.Command, given []string) error {
		group := c.Parent().Name()
		usage := func(format string, args ...any) error {
			return cmdkit.WithHint(cmdkit.Usagef(format, args...), "usage: %s; run postrider %s ls or %[2]s dead to find the numbers", c.UseLine(), group)
		}
		if c.Flags().Changed("run") && which.Run == "" {
			return usage("--run must not be empty")
		}
		switch {
		case len(given) > 0 && (which.Run != "" || which.All), which.Run != "" && which.All:
			return usage("numbers, --run and --all are mutually exclusive")
		case len(given) == 0 && which.Run == "" && !which.All:
			return usage("%s: no %s specified", commandName(c), listed[group])
		}
		for _, arg := range given {
			n, err := strconv.ParseInt(arg, 10, 64)
			if err != nil || n < 1 {
				return usage("%q is not a positive integer", arg)
			}
			which.Rows = append(which.Rows, n)
		}
		which.Tenant = a.tenant
		return a.withNode(c, false, func(ctx context.Context, store *sqlite.Store) error {
			all, err := do(ctx, store, which, reason)
			if err != nil {
				return operationHint(group, err)
			}
			if len(all) == 0 {
				if err := ops.CheckRun(ctx, store, a.tenant, which.Run); err != nil {
					return noRun(err)
				}
			}
			return a.printHandled(group, name, all)
		})
	}
	return c
}

// operationHint adds a hint to a rejected requeue or drop. group is "inbox" or "outbox".
func operationHint(group string, err error) error {
	if errors.Is(err, executor.ErrNotFound) {
		return cmdkit.WithHint(err, "run postrider %[1]s dead --tenant '' to list all dead letters, or %[1]s ls to list unfinished items", group)
	}
	r, ok := errors.AsType[*admin.Refusal](err)
	if !ok {
		return err
	}
	switch r.Helps {
	case "resume":
		return cmdkit.WithHint(err, "run postrider runs resume RUN to retry the input, or postrider inbox drop %d to continue without it", r.Row)
	case "reopen":
		return cmdkit.WithHint(err, "run postrider runs reopen RUN to let the run accept inputs again, or postrider inbox drop %d to discard this input", r.Row)
	case "drop":
		return cmdkit.WithHint(err, "run postrider %s drop %d to discard it", group, r.Row)
	}
	return cmdkit.WithHint(err, "run postrider %s ls --run RUN --state all to see the states of a run's %ss", group, listed[group])
}

func (a *app) printHandled(group, action string, all []admin.Handled) error {
	if err := ops.AllRefused(action, all); err != nil {
		return operationHint(group, err)
	}
	out := list{app: a}
	var rows [][]string
	for _, h := range all {
		if a.output == "table" {
			result, note := ops.HandledResult(action, &h)
			rows = append(rows, []string{number(h.Row), h.Tenant, h.Run, cmdkit.Truncate(h.ID, 80), result, cmdkit.Truncate(note, 300)})
		} else if err := out.add(ops.Handled(action, &h)); err != nil {
			return err
		}
	}
	if a.output == "table" {
		return a.table([]string{"N", "TENANT", "RUN", "ID", "RESULT", "NOTE"}, rows)
	}
	return out.end()
}
