package durabletest

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"postrider/durable"
)

func TestAssignmentInAFunctionOfRunFailsTheTest(t *testing.T) {
	pay := durable.NewTool("pay", func(_ context.Context, cents int) (int, error) { return cents, nil })
	run := func(w *durable.Workflow, f func()) {
		_, _ = durable.Run(w, "price", 0, func(context.Context, int) (int, error) {
			f()
			return 0, nil
		})
	}

	for name, use := range map[string]func(*durable.Workflow, int) (int, error){
		"a call":     pay.Call,
		"the result": func(_ *durable.Workflow, cents int) (int, error) { return cents, nil },
		"a restart":  func(w *durable.Workflow, cents int) (int, error) { return 0, w.Restart(cents + 1) },
		"an undo": func(w *durable.Workflow, cents int) (int, error) {
			pay.Undo(w, cents)
			return 0, nil
		},
		"an event": func(w *durable.Workflow, cents int) (int, error) {
			w.Emit("price", cents)
			return 0, nil
		},
	} {
		for _, assigns := range []bool{true, false} {
			calls := 0 // a variable of the test may be assigned
			app := durable.App{pay, durable.NewWorkflow("w", func(w *durable.Workflow, restarts int) (int, error) {
				if restarts > 0 {
					return 0, nil
				}

				prices := map[bool]int{}
				for i := range 3 {
					run(w, func() {
						calls++
						prices[assigns && i == 1] = 1200
					})
				}
				_ = w.Sleep(time.Hour)
				return use(w, prices[true])
			})}

			var problems []string
			test(t, app, func(_ *testing.T, n *Node) {
				n.Send("w", "r", "start", 0)
				n.Deploy(app)
				n.Advance(time.Hour)
			}, func(problem ...any) { problems = append(problems, fmt.Sprint(problem...)) })

			namesCause := len(problems) == 1 && strings.Contains(problems[0], "captures_test.go:16 assigns to a captured variable")
			if assigns && !namesCause || !assigns && problems != nil || calls != 3 {
				t.Errorf("%s, with an assignment: %t; %d calls, and the problems %q", name, assigns, calls, problems)
			}
		}
	}
}
