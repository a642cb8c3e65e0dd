package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"postrider/internal/retry"
	"postrider/internal/sqlite"
	"postrider/internal/systemd"
)

// diskRetryDelay is the time between attempts to start a service on a full disk.
const diskRetryDelay = 2 * time.Second

// runService runs a node, a relay or a fold until a signal. Starting needs a commit, so it fails on a full disk. Under systemd the
// command then waits for free space, because exiting would cause a restart loop.
func runService[T any](c *cobra.Command, a *app, command func(context.Context, T) error, options T) error {
	if err := a.checkEnvironment(c, systemd.Supervised()); err != nil {
		return err
	}
	return untilSignal(c.Context(), a, func(ctx context.Context, options T) error {
		notifier := systemd.NewNotifier(a.Log)
		var throttle retry.Throttle
		for {
			err := command(ctx, options)
			if !systemd.Supervised() || !sqlite.IsDiskFull(err) {
				return err
			}
			notifier.Status("waiting for free disk space: " + err.Error())
			if throttle.Allow("full") {
				a.Log.Error("cannot start; waiting for free disk space", "err", err)
			}
			if !retry.Sleep(ctx, diskRetryDelay) {
				return nil
			}
		}
	}, options)
}
