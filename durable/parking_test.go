package durable_test

import (
	"context"
	"encoding/json"
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/durable"
	"postrider/internal/test/testkit"
	"postrider/internal/trait"
)

// hosted is the agent of a workflow. Step always parses and replays the journal, but StepOrDefer may resume the run.
type hosted interface {
	agent.Agent
	trait.Deferrer
	Close(context.Context) error
}

// host builds an app without a node, and returns its workflows.
func host(t testing.TB, app durable.App) map[string]hosted {
	built, err := app.Build(nil)
	testkit.Must(t, err)

	workflows := map[string]hosted{}
	for name, a := range built.Agents {
		workflows[name] = a.(hosted)
		t.Cleanup(func() { testkit.Must(t, workflows[name].Close(context.Background())) })
	}
	return workflows
}

// stepper takes the steps of one run in place of a node.
type stepper struct {
	t       testing.TB
	code    hosted
	request agent.Step
}

func newStepper(t testing.TB, workflows map[string]hosted, name, run string) *stepper {
	return &stepper{t, workflows[name], agent.Step{Tenant: "default", Run: run, Branch: "main", Agent: name, Attempt: 1}}
}

func inputOf(typ string, data any) *agent.Input {
	encoded, _ := json.Marshal(data)
	return &agent.Input{ID: typ, Type: typ, Data: encoded}
}

// step takes a step, and waits for the function that it has started.
func (s *stepper) step(in *agent.Input) agent.Effects {
	s.request.Number++
	s.request.Input = in
	out, until, err := s.code.StepOrDefer(s.t.Context(), s.request)
	testkit.Must(s.t, err)
	if until != nil {
		<-until.Done()
	}

	s.request.State = out.State
	return out
}

// proceed takes steps until the run needs an input. Each call returns at once.
func (s *stepper) proceed(in *agent.Input) agent.Effects {
	for {
		out := s.step(in)
		switch {
		case len(out.Calls) > 0:
			in = inputOf(agent.TypeCallResult, agent.CallResult{ID: out.Calls[0].ID, Status: agent.CallOK, Result: []byte(`""`)})
		case out.Next == agent.Continue:
			in = nil
		default:
			return out
		}
	}
}

func double(_ context.Context, n int) (int, error) { return 2 * n, nil }

type counter struct{ n int }

func (c *counter) add(_ context.Context, n int) (int, error) {
	c.n += n
	return c.n, nil
}

func TestWorkingRunIsReplayedOnlyAfterAFunctionThatCaptures(t *testing.T) {
	for name, c := range map[string]struct {
		operation func(w *W, i int)
		starts    int32
	}{
		"call":     {func(w *W, i int) { _, _ = charge.Call(w, i) }, 1},
		"declared": {func(w *W, i int) { _, _ = durable.Run(w, "f", i, double) }, 1},
		"literal": {func(w *W, i int) {
			_, _ = durable.Run(w, "f", i, func(_ context.Context, n int) (int, error) { return n, nil })
		}, 1},
		"closure": {func(w *W, i int) {
			_, _ = durable.Run(w, "f", i, func(context.Context, int) (int, error) { return i, nil })
		}, 11},
		"method": {func(w *W, i int) { _, _ = durable.Run(w, "f", i, new(counter).add) }, 11},
	} {
		synctest.Test(t, func(t *testing.T) {
			var starts atomic.Int32
			workflows := host(t, appOf(func(w *W, _ none) (string, error) {
				starts.Add(1)
				for i := range 10 {
					c.operation(w, i)
				}
				return "", nil
			}))

			out := newStepper(t, workflows, "w", "r").proceed(inputOf("start", nil))
			if out.Next != agent.Done || starts.Load() != c.starts {
				t.Errorf("%s: %s after %d starts, want %d", name, out.Next, starts.Load(), c.starts)
			}
		})
	}
}

// hoarder keeps its inputs in a variable, and has an open call. alive counts its executions.
func hoarder(name string, alive *atomic.Int32) durable.Declaration {
	return durable.NewWorkflow(name, func(w *W, _ none) (int, error) {
		alive.Add(1)
		defer alive.Add(-1)

		durable.Go(w, func() (string, error) { return charge.Call(w, 0) })
		var texts []string
		for {
			text, err := durable.Receive[string](w, "text", durable.Forever)
			if err != nil {
				return len(texts), err
			}
			texts = append(texts, text)
		}
	})
}

func (s *stepper) hoard(inputs, bytes int) *stepper {
	s.step(inputOf("start", nil))
	for range inputs {
		s.step(inputOf("text", strings.Repeat("x", bytes)))
	}
	return s
}

func heldMiB() float64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // this empties the pools
	runtime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc+stats.StackInuse) / (1 << 20)
}

func TestParkedRunsOfAnAppShareALimitInBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var busy, older, newer atomic.Int32
		workflows := host(t, durable.App{charge, hoarder("busy", &busy), hoarder("older", &older), hoarder("newer", &newer)})
		first := newStepper(t, workflows, "busy", "first").hoard(0, 0)

		for i := range 12 {
			newStepper(t, workflows, []string{"older", "newer"}[i/8], fmt.Sprint(i)).hoard(1, 1200_000)
			if synctest.Wait(); busy.Load() != 1 {
				t.Fatalf("run %d has evicted a run that was used later than others", i)
			}
			first.step(inputOf("text", ""))
		}
		if synctest.Wait(); older.Load() != 2 || newer.Load() != 4 {
			t.Errorf("%d older and %d newer runs of 1.2 MB are kept", older.Load(), newer.Load())
		}

		<-time.After(11 * time.Second)
		if synctest.Wait(); busy.Load()+older.Load()+newer.Load() != 0 {
			t.Error("idle runs are kept")
		}
	})
}

func TestOneLargeRunIsKeptBesideTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var small, large atomic.Int32
		wide := durable.NewWorkflow("wide", func(w *W, _ none) (string, error) {
			large.Add(1)
			defer large.Add(-1)

			slow := durable.Go(w, func() (string, error) { return charge.Call(w, 0) })
			for range 4000 {
				durable.Go(w, slow.Wait)
			}
			return slow.Wait()
		})

		workflows := host(t, durable.App{charge, wide, hoarder("small", &small)})
		for i := range 2 {
			newStepper(t, workflows, "small", fmt.Sprint("small", i)).hoard(0, 0)
			newStepper(t, workflows, "wide", fmt.Sprint("wide", i)).hoard(0, 0)
		}
		if synctest.Wait(); small.Load() != 2 || large.Load() != 1 {
			t.Errorf("%d small and %d large runs are kept", small.Load(), large.Load())
		}
	})
}
