// Package replay gives the recorded steps of runs to new code, and compares the replies with what the steps committed.
//
//   - It only reads the database, in one short transaction for each step. The node may be running.
//   - Each step starts from its recorded state, so one difference does not cause others.
//   - The node does not store replies, only their consequences, and retention deletes those. Where the database cannot
//     show what a reply had, the Report has a Gap instead of a Difference.
//   - Its memory use depends on the size of a step, and not on the number of steps or runs.
//
// history.go and records.go read a step. effects.go, commands.go and cancellations.go compare it with a reply, using
// diff.go. report.go groups the results. unfinished.go and check.go decide whether code can continue a run, also for the
// node's start and reloads, and watcher.go keeps track of the runs that the running code cannot continue.
// mismatch.go finds the arguments behind two different checksums in a journal.
package replay

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"postrider/agent"
	"postrider/internal/record"
	"postrider/internal/record/journal"
	"postrider/internal/setup"
	"postrider/internal/sqlite"
	"postrider/internal/trait"
)

const (
	stepDeadline = 15 * time.Minute // the same limit as on a node

	// maxFaults is the number of crashes and timeouts in a row after which an agent gets no more requests. Otherwise a
	// program that does not start would be started for every step.
	maxFaults = 20
)

// ErrNoRun means that Options.Run does not exist.
var ErrNoRun = errors.New("no such run")

// Options selects the runs and the code for Run.
type Options struct {
	Tenant string          // "": all tenants
	Run    string          // "": every unfinished run
	Code   map[string]Code // keyed by the agent's name
	Limit  int             // maximum number of groups of differences for each agent and field; 0: 10

	// Expected reports whether Code ought to have an agent that the node hosts with the given kind. The runs of such an
	// agent differ if it is missing; those of others are a Gap. nil: none is expected.
	Expected func(name, kind string) bool

	BeforeSteps func(agent string)             // if set, it is called before an agent's first recorded step
	Progress    func(runs, total, steps int64) // if set, it is called after each step and each run
}

// Code is the new code of an agent.
type Code struct {
	Agent    agent.Agent
	Workflow bool    // the agent gets only checks, whatever a run's state is
	Model    bool    // the agent is an llm agent, and gets no request
	App      *Target // nil unless the agent belongs to an app
}

// Executor has the rules that a replay shares with real steps. Package executor implements it.
type Executor interface {
	// State returns the state after a checkpoint. If it cannot be rebuilt, the error satisfies sqlite.IsDamage.
	State(ctx context.Context, tx *sqlite.Snapshot, checkpoint int64) ([]byte, error)
	// Input returns an inbox row as an agent receives it. If it is missing, the error satisfies sqlite.IsDamage.
	Input(ctx context.Context, tx *sqlite.Snapshot, row int64) (*agent.Input, error)
	// Resolve validates effects, and fills in next, the targets of commands, and the IDs and arguments of calls.
	Resolve(node string, s agent.Step, e agent.Effects) (agent.Effects, error)
}

// replayer holds the state of one call of Run.
type replayer struct {
	store    *sqlite.Store
	executor Executor
	runs     *Runs
	o        Options
	node     nodeFacts
	report   *Report
	total    int64
	faults   map[string]int // each agent's consecutive faults
	warned   map[string]bool
}

// Run replays the selected runs, one after another. If it is cut short, it returns the report so far with the error.
func Run(ctx context.Context, store *sqlite.Store, executor Executor, o Options) (*Report, error) {
	p := &replayer{
		store:    store,
		executor: executor,
		runs:     NewRuns(store, executor),
		o:        o,
		report:   newReport(cmp.Or(o.Limit, 10)),
		faults:   map[string]int{},
		warned:   map[string]bool{},
	}

	err := p.replayRuns(ctx)
	if err != nil {
		p.report.Runs = p.total
	}
	p.report.finish(err == nil)
	return p.report, err
}

func (p *replayer) replayRuns(ctx context.Context) (err error) {
	if p.node, err = readNodeFacts(ctx, p.store); err != nil {
		return err
	}

	if p.o.Run != "" {
		id, err := findRun(ctx, p.store, p.o.Tenant, p.o.Run)
		if err != nil {
			return err
		}
		p.total = 1
		return p.replayRun(ctx, id)
	}

	count := func(context.Context, int64) error { p.total++; return nil }
	if err := p.runs.eachID(ctx, p.o.Tenant, p.node.lastRun, count); err != nil {
		return err
	}
	p.showProgress()
	return p.runs.eachID(ctx, p.o.Tenant, p.node.lastRun, p.replayRun)
}

func (p *replayer) showProgress() {
	if p.o.Progress != nil {
		p.o.Progress(p.report.Runs, p.total, p.report.Steps)
	}
}

func (p *replayer) replayRun(ctx context.Context, id int64) error {
	r, err := p.readRun(ctx, id)
	if err != nil || r == nil {
		return err
	}

	code, given := p.o.Code[r.agent]
	switch {
	case r.agent == record.TxAgent: // it was requested by name, and no code belongs to it
		p.report.Unstarted++
	case !given && p.o.Expected != nil && p.o.Expected(r.agent, r.kind):
		p.report.addError(Missing, r.agent, r.at(0), "", "the new code does not have this agent", "")
	case !given:
		p.report.addGap(NoAgent, r.agent, r.at(0), r.head)
	case code.Model:
		p.report.addGap(Model, r.agent, r.at(0), r.head)
	case r.head == 0:
		p.report.Unstarted++
		err = p.checkHandlers(ctx, r, code)
	case p.faults[r.agent] >= maxFaults:
		p.report.addGap(GaveUp, r.agent, r.at(0), r.head)
	case r.state == nil: // it may be a journal, so no step is safe to repeat
		p.report.addGap(Damaged, r.agent, r.at(0), r.head)
	case hasNodeRules(code.Agent): // its steps are not the user's code, and the rules may have changed since
		if err = p.check(ctx, r, code, Stranded); err == nil {
			p.report.Checked++
		}
	case code.Workflow || journal.Is(r.state):
		if err = p.check(ctx, r, code, Journal); err == nil {
			p.report.Checked++
			p.report.Journals++
		}
	default:
		if err = p.replaySteps(ctx, r, code.Agent); err == nil {
			err = p.checkHandlers(ctx, r, code)
		}
	}

	p.report.Runs++
	p.showProgress()
	return err
}

func hasNodeRules(a agent.Agent) bool {
	devices := trait.Of(a).Devices
	return devices != nil && devices.Hosted
}

// checkHandlers checks a run if its agent has an app's handlers. A raw agent could mistake that for a step.
func (p *replayer) checkHandlers(ctx context.Context, r *run, code Code) error {
	if code.App == nil || code.Workflow || p.faults[r.agent] >= maxFaults {
		return nil
	}
	return p.check(ctx, r, code, Stranded)
}

// check reports why the new code cannot continue a run. kind is that of the problems that the code itself reports.
func (p *replayer) check(ctx context.Context, r *run, code Code, kind string) error {
	u, err := p.runs.Read(ctx, r.id)
	if u == nil || err != nil {
		return err
	}

	t := p.target(r.agent, code)
	if t.Ask != nil {
		t.Ask = p.explaining(r.id, t.Ask)
	}

	problems, err := u.Check(ctx, t)
	for _, problem := range problems {
		if !problem.Reported { // those come last
			kind = Stranded
		}
		p.report.addError(kind, r.agent, r.at(0), "", problem.Message, problem.Detail)
	}
	for _, text := range u.warnings {
		p.report.addWarning(r.agent, r.at(0), text)
	}
	if fault := len(problems) > 0 && problems[0].Fault; fault || kind == Journal {
		p.countFault(r.agent, fault)
	}
	return err
}

// target completes the new code with what the node has reported: its result handlers, and the tools outside the app.
func (p *replayer) target(name string, code Code) Target {
	if code.App == nil {
		return Target{Workflow: code.Workflow, Ask: code.Agent.Step}
	}

	var hosted setup.Agent
	if i := slices.IndexFunc(p.node.setup.Agents, func(a setup.Agent) bool { return a.Name == name }); i >= 0 {
		hosted = p.node.setup.Agents[i]
	}

	t := *code.App
	t.FormerResults = hosted.Results
	t.Tool = func(tool string) (json.RawMessage, bool) {
		schema, found := code.App.Tool(tool)
		return schema, found || hosted.Name == "" || slices.ContainsFunc(p.node.setup.Tools, func(t setup.Tool) bool {
			return t.Name == tool && (t.Kind != hosted.Kind || t.Source != hosted.Source)
		})
	}
	return t
}

// replaySteps replays the kept steps of a run's live lineage.
func (p *replayer) replaySteps(ctx context.Context, r *run, a agent.Agent) error {
	if r.oldest > 0 {
		p.report.addGap(Pruned, r.agent, r.at(1), r.oldest)
	}

	before := p.report.Steps
	defer func() {
		if p.report.Steps > before {
			p.report.Checked++
		}
	}()

	r.partial = r.oldest > 0
	for n := r.oldest + 1; n <= r.head; n++ {
		s, err := p.readStep(ctx, r, n)
		var skipped Reason
		switch {
		case errors.Is(err, errRewound):
			p.report.addGap(Rewound, r.agent, r.at(n), r.head-n+1)
			return nil
		case errors.Is(err, errPruned):
			skipped = Pruned
		case sqlite.IsDamage(err):
			skipped = Damaged
		case err != nil:
			return fmt.Errorf("read step %d of run %s: %w", n, r.name, err)
		case p.faults[r.agent] >= maxFaults:
			p.report.addGap(GaveUp, r.agent, r.at(n), r.head-n+1)
			return nil
		case journal.Is(s.request.State) || journal.Is(s.state):
			skipped = FormerJournal
		case !s.byNode:
			if err := p.replayStep(ctx, r, a, s); err != nil {
				return err
			}
		}

		if skipped != "" {
			r.partial = true
			p.report.addGap(skipped, r.agent, r.at(n), 1)
			continue
		}
		r.remember(s)
	}

	if p.node.deletesInputs && p.report.Steps > before {
		p.report.addGap(DeletedInputs, r.agent, r.at(0), 0)
	}
	if r.lostCancellable() {
		p.report.addChange(r.agent, r.at(0), "", change{root("cancellable"), []byte("true"), []byte("false")})
	}
	return nil
}

// replayStep sends one recorded step, and reports how the reply differs.
func (p *replayer) replayStep(ctx context.Context, r *run, a agent.Agent, s *step) error {
	if !p.warned[r.agent] && p.o.BeforeSteps != nil {
		p.o.BeforeSteps(r.agent)
	}
	p.warned[r.agent] = true

	c, err := p.try(ctx, r, a, s, s.request)
	if err != nil {
		return err
	}

	// An older step started between two known times. Only a difference that appears at both is certain.
	if s.latest != nil {
		c.gap(NoTime)
		if c.failed != nil || len(c.changes) > 0 {
			other, err := p.try(ctx, r, a, s, *s.latest)
			if err != nil {
				return err
			}
			c.keepConfirmed(other)
		}
	}

	at, input := r.at(s.request.Number), ""
	if s.request.Input != nil {
		input = s.request.Input.Type
	}
	if c.failed != nil {
		r.failed = true
		p.report.addError(Failed, r.agent, at, input, c.failed.message, c.failed.detail)
	}
	for _, change := range c.changes {
		p.report.addChange(r.agent, at, input, change)
	}
	for _, reason := range c.gaps {
		p.report.addGap(reason, r.agent, at, 1)
	}

	p.report.Steps++
	p.showProgress()
	return nil
}

// try sends a request, and compares the reply with the recorded step.
func (p *replayer) try(ctx context.Context, r *run, a agent.Agent, s *step, request agent.Step) (*comparison, error) {
	request.Unattended = trait.Of(a).Unattended

	e, failed, err := p.ask(ctx, a, request)
	if err != nil {
		return nil, err
	}

	c := &comparison{store: p.store, node: &p.node, run: r, step: s, failed: failed}
	if failed != nil {
		return c, nil
	}
	return c, c.compare(ctx, e)
}

// keepConfirmed drops the differences that other does not have too.
func (c *comparison) keepConfirmed(other *comparison) {
	if other.failed == nil {
		c.failed = nil
	}

	again := map[string][]byte{}
	for _, o := range other.changes {
		again[o.at.text] = o.replayed
	}

	// If the time is in a key, the recorded key is missing both times, but the added keys differ.
	unstable := map[string]bool{}
	c.changes = slices.DeleteFunc(c.changes, func(x change) bool {
		replayed, found := again[x.at.text]
		if !found && x.recorded == nil {
			unstable[x.at.parent] = true
		}
		return !found || x.recorded != nil && !bytes.Equal(replayed, x.replayed)
	})
	c.changes = slices.DeleteFunc(c.changes, func(x change) bool { return x.replayed == nil && unstable[x.at.parent] })
}

// ask is send for a recorded step, whose effects it resolves.
func (p *replayer) ask(ctx context.Context, a agent.Agent, s agent.Step) (agent.Effects, *failure, error) {
	e, failed, err := send(ctx, s, a)
	p.countFault(s.Agent, failed != nil && failed.fault)
	if failed != nil || err != nil {
		return e, failed, err
	}

	if e, err = p.executor.Resolve(p.node.name, s, e); err != nil {
		return e, &failure{message: "invalid effects: " + err.Error()}, nil
	}
	return e, nil, nil
}

func (p *replayer) countFault(agent string, fault bool) {
	if p.faults[agent]++; !fault {
		p.faults[agent] = 0
	}
}
