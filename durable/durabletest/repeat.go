package durabletest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"postrider/agent"
	"postrider/internal/record"
	"postrider/internal/trait"
)

const (
	// A range over a map of two keys swaps them one time in eight, and (7/8)^72 is less than one in 10,000.
	repetitions = 72

	// A repetition replays the whole journal. So of the steps that look alike only the first ones are repeated, besides each
	// run's last step, whose replay checks the operations of all the others.
	stepsOfOneKind = 8

	// repetitionGap passes before each repetition, so that every field of time.Now changes.
	repetitionGap = 37*24*time.Hour + time.Hour + time.Minute + 1001001001*time.Nanosecond
)

// workflow is the agent of a workflow. Its Step has no side effects.
type workflow interface {
	agent.Agent
	trait.Deferrer

	WatchCaptures(earlier any)
	CheckCaptures(context.Context) (byRun map[string]string)
}

// steps has the steps of workflows that are repeated after the test.
type steps struct {
	mu    sync.Mutex
	first []step
	kinds map[string]int

	// latest has the latest step of each run, unless that step is in first.
	latest map[runOf]step

	// watcher is any of the test's workflows. They share the search for assignments to captured variables.
	watcher workflow
}

type step struct {
	code    workflow
	request agent.Step
	effects agent.Effects
}

type runOf struct {
	code workflow
	name string
}

type watched struct {
	workflow
	steps *steps
}

// watch returns an agent that notes its steps if it is a workflow.
func (s *steps) watch(a agent.Agent) agent.Agent {
	if w, ok := a.(workflow); ok {
		w.WatchCaptures(s.watcher)
		s.watcher = w
		return &watched{w, s}
	}
	return a
}

func (w *watched) Traits() trait.Set {
	s := trait.Of(w.workflow)
	s.Deferrer = w
	return s
}

func (w *watched) StepOrDefer(ctx context.Context, request agent.Step) (agent.Effects, context.Context, error) {
	effects, until, err := w.workflow.StepOrDefer(ctx, request)
	if err == nil {
		w.steps.add(step{w.workflow, request, effects})
	}
	return effects, until, err
}

func (s *steps) add(taken step) {
	e := taken.effects
	var events []string
	for _, event := range e.Events {
		events = append(events, event.Type)
	}
	kind := fmt.Sprintf("%p %s %d %d %d %s", taken.code, e.Next, len(e.Commands), len(e.Messages), len(e.Calls), events)

	s.mu.Lock()
	defer s.mu.Unlock()
	run := runOf{taken.code, taken.request.Run}
	s.kinds[kind]++
	if s.kinds[kind] > stepsOfOneKind {
		s.latest[run] = taken
		return
	}
	s.first = append(s.first, taken)
	delete(s.latest, run)
}

// repeat describes one difference of each run, except for runs with a known bug.
func (s *steps) repeat(ctx context.Context, hasBug func(run string) bool) []string {
	all := slices.AppendSeq(s.first, maps.Values(s.latest))
	problems := map[string]string{}
	for range repetitions {
		pass(repetitionGap)
		for _, taken := range all {
			r := taken.request
			if hasBug(r.Run) || problems[r.Run] != "" {
				continue
			}

			if difference := taken.repeat(ctx); difference != "" {
				problems[r.Run] = fmt.Sprintf("run %s of the workflow %s is not deterministic in step %d: %s\n"+
					"Look for a range over a map, time.Now, a random number or a variable outside the workflow.",
					r.Run, r.Agent, r.Number, difference)
			}
		}
	}

	if s.watcher != nil {
		for run, problem := range s.watcher.CheckCaptures(ctx) {
			hasOtherProblem := problems[run] != "" || hasBug(run) // any nondeterminism would look like an assignment
			if problem != "" && !hasOtherProblem {
				problems[run] = problem
			}
		}
	}
	return slices.Sorted(maps.Values(problems))
}

// repeat returns a difference, or "".
func (s step) repeat(ctx context.Context) string {
	effects, err := s.code.Step(ctx, s.request)
	if err != nil {
		return err.Error()
	}

	if reflect.DeepEqual(effects, s.effects) { // the usual case, and much cheaper than members
		return ""
	}
	if got, want := members(effects), members(s.effects); !maps.Equal(got, want) {
		return cmp.Or(s.mismatch(ctx), difference(got, want))
	}
	return ""
}

// mismatch replays the journal that the step has written, because a different operation then names its line.
func (s step) mismatch(ctx context.Context) string {
	check := s.request
	check.State = s.effects.State
	check.Input = nil
	check.Cancelled = false
	check.Replay = agent.ReplayCheck
	for range repetitions {
		if _, err := s.code.Step(ctx, check); err != nil {
			return err.Error()
		}
	}
	return ""
}

// members returns the JSON of each of a step's effects, and of each member of its state.
func members(e agent.Effects) map[string]string {
	var all map[string]json.RawMessage
	_ = json.Unmarshal(e.State, &all) // package durable has written it

	// These concern the functions of Run, which Step does not start.
	delete(all, "next")
	delete(all, "starts")

	e.State = nil
	encoded, _ := json.Marshal(e) // package durable has built the effects, so they are valid
	_ = json.Unmarshal(encoded, &all)

	texts := map[string]string{}
	for name, value := range all {
		texts[name] = string(value)
	}
	return texts
}

func difference(got, want map[string]string) string {
	for _, name := range slices.Concat(slices.Sorted(maps.Keys(want)), slices.Sorted(maps.Keys(got))) {
		if got[name] != want[name] {
			return fmt.Sprintf("%s: first %s, then %s", name, record.Truncate(want[name], 1000), record.Truncate(got[name], 1000))
		}
	}
	return ""
}
