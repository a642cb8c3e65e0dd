package cli

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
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
func runService[T any](ctx context.Context, a *app, command func(context.Context, T) error, options T) error {
	return untilSignal(ctx, a, func(ctx context.Context, options T) error {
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

// serviceDatabases maps the default values of --db to the databases of the units in packaging/systemd.
var serviceDatabases = map[string]string{
	"postrider.db":      "/var/lib/postrider/postrider.db",
	"postrider.fold.db": "/var/lib/postrider-fold/postrider.fold.db",
}

// hintAtService extends the hint for a missing default database, if the systemd services are installed.
func hintAtService(c *cobra.Command, err error) error {
	db := c.Flag("db")
	code, hint := exitStatus(err)
	if db == nil || db.Changed || code != exitNotFound || !errors.Is(err, sqlite.ErrNotFound) || c.Name() == "restore" {
		return err
	}
	if path := serviceDatabases[db.DefValue]; exists(filepath.Dir(path)) { // only its user and root can enter the directory
		return withHint(err, "%s; for the service's database, use sudo and --db %s", cmp.Or(hintOf(err), hint), path)
	}
	return err
}
