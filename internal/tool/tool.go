// Package tool provides the tools that the command line configures: programs, web services and MCP servers.
package tool

import (
	"log/slog"

	"postrider/agent"
)

// Options describe a node's tools.
type Options struct {
	Specs      []string // NAME=KIND:SPEC
	MCPConfigs []string // files with mcpServers
	MaxResult  int      // bytes of one result
	HiddenEnv  []string // environment variables that no program inherits
	Logger     *slog.Logger
}

// Load creates the tools. It starts no process and opens no connection.
func Load(Options) (agent.Tools, error) { return agent.Tools{}, nil }
