package durable_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"postrider/agent"
	"postrider/durable"
)

func TestAbortedRunIsNeverReportedAsDone(t *testing.T) {
	start(t, durable.App{refund, durable.NewWorkflow("w", func(w *W, _ none) (string, error) {
		refund.Undo(w, 0)
		return "shipped", durable.All(w, func() error { panic("x") })
	}).Unattended()}, func(t *testing.T, n *Node) {
		want(n, "failed; calls [refund]", "events [workflow.aborted workflow.failed]")
	})
}

func TestLoopOfBranchesThatIgnoresCancellationAborts(t *testing.T) {
	start(t, appOf(func(w *W, _ none) (string, error) {
		refund.Undo(w, 0)
		for range 20_000 { // stands for an endless loop
			_ = durable.All(w, func() error {
				_, err := charge.Call(w, 60)
				return err
			})
		}
		panic("the loop was not stopped")
	}), func(t *testing.T, n *Node) {
		n.Cancel("r")
		n.Advance(time.Hour)
		want(n, "failed; calls [charge refund]")
		if got := fmt.Sprint(n.EventData("workflow.aborted")); !strings.Contains(got, "ignores the error of call charge") {
			t.Error(got)
		}
	})
}

func TestAbortDuringAnUndoIgnoresTheJournalsLimit(t *testing.T) {
	const item = `{"field":"calls","effect":{"tool":"refund","args":0},"name":"refund","checksum":"0"}`
	state := `{"postrider_journal":4,"journal":[` + strings.Repeat(`{"kind":"input"},`, 5000) +
		`{"kind":"abort","tag":"b","cause":"bug","error":"x","singly":true,"undo":[` + item + `,` + item + `],` +
		`"open":[{"id":"a.0","kind":"call","name":"refund","compensation":true}]}]}`

	app, err := appOf(order).Build(nil)
	if err != nil {
		t.Fatal(err)
	}

	result := &agent.Input{Type: agent.TypeCallResult, Data: []byte(`{"id":"a.0","status":"ok","result":null}`)}
	out, err := app.Agents["w"].Step(t.Context(), agent.Step{Agent: "w", State: []byte(state), Input: result})
	if err != nil || len(out.Events) > 0 {
		t.Fatalf("after the first undo: events %s, error %v", out.Events, err)
	}
	if out, err = app.Agents["w"].Step(t.Context(), agent.Step{Agent: "w", State: out.State}); len(out.Calls) != 1 {
		t.Errorf("the second undo: calls %v, error %v", out.Calls, err)
	}
}

func TestRefusedUndoDoesNotBlockTheOthers(t *testing.T) {
	start(t, durable.App{refund, ship, durable.NewWorkflow("w", func(w *W, _ none) (string, error) {
		refund.Undo(w, 0)
		w.Undo().Send(durable.Command{Agent: "no such agent", Run: "x", Type: "x"})
		ship.Undo(w, 0)
		return "", durable.Fail("refused")
	}).Unattended()}, func(t *testing.T, n *Node) {
		n.Advance(time.Hour)
		want(n, "failed; calls [ship refund]", "[workflow.aborted workflow.undo_failed workflow.failed]")
	})
}

func TestUnknownOutcomeOutlastsAnAbort(t *testing.T) {
	pay := durable.NewTool("pay", func(context.Context, int) (*string, error) { return nil, io.ErrUnexpectedEOF })
	parent := func(w *W, _ none) (string, error) {
		_, err := durable.Ask[string](w, durable.Command{Agent: "child", Run: "c", Type: "start"}, time.Hour)
		return fmt.Sprint("uncertain: ", errors.Is(err, durable.ErrUncertain)), nil
	}

	for name, beforePanic := range map[string]func(*W){
		"in the same step": func(w *W) { refund.Undo(w, 0) },
		"in a later step":  func(w *W) { _ = w.Sleep(time.Second) },
	} {
		child := durable.NewWorkflow("child", func(w *W, _ none) (string, error) {
			receipt, _ := pay.Call(w, 0)
			beforePanic(w)
			return *receipt, nil
		})

		t.Run(name, func(t *testing.T) {
			start(t, appOf(parent, pay, child.Unattended()), func(t *testing.T, n *Node) {
				n.Advance(time.Minute)
				want(n, "done;", "uncertain: true")
				if got := n.Show("c").Error; !strings.Contains(got, "panic at abort_test.go") {
					t.Errorf("the child's error is %q", got)
				}
			})
		})
	}
}
