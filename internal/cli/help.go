package cli

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"postrider/internal/cli/config"
)

// helpOutput is the writer for help text. It records the first write error, which cobra ignores.
type helpOutput struct {
	io.Writer
	err error

	rewrite func(string) string // may be nil; cobra writes whole paragraphs
}

func (h *helpOutput) Write(p []byte) (int, error) {
	text := string(p)
	if h.rewrite != nil {
		text = h.rewrite(text)
	}

	if _, err := io.WriteString(h.Writer, text); err != nil {
		h.err = cmp.Or(h.err, err)
		return 0, err
	}
	return len(p), nil
}

// helpCommand returns the help command. It replaces cobra's, which exits successfully even for an unknown command.
func (a *app) helpCommand(root *cobra.Command) *cobra.Command {
	return &cobra.Command{
		Use:     "help [COMMAND]",
		Short:   "Show help for a command",
		Example: "  postrider help runs tail",
		RunE: func(_ *cobra.Command, given []string) error {
			c, rest, err := root.Find(given)
			if err == nil && len(rest) > 0 {
				err = a.noArgs(c, rest)
			}
			if err != nil {
				return err
			}
			c.InitDefaultHelpFlag()
			return c.Help()
		},
	}
}

// helpWidth is the column at which flag help wraps. It ignores the terminal's width because docs/reference/cli.md is
// generated from the help.
const helpWidth = 120

// Help lists the flags that have no group of their own under these headings.
const (
	groupDefault = "Flags"
	groupGlobal  = "Global flags"
)

// flagGroups returns the headings for the flags of c, in the order of their declarations.
func flagGroups(c *cobra.Command) (groups []string) {
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if group := flagGroup(c, f); group != groupGlobal && !slices.Contains(groups, group) {
			groups = append(groups, group)
		}
	})
	return append(groups, groupGlobal)
}

// flagGroup returns the group under which the help of c lists f.
func flagGroup(c *cobra.Command, f *pflag.Flag) string {
	if c.InheritedFlags().Lookup(f.Name) != nil || f.Name == "help" && c.HasParent() {
		return groupGlobal
	}
	if group := f.Annotations[config.GroupAnnotation]; len(group) > 0 {
		return group[0]
	}
	return groupDefault
}

// addCommandGroup adds commands to parent, whose help lists them under the given heading.
func addCommandGroup(parent *cobra.Command, heading string, commands ...*cobra.Command) {
	parent.AddGroup(&cobra.Group{ID: heading, Title: heading})
	for _, c := range commands {
		c.GroupID = heading
	}
	parent.AddCommand(commands...)
}

// printUsage prints the part of the help that follows the description. Unlike cobra's default, it groups and wraps the
// flags.
func printUsage(c *cobra.Command) error {
	var out strings.Builder
	section := func(heading, body string) {
		if body != "" {
			fmt.Fprintf(&out, "\n%s:\n%s\n", heading, strings.TrimRight(body, "\n"))
		}
	}

	fmt.Fprintf(&out, "Usage:\n  %s\n", c.UseLine())
	if c.HasSubCommands() {
		fmt.Fprintf(&out, "  %s [command]\n", c.CommandPath())
	}
	if len(c.Aliases) > 0 {
		section("Aliases", "  "+c.NameAndAliases())
	}
	section("Examples", c.Example)

	for _, group := range c.Groups() {
		section(group.Title, commandUsages(c, group.ID))
	}
	section("Commands", commandUsages(c, ""))
	for _, group := range flagGroups(c) {
		section(group, flagUsages(c, group))
	}
	if c.HasSubCommands() {
		fmt.Fprintf(&out, "\nUse \"%s [command] --help\" for more information about a command.\n", c.CommandPath())
	}

	_, err := fmt.Fprint(c.OutOrStderr(), out.String())
	return err
}

// withBriefHelp opens the help of a command with an example and its common flags, if it declares any. With -h, the help
// ends there. pflag does not tell a shorthand from its flag, so this looks at the arguments.
func withBriefHelp(full func(*cobra.Command, []string)) func(*cobra.Command, []string) {
	return func(c *cobra.Command, given []string) {
		flags := commonFlags(c)
		if flags == "" {
			full(c, given)
			return
		}

		example, _, _ := strings.Cut(c.Example, "\n")
		out := c.OutOrStdout()
		fmt.Fprintf(out, "%s.\n\nExample:\n%s\n\nCommon flags:\n%s\n", c.Short, example, flags)

		if !slices.Contains(given, "-h") || slices.Contains(given, "--help") {
			full(c, given)
			fmt.Fprintf(out, "\nRun \"%s -h\" for only the common flags.\n", c.CommandPath())
			return
		}
		if c.HasSubCommands() {
			fmt.Fprintf(out, "Commands: %s\n\n", subcommandNames(c))
		}
		fmt.Fprintf(out, "Run \"%s --help\" for the description and all flags.\n", c.CommandPath())
	}
}

// commonFlags lists the flags of c that most users need, one per line. It returns "" if c declares none.
func commonFlags(c *cobra.Command) string {
	var out strings.Builder
	list := func(f *pflag.Flag, text string) {
		placeholder, _ := pflag.UnquoteUsage(f)
		fmt.Fprintf(&out, "  --%-27s %s\n", f.Name+" "+placeholder, text)
	}

	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if brief := f.Annotations[config.BriefAnnotation]; brief != nil {
			list(f, brief[0])
		}
	})
	if out.Len() > 0 {
		list(c.Flag("db"), "database (default: "+c.Flag("db").DefValue+")")
	}
	return out.String()
}

// commandUsages lists the subcommands of c that are in a group, one per line.
func commandUsages(c *cobra.Command, groupID string) string {
	var out strings.Builder
	for _, sub := range c.Commands() {
		if sub.GroupID == groupID && !sub.Hidden {
			fmt.Fprintf(&out, "  %-*s %s\n", sub.NamePadding(), sub.Name(), sub.Short)
		}
	}
	return out.String()
}

// flagUsages lists the flags of c that are in a group: inherited flags by name, then its own in the order they were
// defined.
func flagUsages(c *cobra.Command, group string) string {
	listed := pflag.NewFlagSet(group, pflag.ContinueOnError)
	listed.SortFlags = false
	for _, flags := range []*pflag.FlagSet{c.InheritedFlags(), c.LocalFlags()} {
		flags.VisitAll(func(f *pflag.Flag) {
			if flagGroup(c, f) == group {
				listed.AddFlag(withPlainUsage(f))
			}
		})
	}
	return listed.FlagUsagesWrapped(helpWidth)
}

// withPlainUsage returns a flag that pflag lists by its name alone, instead of as --name[=true|false].
func withPlainUsage(f *pflag.Flag) *pflag.Flag {
	if f.Value.Type() != "bool" {
		return f
	}

	plain := *f
	plain.Value = struct{ pflag.Value }{f.Value} // hides the method IsBoolFlag
	return &plain
}

// describeVariables ends the description of c with the flags that have no variable.
func describeVariables(c *cobra.Command) {
	if names := config.WithoutVariable(c); len(names) > 0 && c.HasParent() {
		c.Long = cmp.Or(c.Long, c.Short+".") + "\n\nNot read from the environment: --" + strings.Join(names, ", --") + "."
	}
}
