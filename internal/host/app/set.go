package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"postrider/agent"
	"postrider/internal/host/agenthost"
	"postrider/internal/host/subprocess"
	"postrider/internal/host/tool"
	"postrider/internal/record/ingress"
	"postrider/internal/replay"
)

// pollInterval is the time between two checks for edits.
const pollInterval = 250 * time.Millisecond

// Options configure a Set. The zero value works.
type Options struct {
	// Exec configures each app's pool. With Exec.Reload, edits also replace the tool process, and that process logs
	// exceptions.
	Exec agenthost.ExecOptions

	// Tools configures the tool processes.
	Tools tool.Options

	// The names that the node has from other flags.
	OtherAgents, OtherTools []string

	Pure, Unattended []string // the agents that these flags name
	Approve          []string // the patterns of --approve

	Builtin Builtin

	// IdleTimeout limits the wait for a starting program that neither answers nor computes. 0 means 10 s.
	IdleTimeout time.Duration
}

// Builtin is the app that is compiled into the program, if there is one. A Set includes its declarations in the plan,
// and checks its runs. Its agents and tools need no process, so the caller gives them to the node.
type Builtin struct {
	Declaration
	Target func(agent string, hasTool func(string) bool) replay.Target
}

// Set holds the apps of a node. It is also the tool that stands for all their functions; see tools.go.
type Set struct {
	Apps []*App

	o   Options
	log *slog.Logger

	installing sync.Mutex // makes the check of an app's names atomic with their use
	results    sync.Map   // idempotency key → json.RawMessage; see RunningFunction
	listings   sync.Map   // SERVER.* → []string; see DescribeListing

	runs     atomic.Pointer[replay.Runs] // nil before Attach
	waiting  chan *App                   // a step of the app needs a process, but its files were edited
	stranded *replay.Watcher
}

// Open starts each command and reads its declarations. The caller must call Close.
func Open(ctx context.Context, commands []string, o Options) (*Set, error) {
	o.Tools.LogExceptions = o.Exec.Reload
	o.Tools, o.IdleTimeout = o.Tools.Share(), cmp.Or(o.IdleTimeout, idleTimeout)
	s := &Set{o: o, log: cmp.Or(o.Exec.Logger, slog.New(slog.DiscardHandler)).With("component", "app")}
	s.waiting = make(chan *App, len(commands))
	s.stranded = replay.NewWatcher(s.runningCode, s.refreshDeclarations, s.log)

	for i, command := range commands {
		name := agenthost.ProgramName(command)
		if slices.ContainsFunc(s.Apps, func(a *App) bool { return a.Name == name }) {
			name = fmt.Sprintf("%s#%d", name, i+1)
		}
		if strings.TrimSpace(command) == "" {
			return nil, errors.New("the command of an app is empty")
		}
		if _, err := subprocess.CheckCommand(command); err != nil {
			return nil, fmt.Errorf("app %s: %w", name, err)
		}
		s.Apps = append(s.Apps, newApp(s, name, command))
	}

	for _, a := range s.Apps {
		if err := a.refresh(ctx, 0); err != nil {
			s.Close(ctx)
			return nil, err
		}
	}
	return s, nil
}

// install makes next the current generation of a, unless another app has taken one of its names.
func (s *Set) install(a *App, next generation) error {
	s.installing.Lock()
	defer s.installing.Unlock()

	err := s.checkNames(a, next.Declaration)
	if err == nil {
		a.replace(next)
	}
	return err
}

// checkNames returns an error if d, which a has declared, uses a name that belongs to a flag or to another app, or
// if a flag does not fit the agent that it names.
func (s *Set) checkNames(a *App, d *Declaration) error {
	for _, own := range s.o.Builtin.Agents {
		if d.HasAgent(own.Name) {
			return fmt.Errorf("its agent %s is also built into this program; rename one of them", own.Name)
		}
	}
	for _, own := range s.o.Builtin.Tools {
		if d.tool(own.Name) != nil {
			return fmt.Errorf("its tool %s is also built into this program; rename one of them", own.Name)
		}
	}
	for _, name := range s.o.OtherAgents {
		if d.HasAgent(name) {
			return fmt.Errorf("its agent %s is also given with --agent; rename one of them", name)
		}
	}
	for _, name := range s.o.OtherTools {
		if d.tool(name) != nil {
			return fmt.Errorf("its tool %s is also given with --tool; rename one of them", name)
		}
	}
	for _, t := range d.Tools { // the node's server would get the calls, without the app's approvals
		if server, ok := strings.CutSuffix(t.Name, ".*"); ok && slices.Contains(s.o.Tools.ServerNames(), server) {
			return fmt.Errorf("its MCP server %s is also given with --mcp-config; rename one of them", server)
		}
	}
	for _, name := range s.o.Pure {
		if d.agent(name).IsWorkflow() {
			return fmt.Errorf("its agent %s is given with --pure, but %w", name, errPureWorkflow)
		}
	}
	for _, name := range s.o.Unattended {
		if d.agent(name).needsOperator() {
			return fmt.Errorf("its agent %s is given with --unattended, but %w", name, errUnattendedWorkflow)
		}
	}

	for _, other := range s.Apps {
		if other == a {
			continue
		}

		taken := other.Declaration()
		if i := slices.IndexFunc(taken.Agents, func(t Agent) bool { return d.HasAgent(t.Name) }); i >= 0 {
			return fmt.Errorf("its agent %s is also declared by app %s; rename one of them", taken.Agents[i].Name, other)
		}
		if i := slices.IndexFunc(taken.Tools, func(t Tool) bool { return d.tool(t.Name) != nil }); i >= 0 {
			return fmt.Errorf("its tool %s is also declared by app %s; rename one of them", taken.Tools[i].Name, other)
		}
	}
	return nil
}

// Plan is what a node must host for the apps, as they were declared at one moment.
type Plan struct {
	Agents        map[string]agent.Agent // excludes the built-in agents
	Declared      []Agent                // the agents of all apps
	Subscriptions []ingress.Rule
	Retained      map[ingress.Rule]ingress.Retained
	Skips         []ingress.Skip
	Schedules     []Schedule
	Connects      []ingress.Connect

	generations map[*App]generation
}

// Plan returns the plan for the current declarations.
func (s *Set) Plan() *Plan {
	p := &Plan{
		Agents:      map[string]agent.Agent{},
		Retained:    map[ingress.Rule]ingress.Retained{},
		generations: map[*App]generation{},
	}
	p.add(s.o.Builtin.Layout)

	for _, a := range s.Apps { // first, because another app may have taken over a name
		for _, name := range a.droppedDevices() {
			p.Agents[name] = &hostedAgent{a, name}
		}
	}

	for _, a := range s.Apps {
		g := a.generation()
		p.generations[a] = g
		p.add(g.Layout)

		for _, declared := range g.Agents {
			p.Agents[declared.Name] = &hostedAgent{a, declared.Name}
		}
	}
	return p
}

func (p *Plan) add(l Layout) {
	p.Subscriptions = append(p.Subscriptions, l.Subscriptions...)
	maps.Copy(p.Retained, l.Retained)
	p.Skips = append(p.Skips, l.Skips...)
	p.Schedules = append(p.Schedules, l.Schedules...)
	p.Connects = append(p.Connects, l.Connects...)
	p.Declared = append(p.Declared, l.Agents...)
}

// Adopt notes that the node hosts the plan.
func (p *Plan) Adopt() {
	for a, g := range p.generations {
		a.mu.Lock()
		a.hosted = g.Layout
		a.mu.Unlock()
	}
}

// Outdated reports whether an app has been loaded again since the plan was made.
func (p *Plan) Outdated() bool {
	for a, g := range p.generations {
		if a.Declaration() != g.Declaration {
			return true
		}
	}
	return false
}

// Changes describes how the declarations differ from the adopted plan, or returns "".
func (s *Set) Changes() string {
	var all []string
	for _, a := range s.Apps {
		if changes := a.hostedLayout().Changes(a.Declaration().Layout); changes != "" {
			all = append(all, changes)
		}
	}
	return strings.Join(all, ", ")
}

// Run retries the apps that cannot be loaded until ctx ends. If edits are reloaded, it also loads them without waiting
// for a step or a call. Otherwise it loads an edit when a pool needs to grow, and checks one after a failed reload.
func (s *Set) Run(ctx context.Context) {
	interval := startBackoff.Max
	if s.o.Exec.Reload {
		interval = pollInterval
	}

	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case a := <-s.waiting:
			a.pickUpEdit(ctx)
			continue
		case <-tick.C:
		}

		for _, a := range s.Apps {
			if version := a.target(); a.generation().version < version || a.problem() != nil {
				_ = a.refresh(ctx, version) // it logs the error
			} else if !s.o.Exec.Reload && a.editedSinceFailure() {
				a.recheckFiles(ctx)
			}
		}
	}
}

// StopTools ends the tool processes, for a caller that needs only the agents. A call would start one again.
func (s *Set) StopTools() {
	for _, a := range s.Apps {
		a.generation().process.Retire()
	}
}

// Close stops all processes, even if functions are running. If ctx ends first, they are killed. Run, steps and calls
// must have returned.
func (s *Set) Close(ctx context.Context) {
	var closing sync.WaitGroup
	for _, a := range s.Apps {
		closing.Go(func() { a.close(ctx) })
	}
	closing.Wait()
	s.o.Tools.CloseApps()
}
