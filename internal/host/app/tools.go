package app

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"postrider/agent"
	"postrider/internal/host/tool"
)

// The methods in this file make a Set the tool with the key glob.Apps. Package runner has their contract.

// Call implements agent.Tool. It always fails, because a call must be bound to a process before it starts.
func (s *Set) Call(context.Context, agent.ToolRequest) (json.RawMessage, error) {
	return nil, &agent.OutageError{Err: errors.New("the call is not bound to a tool process")}
}

// ToolNames returns the tools of the last declarations.
func (s *Set) ToolNames() (names []string) {
	for _, a := range s.Apps {
		names = append(names, a.Declaration().toolNames()...)
	}
	return names
}

func (d *Declaration) toolNames() (names []string) {
	for _, t := range d.Tools {
		names = append(names, t.Name)
	}
	return names
}

// ListTools describes the tools to a model. For an app that cannot be loaded, it uses the last declaration.
func (s *Set) ListTools(ctx context.Context) (tools []agent.ToolInfo, _ error) {
	s.refreshDeclarations(ctx)
	for _, a := range s.Apps {
		for _, t := range a.Declaration().Tools {
			if !strings.Contains(t.Name, ".") { // the app declares no schemas for its MCP servers
				tools = append(tools, t.ToolInfo)
			}
		}
	}
	return tools, nil
}

// Lookup reports what the last declarations say about a tool.
func (s *Set) Lookup(name string) (declared, needsApproval bool) {
	if _, t := s.owner(name); t != nil {
		return true, t.Approve
	}
	return false, false
}

func (s *Set) owner(name string) (*App, *Tool) {
	for _, a := range s.Apps {
		if t := a.Declaration().tool(name); t != nil {
			return a, t
		}
	}
	return nil, nil
}

// Outdated reports whether the files may declare more tools than Lookup knows.
func (s *Set) Outdated() bool {
	for _, a := range s.Apps {
		if a.generation().version < a.pool.Version() || a.problem() != nil {
			return true
		}
	}
	return false
}

// Concurrency returns the limit that the last declarations give a tool, or 0.
func (s *Set) Concurrency(name string) int {
	if _, t := s.owner(name); t != nil {
		return t.Concurrency
	}
	return 0
}

// Timeout returns the timeout that the last declarations give a tool, or 0.
func (s *Set) Timeout(name string) time.Duration {
	if _, t := s.owner(name); t != nil {
		return t.Timeout
	}
	return 0
}

// Bind waits for the turn of one call, and returns its tool in a process that answers. It returns nil if the current files
// declare no such tool.
func (s *Set) Bind(ctx context.Context, name string, unattended func() bool) (agent.Tool, error) {
	a, err := s.locate(ctx, name)
	if a == nil || err != nil {
		return nil, err
	}

	// The turn comes first, because a call that has acquired a process keeps it from being stopped.
	endTurn, err := a.takeTurn(ctx, name, unattended)
	if err != nil {
		return nil, err
	}

	bound, err := s.bindProcess(ctx, name, unattended)
	if bound == nil {
		endTurn()
		return nil, err
	}
	bound.endTurn = endTurn
	return bound, nil
}

func (s *Set) bindProcess(ctx context.Context, name string, unattended func() bool) (_ *boundTool, err error) {
	for range 3 { // a process may have died unnoticed, or may just have been replaced
		a, findErr := s.locate(ctx, name)
		if a == nil || findErr != nil {
			return nil, findErr
		}

		g := a.generation()
		t := g.tool(name)
		if t == nil || !g.process.Acquire() {
			err = fmt.Errorf("app %s: its tool process has ended", a.Name)
			continue
		}
		if err = g.process.CheckAlive(ctx); err == nil {
			return &boundTool{
				set: s, process: g.process, tool: t, layout: &g.Layout, server: g.serverOf(name), reached: g.reached,
			}, nil
		}

		g.process.Release()
		if len(g.process.TimedOut()) > 0 && unattended() {
			g.process.Terminate()
		}
		if err = fmt.Errorf("app %s: check its tool process: %w", a.Name, err); g.process.Usable() {
			break
		}
	}
	return nil, err
}

// serverOf returns the MCP server to which the app forwards the calls of a tool, or "".
func (g generation) serverOf(name string) string {
	server, _, found := strings.Cut(name, ".")
	if !found {
		server, found = strings.CutSuffix(name, "-tools")
	}

	if !found || g.exactTool(server+".*") == nil {
		return ""
	}
	return server
}

// locate returns the app whose current tool process declares a tool, or nil.
func (s *Set) locate(ctx context.Context, name string) (*App, error) {
	if a, _ := s.owner(name); a != nil {
		if err := a.awaitSDK(ctx); err != nil {
			return a, err
		}
		if err := a.refresh(ctx, a.target()); err != nil || a.Declaration().tool(name) != nil {
			return a, err
		}
	}

	// An agent's process may be newer than the tool process.
	var failed error
	for _, a := range s.Apps {
		switch err := a.refresh(ctx, a.pool.Version()); {
		case err != nil:
			failed = err
		case a.Declaration().tool(name) != nil:
			return a, nil
		}
	}
	return nil, failed
}

// RunningFunction returns the ID of the process in which an earlier attempt of a call is still running, or 0. With
// keepResult, the next attempt returns the result of that one if it succeeds, instead of repeating the action.
func (s *Set) RunningFunction(key string, keepResult bool) (pid int) {
	var onResult func(json.RawMessage)
	if keepResult {
		onResult = func(result json.RawMessage) { s.results.Store(key, result) }
	}

	for _, a := range s.Apps {
		for _, p := range a.processes() {
			if pid := p.Running(key, onResult); pid != 0 {
				return pid
			}
		}
	}
	return 0
}

// EndAttempt reports whether the function of a call has ended. If not, it has its process stopped.
func (s *Set) EndAttempt(key string) bool {
	for _, a := range s.Apps {
		for _, p := range a.processes() {
			if p.Running(key, nil) != 0 {
				p.Terminate()
				return false
			}
		}
	}
	return true
}

// SurvivingGroup finds the processes of an earlier node that may still work on a call.
func (s *Set) SurvivingGroup(key string) (int, error) { return s.o.Tools.SurvivingGroup(key) }

// StopSurvivors ends the group that SurvivingGroup has found.
func (s *Set) StopSurvivors(ctx context.Context, key string, mayFinish bool) error {
	return s.o.Tools.StopSurvivors(ctx, key, mayFinish)
}

// Degraded describes the apps whose declarations cannot be read, or returns "".
func (s *Set) Degraded() string {
	var all []string
	for _, a := range s.Apps {
		if err := a.problem(); err != nil {
			all = append(all, err.Error())
		}
	}
	return strings.Join(all, "; ")
}

// boundTool is a function in one process, which stays until Release.
type boundTool struct {
	set     *Set
	process *tool.AppProcess
	tool    *Tool
	layout  *Layout // what the process has declared
	endTurn func()

	// server is the MCP server to which the app forwards the tool's calls, or "".
	server string

	// reached is shared with the generation.
	reached *sync.Map
}

// serverStartTime is how long the SDKs wait for an MCP server before they fail a call that they have not sent.
const serverStartTime = 30 * time.Second

// StartTime returns the time that the call gets in addition to its timeout. A process connects to an MCP server within
// its first call. If that call timed out, it would be uncertain without having been sent. For an unattended agent, the
// process would also be stopped, so the server could never finish its start.
func (b *boundTool) StartTime() time.Duration {
	if _, reached := b.reached.Load(b.server); reached || b.server == "" {
		return 0
	}
	return serverStartTime
}

// Declared returns what the process has declared about the function.
func (b *boundTool) Declared() (needsApproval, idempotent bool) {
	return b.tool.Approve, b.tool.Idempotent
}

// DeclaredTimeout returns the timeout that the process has declared for the function, or 0.
func (b *boundTool) DeclaredTimeout() time.Duration { return b.tool.Timeout }

// ConfirmableBy reports whether the process accepts an agent's confirmation in place of the declared approval.
func (b *boundTool) ConfirmableBy(agent string) bool {
	return b.tool.UserApproval && b.layout.HasAgent(agent)
}

// Release must be called once, after the attempt.
func (b *boundTool) Release() {
	b.process.Release()
	b.endTurn()
}

// Call implements agent.Tool.
func (b *boundTool) Call(ctx context.Context, r agent.ToolRequest) (json.RawMessage, error) {
	_, load, err := b.CallDeferred(ctx, r)
	if err != nil {
		return nil, err
	}
	result, _, err := load()
	return result, err
}

type loader = func() (result, structured json.RawMessage, err error)

// CallDeferred is Call for the runner, which chooses when to load the result.
func (b *boundTool) CallDeferred(ctx context.Context, r agent.ToolRequest) (int, loader, error) {
	kept, ok := b.set.results.LoadAndDelete(r.Key)
	if !ok {
		return b.perform(ctx, r)
	}

	b.set.log.Info("a function succeeded while its retry waited; using that result", "tool", r.Tool, "call", r.Key)
	result := kept.(json.RawMessage)
	return len(result), func() (_, _ json.RawMessage, _ error) { return result, nil, nil }, nil
}

// perform sends a call to the process, and notes if it has reached its MCP server, and the tools that it has listed.
func (b *boundTool) perform(ctx context.Context, r agent.ToolRequest) (int, loader, error) {
	size, load, err := b.process.CallDeferred(ctx, r)
	if err != nil || b.server == "" {
		return size, load, err
	}

	return size, func() (result, structured json.RawMessage, err error) {
		if result, structured, err = load(); err == nil {
			b.reached.Store(b.server, true)
			if r.Tool == b.server+"-tools" {
				b.set.noteListing(b.server, result)
			}
		}
		return result, structured, err
	}, nil
}
