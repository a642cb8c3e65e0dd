package durable_test

import (
	"context"
	"encoding/json"
	"errors"
	"regexp"
	"testing"

	"postrider/agent"
	"postrider/durable"
	"postrider/executor/query"
	"postrider/internal/test/testkit"
	"postrider/node"
)

func TestTextsOfErrorsAreLoggedOnlyInDevelopment(t *testing.T) {
	t.Parallel()
	const card = "card-4111-"
	fails := func(w *durable.Workflow, how string) (any, error) {
		switch how {
		case card + "abort":
			panic(how)
		case card + "pending":
			durable.Go(w, func() (any, error) { return nil, errors.Join(w.Sleep(1), durable.Fail("%s", how)) })
			return nil, w.Sleep(testkit.Timeout)
		}
		return nil, errors.New(how)
	}
	app := durable.App{
		durable.NewWorkflow("flow", fails).Unattended(),
		durable.NewAgent("desk", durable.On("start", func(_ *struct{}, _ *durable.Step, how string) error {
			return durable.Fail("%s", how)
		})),
	}
	panics := agent.Func(func(context.Context, agent.Step) (agent.Effects, error) { panic(card + "agent") })

	for _, dev := range []*node.Dev{nil, {}} {
		var log testkit.Log
		o := node.Options{Dev: dev, Logger: log.Logger(), Agents: map[string]agent.Agent{"panics": panics}}
		n := embedded(t, app, embeddedPath(t), o)

		for _, c := range []struct{ agent, run, line, summary string }{
			{"flow", "plain", "has returned a plain error", "*errors.errorString"},
			{"flow", "abort", "workflow cannot continue", "panic at error_text_test.go:"},
			{"flow", "pending", "a failure is pending", "sleep: Failure at error_text_test.go:"},
			{"desk", "refusal", "then=dead", "inbox dead has the reason"},
			{"panics", "agent", "then=waiting", "the agent has panicked"},
		} {
			text := card + c.run
			_, err := n.Send(t.Context(), node.Input{Agent: c.agent, Run: c.run, Type: "start", Data: json.RawMessage(`"` + text + `"`)})
			testkit.Must(t, err)
			testkit.Eventually(t, "the log has "+c.line, func() bool { return log.Count(c.line) > 0 })

			if logged := log.Count(text) > 0; logged != (dev != nil) || dev == nil && log.Count(c.summary) == 0 {
				t.Errorf("%s, dev %t:\n%s", c.run, dev != nil, log.String())
			}
			if c.agent != "flow" {
				continue
			}
			testkit.Eventually(t, "the state keeps the text", func() bool {
				shown, err := query.Show(t.Context(), n.Store(), "default", c.run)
				return err == nil && regexp.MustCompile(`"(exception|pending_failure)":"[^"]*`+text).Match(shown.State)
			})
		}
	}
}
