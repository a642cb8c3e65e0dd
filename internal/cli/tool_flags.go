package cli

import (
	"errors"
	"log/slog"
	"os"
	"time"

	"github.com/spf13/pflag"

	"postrider/agent"
	"postrider/executor/runner"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
	"postrider/internal/glob"
	"postrider/internal/host/subprocess"
	"postrider/internal/host/tool"
	"postrider/internal/ops"
	"postrider/node"
)

// toolFlags defines the flags that name the tools.
func toolFlags(f *pflag.FlagSet, o *tool.Options) {
	f.StringArrayVar(&o.Specs, "tool", nil,
		"tool that agents can call, as `NAME=KIND:SPEC`: NAME=exec:COMMAND or NAME=http:URL; may be repeated")
	headerFlag(f, "tool")
	f.StringArrayVar(&o.MCPConfigs, "mcp-config", nil,
		"JSON `FILE` with mcpServers, whose tools are named SERVER.TOOL; may be repeated")
	setFlagGroup(f, groupTools, "tool", "tool-header", "mcp-config")
}

// toolOptions completes the options of the tools. Their directory is beside the database db, because the temporary
// directory may be in memory, and may not outlast the process.
func toolOptions(o tool.Options, db string, log *slog.Logger) tool.Options {
	o.Dir, o.Logger = ops.ToolDir(db), log
	return o.Share()
}

// loadTools creates the tools.
func loadTools(o tool.Options) (agent.Tools, error) {
	tools, err := tool.Load(o)
	if err != nil && !errors.Is(err, subprocess.ErrNoProgram) && !errors.Is(err, subprocess.ErrNoInterpreter) &&
		!errors.Is(err, os.ErrNotExist) {
		err = &cmdkit.UsageError{Err: err}
	}
	return tools, err
}

// callFlags defines the flags that say how calls are performed.
func callFlags(f *pflag.FlagSet, c *node.Calls) {
	f.StringArrayVar(&c.Approve, "approve", nil,
		"hold the calls of tools that match `GLOB` until an operator approves them; may be repeated")
	f.StringArrayVar(&c.Idempotent, "idempotent", nil,
		"retry the calls of tools that match `GLOB` under the same idempotency key if their outcome is unknown; "+
			"may be repeated")
	f.DurationVar(&c.Timeout, "tool-timeout", c.Timeout, "stop a call after `DURATION`; its outcome is then unknown")
	f.IntVar(&c.MaxResult, "tool-max-result", c.MaxResult, "maximum size of a call's result, in `BYTES`; at most 4 MiB")
	f.IntVar(&c.Concurrency, "tool-concurrency", c.Concurrency, "keep at most `N` calls of each tool in flight at once")
	f.DurationVar(&c.StopTimeout, "stop-timeout", c.StopTimeout,
		"at shutdown, give the calls in flight `DURATION` to finish; the outcome of a slower call is unknown")
	setFlagGroup(f, groupTools, "approve", "idempotent", "tool-timeout", "tool-max-result", "tool-concurrency",
		"stop-timeout")
}

// checkCallFlags validates the flags of callFlags, and splits lists of patterns.
func checkCallFlags(c *node.Calls) (err error) {
	if c.MaxResult > runner.ResultLimit {
		return cmdkit.Usagef("--tool-max-result: %s is too large; the maximum is %s", cmdkit.Size(float64(c.MaxResult)),
			cmdkit.Size(runner.ResultLimit))
	}
	if c.StopTimeout < time.Millisecond {
		return cmdkit.Usagef("--stop-timeout: %s is too short; the minimum is 1ms", c.StopTimeout)
	}

	if c.Approve, err = splitPatterns("approve", c.Approve); err != nil {
		return err
	}
	c.Idempotent, err = splitPatterns("idempotent", c.Idempotent)
	return err
}

// splitPatterns splits each value at commas and white space. Taken as one pattern, "pay, refund" would match neither
// tool.
func splitPatterns(flag string, values []string) (patterns []string, err error) {
	for _, value := range values {
		parts := config.PatternsIn(value)
		if len(parts) == 0 {
			return nil, cmdkit.Usagef("--%s must not be empty", flag)
		}
		for _, pattern := range parts {
			if err := glob.Check(pattern); err != nil {
				return nil, cmdkit.Usagef("--%s %.80q: %w", flag, value, err)
			}
		}
		patterns = append(patterns, parts...)
	}
	return patterns, nil
}
