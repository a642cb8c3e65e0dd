package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// noArgs refuses arguments; of a command with subcommands, an argument is a subcommand that does not exist.
func (a *app) noArgs(c *cobra.Command, args []string) error {
	switch {
	case len(args) == 0:
		return nil
	case !c.HasSubCommands():
		return usagef("%s takes no argument; %q is one too many", c.CommandPath(), args[0])
	}
	err := usagef("%s has no command %q", c.CommandPath(), args[0])
	c.SuggestionsMinimumDistance = 2
	if suggestions := c.SuggestionsFor(args[0]); len(suggestions) > 0 && suggestions[0] != args[0] { // behind -- nothing is a command
		return withHint(err, "did you mean %s?", strings.Join(suggestions, " or "))
	}
	return withHint(err, "%s --help lists the commands", c.CommandPath())
}

// rejectFlags rejects global flags that do not apply to a command. The same settings in the environment are ignored, because
// they may be meant for other commands.
func (a *app) rejectFlags(next cobra.PositionalArgs, flags ...string) cobra.PositionalArgs {
	return func(c *cobra.Command, given []string) error {
		for _, name := range flags {
			if c.Flags().Changed(name) {
				return usagef("%s takes no --%s", c.CommandPath(), name)
			}
		}
		a.ignoredFlags = flags
		return next(c, given)
	}
}

// args wants least to most arguments, which names are for the message.
func args(least int, names ...string) cobra.PositionalArgs {
	return func(c *cobra.Command, given []string) error {
		var err error
		switch {
		case len(given) < least:
			err = usagef("%s: %s is missing", c.CommandPath(), names[len(given)])
		case len(given) > len(names):
			err = usagef("%s: %q is one argument too many", c.CommandPath(), given[len(names)])
		case slices.Contains(given, ""): // an unset variable of a script
			err = usagef("%s: %s is empty", c.CommandPath(), names[slices.Index(given, "")])
		default:
			return nil
		}
		return withHint(err, "usage: %s", c.UseLine())
	}
}

// group is a command that is nothing without one of its subcommands.
func (a *app) group(c *cobra.Command, commands ...*cobra.Command) *cobra.Command {
	c.Args = a.noArgs
	c.RunE = func(c *cobra.Command, _ []string) error {
		var names []string
		for _, sub := range commands {
			names = append(names, sub.Name())
		}
		return usagef("%s: a command is missing: %s", c.CommandPath(), strings.Join(names, ", "))
	}
	c.AddCommand(commands...)
	return c
}
