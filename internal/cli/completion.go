package cli

import (
	"context"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"postrider/executor/query"
	"postrider/fold"
	"postrider/internal/report"
	"postrider/internal/sqlite"
	"postrider/internal/starter"
	"postrider/outbox"
)

const (
	completionTimeout = 2 * time.Second // the user is waiting at the prompt
	maxCompletions    = 200
)

// choices maps the name of a flag to its fixed set of values.
var choices = map[string][]string{
	"log-level":    {"debug", "info", "warn", "error"},
	"log-format":   {"text", "json"},
	"on-exhausted": {"pause", "dead-letter"},
	"on-poison":    {"dead-letter", "hold"},
	"state":        append(slices.Clone(outbox.States), "all"),
	"kind":         report.RecordKinds,
	"lang":         starter.Names(),
}

// completion returns the completion command, which has one subcommand per shell.
func (a *app) completion(root *cobra.Command) *cobra.Command {
	shell := func(name, needs, install string, write func(io.Writer) error) *cobra.Command {
		return &cobra.Command{
			Use:     name,
			Short:   "Print the completion script for " + name,
			Long:    "Print the " + name + " script that completes commands, flags, agents and runs." + needs,
			Example: install,
			Args:    a.noArgs,
			RunE:    func(*cobra.Command, []string) error { return write(a.Stdout) },
		}
	}
	return a.group(&cobra.Command{
		Use:   "completion",
		Short: "Print a shell completion script",
		Example: "  source <(postrider completion bash)\n" +
			"  postrider completion zsh > \"${fpath[1]}/_postrider\"\n" +
			"  postrider completion fish > ~/.config/fish/completions/postrider.fish",
	},
		shell("bash", " It requires the bash-completion package.", "  source <(postrider completion bash)\n  postrider completion bash > ~/.local/share/bash-completion/completions/postrider",
			func(w io.Writer) error { return root.GenBashCompletionV2(w, true) }),
		shell("zsh", "", "  source <(postrider completion zsh)\n  postrider completion zsh > \"${fpath[1]}/_postrider\"", root.GenZshCompletion),
		shell("fish", "", "  postrider completion fish | source\n  postrider completion fish > ~/.config/fish/completions/postrider.fish",
			func(w io.Writer) error { return root.GenFishCompletion(w, true) }),
	)
}

// registerCompletions sets the default completions for c and all commands below it: the values in choices, file names for
// --db, and nothing for other flags and arguments. It also makes help list flags in the order they were defined.
func registerCompletions(c *cobra.Command) {
	for _, flags := range []*pflag.FlagSet{c.Flags(), c.PersistentFlags()} {
		flags.SortFlags = false
		flags.VisitAll(func(f *pflag.Flag) {
			offer := cobra.FixedCompletions(choices[f.Name], cobra.ShellCompDirectiveNoFileComp)
			switch f.Name {
			case "db":
				offer = cobra.FixedCompletions(nil, cobra.ShellCompDirectiveDefault)
			case "output":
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
	for _, sub := range c.Commands() {
		registerCompletions(sub)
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

// completeRun completes a run name. before is the number of arguments that precede the name, 0 or 1. A preceding argument
// names an agent, and only that agent's runs are offered.
func (a *app) completeRun(before int) cobra.CompletionFunc {
	return func(c *cobra.Command, given []string, prefix string) ([]string, cobra.ShellCompDirective) {
		if len(given) != before {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return a.lookUp(c, func(ctx context.Context, store *sqlite.Store) ([]string, error) {
			return query.RunNames(ctx, store, a.tenant, strings.Join(given, ""), prefix, maxCompletions)
		})
	}
}

// completeSend completes the arguments of send: an agent, a node after "@", and then a run of that agent.
func (a *app) completeSend(c *cobra.Command, given []string, prefix string) ([]string, cobra.ShellCompDirective) {
	if len(given) > 0 {
		return a.completeRun(1)(c, given, prefix)
	}
	name, node, remote := strings.Cut(prefix, "@")
	if !remote {
		return a.completeAgent(c, nil, prefix)
	}
	return a.lookUp(c, func(ctx context.Context, store *sqlite.Store) ([]string, error) {
		nodes, err := query.NodeNames(ctx, store, node, maxCompletions)
		for i := range nodes {
			nodes[i] = name + "@" + nodes[i]
		}
		return nodes, err
	})
}

// completeAgent completes an agent name.
func (a *app) completeAgent(c *cobra.Command, _ []string, prefix string) ([]string, cobra.ShellCompDirective) {
	return a.lookUp(c, func(ctx context.Context, store *sqlite.Store) ([]string, error) {
		return query.AgentNames(ctx, store, prefix, maxCompletions)
	})
}

// completeInput completes the numbers of inputs in the given states, each with a description. Inputs that arrived malformed
// have no ID; they are offered only if malformed is true.
func (a *app) completeInput(states []string, malformed bool) cobra.CompletionFunc {
	return func(c *cobra.Command, given []string, prefix string) ([]string, cobra.ShellCompDirective) {
		return a.lookUp(c, func(ctx context.Context, store *sqlite.Store) (offers []string, err error) {
			f := query.InputFilter{Tenant: a.tenant, States: states, Limit: maxCompletions}
			for more := true; more && len(offers) < maxCompletions; {
				var inputs []query.InputInfo
				if inputs, more, err = query.Inputs(ctx, store, f); err != nil {
					return offers, err
				}
				for _, in := range inputs {
					n := number(in.Row)
					if strings.HasPrefix(n, prefix) && !slices.Contains(given, n) && (malformed || in.ID != "") {
						offers = append(offers, n+"\t"+escape(in.State+", "+in.Run+" "+in.ID))
					}
					f.After = in.Row
				}
			}
			return offers, nil
		})
	}
}

// completeRunIn completes the names of runs that have one of the given statuses.
func (a *app) completeRunIn(statuses ...string) cobra.CompletionFunc {
	return func(c *cobra.Command, given []string, prefix string) ([]string, cobra.ShellCompDirective) {
		if len(given) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return a.lookUp(c, func(ctx context.Context, store *sqlite.Store) ([]string, error) {
			return query.RunNamesIn(ctx, store, a.tenant, statuses, prefix, maxCompletions)
		})
	}
}

// lookUp reads completions from the node database. It offers nothing if the database is missing or cannot be read within
// completionTimeout.
func (a *app) lookUp(c *cobra.Command, list func(ctx context.Context, store *sqlite.Store) ([]string, error)) ([]string, cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(context.Background(), completionTimeout)
	defer cancel()
	if a.applyEnvironment(c) != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	store, err := sqlite.Open(ctx, a.db, sqlite.NodeSchema("", a.db), sqlite.Options{ReadOnly: true})
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	defer store.Close()
	names, err := list(ctx, store)
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

// completeFolded completes the names of runs in the fold database.
func (a *app) completeFolded(c *cobra.Command, given []string, prefix string) ([]string, cobra.ShellCompDirective) {
	if len(given) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return a.lookUpInFold(c, func(ctx context.Context, f *fold.Fold) ([]string, error) {
		return f.RunNames(ctx, a.tenant, prefix, maxCompletions)
	})
}

// completeFoldedNode completes the names of nodes in the fold database.
func (a *app) completeFoldedNode(c *cobra.Command, _ []string, prefix string) ([]string, cobra.ShellCompDirective) {
	return a.lookUpInFold(c, func(ctx context.Context, f *fold.Fold) ([]string, error) {
		return f.NodeNames(ctx, prefix, maxCompletions)
	})
}

// lookUpInFold is like lookUp, for the fold database.
func (a *app) lookUpInFold(c *cobra.Command, list func(ctx context.Context, f *fold.Fold) ([]string, error)) ([]string, cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(context.Background(), completionTimeout)
	defer cancel()
	if a.applyEnvironment(c) != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	f, err := fold.Open(ctx, a.foldDB, fold.Options{Store: sqlite.Options{ReadOnly: true}})
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	defer f.Close()
	names, err := list(ctx, f)
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

// completeRecord completes the IDs of dead letters in the outbox.
func (a *app) completeRecord(c *cobra.Command, given []string, prefix string) ([]string, cobra.ShellCompDirective) {
	return a.lookUp(c, func(ctx context.Context, store *sqlite.Store) (offers []string, err error) {
		records, _, err := outbox.New(store, "").List(ctx, outbox.Filter{Tenant: a.tenant, States: []string{"dead"}, Limit: maxCompletions})
		for _, r := range records {
			if n := number(r.ID); strings.HasPrefix(n, prefix) && !slices.Contains(given, n) {
				offers = append(offers, n+"\t"+escape(r.Run+" "+r.Type))
			}
		}
		return offers, err
	})
}
