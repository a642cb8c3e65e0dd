package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/oklog/ulid/v2"
	"github.com/spf13/cobra"

	"postrider/executor"
	"postrider/executor/query"
	"postrider/internal/ops"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/node"
)

// chatFlags holds the options of chat.
type chatFlags struct {
	Agent, Run string
	Timeout    time.Duration // for each message; 0: none
}

func (a *app) chatCommand() *cobra.Command {
	var o chatFlags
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
	c.Flags().DurationVar(&o.Timeout, "timeout", 0, "maximum `DURATION` to wait for each answer, including approvals (default: no limit)")
	c.RunE = func(c *cobra.Command, given []string) error {
		if err := a.requireTenant(); err != nil {
			return err
		}
		if o.Timeout < 0 {
			return usagef("--timeout: %s is negative", o.Timeout)
		}
		if o.Agent, o.Run = given[0], ulid.Make().String(); len(given) > 1 {
			o.Run = given[1]
		}
		if strings.Contains(o.Agent, "@") {
			return withHint(usagef("chat cannot talk to an agent on another node"), "run chat on that node, or use postrider send")
		}
		if err := record.CheckRunText(o.Run); err != nil {
			return usagef("chat: RUN: %w", err)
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

// chat is a conversation with one run. It only uses the database, so the run does not depend on it.
type chat struct {
	chatFlags
	tenant, db string
	store      *sqlite.Store
	console    *console

	cursor     query.TailCursor
	open       []query.CallInfo // unfinished calls as last reported, in order
	seenCalls  map[string]bool
	shownCall  string // the call whose complete arguments are in the last report
	failures   int    // messages that got no answer
	isLLM      bool
	nodeIsDown bool
}

func (a *app) chat(ctx context.Context, o chatFlags) error {
	store, err := node.OpenStore(ctx, a.db, node.StoreOptions{Logger: a.Log})
	if err != nil {
		return err
	}
	c := &chat{chatFlags: o, tenant: a.tenant, db: a.db, store: store, console: newConsole(a.Stdin, a.Stdout), seenCalls: map[string]bool{}}
	err = c.converse(ctx, a.resumeCommand(o))
	c.console.endLine()
	if ctx.Err() != nil {
		err = nil
	}
	if gone := store.Check(); err != nil && gone != nil {
		err = withHint(gone, "select the database with --db FILE")
	}
	return errors.Join(err, store.Close())
}

// resumeCommand returns the command line that joins the same run.
func (a *app) resumeCommand(o chatFlags) string {
	command := fmt.Sprintf("%s chat %s %s", programName(), o.Agent, shellQuote(o.Run))
	if a.tenant != "default" {
		command += " --tenant " + a.tenant
	}
	if a.db != "postrider.db" {
		command += " --db " + shellQuote(a.db)
	}
	return command
}

func (c *chat) converse(ctx context.Context, resume string) error {
	exists, err := c.check(ctx)
	if err != nil {
		return err
	}
	c.console.print(escape(fmt.Sprintf("%s run %s. To continue it later: %s", map[bool]string{true: "Joined", false: "New"}[exists], c.Run, resume)) + "\n")
	if exists {
		if c.cursor, err = query.TailFrom(ctx, c.store, c.tenant, c.Run, 0); err == nil {
			err = c.await(ctx, &turn{})
		}
	}
	for err == nil && c.console.err == nil {
		var line string
		if line, err = c.console.readMessage(ctx); err == nil {
			err = c.send(ctx, line)
		}
	}
	switch {
	case c.console.err != nil:
		return c.console.err
	case !errors.Is(err, io.EOF):
		if n := c.console.unread(); n > 0 {
			c.report("lines that were not sent: %d", n)
		}
		return err
	case c.failures > 0:
		return withHint(fmt.Errorf("messages that got no answer: %d", c.failures), "the reasons are in the output; run postrider runs show %s to see the run", c.Run)
	}
	return nil
}

// check returns an error unless the run can take messages, and reports whether it exists.
func (c *chat) check(ctx context.Context) (exists bool, err error) {
	if err := c.checkNode(); err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, databaseTimeout)
	defer cancel()
	if hosted, err := query.IsHosted(ctx, c.store, c.Agent); err != nil {
		return false, err
	} else if !hosted {
		return false, c.notHosted()
	}
	run, err := query.ReadActivity(ctx, c.store, c.tenant, c.Run)
	switch {
	case errors.Is(err, executor.ErrNotFound):
		return false, nil
	case err != nil:
		return false, err
	case run.Agent != c.Agent:
		return true, withHint(fmt.Errorf("%w: run %s belongs to agent %s", executor.ErrConflict, c.Run, run.Agent), "omit RUN to start a new run")
	case run.Status == "done" || run.Status == "failed":
		return true, withHint(fmt.Errorf("%w: run %s is %s", executor.ErrConflict, c.Run, run.Status),
			"run postrider runs reopen %s to let it accept inputs again, or omit RUN to start a new run", c.Run)
	}
	return true, nil
}

var errNoNode = errors.New("no node is running")

func (c *chat) checkNode() error {
	_, runs, err := sqlite.LockHolder(c.db, ".node")
	if err != nil {
		return fmt.Errorf("check whether a node is running: %w", err)
	}
	if !runs {
		return withHint(fmt.Errorf("%w on %s", errNoNode, c.db), "start one with postrider dev or postrider serve, and --agent %s=KIND:SPEC", c.Agent)
	}
	return nil
}

func (c *chat) notHosted() error {
	return withHint(fmt.Errorf("%w: the node does not host agent %s", executor.ErrNotFound, c.Agent), "check the name, or restart the node with --agent %s=KIND:SPEC", c.Agent)
}

// send stores a message and waits for its answer.
func (c *chat) send(ctx context.Context, text string) error {
	if !utf8.ValidString(text) {
		c.failures++
		c.report("the line was not sent, because it is not valid UTF-8")
		return nil
	}
	// The run may have ended since the last message, and the node may have stopped.
	if _, err := c.check(ctx); err != nil {
		return fmt.Errorf("the message was not sent: %w", err)
	}
	submitCtx, cancel := context.WithTimeout(ctx, databaseTimeout)
	defer cancel()
	sent, err := executor.Submit(submitCtx, c.store, executor.Input{Tenant: c.tenant, Agent: c.Agent, Run: c.Run, Type: "message", Source: "cli", Data: ops.Object("text", text)})
	if err != nil {
		return fmt.Errorf("send the message: %w", err)
	}
	return c.await(ctx, &turn{input: sent})
}

// report prints what the run or the node does. The text may come from a model or a tool.
func (c *chat) report(format string, args ...any) {
	c.shownCall = ""
	c.console.printWrapped("* ", "  ", fmt.Sprintf(format, args...))
}
