package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"postrider/fold"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
	"postrider/internal/ops"
	"postrider/internal/record"
)

func (a *app) foldShow() *cobra.Command {
	var node string
	var branches bool
	var history int
	c := &cobra.Command{
		Use:   "show RUN",
		Short: "Show the events of a run's live lineage, in order, up to the first gap",
		Long: `Show the events of a run's live lineage that the fold has received, in order, up to the first gap. Events undone by a
rewind or a restore are left out. Table output also lists holes: ranges of events that the node deleted
before the fold received them.

A run name has several histories if it was used again on its node: after runs rm or the run's expiry, or by another
database with the same node name. The command shows the one with the newest event, and lists the others. Select one
with --history.

With --branches, show every branch of the run instead: where it forked, whether it is live, and how many of its events
are shown, parked behind a gap or abandoned. JSON output also includes the events themselves.`,
		Example:           "  postrider fold show run-1\n  postrider fold show run-1 --node line-1 -o json\n  postrider fold show run-1 --branches",
		Args:              a.args(1, "RUN"),
		ValidArgsFunction: a.completeFolded,
	}
	c.Flags().StringVar(&node, "node", "", "`NAME` of the run's node; required if several nodes have a run with this name")
	c.Flags().BoolVar(&branches, "branches", false, "show all branches, including abandoned events and events parked behind a gap")
	c.Flags().IntVar(&history, "history", 0, "`NUMBER` of the history to show, from 1 for the oldest (default: the one with the newest event)")
	config.AllowVariables(c.Flags(), "branches", "history")
	completeFlag(c, "node", a.completeFoldedNode)
	c.RunE = func(c *cobra.Command, given []string) error {
		if c.Flags().Changed("history") && (history < 1 || branches) {
			return cmdkit.Usagef("--history must be at least 1, and cannot be used with --branches")
		}
		show := func(ctx context.Context, f *fold.Fold, run, node string) error {
			return a.showLineage(ctx, f, run, node, history)
		}
		if branches {
			show = a.showBranches
		}
		return a.withFold(c, cmdkit.DatabaseTimeout, func(ctx context.Context, f *fold.Fold) error {
			err := show(ctx, f, given[0], node)
			if _, ok := errors.AsType[*fold.AmbiguousError](err); ok {
				return cmdkit.WithHint(&cmdkit.UsageError{Err: err}, "select a node with --node NAME")
			}
			if _, ok := errors.AsType[*fold.NoHistoryError](err); ok {
				return cmdkit.WithHint(err, "omit --history to list the histories")
			}
			if errors.Is(err, fold.ErrNotFound) && node != "" {
				return foldLookupError(ctx, f, a.tenant, given[0], err)
			}
			if errors.Is(err, fold.ErrNotFound) {
				return cmdkit.WithHint(err,
					"the fold has no events of this run; "+
						"run postrider outbox ls on its node to list unshipped records, "+
						"or select another tenant with --tenant NAME")
			}
			return err
		})
	}
	return c
}

func (a *app) showLineage(ctx context.Context, f *fold.Fold, run, node string, history int) error {
	s, err := f.ShowHistory(ctx, a.tenant, run, node, history)
	if err != nil {
		return err
	}

	which := fmt.Sprintf("%d of %d with this name; select another with --history NUMBER", s.History, len(s.Histories))
	if len(s.Histories) > 0 && history == 0 && a.output != "table" {
		fmt.Fprintln(a.Stderr, "hint: this is history "+which)
	}

	switch a.output {
	case "json":
		return a.printJSON(s.AppendJSON(nil))
	case "jsonl":
		return printValues(a, s.Records, func(r *fold.ShownRecord) []byte { return r.AppendJSON(nil) })
	}

	fields := []string{"tenant", s.Tenant, "node", s.Node, "run", s.Run, "branch", s.Branch, "lsn", number(s.LSN)}
	fields = withOriginalName(fields, s.OriginalName)
	if s.Branch == "" {
		fields = append(fields, "note", "no branch is live: a restore undid this run, or its first event has not arrived; --branches lists the stored events")
	}
	var holes []string
	for _, h := range s.Holes {
		holes = append(holes, number(h[0])+"-"+number(h[1]))
	}
	if len(holes) > 0 {
		fields = append(fields, "holes", "LSN "+strings.Join(holes, ", ")+": deleted on the node before this fold requested them")
	}
	if s.PrunedLSN > 0 {
		fields = append(fields, "pruned", "events up to LSN "+number(s.PrunedLSN)+" were deleted by --keep-for")
	}
	if len(s.Histories) > 0 {
		fields = append(fields, "history", which)
	}
	if err := errors.Join(a.fields(fields...), a.blank(), a.histories(s.Histories)); err != nil {
		return err
	}

	rows := make([][]string, len(s.Records))
	for i, r := range s.Records {
		rows[i] = []string{number(r.LSN), r.Branch, ops.EventTime(r.Time), r.Type, record.Shorten(r.Subject, 80),
			record.Shorten(string(r.Data), 200)}
	}
	return a.table([]string{"LSN", "BRANCH", "TIME", "TYPE", "SUBJECT", "DATA"}, rows)
}

// histories prints the histories of a run name, if there are several.
func (a *app) histories(list []fold.History) error {
	if len(list) == 0 {
		return nil
	}
	rows := make([][]string, len(list))
	for i, h := range list {
		rows[i] = []string{number(int64(h.Number)), h.DB, h.Branch, ""}
		if !h.Newest.IsZero() {
			rows[i][3] = h.Newest.Format(time.RFC3339)
		}
	}
	return errors.Join(a.table([]string{"HISTORY", "DATABASE", "BRANCH", "NEWEST EVENT"}, rows), a.blank())
}

func (a *app) showBranches(ctx context.Context, f *fold.Fold, run, node string) error {
	all, err := f.Branches(ctx, a.tenant, run, node)
	if err != nil {
		return err
	}

	switch a.output {
	case "json":
		return a.printJSON(all.AppendJSON(nil))
	case "jsonl":
		return printValues(a, all.Branches, func(b *fold.Branch) []byte { return b.AppendJSON(nil) })
	}

	fields := withOriginalName([]string{"tenant", all.Tenant, "node", all.Node, "run", all.Run}, all.OriginalName)
	if err := a.fields(fields...); err != nil {
		return err
	}
	if err := a.blank(); err != nil {
		return err
	}

	rows := make([][]string, len(all.Branches))
	for i, b := range all.Branches {
		live := yesNo(b.Live)
		if !b.Known {
			live = "unknown"
		}
		rows[i] = []string{
			b.Branch, number(b.Gen), number(b.Epoch), live, b.Parent, number(b.ForkStep), number(b.ForkLSN),
			number(b.Shown), number(b.Parked), number(b.Abandoned),
		}
	}
	return a.table([]string{"BRANCH", "GEN", "EPOCH", "LIVE", "PARENT", "FORK STEP", "FORK LSN", "SHOWN", "PARKED", "ABANDONED"}, rows)
}

// foldLookupError adds a hint to a not-found error that lists the nodes that do have a run with this name.
func foldLookupError(ctx context.Context, f *fold.Fold, tenant, run string, err error) error {
	s, other := f.Show(ctx, tenant, run, "")
	if ambiguous, ok := errors.AsType[*fold.AmbiguousError](other); ok {
		return cmdkit.WithHint(err, "these nodes have a run with this name: %s", strings.Join(ambiguous.Nodes, ", "))
	}
	if other == nil {
		return cmdkit.WithHint(err, "node %s has a run with this name", s.Node)
	}
	return err
}
