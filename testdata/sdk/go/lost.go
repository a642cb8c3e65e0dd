package main

import (
	"context"
	"errors"

	"postrider/durable"
)

// lost is the twin of ../python/lost.py.
func lost() durable.App {
	charge := durable.NewTool("charge", func(context.Context, struct{}) (string, error) {
		log("charge")
		return "", errors.New("read timed out")
	})
	refund := durable.NewTool("refund", func(context.Context, struct{}) (nothing, error) {
		log("refund")
		return nil, nil
	})

	order := func(w *durable.Workflow, _ nothing) (string, error) {
		receipt, err := charge.Call(w, struct{}{})
		if err != nil {
			return "", err
		}

		refund.Undo(w, struct{}{})
		_, err = durable.Receive[nothing](w, "delivered", durable.Forever)
		return receipt, err
	}
	return durable.App{charge, refund, durable.NewWorkflow("order", order)}
}
