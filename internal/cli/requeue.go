package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
	"postrider/internal/ops"
	"postrider/internal/record"
	"postrider/internal/sqlite"
)

func (a *app) inboxRequeue() *cobra.Command {
	return a.operation(ops.Requeue, "Redeliver dead-lettered inputs to their runs",
		`Redeliver dead-lettered inputs to their runs. Each input keeps its ID and its position in the run's order, and its
attempt count is reset. An input whose expiry time has passed no longer expires. The node may be running.

The run may have consumed newer inputs meanwhile. An old reading or command then takes effect after them, and can switch
a device to the wrong state. Discard such an input with postrider inbox drop instead.

If you pass input numbers, either all of them are requeued or none. With --run or --all, the inputs that cannot be
requeued are skipped and listed. The exit code is 4 if nothing was requeued because an input was not eligible.

A malformed input cannot be requeued. For a run that is done or failed, first run postrider runs reopen RUN. The input
at which a run is paused is not a dead letter; retry it with postrider runs resume RUN.

By number, you can also requeue a command that waits for an earlier command from another node. It stops waiting, so it
may be consumed out of order.`,
		"  postrider inbox requeue 17 18\n  postrider inbox requeue --run run-1 --reason 'disk replaced'\n  postrider inbox requeue --all --tenant ''",
		ops.Inbox, a.completeInput([]string{query.InputDead}, false)) // a malformed input cannot be requeued
}

func (a *app) inboxDrop() *cobra.Command {
	c := a.operation(ops.Drop, "Discard inputs permanently",
		`Discard inputs permanently. By number, you can drop dead letters and unfinished inputs. --run and --all select only dead
letters. The node may be running.

If a step is processing the input, its result is ignored. A run that is paused at the input continues with the next one.

--pending --run RUN drops all inputs that are due for the run instead, and prints their number. It keeps timers,
commands, cancellations, call results, the inputs that a workflow waits for, and the input of a step in flight.
A paused run stays paused.

A dropped input is kept for at least the node's --dedup-window, counted from its arrival and not from the drop. Until
then, postrider inbox ls --state dropped lists it, and its ID still counts for deduplication.`,
		"  postrider inbox drop 17 --reason 'ordered twice'\n  postrider inbox drop --run run-1\n"+
			"  postrider inbox drop --pending --run run-1\n  postrider inbox drop --all",
		ops.Inbox, a.completeInput(append([]string{query.InputDead}, query.InputStates[:query.LiveStates]...), true))
	a.addDropPending(c, ops.Inbox)
	return c
}

func (a *app) outboxRequeue() *cobra.Command {
	return a.operation(ops.Requeue, "Resend dead-lettered records",
		`Resend dead-lettered records. Each is sent on its own, after all pending records. It keeps its original key, so
consumers put it in the right position and count it only once. A record stays a dead letter until the broker
acknowledges it. A retained message is skipped as superseded if the broker has acknowledged a later one on its topic.
Any other message is sent even then, and can undo the later one at a device. The node may be running.

If you pass record IDs, either all of them are requeued or none. With --run or --all, the records that cannot be
requeued are skipped and listed. The exit code is 4 if nothing was requeued because a record was not eligible. A record
that has expired, or whose step a rewind abandoned, cannot be requeued.`,
		"  postrider outbox requeue 17 18\n  postrider outbox requeue --run run-1 --reason 'limit raised'\n  postrider outbox requeue --all --tenant ''",
		ops.Outbox, a.completeRecord)
}

func (a *app) outboxDrop() *cobra.Command {
	c := a.operation(ops.Drop, "Discard records permanently",
		`Discard dead-lettered records permanently. Consumers keep the mark (the placeholder) of a dropped event. Dropped records
are not deleted early: postrider outbox ls --state dropped lists them until retention removes them. The node may be
running.

--run and --all select only dead letters. By ID, you can also drop:

  - The record that blocks a held branch. The records behind it are then shipped.
  - A command that is awaiting a receipt. It is not resent, and it may or may not have arrived.
  - A pending message. It is not sent, but may still arrive if it is in flight.

--pending --run RUN drops all pending messages of the run instead. It keeps the run's events and commands.`,
		"  postrider outbox drop 17 --reason 'no longer needed'\n  postrider outbox drop --run run-1\n"+
			"  postrider outbox drop --pending --run run-1\n  postrider outbox drop --all",
		ops.Outbox, a.completeRecord)
	a.addDropPending(c, ops.Outbox)
	return c
}

// operation builds a requeue or drop command for inputs or records. offer completes the numbers in a shell.
func (a *app) operation(
	action ops.RowAction, short, long, example string, queue ops.Queue, offer cobra.CompletionFunc,
) *cobra.Command {
	r := ops.HandleRows{Queue: queue, Action: action}
	var run string
	c := &cobra.Command{
		Use:               string(action) + " {N… | --run RUN | --all}",
		Short:             short,
		Long:              long,
		Example:           example,
		ValidArgsFunction: offer,
	}
	c.Flags().StringVar(&run, "run", "", "select all dead letters of this `RUN`")
	c.Flags().BoolVar(&r.All, "all", false, "select all dead letters of the tenant")
	c.Flags().StringVar(&r.Reason, "reason", "", "`TEXT` to record in the audit table")
	config.AllowVariables(c.Flags(), "reason")
	completeFlag(c, "run", a.completeRun(0))
	c.RunE = func(c *cobra.Command, given []string) error {
		r.Tenant = a.tenant
		if c.Flags().Changed("run") {
			r.Run = &run
		}
		if err := parseSelection(c, given, &r); err != nil {
			return cmdkit.WithHint(err, "usage: %s; run postrider %s ls or %[2]s dead to find the numbers", c.UseLine(), queue)
		}

		return a.withNode(c, false, func(ctx context.Context, store *sqlite.Store) error {
			all, err := r.Do(ctx, store)
			if err != nil {
				return withRemedy(err)
			}
			if len(all) == 0 && r.Run != nil && action == ops.Drop {
				rows := map[ops.Queue]string{ops.Inbox: "inputs", ops.Outbox: "messages"}[queue]
				defer fmt.Fprintf(a.Stderr, "the run has no dead letters; to drop its pending %s, add --pending\n", rows)
			}
			return a.printHandled(action, all)
		})
	}
	return c
}

// parseSelection sets r.Rows from the arguments, and returns a usage error if the request is invalid.
func parseSelection(c *cobra.Command, given []string, r *ops.HandleRows) error {
	for _, arg := range given {
		n, err := strconv.ParseInt(arg, 10, 64)
		if err != nil || n < 0 {
			n = 0 // Validate refuses it
		}
		r.Rows = append(r.Rows, n)
	}

	err := r.Validate()
	switch {
	case r.Run != nil && *r.Run == "": // ops.ErrEmptyRun, which this command reports before any other
		return cmdkit.Usagef("--run must not be empty")
	case errors.Is(err, ops.ErrSeveralSelections):
		return cmdkit.Usagef("numbers, --run and --all are mutually exclusive")
	case errors.Is(err, ops.ErrNoSelection):
		return cmdkit.Usagef("%s: no %s specified", commandName(c), rowNouns[r.Queue])
	case errors.Is(err, ops.ErrRowNumbers):
		return cmdkit.Usagef("%q is not a positive integer", given[slices.Index(r.Rows, 0)])
	}
	return err
}

func (a *app) printHandled(action ops.RowAction, all []admin.Handled) error {
	json := func(h *admin.Handled) []byte { return ops.Handled(action, h) }
	return printList(a, all, json, []string{"N", "TENANT", "RUN", "ID", "RESULT", "NOTE"}, func(h *admin.Handled) []string {
		result, note := ops.HandledResult(action, h)
		return []string{number(h.Row), h.Tenant, h.Run, record.Shorten(h.ID, 80), result, record.Shorten(note, 300)}
	})
}
