package main

import (
	"context"
	"slices"
	"testing"
	"time"

	"postrider/durable/durabletest"
	"postrider/durable/durablevet"
)

// The analyzer reports code that a replay would not repeat, such as time.Now in a workflow.
func TestWorkflowsAreDeterministic(t *testing.T) { durablevet.Test(t, "./...") }

func TestDeliveredOrderIsCounted(t *testing.T) {
	durabletest.Test(t, app, func(t *testing.T, n *durabletest.Node) {
		n.Send("order", "order-1", "start", 1250)
		n.Send("order", "order-1", "delivered", nil)

		if result := n.Show("order-1").Result; result != `"charged 1250"` {
			t.Errorf("the result is %s", result)
		}
		if state := n.Show("total").State; string(state) != `{"cents":1250}` {
			t.Errorf("the sales are %s", state)
		}
	})
}

func TestLostOrderIsRefunded(t *testing.T) {
	fake := charge.Fake(func(context.Context, int) (string, error) { return "receipt", nil })

	durabletest.Test(t, append(app, fake), func(t *testing.T, n *durabletest.Node) {
		n.Send("order", "order-1", "start", 1250)
		n.Advance(72 * time.Hour) // virtual time

		if status := n.Show("order-1").Status; status != "failed" {
			t.Errorf("the order is %s", status)
		}
		if calls := n.Calls(); !slices.Equal(calls, []string{"charge", "refund"}) {
			t.Errorf("the calls are %v", calls)
		}
	})
}
