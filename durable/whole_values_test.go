package durable_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"postrider/agent"
	"postrider/durable"
	"postrider/durable/durabletest"
	"postrider/node"
)

type (
	receipt       struct{ Charge struct{ ChargeID string } }
	taggedReceipt struct {
		Charge struct {
			ChargeID string `json:"charge_id"`
		}
	}
	stampedSale struct {
		time.Time
		Cents int
	}
)

var firstReceipt = map[string]any{"Charge": map[string]string{"ChargeID": "ch_1", "extra": "x"}}

// receiptApp stores an R in each possible place, and never passes it to an operation that a replay compares.
func receiptApp[R any]() durable.App {
	issue := durable.NodeTool[none, R]("issue")
	waitWith := func(w *W, r R, _ error) (R, error) { return r, w.Sleep(time.Hour) }

	return durable.App{
		durable.NewTool("issue", func(context.Context, none) (any, error) { return firstReceipt, nil }),
		durable.NewWorkflow("start", func(w *W, r R) (R, error) { return waitWith(w, r, nil) }),
		durable.NewWorkflow("input", func(w *W, _ none) (R, error) {
			r, err := durable.Receive[R](w, "receipt", durable.Forever)
			return waitWith(w, r, err)
		}),
		durable.NewWorkflow("result", func(w *W, _ none) (R, error) {
			r, err := issue.Call(w, none{})
			return waitWith(w, r, err)
		}),
		durable.NewAgent("state", durable.On("start", func(stored *R, s *durable.Step, r R) error {
			*stored = r
			s.Timer("due", time.Hour, nil)
			return nil
		}), durable.On("due", func(*R, *durable.Step, none) error { return nil })),
		durable.NewAgent("timer", durable.On("start", func(_ *none, s *durable.Step, r R) error {
			s.Timer("due", time.Hour, r)
			return nil
		}), durable.On("due", func(*none, *durable.Step, R) error { return nil })),
	}
}

func TestRenamedFieldPausesTheRun(t *testing.T) {
	durabletest.Test(t, receiptApp[receipt](), func(t *testing.T, n *Node) {
		runs := []string{"start", "input", "result", "state", "timer"}
		for _, run := range runs {
			n.Send(run, run, "start", firstReceipt)
		}
		n.Send("input", "input", "receipt", firstReceipt)

		n.Deploy(receiptApp[taggedReceipt]())
		n.Advance(time.Hour)
		for _, run := range runs {
			shown := fmt.Sprintf("%+v", n.Show(run))
			if !strings.Contains(shown, "paused") || !strings.Contains(shown, "lacks the field Charge.charge_id") {
				t.Errorf("%s: %s", run, shown)
			}
		}
		n.Errors()

		n.Deploy(receiptApp[receipt]())
		n.Resume("result")
		if got := n.Show("result").Result; got != `{"Charge":{"ChargeID":"ch_1"}}` {
			t.Error(got)
		}
	})
}

func TestValueThatWouldBeChangedIsNotSent(t *testing.T) {
	sale := stampedSale{time.Unix(0, 0), 5}
	sell := durable.NewTool("sell", func(context.Context, stampedSale) (none, error) { return none{}, nil })
	keep := durable.NewTool("keep", func(context.Context, any) (none, error) { return none{}, nil })
	find := durable.NewTool("find", func(context.Context, none) (any, error) { return int64(1<<53 + 1), nil })

	for i, c := range []struct {
		f    func(w *W)
		want string
	}{
		{func(w *W) { _, _ = sell.Call(w, sale) }, "the field Cents would be lost"},
		{func(w *W) { sell.Undo(w, sale) }, "the field Cents would be lost"},
		{func(w *W) { w.Publish(durable.Message{Topic: "t", Payload: sale}) }, "the field Cents would be lost"},
		{func(w *W) { w.Emit("e", "\xff") }, "not valid UTF-8"},
		{func(w *W) { _, _ = keep.Call(w, int64(1<<53+1)) }, "would be rounded"},
		{func(w *W) { _, _ = find.Call(w, none{}) }, "would be rounded"},
		{func(w *W) {
			_, _ = durable.Run(w, "sale", 0, func(context.Context, int) (stampedSale, error) { return sale, nil })
		}, "the field Cents would be lost"},
	} {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			start(t, appOf(func(w *W, _ none) (string, error) {
				c.f(w)
				return "", nil
			}, sell, keep, find), func(t *testing.T, n *Node) { want(n, "paused", c.want) })
		})
	}
}

var (
	errDeclined = &durable.Failure{Text: "card declined", Code: "declined"}
	errNoStock  = durable.Fail("no stock")
)

func matches(err error) string {
	return fmt.Sprint(errors.Is(err, errDeclined), errors.Is(err, errNoStock), errors.Is(err, &durable.Failure{}), ";")
}

func TestErrorsIsMatchesADeclaredFailure(t *testing.T) {
	failures := []error{
		&durable.Failure{Text: "no stock", Code: "declined", Final: true}, fmt.Errorf("sell: %w", errNoStock),
		&durable.Failure{Text: "no stock", Code: "other"}, durable.Fail("card declined"),
	}
	const matched = "true false false;false true false;false false false;false false false;"

	tool := durable.NewTool("tool", func(_ context.Context, i int) (int, error) { return 0, failures[i] })
	child := durable.NewWorkflow("child", func(_ *W, i int) (int, error) { return 0, failures[i] })
	desk := durable.NewAgent("desk", durable.OnAsk("ask", func(_ *none, _ *durable.Step, i int) (int, error) { return 0, failures[i] }))

	for name, source := range map[string]func(*W, int) (int, error){
		"tool": tool.Call,
		"Run": func(w *W, i int) (int, error) {
			return durable.Run(w, "f", i, func(_ context.Context, i int) (int, error) { return 0, failures[i] })
		},
		"child": func(w *W, i int) (int, error) { return child.Child(w, fmt.Sprint("c", i), i, durable.Forever) },
		"handler": func(w *W, i int) (int, error) {
			return durable.Ask[int](w, durable.Command{Agent: "desk", Run: "d", Type: "ask", Data: i}, durable.Forever)
		},
	} {
		t.Run(name, func(t *testing.T) {
			start(t, appOf(func(w *W, _ none) (all string, _ error) {
				for i := range failures {
					_, err := source(w, i)
					all += matches(err)
				}
				return all, nil
			}, tool, child, desk), func(t *testing.T, n *Node) { want(n, `result "`+matched+`"`) })
		})
	}

	t.Run("Result", func(t *testing.T) {
		n, all := embedded(t, durable.App{child}, embeddedPath(t), node.Options{}), ""
		for i := range failures {
			run := fmt.Sprint("c", i)
			if err := child.Start(t.Context(), n, run, i); err != nil {
				t.Fatal(err)
			}
			_, err := child.Result(t.Context(), n, run)
			all += matches(err)
		}
		if all != matched {
			t.Error(all)
		}
	})
}

type reading struct {
	T int `json:"t"`
}

func TestExactNameAndArrayLengthHoldInEveryReplay(t *testing.T) {
	start(t, appOf(func(w *W, _ none) (string, error) {
		r, _ := durable.Receive[reading](w, "reading", durable.Forever)
		var rgb [3]int
		var rgbw [4]int
		_, _ = durable.Select(w, durable.Forever, durable.Case("color", &rgb, nil), durable.Case("color", &rgbw, nil))
		return fmt.Sprint(r, rgb, rgbw), w.Sleep(time.Second)
	}), func(t *testing.T, n *Node) {
		n.Send("w", "r", "reading", json.RawMessage(`{"t":7,"T":1700000000}`))
		n.Send("w", "r", "color", []int{255})
		n.Send("w", "r", "color", []int{1, 2, 3, 4})
		wantDead(n, "must have 3 items, but has 1")
		n.Advance(time.Second)
		want(n, `result "{7} [0 0 0] [1 2 3 4]"`)
	})
}

// Release 0.6.0 has written testdata/lenient_values.json for this workflow, which waits for the input "end".
func lenientWorkflow(w *W, r reading) (string, error) {
	var rgb [3]int
	var list []int
	_, _ = durable.Select(w, durable.Forever, durable.Case("color", &rgb, nil), durable.Case("color", &list, nil))
	w.Send(durable.Command{Agent: "w", Run: "other", Type: "sale", Data: stampedSale{time.Unix(0, 0).UTC(), 5}, Delay: time.Hour})

	_, err := durable.NodeTool[string, none]("decline").Call(w, "\xff")
	seen := fmt.Sprint(r, rgb, list, errors.Is(err, errDeclined))
	w.Publish(durable.Message{Topic: "seen", Payload: seen})

	_, err = durable.Receive[none](w, "end", durable.Forever)
	return seen, err
}

func TestStoredRunKeepsTheValuesThatItHasSeen(t *testing.T) {
	state, err := os.ReadFile("testdata/lenient_values.json")
	if err != nil {
		t.Fatal(err)
	}

	hosted, err := durable.App{durable.NewWorkflow("w", lenientWorkflow)}.Build(nil)
	if err != nil {
		t.Fatal(err)
	}

	end := agent.Step{Agent: "w", Run: "r", Number: 4, State: state, Input: &agent.Input{Type: "end"}}
	out, err := hosted.Agents["w"].Step(t.Context(), end)
	if want := `"result":"{1700000000} [255 0 0] [] false"`; err != nil || !strings.Contains(string(out.State), want) {
		t.Errorf("got %s, %v", out.State, err)
	}
}

func TestAddedFieldIsNoRenameOfAMemberThatWasNeverRead(t *testing.T) {
	type longerReceipt struct {
		Charge struct{ ChargeID, Note string }
	}
	durabletest.Test(t, receiptApp[receipt](), func(t *testing.T, n *Node) {
		runs := []string{"start", "input", "result"}
		n.Send("input", "input", "receipt", firstReceipt)
		for _, run := range runs {
			n.Send(run, run, "start", firstReceipt)
		}

		n.Deploy(receiptApp[longerReceipt]())
		n.Advance(time.Hour)
		for _, run := range runs {
			if got := n.Show(run).Result; got != `{"Charge":{"ChargeID":"ch_1","Note":""}}` {
				t.Errorf("%s: %+v", run, n.Show(run))
			}
		}
	})
}
