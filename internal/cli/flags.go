package cli

import (
	"io"
	"log/slog"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
	"postrider/internal/record"
	"postrider/internal/systemd"
)

var errAllTenants = cmdkit.Usagef("--tenant: this command requires a single tenant, but '' selects all tenants")

// prepare applies the environment, validates the global flags and creates the logger.
func (a *app) prepare(c *cobra.Command) error {
	if completing(c) { // the request is for another command, whose flags are not parsed yet
		c.Root().SetErr(io.Discard)
		a.help.rewrite = nil // the candidates include names
		return nil
	}
	if err := config.ApplyEnvironment(c); err != nil {
		return err
	}
	a.dbFromEnv = c.Flags().Changed("db") && !config.OnCommandLine(c, "db")
	if f := c.Flags().Lookup("db"); f != nil && f.Value.String() == "" {
		return cmdkit.Usagef("--db must not be empty")
	}
	if f := c.Flags().Lookup("run"); f != nil { // it may be a device's own name
		if err := f.Value.Set(a.resolveRun(f.Value.String())); err != nil {
			return err
		}
	}
	if formats := outputFormats(c); !slices.Contains(formats, a.output) {
		last := len(formats) - 1
		return cmdkit.Usagef("--output: %q is not %s or %s", a.output, strings.Join(formats[:last], ", "),
			formats[last])
	}
	if a.tenant == "" && a.oneRun {
		return errAllTenants
	}
	if a.tenant != "" {
		if err := record.CheckName(a.tenant); err != nil {
			return cmdkit.Usagef("--tenant or POSTRIDER_TENANT: %w", err)
		}
	}
	var o slog.HandlerOptions
	var level slog.Level
	if err := level.UnmarshalText([]byte(a.logLevel)); err != nil {
		return cmdkit.Usagef("--log-level: %q is not debug, info, warn or error", a.logLevel)
	}
	o.Level = level

	var format func(io.Writer) slog.Handler
	switch a.logFormat {
	case "text":
		format = func(w io.Writer) slog.Handler { return slog.NewTextHandler(w, &o) }
	case "json":
		format = func(w io.Writer) slog.Handler { return slog.NewJSONHandler(w, &o) }
	default:
		return cmdkit.Usagef("--log-format: %q is not text or json", a.logFormat)
	}
	if c.Name() == "dev" && !c.Flags().Changed("log-format") && isTerminal(a.Stderr) {
		format = func(w io.Writer) slog.Handler { return newTerminalHandler(w, level) }
	}
	a.Log = slog.New(systemd.NewHandler(a.Stderr, format))
	if a.program != nil {
		a.programLog, a.Log = a.Log, slog.New(namedLog{a.Log.Handler(), a.named})
	}
	return nil
}

// checkPage validates the --limit and --after flags of a listing.
func checkPage(limit int, after int64) error {
	switch {
	case limit < 1 || limit > maxListed:
		return cmdkit.Usagef("--limit: %d is out of range (1 to %d)", limit, maxListed)
	case after < 0:
		return cmdkit.Usagef("--after: %d is negative", after)
	}
	return nil
}
