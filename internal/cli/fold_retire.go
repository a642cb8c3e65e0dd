package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"postrider/fold"
	"postrider/internal/ops"
)

func (a *app) foldRetire() *cobra.Command {
	c := &cobra.Command{
		Use:   "retire NODE",
		Short: "Stop monitoring a node that is gone, and show what is missing",
		Long: `Stop monitoring a node whose device is gone, and show which of its events the fold lacks. The fold may be running.

The node's missing events and its silence no longer degrade /readyz or fail fold verify, nothing is requested from it,
and fold nodes lists it only with --retired. Its events stay, and its gaps do not become holes. If the node returns, its
retirement ends, and the fold requests the missing events again.

The exit code is 4 if the node is announced as online, unless the fold has found that it does not answer probes.

The output names the node's retained topics. A fold may not delete those messages, but you can do so at the broker.
Repeat the command to see the output again.`,
		Example: "  postrider fold retire edge-1\n  postrider fold retire edge-1 --db east.db -o json",
		Args:    a.rejectFlags(a.args(1, "NODE"), "tenant"),

		ValidArgsFunction: a.completeFoldedNodeArgument,
	}

	c.RunE = func(c *cobra.Command, args []string) error {
		return a.openFold(c, fullScanTimeout, false, func(ctx context.Context, f *fold.Fold) error {
			r, err := ops.RetireNode{Node: args[0]}.Do(ctx, f)
			switch {
			case err != nil:
				return withRemedy(err)
			case a.output != "table":
				return a.printJSON(ops.Retirement(r))
			}
			return a.retirement(&r)
		})
	}
	return c
}

func (a *app) retirement(r *fold.Retirement) error {
	err := a.fields(
		"node", r.Node,
		"previous_status", r.Status,
		"retired_at", ops.OptionalTime(r.RetiredAt),
		"last_seen_at", cmp.Or(ops.OptionalTime(r.LastSeen), "never"),
		"unconfirmed", number(r.Unconfirmed),
		"incomplete_runs", number(r.IncompleteRuns),
		"parked", number(r.Parked),
		"marks", number(r.Marks),
		"undelivered", number(r.Undelivered),
		"lost", number(r.Lost),
	)
	if err == nil && len(r.Missing) > 0 {
		err = a.findings(r.Missing, missingLSNs)
	}
	if err != nil {
		return err
	}

	topics := make([][]string, len(r.Topics))
	for i, topic := range r.Topics {
		topics[i] = []string{topic}
	}
	if err := errors.Join(a.blank(), a.table([]string{"RETAINED TOPIC"}, topics)); err != nil {
		return err
	}

	for _, hint := range retirementHints(r) {
		fmt.Fprintln(a.Stderr, "hint:", a.named(hint))
	}
	return nil
}

func missingLSNs(f *fold.Finding) string {
	from, to := ops.MissingLSNs(f)
	if from == to {
		return number(to)
	}
	return number(from) + "-" + number(to)
}

func retirementHints(r *fold.Retirement) (hints []string) {
	if r.Status == "unknown" {
		hints = append(hints, "the fold has no current state of this node; if the node is running, its retirement ends "+
			"when the fold hears from it")
	}
	if r.Unconfirmed > 0 {
		hints = append(hints, "the node has not reported its last shipments, so more events may be missing")
	}
	hints = append(hints, "if the node was not stopped cleanly, these counts can omit its last events; "+
		"only postrider fold verify --against FILE, with the node's database, can check that")
	if len(r.Missing) > 0 {
		hints = append(hints, "to recover the missing events, start the node again before you erase it")
	}
	if r.Parked > 0 {
		hints = append(hints, "to give them up and show the parked events, run postrider fold accept "+r.Node)
	}
	return append(hints, "to delete a retained message, publish an empty one, as with mosquitto_pub -r -n -t TOPIC")
}

// completeFoldedNodeArgument completes the only argument of a command with the names of a fold's nodes.
func (a *app) completeFoldedNodeArgument(c *cobra.Command, given []string, prefix string) ([]string, cobra.ShellCompDirective) {
	if len(given) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return a.completeFoldedNode(c, given, prefix)
}
