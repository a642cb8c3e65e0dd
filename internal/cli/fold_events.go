package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"postrider/fold"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
	"postrider/internal/ops"
	"postrider/internal/record"
)

// eventsFlags holds the options of fold events.
type eventsFlags struct {
	Filter fold.EventFilter
	Limit  int // 0 means none
	Follow bool
	After  string
}

// eventsPage is the number of events that one query reads. It is large because a file of an older format has no index on
// time, and is searched completely for each page.
const eventsPage = 10_000

func (a *app) foldEvents() *cobra.Command {
	var o eventsFlags
	var since, until string
	isFeed := func(c *cobra.Command) bool { return o.Follow || c.Flags().Changed("after") }
	c := &cobra.Command{
		Use:   "events",
		Short: "List the visible events of all runs, or follow the change feed",
		Long: `List the events that the fold has, without those that a rewind or a restore has undone. They are sorted by time, or with
--run in the order of the run's history. The table shortens long data; the other formats have all columns in full. In
CSV, an apostrophe precedes text that a spreadsheet could take for a formula.

With --follow or --after, print the change feed instead. An "append" adds an event, and a "retract" removes a range of
LSNs from a branch. Store each change's cursor together with its effect, and resume with --after CURSOR. The feed covers
all tenants unless --tenant is on the command line. --type, --since and --until never hide a retraction. With --follow,
-o json prints the same as -o jsonl, because the stream has no end.`,
		Example: "  postrider fold events --run run-1\n" +
			"  postrider fold events --type reading --since 1h -o csv > readings.csv\n" +
			"  postrider fold events --follow --after now\n" +
			"  postrider fold events --follow --after \"$CURSOR\" -o jsonl",
		Annotations: map[string]string{printsCSV: ""},
		Args: func(c *cobra.Command, given []string) error {
			if isFeed(c) {
				config.IgnoreVariables(c, "tenant") // it would hide events from a consumer
			}
			return a.noArgs(c, given)
		},
	}
	flags := c.Flags()
	flags.StringVar(&o.Filter.Node, "node", "", "print only the events of node `NAME`")
	flags.StringVar(&o.Filter.Run, "run", "", "print only the events of `RUN`")
	flags.StringVar(&o.Filter.Type, "type", "", "print only events of this `TYPE`")
	flags.StringVar(&since, "since", "", "print only events at or after `TIME`, which may also be a duration before now, such as 1h")
	flags.StringVar(&until, "until", "", "print only events before `TIME`, which may also be a duration before now")
	flags.IntVar(&o.Limit, "limit", 0, "stop after this `NUMBER` of events or changes (default: no limit)")
	flags.BoolVarP(&o.Follow, "follow", "f", false, "print the change feed, and wait for more changes until interrupted")
	flags.StringVar(&o.After, "after", "", "print the change feed after `CURSOR`; '' is its start, and \"now\" is its end")
	completeFlag(c, "node", a.completeFoldedNode)
	completeFlag(c, "run", a.completeFolded)
	completeFlag(c, "after", cobra.FixedCompletions([]string{"now"}, cobra.ShellCompDirectiveNoFileComp))
	c.RunE = func(c *cobra.Command, _ []string) (err error) {
		if o.Limit < 0 {
			return cmdkit.Usagef("--limit: %d is negative", o.Limit)
		}
		if o.Filter.Since, o.Filter.Until, err = parsePeriod(since, until, time.Now()); err != nil {
			return err
		}
		if !isFeed(c) || c.Flags().Changed("tenant") {
			o.Filter.Tenant = a.tenant
		}
		if isFeed(c) {
			return a.printFeed(c, o)
		}
		return a.withFold(c, untimed, func(ctx context.Context, f *fold.Fold) error {
			if err := a.listEvents(ctx, f, o); err != nil {
				return err
			}
			return a.hintAtOtherTenants(ctx, c, f)
		})
	}
	return c
}

// parsePeriod parses --since and --until. An empty value gives the zero time.
func parsePeriod(since, until string, now time.Time) (from, to time.Time, err error) {
	if from, err = ops.ParsePastTime(since, now); err != nil {
		return from, to, cmdkit.WithHint(cmdkit.Usagef("--since: %w", err), pastTimeHint)
	}
	if to, err = ops.ParsePastTime(until, now); err != nil {
		return from, to, cmdkit.WithHint(cmdkit.Usagef("--until: %w", err), pastTimeHint)
	}
	if !to.IsZero() && from.After(to) {
		err = cmdkit.Usagef("--since (%s) is later than --until (%s)", from.UTC().Format(time.RFC3339),
			to.UTC().Format(time.RFC3339))
	}
	return from, to, err
}

const pastTimeHint = "give a time with an offset, such as 2030-01-01T06:00:00Z, or a duration before now, such as 90m or 7d"

func (a *app) listEvents(ctx context.Context, f *fold.Fold, o eventsFlags) error {
	printed, names, l := 0, map[[2]string]string{}, eventLayout()
	l.extraHead = originalNameColumn
	l.extra = func(e *fold.Event) string { return names[[2]string{e.Tenant, e.Run}] }

	return printPages(ctx, newListing(a, a.output, l), func(ctx context.Context, after *fold.Event) ([]fold.Event, bool, error) {
		limit := eventsPage
		if o.Limit > 0 {
			limit = min(limit, o.Limit-printed)
		}
		events, more, err := f.Events(ctx, o.Filter, after, limit)
		if err == nil && a.output == "table" {
			names, err = originalNames(ctx, f, events)
		}
		printed += len(events)
		return events, more && printed != o.Limit, err
	})
}

func eventLayout() layout[fold.Event] {
	return layout[fold.Event]{
		tableHead: []string{"TIME", "TENANT", "NODE", "RUN", "LSN", "TYPE", "SUBJECT", "DATA"},
		tableRow: func(e *fold.Event) []string {
			return []string{ops.EventTime(e.Time), e.Tenant, e.Node, e.Run, number(e.LSN), e.Type,
				record.Shorten(e.Subject, 80), record.Shorten(string(e.Data), 200)}
		},
		csvHead: []string{"tenant", "node", "database", "run", "branch", "lsn", "step", "type", "subject", "time", "correlation", "data"},
		csvRow: func(e *fold.Event) []string {
			return append(csvBranch(e), number(e.LSN), number(e.Step), csvText(e.Type), csvText(e.Subject),
				ops.EventTime(e.Time), csvText(e.Correlation), csvData(e.Data))
		},
		json: (*fold.Event).AppendJSON,
	}
}

// csvBranch returns the cells that identify an event's branch.
func csvBranch(e *fold.Event) []string {
	return []string{csvText(e.Tenant), csvText(e.Node), csvText(e.Database), csvText(e.Run), csvText(e.Branch)}
}
