package cli

import (
	"database/sql"
	"fmt"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"postrider/internal/report"
)

func (a *app) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "version",
		Short:   "Print the versions of Postrider, Go and SQLite",
		Example: "  postrider version -o json",
		Args:    a.rejectFlags(a.noArgs, "db", "tenant"),
		RunE: func(c *cobra.Command, _ []string) error {
			own := "unknown"
			if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" {
				own = info.Main.Version
			}
			db, err := sql.Open("sqlite", ":memory:")
			if err != nil {
				return fmt.Errorf("query SQLite version: %w", err)
			}
			defer db.Close()
			var lib string
			if err := db.QueryRowContext(c.Context(), "SELECT sqlite_version()").Scan(&lib); err != nil {
				return fmt.Errorf("query SQLite version: %w", err)
			}
			if a.output != "table" {
				return a.printJSON(report.Object("version", own, "go", runtime.Version(), "sqlite", lib))
			}
			return a.fields("postrider", own, "go", runtime.Version(), "sqlite", lib)
		},
	}
}
