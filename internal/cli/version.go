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
		Use:   "version",
		Short: "Print Postrider's version and commit, and the versions of Go and SQLite",
		Long: `Print Postrider's version and commit, and the versions of Go and SQLite.

The version is the commit's tag, or is made from the commit's time and hash. It ends in +dirty if there were uncommitted
changes. Go records neither for go run, with -buildvcs=false, or outside a git checkout. The version is then
` + untrackedVersion + `.`,
		Example: "  postrider version -o json",
		Args:    a.rejectFlags(a.noArgs, "db", "tenant"),
		RunE:    func(c *cobra.Command, _ []string) error { return a.printVersion(c) },
	}
}

func (a *app) printVersion(c *cobra.Command) error {
	info, _ := debug.ReadBuildInfo()
	version, commit := BuildVersion(info)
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
		return a.printJSON(report.Object("version", version, "go", runtime.Version(), "sqlite", lib, "commit", commit))
	}
	return a.fields("postrider", version, "commit", commit, "go", runtime.Version(), "sqlite", lib)
}

const untrackedVersion = "v0.0.0-dev"

// BuildVersion returns the version and the git commit of a binary. info may be nil.
func BuildVersion(info *debug.BuildInfo) (version, commit string) {
	version, commit = untrackedVersion, "unknown"
	if info == nil {
		return version, commit
	}
	if v := info.Main.Version; v != "" && v != "(devel)" {
		version = v
	}
	for _, s := range info.Settings {
		if s.Key == "vcs.revision" {
			commit = s.Value
		}
	}
	return version, commit
}
