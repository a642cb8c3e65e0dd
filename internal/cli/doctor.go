package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
	"postrider/internal/cli/doctor"
	"postrider/internal/record"
	"postrider/node"
)

// errChecksFailed reports that at least one check failed.
var errChecksFailed = errors.New("checks failed")

func (a *app) doctorCommand() *cobra.Command {
	d := doctor.Options{Calls: node.Defaults().Calls}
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

With --device-broker, also check that this broker accepts the node's two connections, and that the database may use it.
Nothing is published there.

With --agent, which has the same format as for serve, also start each agent and invoke it for one step of a nonexistent
run named doctor-…, with an input whose data is null. The reply is discarded, but the agent's own side effects, such as
calling a model, do happen. For an llm agent, check its file, key and tools instead, and send the model a short request.

With --app, also start each app, and list and check what it declares, including the tools that need approval. The app
gets no input and no call.

With --tool or --mcp-config, also check each tool without calling it: a program must exist, the address of an HTTP tool
must accept connections, and an MCP server must start and list its tools.

With --subscribe or --schedule, also check that they do not give the same run names to different agents.

The other flags of serve are accepted too, so you can replace serve with doctor in a node's command line. Only their
values are validated, and they are not read from the environment.

Each check reports ok, warn, fail, or skip if it could not check anything. The exit code is 1 if any check failed and 0
otherwise. The command does not change or create a database. The node may be running or stopped; postrider
health checks that it is running.`,
		Example: "  postrider doctor\n" +
			"  postrider doctor --broker tcp://broker:1883 --agent counter=exec:'python3 counter.py'\n" +
			"  postrider doctor --db /var/lib/postrider/line-1.db -o json",
	}

	f := c.Flags()
	brokerFlags(f, &d.Broker, "; enables the broker check")
	inboundFlags(f, &d.Broker.Inbound)
	deviceBrokerFlags(f, &d.DeviceBroker)
	f.StringVar(&d.Node, "node", "", "node `NAME` for the broker check, if there is no database yet")
	f.StringArrayVar(&d.Agents, "agent", nil, "agent to check, as `NAME=KIND:SPEC`; may be repeated")
	headerFlag(f, "agent")
	f.StringArrayVar(&d.Apps, "app", nil, "`COMMAND` of an app to check; may be repeated")
	f.DurationVar(&d.StepTimeout, "step-timeout", 60*time.Second, "maximum `DURATION` of an agent's test step")
	toolFlags(f, &d.Tools)
	callFlags(f, &d.Calls)
	topicRootFlag(f, &d.Topics.Root)
	legacyTopicsFlag(f, &d.Topics.NoLegacy)
	var served serveFlags
	runSourceFlags(f, &served)
	rest, names := acceptServeFlags(f)
	c.Args = a.rejectFlags(func(c *cobra.Command, given []string) error {
		config.IgnoreVariables(c, names...) // a fold has some of these variables too
		return a.noArgs(c, given)
	}, "tenant")
	config.AllowVariables(f, "node", "agent", "agent-header", "app", "step-timeout")

	c.RunE = func(c *cobra.Command, _ []string) (err error) {
		if d.Node != "" {
			if err := record.CheckName(d.Node); err != nil {
				return cmdkit.Usagef("--node: %w", err)
			}
		}
		if err := record.CheckRoot(d.Topics.Root); err != nil {
			return cmdkit.Usagef("--topic-root: %w", err)
		}
		if d.StepTimeout < time.Millisecond {
			return cmdkit.Usagef("--step-timeout: %s is too short; the minimum is 1ms", d.StepTimeout)
		}
		if err := checkCallFlags(&d.Calls); err != nil {
			return err
		}
		if d.Broker != (node.Broker{}) {
			if err := checkBrokerFlags(d.Broker); err != nil {
				return err
			}
		}
		if err := checkDeviceBrokerFlags(d.DeviceBroker); err != nil {
			return err
		}
		if err := rest.check(f); err != nil {
			return err
		}

		if d.AgentHeaders, err = a.configureHeaders(f, &d.Tools, d.Agents); err != nil {
			return err
		}

		if err := config.CheckEnvironment(c, a.Log); err != nil {
			return err
		}
		served.agentSpecs = d.Agents
		if d.RunSources, err = served.runSources(f); err != nil {
			return err
		}

		return untilSignal(c.Context(), a, a.runDoctor, d)
	}
	return c
}

func (a *app) runDoctor(ctx context.Context, d doctor.Options) error {
	d.DB, d.MissingHint, d.Log = a.db, serviceDatabaseHint(a.db), a.Log
	report, err := doctor.Run(ctx, d)
	if err != nil {
		return err
	}
	if err := a.printFindings(report); err != nil {
		return err
	}

	var failed []string
	for _, f := range report.Findings {
		if f.State == doctor.StateFail && !slices.Contains(failed, f.Check) {
			failed = append(failed, f.Check)
		}
	}
	if len(failed) > 0 {
		return fmt.Errorf("%w: %s", errChecksFailed, strings.Join(failed, ", "))
	}
	return nil
}

func (a *app) printFindings(report doctor.Report) error {
	if a.output == "table" {
		var rows [][]string
		for _, f := range report.Findings {
			text := record.Shorten(f.Detail, 600)
			if f.Hint != "" {
				text += "; " + f.Hint
			}
			rows = append(rows, []string{f.Check, f.State, text})
		}
		return a.table([]string{"CHECK", "STATE", "DETAIL"}, rows)
	}

	out := list{app: a}
	for _, f := range report.Findings {
		if err := out.add(report.JSON(f)); err != nil {
			return err
		}
	}
	return out.end()
}
