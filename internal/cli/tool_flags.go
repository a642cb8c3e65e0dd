package cli

import (
	"errors"
	"log/slog"
	"os"

	"github.com/spf13/pflag"

	"postrider/agent"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/host/subprocess"
	"postrider/internal/host/tool"
)

// toolFlags defines the flags that name the tools.
func toolFlags(f *pflag.FlagSet, o *tool.Options) {
	f.StringArrayVar(&o.Specs, "tool", nil, "tool that agents can call, as `NAME=KIND:SPEC`: NAME=exec:COMMAND or NAME=http:URL; may be repeated")
	f.StringArrayVar(&o.MCPConfigs, "mcp-config", nil, "JSON `FILE` with mcpServers, whose tools are named SERVER.TOOL; may be repeated")
	setFlagGroup(f, groupTools, "tool", "mcp-config")
}

// loadTools creates the tools for the agents in agentSpecs.
func loadTools(o tool.Options, agentSpecs []string, log *slog.Logger) (agent.Tools, error) {
	o.HiddenEnv, o.Logger = cmdkit.KeyVariables(agentSpecs), log
	tools, err := tool.Load(o)
	if err != nil && !errors.Is(err, subprocess.ErrNoProgram) && !errors.Is(err, subprocess.ErrNoInterpreter) && !errors.Is(err, os.ErrNotExist) {
		err = &cmdkit.UsageError{Err: err}
	}
	return tools, err
}
