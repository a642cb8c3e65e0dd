package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"postrider/executor"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/sqlite"
)

func (a *app) inboxRequeue() *cobra.Command {
	return a.operation("requeue", "Give dead letters to their runs again", `Give dead letters to their runs again: under the same id, at the same place in the order, with all attempts again. One
whose time to expire has passed does not expire again. The node may be running.

With numbers, all of them are requeued or none; with --run or --all, those that can be, and the others are named. What
came in malformed cannot be; nor what is for a run that is done or failed, before postrider runs reopen RUN. The input
that a run is paused at is not dead: postrider runs resume RUN tries it again.`,
		"  postrider inbox requeue 17 18\n  postrider inbox requeue --run run-1 --reason 'disk replaced'\n  postrider inbox requeue --all --tenant ''",
		admin.Requeue, a.completeInput([]string{query.InputDead}, false)) // one that is malformed cannot be requeued
}

func (a *app) inboxDrop() *cobra.Command {
	return a.operation("drop", "Give inputs up for good", `Give up inputs that are dead or not over yet: by number, or with --run and --all the dead letters there are. A step in
hand with one changes nothing any more, and a run that is paused at one goes on with the next. Nothing is deleted: they
stay listed with postrider inbox ls --state dropped, and their ids stay taken. The node may be running.`,
		"  postrider inbox drop 17 --reason 'ordered twice'\n  postrider inbox drop --run run-1\n  postrider inbox drop --all",
		admin.Drop, a.completeInput(append([]string{query.InputDead}, query.InputStates[:query.LiveStates]...), true))
}

func (a *app) outboxRequeue() *cobra.Command {
	return a.operation("requeue", "Have dead letters sent again", `Have dead letters sent again, each alone, after all that is pending: under the key that it always had, so that consumers
put it in its place and nobody counts it twice. One stays a dead letter until the broker has confirmed it. The node may be
running.

With ids, all of them are requeued or none; with --run or --all, those that can be, and the others are named. What a rewind
took back cannot be, nor what has expired.`,
		"  postrider outbox requeue 17 18\n  postrider outbox requeue --run run-1 --reason 'limit raised'\n  postrider outbox requeue --all --tenant ''",
		admin.RequeueRecords, a.completeRecord)
}

func (a *app) outboxDrop() *cobra.Command {
	return a.operation("drop", "Give records up for good", `Give up dead letters, or the record at which a run's records are held, which then go on. Consumers keep the mark of an
event. Nothing is deleted before its time: they stay listed with postrider outbox ls --state dropped. The node may be
running.

By its id, and never by --run or --all, also a command whose receiver has not said what became of it: it is not sent again,
and may or may not have arrived.`,
		"  postrider outbox drop 17 --reason 'no longer needed'\n  postrider outbox drop --run run-1\n  postrider outbox drop --all",
		admin.DropRecords, a.completeRecord)
}

// listed is what the commands of a group are about.
var listed = map[string]string{"inbox": "input", "outbox": "record"}

// operation is a command that handles inputs or records, of which offer completes the numbers.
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
	c.Flags().StringVar(&which.Run, "run", "", "all dead letters of this `RUN`")
	c.Flags().BoolVar(&which.All, "all", false, "all dead letters of the tenant")
	c.Flags().StringVar(&reason, "reason", "", "`TEXT` that is kept with what was done")
	must(c.RegisterFlagCompletionFunc("run", a.completeRun(0)))
	c.RunE = func(c *cobra.Command, given []string) error {
		group := c.Parent().Name()
		usage := func(format string, args ...any) error {
			return withHint(usagef(format, args...), "usage: %s; postrider %s ls and %[2]s dead list the numbers", c.UseLine(), group)
		}
		if c.Flags().Changed("run") && which.Run == "" {
			return usage("--run must not be empty")
		}
		switch {
		case len(given) > 0 && (which.Run != "" || which.All), which.Run != "" && which.All:
			return usage("numbers, --run and --all exclude each other")
		case len(given) == 0 && which.Run == "" && !which.All:
			return usage("%s: no %s is named", c.CommandPath(), listed[group])
		}
		for _, arg := range given {
			n, err := strconv.ParseInt(arg, 10, 64)
			if err != nil || n < 1 {
				return usage("%q is no number", arg)
			}
			which.Rows = append(which.Rows, n)
		}
		which.Tenant = a.tenant
		return a.withNode(c, false, func(ctx context.Context, store *sqlite.Store) error {
			all, err := do(ctx, store, which, reason)
			if err != nil {
				return operationHint(group, err)
			}
			if len(all) == 0 && which.Run != "" && a.tenant != "" {
				if err := knownRun(ctx, store, a.tenant, which.Run); err != nil {
					return err
				}
			}
			return a.printHandled(group, name, all)
		})
	}
	return c
}

// operationHint adds a hint to a refused requeue or drop. group is "inbox" or "outbox".
func operationHint(group string, err error) error {
	if errors.Is(err, executor.ErrNotFound) {
		return withHint(err, "postrider %[1]s dead --tenant '' lists the dead letters of a database, %[1]s ls what is not over", group)
	}
	r, ok := errors.AsType[*admin.Refusal](err)
	if !ok {
		return err
	}
	switch r.Helps {
	case "resume":
		return withHint(err, "postrider runs resume RUN tries it again, postrider inbox drop %d has the run go on without it", r.Row)
	case "reopen":
		return withHint(err, "postrider runs reopen RUN has the run take inputs again, postrider inbox drop %d gives this one up", r.Row)
	case "drop":
		return withHint(err, "postrider %s drop %d gives it up", group, r.Row)
	}
	return withHint(err, "postrider %s ls --run RUN --state all lists what became of a run's %ss", group, listed[group])
}

func (a *app) printHandled(group, action string, all []admin.Handled) error {
	done := action + map[string]string{"requeue": "d", "drop": "ped"}[action]
	var refused error
	n := 0
	for _, h := range all {
		if h.Refused != nil {
			n++
			refused = cmp.Or(refused, error(h.Refused))
		}
	}
	if n > 0 && n == len(all) { // then it failed
		return operationHint(group, fmt.Errorf("none of %d dead letters can be %s: %w", n, done, refused))
	}
	out := list{app: a}
	var rows [][]string
	for _, h := range all {
		result, note := done, ""
		if h.Refused != nil {
			result, note = "left", h.Refused.Text
		} else if h.NoExpiry {
			note = "its time to expire had passed; it does not expire again"
		}
		if a.output == "table" {
			rows = append(rows, []string{number(h.Row), h.Tenant, h.Run, truncate(h.ID, 80), result, truncate(note, 300)})
		} else if err := out.add(object("n", h.Row, "tenant", h.Tenant, "run", h.Run, "id", h.ID, "result", result, "note", note)); err != nil {
			return err
		}
	}
	if a.output == "table" {
		return a.table([]string{"N", "TENANT", "RUN", "ID", "RESULT", "NOTE"}, rows)
	}
	return out.end()
}
