package cli

import (
	"context"

	"github.com/spf13/cobra"

	"postrider/executor/query"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
	"postrider/internal/ops"
	"postrider/internal/record"
	"postrider/internal/sqlite"
)

func (a *app) auditCommand() *cobra.Command {
	var limit int
	var before int64
	c := &cobra.Command{
		Use:   "audit",
		Short: "List operator actions, newest first",
		Long: `List the actions that operators have taken on this node, in all tenants and newest first. They include rewinds; paused,
cancelled, resumed and removed runs; requeued and dropped dead letters; decisions about tool calls; reloads; and the
locks, releases and unlocks that they have sent to devices. The table shortens long details; -o json has them in full.

An action from the console or the admin API has the name of its admin token, if that has one. An action from the command
line has no name.`,
		Example: "  postrider audit\n  postrider audit --before 120 --limit 20 -o jsonl",
		Args:    a.rejectFlags(a.noArgs, "tenant"),
	}
	c.Flags().IntVar(&limit, "limit", 50, "maximum `NUMBER` of actions to list")
	c.Flags().Int64Var(&before, "before", 0, "list only actions before the one with this `ID` (default: start at the newest)")
	config.AllowVariables(c.Flags(), "before", "limit")
	c.RunE = func(c *cobra.Command, _ []string) error {
		switch {
		case limit < 1:
			return cmdkit.Usagef("--limit must be at least 1")
		case before < 0:
			return cmdkit.Usagef("--before: %d is negative", before)
		}
		return a.withNodeFor(c, untimed, true, func(ctx context.Context, store *sqlite.Store) error {
			return printPages(ctx, newListing(a, a.output, auditLayout), func(ctx context.Context, after *query.AuditEntry) ([]query.AuditEntry, bool, error) {
				if after != nil {
					before = after.ID
				}
				entries, err := query.Audit(ctx, store, before, min(limit, page))
				limit -= len(entries)
				return entries, len(entries) == page && limit > 0, err
			})
		})
	}
	return c
}

var auditLayout = layout[query.AuditEntry]{
	tableHead: []string{"ID", "TIME", "ACTION", "SUBJECT", "DETAIL"},
	tableRow: func(e *query.AuditEntry) []string {
		action := e.Action
		if e.Operator != "" {
			action += " by " + e.Operator
		}
		return []string{number(e.ID), ops.Timestamp(e.AtUS), action, record.Shorten(e.Subject, 200), record.Shorten(e.Detail, 200)}
	},
	json: func(e *query.AuditEntry, dst []byte) []byte { return append(dst, ops.AuditEntry(e)...) },
}
