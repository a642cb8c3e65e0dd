package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"

	"github.com/spf13/cobra"

	"postrider/executor"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
	"postrider/internal/ops"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/node"
)

func (a *app) importCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "import FILE --migration NUMBER",
		Short: "Copy an existing SQLite database into a node's, as the tables of an app in Go",
		Long: `Copy the tables, rows, indexes, triggers and views of the SQLite database FILE into the node's database at --db. FILE
stays unchanged. Stop the program that uses it first, because later changes are not copied.

--migration is the number of the app's last migration that FILE already has, or 0 if it has none. The node applies only
the later ones, at its next start.

Import once, before the app first starts with its migrations. The node must be stopped. If it has no database yet, the
command creates one, and --node sets the node's name permanently.

The import copies all or nothing. It fails if FILE uses a name that is reserved for Postrider, or has a row that
violates a foreign key. The exit code is 4 if the node is running, or if its database already has an app's tables.`,
		Example: "  postrider import shop.sqlite --migration 12 --node gw-1\n" +
			"  postrider import shop.sqlite --migration 0 --db /var/lib/shop/shop.db",
		Args: a.rejectFlags(a.args(1, "FILE"), "tenant"),
	}

	im := sqlite.Import{Reserve: executor.Limits{MinFree: node.Defaults().Limits.MinFree}.Reserve}
	var last string
	c.Flags().StringVar(&last, "migration", "", "`NUMBER` of the last migration that FILE has, or 0 for none; required")
	c.Flags().StringVar(&im.Node, "node", "", "node `NAME`, unique in the fleet; required if the database does not exist")
	config.AllowVariables(c.Flags(), "node")

	c.RunE = func(c *cobra.Command, given []string) (err error) {
		im.File = given[0]
		if im.Migration, err = a.lastMigration(last); err != nil {
			return err
		}
		if err := record.CheckName(im.Node); im.Node != "" && err != nil {
			return cmdkit.Usagef("--node: %v", err)
		}
		return untilSignal(c.Context(), a, a.runImport, im)
	}
	return c
}

// lastMigration parses --migration, in which leading zeros are no octal prefix, and checks it against the program's files.
func (a *app) lastMigration(flag string) (int64, error) {
	last, err := strconv.ParseUint(flag, 10, 63)
	if err != nil {
		return 0, cmdkit.Usagef("--migration needs the number of the last migration that the file has, or 0 for none")
	}
	if a.program == nil {
		return int64(last), nil // the node checks it at its next start
	}

	built, err := a.program.Build(slog.New(slog.DiscardHandler))
	if err != nil {
		return 0, err
	}
	if _, err := sqlite.CountImported(built.Migrations, int64(last)); err != nil {
		return 0, cmdkit.Usagef("--migration: %v", err)
	}
	return int64(last), nil
}

func (a *app) runImport(ctx context.Context, im sqlite.Import) error {
	done, err := im.Run(ctx, a.db, sqlite.Options{Logger: a.Log})
	if err != nil {
		err = fmt.Errorf("import %s: %w", im.File, err)
	}

	switch {
	case err != nil && ctx.Err() != nil:
		return errors.New("import interrupted; nothing was imported")
	case errors.Is(err, sqlite.ErrNeedsName):
		return cmdkit.WithHint(&cmdkit.UsageError{Err: err}, "add --node NAME, or select the node's database with --db FILE")
	case errors.Is(err, sqlite.ErrHasTables):
		return cmdkit.WithHint(err, "a database takes one import, before its first migration; "+
			"import into a new one with --db FILE, or remove the tables as docs/reference/sql.md#importing-a-database describes")
	case errors.Is(err, sqlite.ErrNotFound): // the usual hint says to start the node
		return cmdkit.WithHint(err, "create that directory, or select another database with --db FILE")
	case sqlite.IsDamage(err):
		return cmdkit.WithHint(err, "run PRAGMA integrity_check on the file with sqlite3, and postrider doctor on the node")
	case err != nil:
		return err
	case a.output != "table":
		return a.printJSON(ops.Object("db", a.db, "tables", done.Tables, "rows", done.Rows, "migration", im.Migration))
	}
	return a.fields("db", a.db, "tables", number(done.Tables), "rows", number(done.Rows), "migration", number(im.Migration))
}
