package executor

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"postrider/agent"
	"postrider/internal/test/testkit"
)

const loopWarning = "keeps sending commands to itself"

// countdown sends itself its input minus one, in a command like the template, until the input is 0.
func countdown(template agent.Command) agent.Func {
	return func(_ context.Context, s agent.Step) (agent.Effects, error) {
		left, err := strconv.Atoi(string(s.Input.Data))
		if left == 0 {
			return agent.Effects{}, err
		}

		command := template
		command.Type, command.Data = "again", json.RawMessage(strconv.Itoa(left-1))
		return agent.Effects{Commands: []agent.Command{command}}, nil
	}
}

func TestRunThatCommandsItselfIsReportedOnce(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		command  agent.Command
		inputs   []string
		warnings int
	}{
		"below the limit":          {inputs: []string{"4"}},
		"at the limit":             {inputs: []string{"5"}, warnings: 1},
		"far beyond the limit":     {inputs: []string{"30"}, warnings: 1},
		"two loops in one run":     {inputs: []string{"30", "30"}, warnings: 1},
		"between other inputs":     {inputs: []string{"5", "0", "0"}, warnings: 1},
		"by its own full name":     {agent.Command{Agent: "a@n1", Run: "r"}, []string{"5"}, 1},
		"backlog of short chains":  {inputs: []string{"3", "3", "3", "3", "3", "3", "3", "3"}},
		"backlog of single steps":  {inputs: []string{"1", "1", "1", "1", "1", "1", "1", "1"}},
		"commands for another run": {agent.Command{Run: "other"}, []string{"1", "1", "1", "1", "1", "1"}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			var log testkit.Log
			n := newNode(t, singleAgent(countdown(c.command)), Options{MaxContinue: 5, Logger: log.Logger()})
			for i, data := range c.inputs {
				n.Send("a", "r", fmt.Sprint(i), data)
			}
			n.settle()

			if log.Count(loopWarning) != c.warnings || log.Count("run=r ") != c.warnings {
				t.Errorf("want %d warnings that name the run:\n%s", c.warnings, &log)
			}
			if status := n.Show("r").Status; status != "idle" || n.loops.size.Load() != 0 {
				t.Errorf("the run is %s, and %d runs are still watched", status, n.loops.size.Load())
			}
		})
	}
}

func TestLoopIsReportedIfTheRunYieldsItsWorker(t *testing.T) {
	t.Parallel()
	var log testkit.Log
	n := newNode(t, singleAgent(countdown(agent.Command{})), Options{MaxContinue: 5, Logger: log.Logger()})
	sent := n.Send("a", "r", "1", "9")
	run := n.RunID(sent.Run)

	for step := 1; step <= 9; step++ {
		n.work(t.Context(), run, &worker{pool: newPool(nil, 1, 1), isolated: true})
		if got, want := log.Count(loopWarning), min(step/5, 1); got != want {
			t.Fatalf("%d warnings after step %d, want %d", got, step, want)
		}
	}
}

func TestLoopThroughContinueIsReported(t *testing.T) {
	t.Parallel()
	var log testkit.Log
	n := newNode(t, singleAgent(func(_ context.Context, s agent.Step) (agent.Effects, error) {
		switch {
		case s.Number > 20:
			return agent.Effects{}, nil
		case s.Input != nil:
			return agent.Effects{Next: agent.Continue}, nil
		}
		return agent.Effects{Commands: []agent.Command{{Type: "again"}}}, nil
	}), Options{MaxContinue: 5, Logger: log.Logger()})
	n.Send("a", "r", "1", "0")
	n.settle()

	if log.Count(loopWarning) != 1 {
		t.Errorf("want one warning:\n%s", &log)
	}
}

func TestTimersAreNoLoop(t *testing.T) {
	t.Parallel()
	timer := countdown(agent.Command{In: time.Second})
	for name, a := range map[string]agent.Func{
		"only timers": timer,
		"timers and commands in turn": func(ctx context.Context, s agent.Step) (agent.Effects, error) {
			if s.Number%2 == 0 {
				return timer(ctx, s)
			}
			return countdown(agent.Command{})(ctx, s)
		},
	} {
		runInBubble(t, name, func(t *testing.T) {
			var log testkit.Log
			n := newNode(t, singleAgent(a), Options{MaxContinue: 5, Logger: log.Logger()})
			n.Send("a", "r", "1", "20")
			n.start(t)
			advance(30 * time.Second)

			if steps := len(n.StepInputs("r")); steps != 21 || log.Count(loopWarning) != 0 {
				t.Errorf("%d steps, want 21 without a warning:\n%s", steps, &log)
			}
			if watched := n.loops.size.Load(); watched != 0 {
				t.Errorf("%d runs are still watched", watched)
			}
		})
	}
}

func TestLoopWatchIsBoundedAndKeepsLoopingRuns(t *testing.T) {
	t.Parallel()
	const looping, limit = 0, 3 * maxWatchedRuns
	var w loopWatch
	w.observe(looping, loopStep{sent: 1, hasInput: true}, limit)

	reports := 0
	for other := int64(1); other <= limit; other++ {
		if _, found := w.observe(looping, loopStep{sent: 1, hasInput: true, ownInput: true}, limit); found {
			reports++
		}
		w.observe(other, loopStep{sent: 1, hasInput: true}, limit)
	}

	if reports != 1 || len(w.runs) != maxWatchedRuns {
		t.Errorf("%d reports and %d watched runs, want 1 and %d", reports, len(w.runs), maxWatchedRuns)
	}
}

func TestTimerThatIsAlwaysDueIsReportedOnce(t *testing.T) {
	t.Parallel()
	past := agent.Command{ID: "poll", At: time.Unix(1, 0)}
	for name, c := range map[string]struct {
		timer    agent.Command
		inputs   []string
		warnings int
	}{
		"a past time":             {past, []string{"120"}, 1},
		"the shortest delay":      {agent.Command{ID: "poll", In: time.Millisecond}, []string{"100"}, 1},
		"without an ID":           {agent.Command{At: past.At}, []string{"100"}, 1},
		"catching up":             {past, []string{"99"}, 0},
		"a backlog":               {agent.Command{At: past.At}, slices.Repeat([]string{"1"}, 101), 0},
		"a backlog that replaces": {past, slices.Repeat([]string{"1"}, 101), 0},
		"a loop after a backlog":  {past, slices.Repeat([]string{"100"}, 20), 1},
	} {
		runInBubble(t, name, func(t *testing.T) {
			var log testkit.Log
			n := newNode(t, singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
				e, err := countdown(c.timer)(ctx, s)
				e.Cancel = []string{"poll"}
				return e, err
			}), Options{Logger: log.Logger()})
			for i, data := range c.inputs {
				n.Send("a", "r", fmt.Sprint(i), data)
			}
			n.start(t)
			advance(time.Second)

			if log.Count(loopWarning) != c.warnings || log.Count("timer=again") != c.warnings {
				t.Errorf("want %d warnings that name the timer:\n%s", c.warnings, &log)
			}
			if watched := len(n.loops.timers); watched != 0 {
				t.Errorf("%d timers are still watched", watched)
			}
		})
	}
}
