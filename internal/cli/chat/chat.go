// Package chat is the conversation of postrider chat. It sends lines to a run, shows the run's calls and answers, and
// asks for approvals. Text from a model or a tool is escaped and prefixed, so that it cannot pass for a prompt.
package chat

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"
	"unicode/utf8"

	"postrider/executor"
	"postrider/executor/query"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/ops"
	"postrider/internal/sqlite"
	"postrider/node"
)

// Options selects the run to talk to.
type Options struct {
	DB                 string // path of the node's database
	Tenant, Agent, Run string
	OriginalName       string // the text from which Run was derived, if any

	// Timeout limits the wait for the answer to each message. 0 means no limit.
	Timeout time.Duration

	ResumeCommand string // the command line that joins the same run
	Log           *slog.Logger
}

// chat is a conversation with one run. It only uses the database, so the run does not depend on it.
type chat struct {
	Options
	store   *sqlite.Store
	console *console

	cursor     query.TailCursor
	open       []query.CallInfo // unfinished calls as last reported, in order
	seenCalls  map[string]bool
	shownCall  string // the call whose complete arguments are in the last report
	failures   int    // messages that got no answer
	isLLM      bool
	nodeIsDown bool
}

// Run sends the lines of in to the run until in ends. The end of ctx is not an error, and the run continues.
func Run(ctx context.Context, in io.Reader, out io.Writer, o Options) error {
	store, err := node.OpenStore(ctx, o.DB, node.StoreOptions{Logger: o.Log})
	if err != nil {
		return err
	}

	c := &chat{Options: o, store: store, console: newConsole(in, out), seenCalls: map[string]bool{}}
	err = c.converse(ctx)
	c.console.endLine()

	if ctx.Err() != nil {
		err = nil
	}
	if gone := store.Check(); err != nil && gone != nil {
		err = cmdkit.WithHint(gone, "select the database with --db FILE")
	}
	return errors.Join(err, store.Close())
}

func (c *chat) converse(ctx context.Context) error {
	exists, err := c.check(ctx)
	if err != nil {
		return err
	}

	c.console.print(cmdkit.Escape(fmt.Sprintf("%s run %s. To continue it later: %s",
		map[bool]string{true: "Joined", false: "New"}[exists], c.Run, c.ResumeCommand)) + "\n")
	if exists {
		if c.cursor, err = query.TailFrom(ctx, c.store, c.Tenant, c.Run, 0); err == nil {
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
		return cmdkit.WithHint(fmt.Errorf("messages that got no answer: %d", c.failures),
			"the reasons are in the output; run postrider runs show %s to see the run", c.Run)
	}
	return nil
}

// check returns an error unless the run can take messages, and reports whether it exists.
func (c *chat) check(ctx context.Context) (exists bool, err error) {
	if err := c.checkNode(); err != nil {
		return false, err
	}

	ctx, cancel := context.WithTimeout(ctx, cmdkit.DatabaseTimeout)
	defer cancel()
	if hosted, err := query.IsHosted(ctx, c.store, c.Agent); err != nil {
		return false, err
	} else if !hosted {
		return false, c.notHosted()
	}

	run, err := query.ReadActivity(ctx, c.store, c.Tenant, c.Run)
	switch {
	case errors.Is(err, executor.ErrNotFound):
		return false, nil
	case err != nil:
		return false, err
	case run.Agent != c.Agent:
		return true,
			cmdkit.WithHint(fmt.Errorf("%w: run %s belongs to agent %s", executor.ErrConflict, c.Run, run.Agent),
				"omit RUN to start a new run")
	case run.Status == "done" || run.Status == "failed":
		ended := fmt.Errorf("%w: run %s is %s", executor.ErrConflict, c.Run, run.Status)
		if !ops.CanReopen(ctx, c.store, c.Tenant, c.Run) {
			return true, cmdkit.WithHint(ended, "omit RUN to start a new run")
		}
		return true, cmdkit.WithHint(ended,
			"run postrider runs reopen %s to let it accept inputs again, or omit RUN to start a new run", c.Run)
	}
	return true, nil
}

func (c *chat) checkNode() error {
	_, runs, err := sqlite.LockHolder(c.DB, ".node")
	if err != nil {
		return fmt.Errorf("check whether a node is running: %w", err)
	}
	if !runs {
		return cmdkit.WithHint(fmt.Errorf("%w on %s", cmdkit.ErrNoNode, c.DB),
			"start one with postrider dev or postrider serve, and --agent %s=KIND:SPEC", c.Agent)
	}
	return nil
}

func (c *chat) notHosted() error {
	return cmdkit.WithHint(fmt.Errorf("%w: the node does not host agent %s", executor.ErrNotFound, c.Agent),
		"check the name, or restart the node with --agent %s=KIND:SPEC", c.Agent)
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

	submitCtx, cancel := context.WithTimeout(ctx, cmdkit.DatabaseTimeout)
	defer cancel()
	sent, err := executor.Submit(submitCtx, c.store, executor.Input{
		Tenant: c.Tenant,
		Agent:  c.Agent,
		Run:    cmp.Or(c.OriginalName, c.Run),
		Type:   "message",
		Source: "cli",
		Data:   ops.Object("text", text),
	})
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
