package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"postrider/executor/admin"
	"postrider/internal/cli/config"
	"postrider/internal/ops"
	"postrider/internal/sqlite"
)

// openStatuses are the statuses of the runs that have not ended.
var openStatuses = []string{"idle", "ready", "running", "waiting", "paused", "unhosted"}

func (a *app) runsPause() *cobra.Command {
	var r ops.PauseRun
	c := &cobra.Command{
		Use:   "pause RUN",
		Short: "Pause a run, and hold its calls",
		Long: `Pause a run. It keeps its inputs and timers, and takes no step. The result of a step in flight is discarded. Its calls
that have not started are held, even if they are approved, but can still expire. A started call finishes, and
committed records are still shipped. The node may be running.

Only postrider runs resume RUN ends this pause; runs resume --all, inbox drop and rewind do not. The exit code is 4 if
the run has ended, or if an operator has already paused it.

The run of a declared device never pauses. The device is locked at rest instead, until runs resume, when the holds that
remain apply again. For a device without rest, the command only ends the holds.`,
		Example:           "  postrider runs pause run-1\n  postrider runs pause run-1 --reason 'the valve is being replaced'",
		Args:              a.args(1, "RUN"),
		ValidArgsFunction: a.completeRunIn(openStatuses...),
	}
	c.Flags().StringVar(&r.Reason, "reason", "",
		"`TEXT` to publish in the postrider.run.paused event and to record in the audit table")
	config.AllowVariables(c.Flags(), "reason")

	c.RunE = func(c *cobra.Command, given []string) error {
		r.Tenant, r.Run = a.tenant, given[0]
		return a.stopRun(c, r.Do)
	}
	return c
}

func (a *app) runsCancel() *cobra.Command {
	var r ops.CancelRun
	c := &cobra.Command{
		Use:   "cancel RUN",
		Short: "Ask a run's agent to clean up and stop, or end the run by force",
		Long: `Give a run's agent a step in which it can clean up and end the run. That step comes before all queued inputs, even if
the run is paused, and none of the run's calls starts before it. The result of a step in flight is discarded. The
command does not wait for the step.

The agent must have replied "cancellable": true in an earlier step of the run, as workflows and llm agents do.
Otherwise the exit code is 4, as it is for a run that has ended.

With --force, the run fails at once, without the agent. The timers that it has set and its calls that have not started
are cancelled. A started call finishes, and nothing is compensated. Its unsent messages will still be sent, so the
command lists them, and shows how to drop them.

The run of a declared device continues, also with --force. Its holds end, including the queued ones, and its locks
stay. To give up a device, remove its declaration while it is at rest.`,
		Example:           "  postrider runs cancel order-1 --reason 'the customer called'\n  postrider runs cancel order-1 --force",
		Args:              a.args(1, "RUN"),
		ValidArgsFunction: a.completeRunIn(openStatuses...),
	}
	c.Flags().BoolVar(&r.Force, "force", false, "end the run as failed at once, without its agent")
	c.Flags().StringVar(&r.Reason, "reason", "",
		"`TEXT` for the agent and the audit table; with --force, it is published in the postrider.run.failed event")
	config.AllowVariables(c.Flags(), "reason")

	c.RunE = func(c *cobra.Command, given []string) error {
		r.Tenant, r.Run = a.tenant, given[0]
		return a.stopRun(c, r.Do)
	}
	return c
}

// stopRun applies a pause or a cancellation, and prints the result.
func (a *app) stopRun(c *cobra.Command, do func(context.Context, *sqlite.Store) (admin.Stopped, error)) error {
	return a.withNode(c, false, func(ctx context.Context, store *sqlite.Store) error {
		out, err := do(ctx, store)
		if err != nil {
			return withRemedy(err)
		}
		defer a.warn(out.Warning)

		if out.Unsent != nil && c.Flags().Changed("db") {
			out.Unsent.DropCommand += " --db " + shellQuote(a.db)
		}

		if a.output != "table" {
			return a.printJSON(ops.AppendJSON(nil, out))
		}
		return a.fields(a.stoppedFields(&out)...)
	})
}

// stoppedFields describes a stopped run. It leaves out the counts that are zero.
func (a *app) stoppedFields(s *admin.Stopped) []string {
	pairs := []string{"tenant", s.Tenant, "run", s.Run, "was", s.Was, "status", s.Status, "step", number(s.Step)}
	for _, count := range []struct {
		label string
		n     int64
		note  string
	}{
		{"cancelled timers", s.CancelledTimers, ""},
		{"cancelled calls", s.CancelledCalls, ""},
		{"held calls", s.WaitingCalls, ""},
		{"started calls", s.StartedCalls, ", not interrupted"},
		{"uncertain calls", s.UncertainCalls, "; decide with postrider calls resolve"},
		{"pending inputs", s.Pending, ", kept"},
	} {
		if count.n > 0 {
			pairs = append(pairs, count.label, number(count.n)+a.named(count.note))
		}
	}

	if s.OldestDueUS != 0 {
		pairs = append(pairs, "oldest due", timeAndAge(s.OldestDueUS))
	}
	if s.Input != 0 {
		pairs = append(pairs, "cancellation", fmt.Sprintf("input %d, for the agent's next step", s.Input))
	}
	switch {
	case s.Warning != "" && s.Input != 0: // the warning says what follows
	case s.Held && s.Status != "paused":
		pairs = append(pairs, "next", "unless that step ends the run, it is paused again, and its clean-up waits for "+
			a.named("postrider runs resume ")+s.Run)
	case s.Held:
		pairs = append(pairs, "next", a.named("postrider runs resume ")+s.Run)
	case s.Input != 0:
		pairs = append(pairs, "next", a.named("check the clean-up with postrider runs show ")+s.Run)
	}
	return append(pairs, a.unsentFields(s.Unsent)...)
}

// unsentFields lists the unsent messages of a run. u may be nil.
func (a *app) unsentFields(u *admin.Unsent) (pairs []string) {
	if u == nil {
		return nil
	}

	for _, m := range u.Messages {
		pairs = append(pairs, "unsent message", fmt.Sprintf("record %d of step %d, to %s", m.ID, m.Step, m.Topic))
	}
	if u.More {
		pairs = append(pairs, "unsent message", "and more")
	}
	return append(pairs, "next", "these messages will still be sent; to drop them, run "+a.named(u.DropCommand))
}
