package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"postrider/executor"
	"postrider/executor/query"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
	"postrider/internal/ops"
	"postrider/internal/sqlite"
)

func (a *app) callsCommand() *cobra.Command {
	return a.group(&cobra.Command{
		Use:   "calls",
		Short: "List tool calls, approve or reject them, and resolve uncertain ones",
		Example: "  postrider calls ls --status awaiting_approval,uncertain\n" +
			"  postrider calls show " + exampleCall + "\n" +
			"  postrider calls approve " + exampleCall,
	}, a.callsLs(), a.callsShow(), a.callsApprove(), a.callsReject(), a.callsRetry(), a.callsResolve())
}

const exampleCall = "01JB8ZQ4T6M2X9K7R3V5N0WDHE"

// callsPage is the number of calls that one query reads. It is small because arguments and results may have several MiB.
const callsPage = 50

func (a *app) callsLs() *cobra.Command {
	var f query.CallFilter
	var statuses []string
	var after string
	c := &cobra.Command{
		Use:   "ls",
		Short: "List tool calls, oldest first",
		Long: `List tool calls, oldest first. By default, calls of every status are listed:

  pending             waits for its turn, or for its tool to become reachable
  awaiting_approval   waits for postrider calls approve or calls reject
  started             its tool is performing it
  uncertain           may or may not have been performed; waits for postrider calls retry or calls resolve
  done                finished with the outcome ok or error
  rejected            refused by an operator
  cancelled           never performed: it was cancelled, it expired, or a rewind undid its step

The table truncates the arguments, so read them with postrider calls show before you approve a call. JSON output has the
complete arguments and results.`,
		Example: "  postrider calls ls\n" +
			"  postrider calls ls --run run-1 --tool pay\n" +
			"  postrider calls ls --tenant '' --status awaiting_approval,uncertain -o jsonl",
		Args: a.noArgs,
	}
	c.Flags().StringVar(&f.Run, "run", "", "list only calls of this `RUN`")
	c.Flags().StringArrayVar(&statuses, "status", nil, "list only calls with this `STATUS`; may be repeated, or separated by commas")
	c.Flags().StringVar(&f.Tool, "tool", "", "list only calls of the tool with this `NAME`")
	c.Flags().IntVar(&f.Limit, "limit", 0, "maximum `NUMBER` of calls to list (default: all)")
	c.Flags().StringVar(&after, "after", "", "start the list after the call with this `ID`")
	completeFlag(c, "run", a.completeRun(0))
	completeFlag(c, "status", cobra.FixedCompletions(query.CallStatuses, cobra.ShellCompDirectiveNoFileComp))
	completeFlag(c, "after", a.completeCall())
	c.RunE = func(c *cobra.Command, _ []string) (err error) {
		for _, name := range []string{"run", "tool", "after"} {
			// An unset shell variable must not widen a list from which a script approves calls.
			if flag := c.Flags().Lookup(name); flag.Changed && flag.Value.String() == "" {
				return cmdkit.Usagef("--%s must not be empty", name)
			}
		}
		if c.Flags().Changed("limit") && f.Limit < 1 {
			return cmdkit.Usagef("--limit must be at least 1")
		}
		if f.Statuses, err = ops.CallStatuses(statuses); err != nil {
			return cmdkit.Usagef("--status: %w", err)
		}
		f.Tenant = a.tenant
		return a.withNodeFor(c, untimed, true, func(ctx context.Context, store *sqlite.Store) error {
			return a.printCalls(ctx, store, f, after)
		})
	}
	return c
}

// printCalls prints the calls that follow the one with the ID after. f.Limit applies to the whole list, and 0 means no limit.
func (a *app) printCalls(ctx context.Context, store *sqlite.Store, f query.CallFilter, after string) error {
	if after != "" {
		call, err := query.ReadCall(ctx, store, after)
		if err != nil {
			return noCall(fmt.Errorf("--after: %w", err))
		}
		f.After = call.Row
	}

	limit, printed, truncated := f.Limit, 0, false
	err := printPages(ctx, newListing(a, a.output, callLayout), func(ctx context.Context, _ *query.CallInfo) ([]query.CallInfo, bool, error) {
		size := callsPage
		if limit > 0 {
			size = min(size, limit-printed)
		}
		f.Limit = size + 1
		calls, err := query.Calls(ctx, store, f)
		if err != nil {
			return nil, false, err
		}

		if len(calls) == 0 {
			if printed == 0 {
				err = noRun(ops.CheckRun(ctx, store, f.Tenant, f.Run))
			}
			return nil, false, err
		}

		more := len(calls) > size
		calls = calls[:min(len(calls), size)]
		last := &calls[len(calls)-1]
		f.After, after, printed = last.Row, last.ID, printed+len(calls)
		truncated = more && printed == limit
		if a.output != "table" {
			err = ops.ReadResults(ctx, store, calls)
		}
		return calls, more && !truncated, err
	})

	if err == nil && truncated {
		fmt.Fprintf(a.Stderr, "more calls follow; list them with --after %s\n", after)
	}
	return err
}

func (a *app) callsShow() *cobra.Command {
	return &cobra.Command{
		Use:   "show ID",
		Short: "Show a tool call with its complete arguments and result",
		Long: `Show a tool call with its complete arguments and result, and what to do if it waits for an operator. The table escapes
unprintable characters; JSON output keeps the arguments and the result byte for byte.

The ID is also the call's idempotency key, by which you can look it up in the tool's own records. It is unique across
tenants, so no command that takes an ID needs --tenant. With --tenant, a call of another tenant is not found.`,
		Example:           "  postrider calls show " + exampleCall + "\n  postrider calls show " + exampleCall + " -o json | jq .args",
		Args:              a.args(1, "ID"),
		ValidArgsFunction: a.completeCall(),
		RunE: func(c *cobra.Command, given []string) error {
			return a.withNode(c, true, func(ctx context.Context, store *sqlite.Store) error {
				call, err := a.findCall(ctx, c, store, given[0])
				if err != nil {
					return err
				}
				defer a.warn(ops.SurvivorWarning(store, &call))
				return a.printCall(&call)
			})
		},
	}
}

// findCall reads the call that an argument names. The tenant matters only if it is on the command line.
func (a *app) findCall(ctx context.Context, c *cobra.Command, store *sqlite.Store, id string) (query.CallInfo, error) {
	call, err := query.ReadCall(ctx, store, id)
	if err == nil && config.OnCommandLine(c, "tenant") && a.tenant != "" && a.tenant != call.Tenant {
		err = fmt.Errorf("%w: tenant %s has no call %s", executor.ErrNotFound, a.tenant, call.ID)
		return call, cmdkit.WithHint(err, "the call belongs to tenant %s", call.Tenant)
	}
	return call, noCall(err)
}

func noCall(err error) error {
	if errors.Is(err, executor.ErrNotFound) {
		return cmdkit.WithHint(err, "run postrider calls ls --tenant '' to list all calls, and use a value of the ID column")
	}
	return err
}

// completeCall completes the IDs of calls with one of the given statuses, or with any status if there are none.
func (a *app) completeCall(statuses ...string) cobra.CompletionFunc {
	return func(c *cobra.Command, given []string, prefix string) ([]string, cobra.ShellCompDirective) {
		if len(given) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return a.lookUp(c, func(ctx context.Context, store *sqlite.Store) (offers []string, err error) {
			calls, err := query.CallNames(ctx, store, statuses, prefix, maxCompletions)
			for _, call := range calls {
				offers = append(offers, call.ID+"\t"+cmdkit.Escape(call.Status+", "+call.Run+" "+call.Tool))
			}
			return offers, err
		})
	}
}
