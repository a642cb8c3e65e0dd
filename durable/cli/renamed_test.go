package cli_test

import (
	"context"
	"encoding/json"
	"syscall"
	"testing"
	"time"

	"postrider/durable"
)

const storedReceipts = `[{"ChargeID":"ch_1"}]`

// receiptApp has one run for each place where a list of R is stored.
func receiptApp[R any]() durable.App {
	refund := durable.NewTool("refund", func(context.Context, []R) (int, error) { return 0, nil }).Approve()
	return durable.App{
		refund,
		durable.NewWorkflow("input", func(w *durable.Workflow, _ []R) (int, error) { return 0, w.Sleep(time.Hour) }),
		durable.NewWorkflow("undo", func(w *durable.Workflow, _ json.RawMessage) (int, error) {
			var receipts []R
			_ = json.Unmarshal([]byte(storedReceipts), &receipts)
			refund.Undo(w, receipts)
			return 0, w.Sleep(time.Hour)
		}),
		durable.NewAgent("state", durable.On("start", func(state *[]R, _ *durable.Step, receipts []R) error {
			*state = receipts
			return nil
		})),
		durable.NewAgent("call", durable.On("start", func(_ *int, s *durable.Step, receipts []R) error {
			refund.Request(s, receipts)
			return nil
		})),
	}
}

func TestReplayReportsARenamedField(t *testing.T) {
	p := newProgram(t)
	p.version = "receipt"
	node := p.start(serve)
	runs := []string{"input", "undo", "state", "call"}
	for _, run := range runs {
		p.want(0, "send "+run+" "+run+" --type start --wait --data "+storedReceipts)
	}
	node.stop(syscall.SIGKILL)

	p.version = "added field"
	p.want(0, "replay input")
	p.want(0, "replay undo")

	p.version = "renamed field"
	for _, run := range runs {
		p.want(1, "replay --allow-changes "+run, `lacks the field \[\]\.charge_id`, "make it optional")
	}
}
