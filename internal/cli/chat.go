package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/oklog/ulid/v2"
	"github.com/spf13/cobra"

	"postrider/internal/cli/chat"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
	"postrider/internal/record"
)

func (a *app) chatCommand() *cobra.Command {
	var o chat.Options
	c := &cobra.Command{
		Use:   "chat AGENT [RUN]",
		Short: "Talk to a run, watch its tool calls and approve them",
		Long: `Send each line of stdin to a run as {"text": LINE}, show its tool calls as they happen, and print the answer. Without
RUN, a new run is started. A node that hosts AGENT must be running on the database. With an agent that is not an LLM
agent, chat prints the events, and reads the next line when the run is idle and has no unfinished calls.

When a call awaits approval, chat shows its complete arguments and asks. Only "y" or "yes" approves. An empty line, "n"
or "no" rejects, and "n REASON" passes a reason to the agent. In a terminal, text typed before the question is
discarded. Piped lines are used in order: a "y" approves whichever call is next, and a line that is no answer to the
question ends chat. When you join a run, chat first asks about the calls that already wait.

Lines of an answer start with "|", and reports with "*". Unprintable characters in them are escaped.

If the run pauses, a call becomes uncertain or the node stops before the answer, chat says so and waits until you have
dealt with it from another terminal, or until stdin ends. It waits out an unreachable model or tool, up to --timeout.
Ctrl-C leaves at once with exit code 0; the run continues, and undecided calls keep waiting.

At the end of stdin, chat waits for the pending answer. The exit code is 1 if a message ended in an error or without an
answer, or if the run is left paused, with an uncertain call or with an undecided approval. It is 3 if the agent is not
hosted, 4 if the run has ended or belongs to another agent, 5 if no node is running, and 124 if --timeout expires.`,
		Example: "  postrider chat assistant\n  postrider chat assistant run-1\n" +
			"  echo 'Is pump 3 running?' | postrider chat assistant run-1 --timeout 5m",
		Args:              a.rejectFlags(a.args(1, "AGENT", "RUN"), "output"),
		ValidArgsFunction: a.completeChat,
	}
	c.Flags().DurationVar(&o.Timeout, "timeout", 0,
		"maximum `DURATION` to wait for each answer, including approvals (default: no limit)")
	config.AllowVariables(c.Flags(), "timeout")

	c.RunE = func(c *cobra.Command, given []string) error {
		if o.Timeout < 0 {
			return cmdkit.Usagef("--timeout: %s is negative", o.Timeout)
		}

		if o.Agent, o.Run = given[0], ulid.Make().String(); len(given) > 1 {
			o.Run, o.OriginalName = given[1], a.deviceName
		}
		if strings.Contains(o.Agent, "@") {
			return cmdkit.WithHint(cmdkit.Usagef("chat cannot talk to an agent on another node"),
				"run chat on that node, or use postrider send")
		}
		if err := record.CheckRunText(o.Run); err != nil {
			return cmdkit.Usagef("chat: RUN: %w", err)
		}

		return untilSignal(c.Context(), a, a.chat, o)
	}
	return c
}

func (a *app) completeChat(c *cobra.Command, given []string, prefix string) ([]string, cobra.ShellCompDirective) {
	if len(given) > 0 {
		return a.completeRun(1)(c, given, prefix)
	}
	return a.completeAgent(c, nil, prefix)
}

func (a *app) chat(ctx context.Context, o chat.Options) error {
	o.DB, o.Tenant, o.Log = a.db, a.tenant, a.Log
	o.ResumeCommand = a.resumeCommand(o)
	return chat.Run(ctx, a.Stdin, a.Stdout, o)
}

// resumeCommand returns the command line that joins the same run.
func (a *app) resumeCommand(o chat.Options) string {
	command := fmt.Sprintf("%s chat %s %s", programName(), o.Agent, shellQuote(o.Run))
	if a.tenant != "default" {
		command += " --tenant " + a.tenant
	}
	if a.db != "postrider.db" {
		command += " --db " + shellQuote(a.db)
	}
	return command
}
