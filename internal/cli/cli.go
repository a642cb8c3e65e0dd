// Package cli is Postrider's command line: commands, flags, environment variables, output, signals and exit codes. Commands
// return errors, with a hint where the user can act; Main prints them and chooses the exit code. Text from runs, agents or a
// broker is escaped before it reaches a terminal. JSON output keeps users' JSON byte for byte.
package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"postrider/internal/sqlite"
	"postrider/node"
)

// Main runs the command that os.Args names and returns the exit code.
func Main() int {
	a := &app{Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr}
	err := a.execute(context.Background(), a.rootCommand())
	if err == nil {
		return 0
	}
	code, hint := exitStatus(err)
	a.printError(err, cmp.Or(hintOf(err), hint))
	return code
}

// Commands returns the command tree, for checking documentation against it.
func Commands() *cobra.Command { return (&app{Stdout: io.Discard, Stderr: io.Discard}).rootCommand() }

// app is what all commands share. Main fills in the first group; the second is set before a command runs.
type app struct {
	Stdin          io.Reader
	Stdout, Stderr io.Writer

	Log        *slog.Logger
	db, foldDB string
	tenant     string
	output     string

	logLevel, logFormat string
	ignoredFlags        []string // flags that mean nothing to the command that runs
	fromEnv             []string // flags that have their value from the environment

	help helpOutput

	// intercept, if set by a test, receives the parsed options of a long-running command instead of that command.
	intercept func(options any) error
}

// execute runs the command that the arguments name.
func (a *app) execute(ctx context.Context, root *cobra.Command) error {
	err := inFlagTerms(root.ExecuteContext(ctx))
	if errors.Is(err, sqlite.ErrForeign) && slices.Contains(a.fromEnv, "db") {
		hint := "POSTRIDER_DB names this database; --db FILE names another one"
		if other := hintOf(err); other != "" {
			hint = other + "; " + hint
		}
		err = withHint(err, "%s", hint)
	}
	return errors.Join(err, a.help.err)
}

// rootCommand joins the commands under the flags that all of them take.
func (a *app) rootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:   "postrider",
		Short: "Runs agents and carries what they decided to the world over MQTT, also after days without a broker",
		Long: `Postrider runs agents on an edge or developer machine. Each step of a run (its new state, the input it consumed, all it
wants exported) is one SQLite transaction; a relay ships the committed records to an MQTT broker, whenever there is one;
a fold on the other side counts every record exactly once.

Every flag has an environment variable: POSTRIDER_ and its name in capitals, with _ for -, so POSTRIDER_DB for --db. Of a
flag that may be repeated, each line is one value. A flag on the command line wins.

Exit codes: 0 done, or stopped by a signal · 1 failure · 2 wrong usage · 3 not found, or a database that cannot be used ·
4 conflict · 5 node or broker unreachable · 6 refused for now, try later · 124 timeout.`,
		Example:           "  postrider dev --agent counter=exec:'python3 counter.py'\n  postrider send counter run-1 --data '{\"hello\": 1}'\n  postrider runs show run-1",
		Args:              a.noArgs,
		RunE:              func(c *cobra.Command, _ []string) error { return c.Help() },
		SilenceErrors:     true,
		SilenceUsage:      true,
		PersistentPreRunE: func(c *cobra.Command, _ []string) error { return a.prepare(c) },
	}
	root.SetIn(a.Stdin)
	a.help.Writer = a.Stdout
	root.SetOut(&a.help)
	root.SetErr(a.Stderr)
	root.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		if bad, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
			err = fmt.Errorf("--%s: %q is not %s", bad.GetFlag().Name, bad.GetValue(), expectedValue(bad.GetFlag()))
		}
		return withHint(&usageError{err}, "%s --help lists the flags", c.CommandPath())
	})
	f := root.PersistentFlags()
	f.StringVar(&a.db, "db", "postrider.db", "database `FILE`")
	f.StringVar(&a.tenant, "tenant", "default", "`NAME` of the tenant; where something is listed or counted, '' is all of them")
	f.StringVarP(&a.output, "output", "o", "table", "`FORM` of the output: table, json or jsonl")
	f.StringVar(&a.logLevel, "log-level", "info", "least `LEVEL` of log lines on stderr: debug, info, warn or error")
	f.StringVar(&a.logFormat, "log-format", "text", "`FORM` of log lines: text or json")
	cobra.EnableCommandSorting = false // help lists them in this order
	root.AddCommand(a.demoCommand(), a.devCommand(), a.serveCommand(), a.relayCommand(), a.sendCommand(), a.runsCommand(), a.rewindCommand(), a.inboxCommand(),
		a.outboxCommand(), a.foldCommand(), a.doctorCommand(), a.backupCommand(), a.restoreCommand(), a.benchCommand(), a.versionCommand())
	root.AddCommand(a.completion(root))
	root.SetHelpCommand(a.helpCommand(root))
	registerCompletions(root)
	return root
}

// databaseTimeout bounds one database operation, because a long-lived reader makes the WAL grow.
const databaseTimeout = time.Minute

// withNode opens an existing node database for one read or write.
func (a *app) withNode(c *cobra.Command, readOnly bool, use func(ctx context.Context, store *sqlite.Store) error) error {
	ctx, cancel := context.WithTimeout(c.Context(), databaseTimeout)
	defer cancel()
	log, flush := bufferWarnings(a.Log)
	store, err := node.OpenStore(ctx, a.db, node.StoreOptions{ReadOnly: readOnly, Logger: log})
	if err != nil {
		return err
	}
	if err = errors.Join(use(ctx, store), store.Close()); err == nil {
		flush()
	}
	return err
}
