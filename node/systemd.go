package node

import (
	"context"
	"log/slog"

	"github.com/oklog/run"

	"postrider/internal/systemd"
	"postrider/internal/web/httpapi"
)

// notifySystemd adds the actor that reports to systemd, if the process runs in a unit that expects it. Each progress
// check fails while a part of the process has not started or hangs. Failures that a restart cannot fix, such as a
// broker outage or a full disk, appear only in the status line.
func notifySystemd(
	ctx context.Context, g *run.Group, log *slog.Logger, checks []httpapi.Check, progress ...func() error,
) {
	if !systemd.Supervised() {
		return
	}

	all := func() error {
		for _, check := range progress {
			if err := check(); err != nil {
				return err
			}
		}
		return nil
	}

	g.Add(actor(ctx, func(ctx context.Context) error {
		summary, wait := httpapi.NewSummary(ctx, checks)
		defer wait()
		systemd.NewNotifier(log).Run(ctx, all, summary)
		return nil
	}))
}

// progressChecks lists the progress checks of the node's parts.
func (n *Node) progressChecks() []func() error {
	checks := []func() error{n.db.store.CheckProgress, n.executor.CheckProgress, n.runner.CheckProgress}
	if n.relay != nil {
		checks = append(checks, n.relay.CheckProgress)
	}
	if n.device != nil {
		checks = append(checks, n.device.CheckProgress)
	}
	if n.dev != nil {
		checks = append(checks, n.dev.subscriber.CheckProgress)
	}
	return checks
}
