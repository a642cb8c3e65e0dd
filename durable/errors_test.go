package durable_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strings"
	"testing"
	"time"

	"postrider/durable"
	"postrider/durable/durabletest"
	"postrider/executor/query"
	"postrider/node"
)

// published returns every record that the node would send to its broker.
func published(n *Node) (records string) {
	n.Operate(func(ctx context.Context, s *node.Store) error {
		return s.Reader().QueryRowContext(ctx, "SELECT group_concat(CAST(data AS TEXT)) FROM outbox").Scan(&records)
	})
	return records
}

func TestOnlyADeclaredFailureIsPublished(t *testing.T) {
	lost := &url.Error{Op: "Post", URL: "https://user:SECRET@bank.example/botSECRET/pay?key=SECRET", Err: io.EOF}
	plain := fmt.Errorf("the key SECRET is wrong: %w", lost)
	function := func(err error) func(*W) error {
		return func(w *W) error {
			_, got := durable.Run(w, "model", 0, failing(err))
			return fmt.Errorf("SECRET: %w", got)
		}
	}
	call := func(w *W) error {
		_, err := charge.Call(w, 0)
		return err
	}

	for name, c := range map[string]struct {
		f    func(*W) error
		tool error
		want string
	}{
		"workflow":        {f: func(*W) error { return plain }, want: "no durable.Failure"},
		"wrapped failure": {f: func(*W) error { return fmt.Errorf("SECRET: %w", durable.Fail("declined")) }, want: "declined"},
		"formatted":       {f: func(*W) error { return durable.Fail("pay: %w", errors.Join(io.EOF, lost)) }, want: "bank.example"},
		"timeout":         {f: func(*W) error { return fmt.Errorf("SECRET: %w", durable.ErrTimeout) }, want: "timeout"},
		"panic":           {f: func(*W) error { panic(plain) }, want: "panic at errors_test.go:"},
		"function":        {f: function(plain), want: "run model has failed"},
		"function fails":  {f: function(fmt.Errorf("SECRET: %w", durable.Fail("declined"))), want: "declined"},
		"quoted function": {f: func(w *W) error { return durable.Fail("%v", errors.Unwrap(function(lost)(w))) }, want: "bank.example"},
		"tool":            {f: call, tool: plain, want: "the outcome of call charge is unknown"},
		"tool fails":      {f: call, tool: fmt.Errorf("SECRET: %w", durable.Fail("declined")), want: "declined"},
		"branch": {f: func(w *W) error {
			durable.Go(w, func() (int, error) { return 0, plain })
			return nil
		}, want: "no durable.Failure"},
		"handler": {f: func(w *W) error {
			_, err := durable.Ask[any](w, durable.Command{Agent: "bank", Run: "b", Type: "pay"}, time.Hour)
			return err
		}, want: "an error of the type"},
	} {
		t.Run(name, func(t *testing.T) {
			start(t, durable.App{
				charge, charge.Fake(failing(c.tool)),
				durable.NewWorkflow("w", func(w *W, _ none) (any, error) { return nil, c.f(w) }).Unattended(),
				durable.NewAgent("bank", durable.On("pay", func(*none, *durable.Step, none) error { return plain })).Unattended(),
			}, func(t *testing.T, n *Node) {
				n.Advance(time.Hour)
				n.DeadLetters()
				if got := published(n) + n.Show("r").Error; strings.Contains(got, "SECRET") || !strings.Contains(got, c.want) {
					t.Errorf("published: %s\nwant %s", got, c.want)
				}
			})
		})
	}
}

func TestFailureKeepsItsCodeAndFinality(t *testing.T) {
	declined := &durable.Failure{Text: "no funds", Code: "funds", Final: true}
	child := durable.NewWorkflow("child", func(w *W, _ none) (string, error) { return charge.Retry(3, time.Second).Call(w, 0) })

	start(t, appOf(func(w *W, _ none) (string, error) {
		_, err := child.Child(w, "c", none{}, time.Hour)
		if f, ok := errors.AsType[*durable.Failure](err); !ok || *f != *declined {
			return fmt.Sprintf("%#v", err), nil
		}
		return "", err
	}, child, charge.Fake(failing(declined))), func(t *testing.T, n *Node) {
		n.Advance(time.Minute)
		want(n, "failed; calls [charge];", "error no funds")
		if got := n.EventData("workflow.failed"); len(got) != 2 || !strings.Contains(got[1], `"code":"funds"`) {
			t.Error(got)
		}
	})
}

func TestOrdinaryFailureDoesNotSettleALostAttempt(t *testing.T) {
	for status, final := range map[string]bool{"idle": false, "failed": true} {
		attempts := 0
		flaky := charge.Idempotent().Fake(func(context.Context, int) (string, error) {
			if attempts++; attempts == 1 {
				return "", io.EOF
			}
			return "", &durable.Failure{Text: "closed", Final: final}
		})

		start(t, appOf(order, flaky), func(t *testing.T, n *Node) {
			n.Advance(time.Hour)
			want(n, status+"; calls [charge]")
			if !final {
				n.Resolve("charge", "charged")
			}
		})
	}
}

func TestUndoIsRetried(t *testing.T) {
	attempts := 0
	start(t, appOf(func(w *W, _ none) (string, error) {
		refund.Retry(2, time.Minute).Undo(w, 0)
		return "", durable.Fail("refused")
	}, refund.Fake(func(context.Context, int) (string, error) {
		if attempts++; attempts < 3 {
			return "", durable.Fail("busy")
		}
		return "", nil
	})), func(t *testing.T, n *Node) {
		n.Advance(3*time.Minute - time.Second)
		want(n, "calls [refund refund];")
		n.Advance(2 * time.Second)
		want(n, "failed; calls [refund refund refund];")
	})
}

func TestWrongArgumentsNameTheirLine(t *testing.T) {
	unlisted := slowTool("unlisted")
	for text, f := range map[string]func(*W){
		"is not listed in the App":   func(w *W) { unlisted.Undo(w, 0) },
		"ship with Approve":          func(w *W) { _, _ = ship.Approve().Call(w, 0) },
		"has a wildcard":             func(w *W) { w.Undo().Publish(durable.Message{Topic: "a/+"}) },
		"needs an agent":             func(w *W) { w.Send(durable.Command{Type: "x"}) },
		"reserved":                   func(w *W) { w.Emit("postrider.x", nil) },
		"would not be stored":        func(w *W) { w.Status(struct{ hidden int }{}) },
		"add one with Listen":        func(w *W) { _, _, _ = durable.ReceiveMessage[int](w, "a", time.Hour, nil) },
		"needs a type":               func(w *W) { _, _ = durable.Select(w, time.Hour) },
		"a status has at most 16384": func(w *W) { w.Status(strings.Repeat("x", 17<<10)) },
	} {
		t.Run(text, func(t *testing.T) {
			start(t, appOf(func(w *W, _ none) (string, error) {
				defer func() { _ = recover() }()
				f(w)
				return "", nil
			}), func(t *testing.T, n *Node) { want(n, "paused; calls []", "errors_test.go:", text) })
		})
	}
}

func TestBlockedWorkflowReportsItsStack(t *testing.T) {
	start(t, appOf(func(*W, none) (string, error) {
		sleepDeepInALibrary()
		return "", nil
	}), func(t *testing.T, n *Node) {
		n.Advance(time.Minute)
		want(n, "paused", "has blocked at errors_test.go:")

		var detail string
		n.Operate(func(ctx context.Context, s *node.Store) error {
			run, err := query.Show(ctx, s, "default", "r")
			detail = run.ErrorDetail
			return err
		})
		if !strings.Contains(detail, "sleepDeepInALibrary") {
			t.Errorf("detail: %s", detail)
		}
		n.Advance(time.Hour)
	})
}

func sleepDeepInALibrary() { <-time.After(10 * time.Minute) }

func TestStepAfterItsHandlerIsReported(t *testing.T) {
	durabletest.Test(t, durable.App{durable.NewAgent("a", durable.On("x", func(_ *none, s *durable.Step, _ none) error {
		time.AfterFunc(time.Second, func() { s.Publish(durable.Message{Topic: "late"}) })
		return nil
	}))}, func(t *testing.T, n *Node) {
		n.Send("a", "r", "x", nil)
		n.Advance(time.Minute)
		if logged := n.Errors(); len(logged) != 1 || !strings.Contains(logged[0], "errors_test.go:") {
			t.Errorf("logged: %q", logged)
		}
	})
}
