package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"postrider/agent"
	"postrider/internal/host/tool"
	"postrider/internal/ops"
	"postrider/internal/record"
	"postrider/node"
)

// doctorFlags holds the options of doctor.
type doctorFlags struct {
	Node        string      // node name to use if the database does not provide one
	Broker      node.Broker // the zero value skips the broker check
	Topics      record.Topics
	Agents      []string // NAME=KIND:SPEC
	StepTimeout time.Duration
	Tools       tool.Options
	Calls       node.Calls

	tools agent.Tools // set once they are checked
}

// finding is the result of one check.
type finding struct{ check, state, detail, hint string }

// The states of a finding. Only stateFail makes the command fail.
const (
	stateOK   = "ok"
	stateWarn = "warn"
	stateFail = "fail"
	stateSkip = "skip" // nothing could be checked
)

// errChecksFailed reports that at least one check failed.
var errChecksFailed = errors.New("checks failed")

func (a *app) doctorCommand() *cobra.Command {
	d := doctorFlags{Calls: node.Defaults().Calls}
	c := &cobra.Command{
		Use:   "doctor",
		Short: "Check the database, disk, clock, broker and agents, and suggest fixes",
		Long: `Check a node's database, the processes that use it, its disk and the system clock. Across all tenants, count the items
that need an operator: paused runs, dead letters, calls that wait for a decision, held branches and unreceipted
commands. The inputs check fails while the node is rejecting inputs because it has reached a limit. The damage check
verifies records and run states, and has one line for each damaged branch.

The growth check reports how much the database grew per day recently, the days until the disk is full at that rate, and
the flags that would bound the size. If --db names a fold database, its file, lock, disk, clock and growth are checked.

With --broker, also check the broker by publishing a test message on the node's own topic and waiting to receive it.
Report another database that uses the node's name, and a broker that refuses retained messages, wills or two
connections. Then test whether the broker allows the node's topics for events, resends, heads, commands, receipts and
sync requests. Use the node's credentials. Nodes and folds ignore the test messages. With several addresses, check each
one, and then whether they share their sessions.

With --agent, which has the same format as for serve, also start each agent and invoke it for one step of a nonexistent
run named doctor-…, with an input whose data is null. The reply is discarded, but the agent's own side effects, such as
calling a model, do happen. For an llm agent, check its file, key and tools instead, and send the model a short request.

With --tool or --mcp-config, also check each tool without calling it: a program must exist, the address of an HTTP tool
must accept connections, and an MCP server must start and list its tools.

Each check reports ok, warn, fail, or skip if it could not check anything. The exit code is 1 if any check failed and 0
otherwise. The command does not change or create a database. The node may be running.`,
		Example: "  postrider doctor\n  postrider doctor --broker tcp://broker:1883 --agent counter=exec:'python3 counter.py'\n  postrider doctor --db /var/lib/postrider/line-1.db -o json",
		Args:    a.rejectFlags(a.noArgs, "tenant"),
	}
	f := c.Flags()
	brokerFlags(f, &d.Broker, "; enables the broker check")
	inboundFlags(f, &d.Broker.Inbound)
	f.StringVar(&d.Node, "node", "", "node `NAME` for the broker check, if there is no database yet")
	f.StringArrayVar(&d.Agents, "agent", nil, "agent to check, as `NAME=KIND:SPEC`; may be repeated")
	f.DurationVar(&d.StepTimeout, "step-timeout", 60*time.Second, "maximum `DURATION` of an agent's test step")
	toolFlags(f, &d.Tools)
	callFlags(f, &d.Calls)
	topicRootFlag(f, &d.Topics.Root)
	legacyTopicsFlag(f, &d.Topics.NoLegacy)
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
			return usagef("--step-timeout: %s is too short; the minimum is 1ms", d.StepTimeout)
		}
		if err := checkCallFlags(&d.Calls); err != nil {
			return err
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
	store := a.checkStore(ctx)
	node := store.node
	all := append(store.findings, a.checkLocks(store.processes), a.checkDisk(), store.growth.finding(),
		checkEpoch(checkClock(time.Now(), store.wallUS), time.Now(), node.Epoch))
	if node.Name == "" {
		node.Name = d.Node
	}
	var each sync.WaitGroup // the broker and agent checks can be slow, so they run concurrently
	var broker []finding
	rest := make([]finding, len(d.Agents))
	each.Go(func() { broker = a.checkBrokers(ctx, d, node) })
	tools, toolFindings, closeTools := a.checkTools(ctx, d)
	defer closeTools()
	withTools := d
	withTools.tools = tools
	for i, spec := range d.Agents {
		each.Go(func() { rest[i] = checkAgent(ctx, withTools, spec) })
	}
	each.Wait()
	if ctx.Err() != nil {
		return errors.New("the checks were interrupted")
	}
	if len(d.Agents) == 0 {
		rest = append(rest, finding{"agents", stateSkip, "no agent specified", "use --agent NAME=KIND:SPEC to check an agent"})
	}
	all = slices.Concat(all, broker, toolFindings, rest)
	if err := a.printFindings(all, store.growth); err != nil {
		return err
	}
	var failed []string
	for _, f := range all {
		if f.state == stateFail && !slices.Contains(failed, f.check) {
			failed = append(failed, f.check)
		}
	}
	if len(failed) > 0 {
		return fmt.Errorf("%w: %s", errChecksFailed, strings.Join(failed, ", "))
	}
	return nil
}

func (a *app) printFindings(all []finding, growth growthCheck) error {
	if a.output == "table" {
		var rows [][]string
		for _, f := range all {
			text := truncate(f.detail, 600)
			if f.hint != "" {
				text += "; " + f.hint
			}
			rows = append(rows, []string{f.check, f.state, text})
		}
		return a.table([]string{"CHECK", "STATE", "DETAIL"}, rows)
	}
	out := list{app: a}
	for _, f := range all {
		fields := []any{"check", f.check, "state", f.state, "what", f.detail, "do", f.hint}
		if f.check == "growth" {
			fields = append(fields, growth.fields()...)
		}
		if err := out.add(ops.Object(fields...)); err != nil {
			return err
		}
	}
	return out.end()
}
