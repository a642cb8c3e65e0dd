package cli

import (
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
	"postrider/internal/record"
)

// commandName returns the path of a subcommand without the program's name, with which every error line already starts.
func commandName(c *cobra.Command) string {
	return strings.TrimPrefix(c.CommandPath(), c.Root().Name()+" ")
}

// noArgs rejects positional arguments. If the command has subcommands, it reports the argument as an unknown subcommand.
func (a *app) noArgs(c *cobra.Command, args []string) error {
	switch {
	case len(args) == 0:
		return nil
	case !c.HasSubCommands():
		return cmdkit.Usagef("%s: unexpected argument %q", commandName(c), args[0])
	}
	err := cmdkit.Usagef("%s has no command %q", c.CommandPath(), args[0])
	if nested := nestedCommands(c, args[0]); len(nested) > 0 {
		return cmdkit.WithHint(err, "did you mean %s?", strings.Join(nested, " or "))
	}
	c.SuggestionsMinimumDistance = 2
	// After "--", even a valid command name is an argument. Do not suggest the word that the user has just typed.
	if suggestions := c.SuggestionsFor(args[0]); len(suggestions) > 0 && suggestions[0] != args[0] {
		return cmdkit.WithHint(err, "did you mean %s?", strings.Join(suggestions, " or "))
	}
	return cmdkit.WithHint(err, "run %s --help to list the commands", c.CommandPath())
}

// nestedCommands returns the commands with this name in the groups of c, such as "runs cancel" for "cancel".
func nestedCommands(c *cobra.Command, name string) (paths []string) {
	for _, group := range c.Commands() {
		for _, sub := range group.Commands() {
			if sub.Name() == name {
				paths = append(paths, commandName(sub))
			}
		}
	}
	return paths
}

// similarFlags returns up to three flags of c that the unknown flag in err may be a misspelling or the start of.
func similarFlags(c *cobra.Command, err error) []string {
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok || len(unknown.GetSpecifiedName()) < 3 { // a shorter name resembles too many
		return nil
	}

	name := unknown.GetSpecifiedName()
	candidates := &cobra.Command{SuggestionsMinimumDistance: min(2, len(name)/3)}
	c.Flags().VisitAll(func(f *pflag.Flag) {
		candidates.AddCommand(&cobra.Command{Use: "--" + f.Name, Run: func(*cobra.Command, []string) {}})
	})
	if similar := candidates.SuggestionsFor("--" + name); len(similar) <= 3 {
		return similar
	}
	return nil
}

// rejectFlags rejects global flags that do not apply to a command. The same settings in the environment are ignored, because
// they may be meant for other commands.
func (a *app) rejectFlags(next cobra.PositionalArgs, flags ...string) cobra.PositionalArgs {
	return func(c *cobra.Command, given []string) error {
		for _, name := range flags {
			if c.Flags().Changed(name) {
				return cmdkit.Usagef("%s does not accept --%s", commandName(c), name)
			}
		}
		config.IgnoreVariables(c, flags...)
		return next(c, given)
	}
}

// args accepts between least and len(names) positional arguments, none of them empty. Error messages use the names. An
// argument named RUN may be a device's own name, which is replaced by the name of its run.
func (a *app) args(least int, names ...string) cobra.PositionalArgs {
	return func(c *cobra.Command, given []string) error {
		var err error
		switch {
		case len(given) < least:
			err = cmdkit.Usagef("%s: %s is required", commandName(c), names[len(given)])
		case len(given) > len(names):
			err = cmdkit.Usagef("%s: unexpected argument %q", commandName(c), given[len(names)])
		case slices.Contains(given, ""): // usually an unset shell variable
			err = cmdkit.Usagef("%s: %s must not be empty", commandName(c), names[slices.Index(given, "")])
		default:
			a.oneRun = len(given) > 0 && slices.Contains(names, "RUN")
			if i := slices.Index(names[:len(given)], "RUN"); i >= 0 {
				given[i] = a.resolveRun(given[i])
			}
			return nil
		}
		return cmdkit.WithHint(err, "usage: %s", c.UseLine())
	}
}

// resolveRun returns the run for a name that may be a device's own, and remembers the latter for error messages.
func (a *app) resolveRun(name string) string {
	run := record.ResolveRun(name)
	if run != name {
		a.deviceName = name
	}
	return run
}

// group adds subcommands to c and makes it a usage error to run c without one.
func (a *app) group(c *cobra.Command, commands ...*cobra.Command) *cobra.Command {
	c.Args = a.noArgs
	c.RunE = func(c *cobra.Command, _ []string) error {
		return cmdkit.Usagef("%s: a subcommand is required: %s", commandName(c), subcommandNames(c))
	}
	c.AddCommand(commands...)
	return c
}

func subcommandNames(c *cobra.Command) string {
	var names []string
	for _, sub := range c.Commands() {
		names = append(names, sub.Name())
	}
	return strings.Join(names, ", ")
}
