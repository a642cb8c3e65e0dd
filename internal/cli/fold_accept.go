package cli

import (
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"postrider/fold"
	"postrider/internal/ops"
)

func (a *app) foldAccept() *cobra.Command {
	c := &cobra.Command{
		Use:   "accept NODE",
		Short: "Accept the loss of missing events that a node cannot resend",
		Long: `Accept the loss of a node's currently missing events, for example because the device is dead. The fold may be running.

The node's gaps and undelivered events become holes. The fold stops requesting them, shows the events that follow them,
and no longer reports them in /readyz and fold verify. This cannot be undone.

Events that the node deleted before they arrived, which fold verify lists as lost, are accepted too.

If the node is announced as online but does not answer probes, that is no longer reported until it ships more.`,
		Example: "  postrider fold accept edge-1\n  postrider fold accept edge-1 --db east.db -o json",
		Args:    a.rejectFlags(a.args(1, "NODE"), "tenant"),

		ValidArgsFunction: a.completeFoldedNodeArgument,
	}
	c.RunE = func(c *cobra.Command, args []string) error {
		return a.openFold(c, fullScanTimeout, false, func(ctx context.Context, f *fold.Fold) error {
			accepted, err := ops.AcceptLosses{Node: args[0]}.Do(ctx, f)
			switch {
			case err != nil:
				return withRemedy(err)
			case a.output != "table":
				return a.printJSON(ops.AppendJSON(nil, accepted))
			}
			return a.fields(appendCount([]string{
				"gaps", number(accepted.Gaps),
				"undelivered", number(accepted.Undelivered),
				"silent", strconv.FormatBool(accepted.Silent),
			}, "lost", accepted.Lost)...)
		})
	}
	return c
}
