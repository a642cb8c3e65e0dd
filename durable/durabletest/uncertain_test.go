package durabletest

import (
	"context"
	"errors"
	"testing"
	"time"

	"postrider/durable"
)

func TestOverlookedUncertainCallFailsTheTest(t *testing.T) {
	pay := durable.NewTool("pay", func(context.Context, none) (string, error) { return "", errors.New("no answer") })
	w := durable.NewWorkflow("w", func(w *flow, _ any) (string, error) { return pay.Call(w, none{}) })
	attended, unattended := durable.App{pay, w}, durable.App{pay, w.Unattended()}

	const waits = `^the call of pay in run r is uncertain: no answer\n[^\n]*Resolve or Retry.\n$`
	const ended = `^the call of pay in run r is uncertain: no answer\n[^\n]*with Show.\n$`
	for name, c := range map[string]struct {
		app  durable.App
		then func(*Node)
		want string
	}{
		"left":                   {attended, func(*Node) {}, waits},
		"shown":                  {attended, func(n *Node) { n.Show("r") }, waits},
		"cancelled":              {attended, func(n *Node) { n.Cancel("r") }, waits},
		"stopped":                {attended, (*Node).Stop, waits},
		"uncertain again":        {attended, func(n *Node) { n.Retry("pay") }, waits},
		"resolved":               {attended, func(n *Node) { n.Resolve("pay", "paid") }, "^$"},
		"resolved while stopped": {attended, func(n *Node) { n.Stop(); n.Resolve("pay", "paid") }, "^$"},
		"unattended":             {unattended, func(n *Node) { n.Advance(1000 * time.Hour) }, ended},
		"unattended and shown":   {unattended, func(n *Node) { n.Show("r") }, "^$"},
	} {
		t.Run(name, func(t *testing.T) {
			mustMatch(t, reports(t, c.app, func(n *Node) { start(n); c.then(n) }), c.want)
		})
	}
}
