package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"postrider/internal/record"
	"postrider/node"
)

// doctorFlags holds the options of doctor.
type doctorFlags struct {
	Node        string      // "": what the database says
	Broker      node.Broker // its zero value: none is looked at
	Topics      record.Topics
	Agents      []string // NAME=KIND:SPEC
	StepTimeout time.Duration
}

// finding is what one check comes to.
type finding struct{ check, state, detail, hint string }

// The states of a finding. Only one that fails has the command fail.
const (
	stateOK   = "ok"
	stateWarn = "warn"
	stateFail = "fail"
	stateSkip = "skip" // there is nothing to look at
)

// errChecksFailed: at least one check failed.
var errChecksFailed = errors.New("not well")

func (a *app) doctorCommand() *cobra.Command {
	var d doctorFlags
	c := &cobra.Command{
		Use:   "doctor",
		Short: "Check database, disk, clock, broker and agents, and say what to do",
		Long: `Check the database, who runs on it, its disk and the clock; with --broker also the broker, by a message to itself on the
node's own topic; with --agent also agents, as serve takes them: each is started and decides one step, of a run doctor-…
that does not exist. What it answers is thrown away; what it does itself, such as asking a model, is done.
Of all tenants it counts what waits for a person: paused runs, dead letters, held branches, commands without a receipt. It
fails while a limit of the node refuses inputs.

Each check is ok, warn, fail, or skip where there is nothing to look at. The exit code is 0 if none failed, else 1. Nothing is
changed, and no database is made; the node may be running.`,
		Example: "  postrider doctor\n  postrider doctor --broker tcp://broker:1883 --agent counter=exec:'python3 counter.py'\n  postrider doctor --db /var/lib/postrider/line-1.db -o json",
		Args:    a.rejectFlags(a.noArgs, "tenant"),
	}
	f := c.Flags()
	brokerFlags(f, &d.Broker, "; it is checked too")
	f.StringVar(&d.Node, "node", "", "`NAME` that the node will have, where there is no database yet")
	f.StringArrayVar(&d.Agents, "agent", nil, "agent to check, `NAME=KIND:SPEC`; may be repeated")
	f.DurationVar(&d.StepTimeout, "step-timeout", 60*time.Second, "how long an agent may take for the step, `DURATION`")
	topicRootFlag(f, &d.Topics.Root)
	c.RunE = func(c *cobra.Command, _ []string) error {
		if d.Node != "" {
			if err := record.CheckName(d.Node); err != nil {
				return usagef("--node: %w", err)
			}
		}
		if err := record.CheckRoot(d.Topics.Root); err != nil {
			return usagef("--topic-root: %w", err)
		}
		if d.StepTimeout < time.Millisecond {
			return usagef("--step-timeout: %s is too small, at least 1ms is allowed", d.StepTimeout)
		}
		if d.Broker != (node.Broker{}) {
			if err := checkBrokerFlags(d.Broker); err != nil {
				return err
			}
		}
		return untilSignal(c.Context(), a, a.runDoctor, d)
	}
	return c
}

func (a *app) runDoctor(ctx context.Context, d doctorFlags) error {
	all, node, wallUS := a.checkStore(ctx)
	all = append(all, a.checkLocks(), a.checkDisk(), checkClock(time.Now(), wallUS))
	if node.Name == "" {
		node.Name = d.Node
	}
	rest := make([]finding, 1+len(d.Agents)) // those that may take long, side by side
	var each sync.WaitGroup
	each.Go(func() { rest[0] = checkBroker(ctx, d, node, a.db) })
	for i, agent := range d.Agents {
		each.Go(func() { rest[1+i] = checkAgent(ctx, d, agent) })
	}
	each.Wait()
	if ctx.Err() != nil {
		return errors.New("the checks were interrupted")
	}
	if len(d.Agents) == 0 {
		rest = append(rest, finding{"agents", stateSkip, "none is named", "--agent NAME=KIND:SPEC checks one"})
	}
	all = append(all, rest...)
	if err := a.printFindings(all); err != nil {
		return err
	}
	var failed []string
	for _, f := range all {
		if f.state == stateFail {
			failed = append(failed, f.check)
		}
	}
	if len(failed) > 0 {
		return fmt.Errorf("%w: %s", errChecksFailed, strings.Join(failed, ", "))
	}
	return nil
}

func (a *app) printFindings(all []finding) error {
	if a.output == "table" {
		var rows [][]string
		for _, f := range all {
			text := truncate(f.detail, 600)
			if f.hint != "" {
				text += "; " + f.hint
			}
			rows = append(rows, []string{f.check, f.state, text})
		}
		return a.table([]string{"CHECK", "STATE", "WHAT IS FOUND, AND WHAT TO DO"}, rows)
	}
	out := list{app: a}
	for _, f := range all {
		if err := out.add(object("check", f.check, "state", f.state, "what", f.detail, "do", f.hint)); err != nil {
			return err
		}
	}
	return out.end()
}
