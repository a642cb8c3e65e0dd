package cli

import (
	"cmp"
	"context"
	"errors"

	"github.com/spf13/cobra"

	"postrider/executor/query"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
	"postrider/internal/ops"
	"postrider/internal/sqlite"
)

func (a *app) callsApprove() *cobra.Command {
	c := &cobra.Command{
		Use:   "approve ID",
		Short: "Let a call that awaits approval start",
		Long: `Let a call that awaits approval start. The approval covers only this call, with the arguments that postrider calls show
prints, and is recorded in the audit table. The node does not have to be running.

The exit code is 4 if the call does not await approval, for example because someone else has already decided.`,
		Example:           "  postrider calls approve " + exampleCall + "\n  postrider calls approve " + exampleCall + " --reason 'confirmed by phone'",
		ValidArgsFunction: a.completeCall(query.CallAwaitingApproval),
	}
	return a.decision(c, auditedReason, ops.Approve)
}

func (a *app) callsReject() *cobra.Command {
	c := &cobra.Command{
		Use:   "reject ID --reason TEXT",
		Short: "Refuse a call that awaits approval",
		Long: `Refuse a call that awaits approval. The call is not performed, and the agent receives a result with the status
"rejected" and the reason. A call that may have been performed already, for example before a restore, becomes uncertain
instead. The decision is recorded in the audit table. The node does not have to be running.

The exit code is 4 if the call does not await approval, for example because someone else has already decided.`,
		Example:           "  postrider calls reject " + exampleCall + " --reason 'amount too high'",
		ValidArgsFunction: a.completeCall(query.CallAwaitingApproval),
	}
	return a.decision(c, "`TEXT` to pass to the agent and to record in the audit table (required)", ops.Reject)
}

func (a *app) callsRetry() *cobra.Command {
	c := &cobra.Command{
		Use:   "retry ID",
		Short: "Perform an uncertain call again",
		Long: `Perform an uncertain call again, under the same idempotency key. Retry a call only if its action did not happen;
otherwise it happens twice. Check the tool's own records first, and use postrider calls resolve if it did happen. A call
that needs approval and has none yet then awaits it. The node does not have to be running.

After a restore, a retry also tells the node that the lost history did not get this far. The calls that follow from this
one then run normally, except for a workflow's undo list. After calls resolve they are uncertain too, because the lost
history may have performed them. So use calls resolve --error if the call had failed or was rejected before the restore.

The exit code is 4 if the call is not uncertain.`,
		Example:           "  postrider calls retry " + exampleCall + " --reason 'not on the bank statement'",
		ValidArgsFunction: a.completeCall(query.CallUncertain),
	}
	return a.decision(c, auditedReason, ops.Retry)
}

func (a *app) callsResolve() *cobra.Command {
	c := &cobra.Command{
		Use:   "resolve ID {--result JSON | --error TEXT}",
		Short: "End an uncertain call with a result or an error, without performing it",
		Long: `End an uncertain call without performing it. With --result, the agent receives the status "ok" and that JSON. With
--error, it receives the status "error" and that text. Both also end a call that waits for a retry, and --error any
pending call, for example if its tool stays unreachable. The decision is recorded in the audit table. The node does
not have to be running.

If the run pauses because the result does not fit, resolve the call again. The run then continues with the new result.

The exit code is 4 if the call has any other status, or if its run has used the result.`,
		Example: "  postrider calls resolve " + exampleCall + " --result '{\"receipt\": 4711}'\n" +
			"  postrider calls resolve " + exampleCall + " --error 'the bank has no such payment'",
		ValidArgsFunction: a.completeCall(query.CallUncertain, query.CallPending),
	}
	c.Flags().String("result", "", "the call's result as `JSON`; @FILE reads a file, - reads stdin")
	c.Flags().String("error", "", "the call's error as `TEXT`")
	return a.decision(c, auditedReason, ops.Resolve)
}

// parseDecision adds the optional flags to a request, and validates it before a file or the database is opened.
func (a *app) parseDecision(c *cobra.Command, r *ops.DecideCall) error {
	if c.Flags().Changed("error") {
		r.Error = new(c.Flag("error").Value.String())
	}
	if c.Flags().Changed("result") {
		r.Result = []byte(c.Flag("result").Value.String())
	}
	if c.Flags().Changed("expect-version") {
		r.ExpectVersion = new(c.Flag("expect-version").Value.String())
	}

	err := r.Validate()
	switch {
	case errors.Is(err, ops.ErrEmptyVersion):
		return cmdkit.Usagef("--expect-version must not be empty")
	case errors.Is(err, ops.ErrNoReason):
		return cmdkit.WithHint(cmdkit.Usagef("--reason TEXT is required"),
			"the agent receives the reason, so that it can act on it")
	case errors.Is(err, ops.ErrResultOrError):
		return cmdkit.WithHint(cmdkit.Usagef("exactly one of --result and --error is required"),
			"use --result JSON if the action happened, or --error TEXT to mark it as failed")
	case err != nil, r.Result == nil:
		return err
	}

	r.Result, err = a.data("result", string(r.Result))
	if cmdkit.HintOf(err) != "" { // it is about inputs
		return cmdkit.WithHint(err, "use null for a call without a result")
	}
	return err
}

const auditedReason = "`TEXT` to record in the audit table"

// decision completes a command that decides about one call.
func (a *app) decision(c *cobra.Command, reasonUsage string, decision ops.Decision) *cobra.Command {
	reason := c.Flags().String("reason", "", reasonUsage)
	c.Flags().String("expect-version", "", "fail with exit code 4 unless the call still has the `VERSION` that calls show printed")
	c.Args = a.args(1, "ID")
	c.RunE = func(c *cobra.Command, given []string) error {
		r := ops.DecideCall{Decision: decision, ID: given[0], Reason: *reason}
		var program config.Settings
		if err := cmp.Or(a.parseDecision(c, &r), a.loadBuiltin(&program)); err != nil {
			return err
		}
		r.Tools = program.Builtin.Tools

		return a.withNode(c, false, func(ctx context.Context, store *sqlite.Store) error {
			call, err := a.findCall(ctx, c, store, given[0])
			if err != nil {
				return err
			}
			out, err := r.Do(ctx, store)
			if err != nil {
				return withRemedy(err)
			}

			if decision == ops.Resolve { // a retry stops the survivors itself
				defer a.warn(ops.SurvivorWarning(store, &call))
			}
			if a.output != "table" {
				return a.printJSON(ops.AppendJSON(nil, out))
			}
			return a.fields("id", out.ID, "tenant", out.Tenant, "run", out.Run, "tool", out.Tool, "was", out.Was, "status", out.Status)
		})
	}
	return c
}
