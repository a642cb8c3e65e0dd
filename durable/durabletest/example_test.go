package durabletest_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"postrider/durable"
	"postrider/durable/durabletest"
)

var remind = durable.NewTool("remind", func(_ context.Context, customer string) (string, error) {
	return "reminded " + customer, nil
}).Approve()

var app = durable.App{remind, durable.NewWorkflow("invoice", func(w *durable.Workflow, customer string) (string, error) {
	if _, err := durable.Receive[bool](w, "paid", 30*24*time.Hour); !errors.Is(err, durable.ErrTimeout) {
		return "paid", err
	}
	return remind.Call(w, customer)
})}

// In your own test file, this function is named TestUnpaidInvoice.
func testUnpaidInvoice(t *testing.T) {
	durabletest.Test(t, app, func(t *testing.T, n *durabletest.Node) {
		n.Send("invoice", "i1", "start", "c7")
		n.Advance(30 * 24 * time.Hour)
		n.Approve("remind")

		if calls := n.Calls(); !slices.Equal(calls, []string{"remind"}) {
			t.Errorf("calls: %v", calls)
		}
		if got := n.Show("i1").Result; got != `"reminded c7"` {
			t.Errorf("result: %s", got)
		}
	})
}

func Example() {
	_ = testUnpaidInvoice // only go test can provide its *testing.T
}
