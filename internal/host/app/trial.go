package app

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"postrider/agent"
	"postrider/internal/glob"
	"postrider/internal/host/agenthost"
	"postrider/internal/replay"
)

const (
	// A trial catches up with the runs that have advanced until few are left, whose check holds back all replies.
	maxCatchUps = 5
	fewReplies  = 20
)

// trial decides whether new code may replace the running code.
type trial struct {
	app       *App
	runs      *replay.Runs
	next      generation
	candidate *agenthost.Candidate
	version   int // the version of the files after the candidate started

	checked   int
	found     []replay.StrandedRun
	oldIsMute bool // the running code could not be asked
}

// refusal is the error for code that has not passed its trial.
type refusal string

func (r refusal) Error() string { return string(r) }

// Refused tells package reload that force would override the error.
func (refusal) Refused() {}

func isRefusal(err error) bool {
	_, ok := errors.AsType[refusal](err)
	return ok
}

var errEnough = errors.New("no further run needs a check")

// run accepts the new code, unless that would strand a run.
func (t *trial) run(ctx context.Context) error {
	err := t.checkAll(ctx)
	for i := 0; i < maxCatchUps && err == nil && t.found == nil; i++ {
		replies := t.app.pool.collect(map[runKey]reply{})
		if err = t.checkReplies(ctx, replies); len(replies) <= fewReplies {
			break
		}
	}
	if err := t.verdict(err); err != nil {
		return err
	}

	return t.app.pool.switchCode(func(last map[runKey]reply) error {
		if err := t.verdict(t.checkReplies(ctx, last)); err != nil {
			return err
		}
		return t.accept()
	})
}

// accept replaces the running code.
func (t *trial) accept() error {
	t.app.switching.Lock()
	defer t.app.switching.Unlock()

	if err := t.app.set.install(t.app, t.next); err != nil {
		return err
	}

	t.candidate.Promote()
	gate{t.app}.Running(t.version, false)
	t.app.set.stranded.Request() // an old process may have answered the check that install has requested
	return nil
}

// verdict returns a refusal if a run was found, or if the check has ended with an error.
func (t *trial) verdict(err error) error {
	var text string
	switch {
	case isRefusal(err):
		text = err.Error()
	case t.found != nil && err != nil:
		text = "the new code cannot continue " + replay.Describe(t.found) + "; the check stopped there"
	case t.found != nil:
		text = "the new code cannot continue " + replay.Describe(t.found)
	case errors.Is(err, context.DeadlineExceeded):
		text = fmt.Sprintf("the check timed out after %d runs; check them with postrider replay --all", t.checked)
	case err != nil:
		text = "check the unfinished runs: " + err.Error()
	default:
		return nil
	}

	if len(t.app.Agents()) > 0 && !t.app.pool.Serving() {
		text += "; no agent process of the old code is left, so revert the files before the next step"
	}
	return refusal(text)
}

// checkPatterns refuses code that lacks the only tools to which a pattern of --approve applies.
func (t *trial) checkPatterns() error {
	set := t.app.set
	names := slices.Concat(set.o.OtherTools, set.o.Builtin.toolNames(), t.next.toolNames())
	for _, server := range set.o.Tools.ServerNames() {
		names = append(names, server+".*")
	}
	for _, other := range set.Apps {
		if other != t.app {
			names = append(names, other.Declaration().toolNames()...)
		}
	}

	before := t.app.Declaration().toolNames()
	for _, pattern := range set.o.Approve {
		if glob.Applies(pattern, before...) && !glob.Applies(pattern, names...) {
			return refusal("--approve " + pattern + " would match no tool; keep the tool's name, " +
				"or change the pattern and restart the node")
		}
	}
	return nil
}

func (t *trial) checkAll(ctx context.Context) error {
	if err := t.checkPatterns(); err != nil {
		return err
	}
	return t.runs.Each(ctx, func(u *replay.Unfinished) error { return t.check(ctx, u) })
}

func (t *trial) checkReplies(ctx context.Context, replies map[runKey]reply) error {
	for _, r := range replies {
		u, err := t.runs.ReadAfter(ctx, r.step, r.effects)
		if u != nil {
			err = t.check(ctx, u)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// check adds a run to t.found if the new code has a problem with it that the running code does not have.
func (t *trial) check(ctx context.Context, u *replay.Unfinished) error {
	if t.app.forcing.Load() > 0 {
		return errors.New("a forced reload has taken over")
	}

	next := t.next
	next.former = t.app.Declaration().Layout

	problems, err := u.Check(ctx, t.app.checkTarget(next, u.Step.Agent, t.candidate.Check))
	if t.checked++; err != nil || len(problems) == 0 {
		return err
	}
	if revision, err := t.runs.Revision(ctx, u.ID); revision == "" { // it has just ended
		return err
	}

	if slices.Equal(replay.Subjects(problems), t.app.set.stranded.Subjects(u.ID)) && t.app.set.stranded.Current() { // saves a request
		return nil
	}

	old := t.oldProblems(ctx, u, problems[0])
	for _, p := range problems {
		if slices.Contains(old, p.Subject) || p.Reported && slices.Contains(old, replay.State) {
			continue
		}

		t.found = append(t.found, replay.NewStrandedRun(u, []replay.Problem{p}))
		if p.Fault || len(t.found) == replay.MaxNamed {
			return errEnough
		}
		break
	}
	return nil
}

// oldProblems returns the subjects of the problems that the running code has with a run. Where that code cannot be asked,
// it is taken to continue the run, unless it is known to have failed.
func (t *trial) oldProblems(ctx context.Context, u *replay.Unfinished, first replay.Problem) []string {
	target := t.app.running(u.Step.Agent, false)
	if t.oldIsMute || first.Fault { // the same fault would cost the running code a process
		target.Ask = nil
	}

	problems, err := u.Check(ctx, target)
	t.oldIsMute = t.oldIsMute || err != nil
	old := replay.Subjects(problems)
	if target.Ask != nil && err == nil {
		return old
	}

	if cause := messageStart.FindString(first.Message); cause != "" && strings.Contains(u.LastError, cause) {
		old = append(old, first.Subject)
	}
	return append(old, t.app.set.stranded.Subjects(u.ID)...)
}

// messageStart matches the part of an error that names its kind.
var messageStart = regexp.MustCompile(`^[^:\d]*`)

// running returns the running code as the target for the runs of an agent. mayForce is that of agenthost.Shared.Check.
func (a *App) running(name string, mayForce bool) replay.Target {
	ask := func(ctx context.Context, s agent.Step) (agent.Effects, error) {
		return a.pool.Check(ctx, s, mayForce)
	}
	return a.checkTarget(a.generation(), name, ask)
}

// checkTarget returns a generation as the target for the runs of an agent. That may be an agent outside the app, whose
// runs may need the app's tools.
func (a *App) checkTarget(g generation, name string, ask agent.Func) replay.Target {
	declared := g.agent(name)
	if declared.Name == "" {
		ask = nil
	}
	if rules := declared.nodeRules(); rules != nil {
		ask = rules.Step
	}

	return replay.Target{
		Missing:       declared.Name == "" && a.hostedLayout().HasAgent(name),
		Workflow:      declared.IsWorkflow(),
		Results:       declared.Results,
		FormerResults: g.former.agent(name).Results,
		Ask:           ask,
		Tool: func(name string) (json.RawMessage, bool) {
			if t := g.tool(name); t != nil {
				return t.Schema, true
			}
			return nil, a.set.hasTool(name, a)
		},
	}
}

// hasTool reports whether the node may have a tool outside the app except, which may be nil.
func (s *Set) hasTool(name string, except *App) bool {
	owner, _ := s.owner(name)
	ofServer := strings.Contains(name, ".")
	return owner != nil && owner != except || ofServer ||
		slices.Contains(s.o.OtherTools, name) || s.o.Builtin.tool(name) != nil
}

// CheckTarget returns the code of a hosted agent for package replay.
func (s *Set) CheckTarget(name string) replay.Target { return s.hostOf(name).running(name, true) }

// hostOf returns the app for which the node hosts an agent, or nil.
func (s *Set) hostOf(name string) *App {
	for _, a := range s.Apps {
		if a.hostedLayout().HasAgent(name) {
			return a
		}
	}
	return nil
}
