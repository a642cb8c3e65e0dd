package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/ops"
	"postrider/internal/sqlite"
)

func (a *app) runsResume() *cobra.Command {
	var one ops.Restart
	c := a.restartCommand("resume", "Resume a paused run, or all of them", `Resume a paused run. The run retries the step at which it paused, and its attempt count is reset. The node may be
running. The exit code is 4 if the run is not paused.

With --all, resume every paused run of the tenant, or of all tenants with --tenant '', and list them. Each run is
resumed once, even if it pauses again at once. Runs that postrider runs pause has paused are left out. The exit code is
0 if no run is paused.

A resumed run consumes every input that was queued meanwhile. With --drop-older, the older inputs are dropped first,
including the one at which the run paused. Timers, commands, cancellations and call results are kept, and so are the
inputs that a workflow waits for. If the command
is interrupted, the run stays paused.

For a device, the command ends the lock of runs pause, and the holds that remain apply again. With --drop-older, all
its holds end instead.

With --skip-undo, a workflow that has paused at a failed undo gives up that undo, and performs the rest of its list. The
exit code is 4 if the run has paused for another reason. The run may pause again at the next undo, so a script that can
repeat the command must add --expect-step.

To see why a run paused, and the size and age of its queue, run postrider runs show RUN. To continue without the input
at which it paused, run postrider inbox drop N instead.`,
		"  postrider runs resume run-1\n  postrider runs resume run-1 --reason 'disk replaced'\n"+
			"  postrider runs resume run-1 --drop-older 1m\n  postrider runs resume run-1 --skip-undo\n"+
			"  postrider runs resume --all --agent thermostat --tenant ''",
		&one, "paused")
	c.Use = "resume {RUN | --all}"
	var all bool
	var r ops.ResumeAll
	c.Flags().BoolVar(&all, "all", false, "resume all paused runs of the tenant")
	c.Flags().StringArrayVar(&r.Agents, "agent", nil,
		"with --all, resume only the runs of the agent with this `NAME`; may be repeated")
	older := c.Flags().Duration("drop-older", 0, "first drop the pending inputs that arrived at least `DURATION` ago")
	c.Flags().BoolVar(&one.SkipUndo, "skip-undo", false, "skip the failed undo at which the workflow has paused")
	step := c.Flags().Int64("expect-step", 0, "with --skip-undo, fail with exit code 4 unless the run is at this `STEP`")

	oneArg, resumeOne := c.Args, c.RunE
	c.Args = func(c *cobra.Command, given []string) error {
		if c.Flags().Changed("drop-older") {
			one.DropOlder, r.DropOlder = older, older
		}
		if c.Flags().Changed("expect-step") {
			one.ExpectStep = step
		}

		var err error
		switch filtered := c.Flags().Changed("agent"); {
		case errors.Is(r.Validate(), ops.ErrNegativeAge):
			err = cmdkit.Usagef("--drop-older must not be negative")
		case one.SkipUndo && (all || one.DropOlder != nil):
			err = cmdkit.Usagef("--skip-undo cannot be combined with --all or --drop-older")
		case one.ExpectStep != nil && !one.SkipUndo:
			err = cmdkit.Usagef("--expect-step requires --skip-undo")
		case filtered && !all:
			err = cmdkit.Usagef("--agent requires --all")
		case r.Validate() != nil:
			err = cmdkit.Usagef("--agent must not be empty")
		case !all:
			return oneArg(c, given)
		case len(given) > 0:
			err = cmdkit.Usagef("RUN and --all are mutually exclusive")
		default:
			return nil
		}
		return cmdkit.WithHint(err, "usage: %s", c.UseLine())
	}
	c.RunE = func(c *cobra.Command, given []string) error {
		if !all {
			return resumeOne(c, given)
		}
		return a.withNodeFor(c, resumeTimeout(r.DropOlder), false, func(ctx context.Context, store *sqlite.Store) error {
			r.Tenant, r.Reason = a.tenant, c.Flag("reason").Value.String()
			resumed, err := r.Do(ctx, store)
			if err != nil {
				return withRemedy(err)
			}
			if err := a.printResumed(resumed, r.DropOlder != nil); err != nil {
				return err
			}
			return a.notePausedRuns(ctx, store, r.Agents)
		})
	}
	return c
}

// notePausedRuns says how many runs --all has left paused. No agents means all.
func (a *app) notePausedRuns(ctx context.Context, store *sqlite.Store, agents []string) error {
	counts, err := query.CountHeld(ctx, store, a.tenant)

	var paused int64
	for agent, n := range counts {
		if agents == nil || slices.Contains(agents, agent) {
			paused += n
		}
	}
	if paused > 0 {
		fmt.Fprintf(a.Stderr, "runs left paused because an operator has paused them: %d; resume each by its name\n", paused)
	}
	return err
}

func resumeTimeout(dropOlder *time.Duration) time.Duration {
	if dropOlder != nil {
		return dropTimeout
	}
	return cmdkit.DatabaseTimeout
}

func (a *app) printResumed(resumed []admin.Resumed, withDropped bool) error {
	head := []string{"TENANT", "RUN", "WAS", "BRANCH", "STEP", "LSN"}
	if withDropped {
		head = append(head, "DROPPED")
	}

	json := func(r *admin.Resumed) []byte { return ops.AppendJSON(nil, *r) }
	return printList(a, resumed, json, head, func(r *admin.Resumed) []string {
		return []string{r.Tenant, r.Run, r.Was, r.Branch, number(r.Step), number(r.LSN), number(r.Dropped)}[:len(head)]
	})
}
