package cli

import (
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"postrider/internal/cli/starter"
	"postrider/internal/ops"
	"postrider/outbox"
)

const (
	completionTimeout = 2 * time.Second // the user is waiting at the prompt
	maxCompletions    = 200
)

// choices maps the name of a flag to its fixed set of values. The settings of package config declare their own.
var choices = map[string][]string{
	"log-level":  {"debug", "info", "warn", "error"},
	"log-format": {"text", "json"},
	"state":      append(slices.Clone(outbox.States), "all"),
	"kind":       ops.RecordKinds,
	"lang":       starter.Names(),
}

// completion returns the completion command, which has one subcommand per shell.
func (a *app) completion(root *cobra.Command) *cobra.Command {
	rename := strings.NewReplacer("postrider", a.name()).Replace // also in the names of files
	shell := func(name, needs, install string, write func(io.Writer) error) *cobra.Command {
		return &cobra.Command{
			Use:     name,
			Short:   "Print the completion script for " + name,
			Long:    "Print the " + name + " script that completes commands, flags, agents and runs." + needs,
			Example: rename(install),
			Args:    a.noArgs,
			RunE:    func(*cobra.Command, []string) error { return write(a.Stdout) },
		}
	}

	return a.group(&cobra.Command{
		Use:   "completion",
		Short: "Print a shell completion script",
		Example: rename("  source <(postrider completion bash)\n" +
			"  postrider completion zsh > \"${fpath[1]}/_postrider\"\n" +
			"  postrider completion fish > ~/.config/fish/completions/postrider.fish"),
	},
		shell("bash", " It requires the bash-completion package.", "  source <(postrider completion bash)\n  postrider completion bash > ~/.local/share/bash-completion/completions/postrider",
			func(w io.Writer) error { return root.GenBashCompletionV2(w, true) }),
		shell("zsh", "", "  source <(postrider completion zsh)\n  postrider completion zsh > \"${fpath[1]}/_postrider\"", root.GenZshCompletion),
		shell("fish", "", "  postrider completion fish | source\n  postrider completion fish > ~/.config/fish/completions/postrider.fish",
			func(w io.Writer) error { return root.GenFishCompletion(w, true) }),
	)
}

// registerCompletions sets the default completions for c: the values in choices, file names for a FILE, and nothing for
// other flags and arguments. It also makes help list flags in the order they were defined.
func registerCompletions(c *cobra.Command) {
	for _, flags := range []*pflag.FlagSet{c.Flags(), c.PersistentFlags()} {
		flags.SortFlags = false
		flags.VisitAll(func(f *pflag.Flag) {
			offer := cobra.FixedCompletions(choices[f.Name], cobra.ShellCompDirectiveNoFileComp)
			switch placeholder, _ := pflag.UnquoteUsage(f); {
			case placeholder == "FILE":
				offer = cobra.FixedCompletions(nil, cobra.ShellCompDirectiveDefault)
			case f.Name == "output":
				offer = func(c *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
					return outputFormats(c), cobra.ShellCompDirectiveNoFileComp
				}
			}
			if _, own := c.GetFlagCompletionFunc(f.Name); !own {
				completeFlag(c, f.Name, offer)
			}
		})
	}
	if c.ValidArgsFunction == nil {
		c.ValidArgsFunction = cobra.NoFileCompletions
	}
}

// completeFlag sets the completion of one of c's flags.
func completeFlag(c *cobra.Command, name string, offer cobra.CompletionFunc) {
	if err := c.RegisterFlagCompletionFunc(name, offer); err != nil {
		panic(err) // only possible if the flag does not exist or is already registered
	}
}

// completing reports whether c is a completion request from a shell. The shell does not read stderr.
func completing(c *cobra.Command) bool {
	return c.Name() == cobra.ShellCompRequestCmd || c.Name() == cobra.ShellCompNoDescRequestCmd
}
