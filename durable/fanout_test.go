package durable_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"postrider/agent"
	"postrider/durable"
	"postrider/internal/record/journal"
	"postrider/internal/test/testkit"
)

// fanOut runs f in as many branches of All as width says.
func fanOut(w *W, width int, f func(w *W, i int) error) error {
	branches := make([]func() error, width)
	for i := range branches {
		branches[i] = func() error { return f(w, i) }
	}
	return durable.All(w, branches...)
}

func chargeItem(w *W, _ int) error {
	_, err := charge.Call(w, 0)
	return err
}

func askOf(typ string) func(*W, int) error {
	return func(w *W, i int) error {
		_, err := durable.Ask[none](w, durable.Command{Agent: "other", Run: fmt.Sprint(i), Type: typ}, time.Hour)
		return err
	}
}

func runItem(w *W, i int) error {
	_, err := durable.Run(w, "item", i, failing(nil))
	return err
}

func sleepFor(d time.Duration) func(*W, int) error {
	return func(w *W, _ int) error { return w.Sleep(d) }
}

// inFuture lets the code cancel what f waits for.
func inFuture(f func(*W, int) error) func(*W, int) error {
	return func(w *W, i int) error {
		_, err := durable.Go(w, func() (none, error) { return none{}, f(w, i) }).Wait()
		return err
	}
}

// startAfter starts a workflow in a journal with that many other entries, which have no effect.
func startAfter(t *testing.T, entries int, f func(*W) error) (agent.Agent, agent.Effects, error) {
	declared, err := appOf(func(w *W, _ none) (string, error) { return "", f(w) }).Build(nil)
	testkit.Must(t, err)

	filler := slices.Repeat([]string{`{"kind":"message"}`}, entries)
	state := `{"postrider_journal":4,"journal":[` + strings.Join(filler, ",") + `]}`
	w := declared.Agents["w"]
	out, err := w.Step(t.Context(), agent.Step{Agent: "w", Number: 1, State: []byte(state), Input: &agent.Input{Type: "start"}})
	return w, out, err
}

func callResult(id string) *agent.Input {
	return &agent.Input{Type: agent.TypeCallResult, Data: fmt.Appendf(nil, `{"id":%q,"status":"ok","result":""}`, id)}
}

func TestFanOutMustFitTheJournal(t *testing.T) {
	receive := func(w *W, _ int) error {
		_, err := durable.Receive[none](w, "more", time.Hour)
		return err
	}
	callOrTimeout := func(w *W, i int) error {
		durable.Go(w, func() (none, error) { return none{}, w.Sleep(time.Hour) })
		return chargeItem(w, i)
	}
	cleanup := func(w *W, i int) error { return w.Cleanup(func() error { return chargeItem(w, i) }) }

	for name, c := range map[string]struct {
		branch    func(*W, int) error
		isCertain bool
	}{
		"calls":                {chargeItem, true},
		"calls in futures":     {inFuture(chargeItem), true},
		"calls with timeouts":  {callOrTimeout, true},
		"children":             {askOf("start"), true},
		"children in futures":  {inFuture(askOf("start")), true},
		"questions":            {askOf("price"), true},
		"functions":            {runItem, true},
		"sleeps":               {sleepFor(time.Hour), true},
		"questions in futures": {inFuture(askOf("price")), false},
		"functions in futures": {inFuture(runItem), false},
		"sleeps in futures":    {inFuture(sleepFor(time.Hour)), false},
		"endless sleeps":       {sleepFor(durable.Forever), false},
		"inputs":               {receive, false},
		"cleanup":              {cleanup, false},
	} {
		t.Run(name, func(t *testing.T) {
			const refusal = "the journal has room for 10 more results, but 11 operations would be open (4991 of 5000 entries are used)"
			for _, width := range []int{10, 11} {
				_, _, err := startAfter(t, 4990, func(w *W) error { return fanOut(w, width, c.branch) })
				if width == 10 || !c.isCertain {
					testkit.Must(t, err)
				} else if text := fmt.Sprint(err); !strings.Contains(text, "fanout_test.go:") || !strings.Contains(text, refusal) {
					t.Errorf("got %v", err)
				}
			}
		})
	}
}

func TestWidestFanOutEnds(t *testing.T) {
	w, out, err := startAfter(t, 4997, func(w *W) error { return fanOut(w, 3, chargeItem) })
	testkit.Must(t, err)

	for i, call := range out.Calls {
		out, err = w.Step(t.Context(), agent.Step{Agent: "w", Number: int64(i + 2), State: out.State, Input: callResult(call.ID)})
		testkit.Must(t, err)
	}
	if out.Next != agent.Done {
		t.Errorf("the workflow has not ended: %v", out.Next)
	}
}

func TestStoredFanOutThatCannotFitContinues(t *testing.T) {
	w, out, err := startAfter(t, 1, func(w *W) error {
		return fanOut(w, 20, func(w *W, i int) error {
			_ = chargeItem(w, i)
			return chargeItem(w, i)
		})
	})
	testkit.Must(t, err)

	const filler = `{"kind":"message"},`
	stored := strings.Replace(string(out.State), filler, strings.Repeat(filler, 4990), 1)
	out, err = w.Step(t.Context(), agent.Step{Agent: "w", Number: 2, State: []byte(stored), Input: callResult(out.Calls[0].ID)})
	if err != nil || len(out.Calls) != 1 {
		t.Errorf("calls %v, error %v", out.Calls, err)
	}
}

func TestRefusedFanOutMakesNoCallAndIsUndone(t *testing.T) {
	flow := durable.NewWorkflow("w", func(w *W, _ none) (string, error) {
		refund.Undo(w, 0)
		if _, err := ship.Call(w, 0); err != nil {
			return "", err
		}
		return "", fanOut(w, 5000, chargeItem)
	})

	start(t, durable.App{charge, refund, ship, flow}, func(t *testing.T, n *Node) {
		want(n, "paused; calls [ship]", "room for 4999 more results, but 5000 operations", "split the work")
		n.Cancel("r")
		want(n, "failed; calls [ship refund]")
	})
	start(t, durable.App{charge, refund, ship, flow.Unattended()}, func(t *testing.T, n *Node) {
		want(n, "failed; calls [ship refund]", "room for 4999 more results")
	})
}

// A run that stays in memory reuses the JSON of the items.
func TestStateListsWhatIsOpenAfterResultsOutOfOrder(t *testing.T) {
	start(t, appOf(func(w *W, _ none) (string, error) {
		child := durable.Go(w, func() (none, error) {
			_, err := durable.Ask[none](w, durable.Command{Agent: "slow", Run: "c", Type: "start", Data: 60}, time.Hour)
			return none{}, err
		})
		return "", fanOut(w, 3, func(w *W, i int) error {
			_, err := charge.Call(w, []int{2, 1, 30}[i])
			if undo := refund.Undo(w, i); i == 0 {
				undo.Withdraw()
			}
			child.Cancel()
			return err
		})
	}, durable.NewWorkflow("slow", ship.Call)), func(t *testing.T, n *Node) {
		n.Advance(5 * time.Second)
		j, _ := journal.Parse(n.Show("r").State)

		var open []string
		for _, op := range j.Open {
			_, position, _ := strings.Cut(op.ID, ".")
			open = append(open, fmt.Sprint(op.Kind, " ", position, " ", op.Cancelling))
		}
		got, _ := json.Marshal([]any{j.Waiting, open, len(j.Undo), j.Undo[0].Effect.Args})
		if string(got) != `[["ask slow start","call charge"],["ask 0 true","call 3 false"],1,1]` {
			t.Errorf("got %s", got)
		}
	})
}

func TestWideFanOutIsNotReplayedForEachResult(t *testing.T) {
	var replays atomic.Int32
	start(t, appOf(func(w *W, _ none) (string, error) {
		replays.Add(1)
		return "", fanOut(w, 70, sleepFor(time.Second))
	}), func(t *testing.T, n *Node) {
		n.Advance(time.Second)
		want(n, "done;")
		if got := replays.Load(); got > 5 {
			t.Errorf("the function has started %d times", got)
		}
	})
}
