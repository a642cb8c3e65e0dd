package cli

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"postrider/executor/query"
	"postrider/fold"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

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
						offers = append(offers, n+"\t"+cmdkit.Escape(in.State+", "+in.Run+" "+in.ID))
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
	if config.ApplyEnvironment(c) != nil {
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
	if config.ApplyEnvironment(c) != nil {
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
				offers = append(offers, n+"\t"+cmdkit.Escape(r.Run+" "+r.Type))
			}
		}
		return offers, err
	})
}
