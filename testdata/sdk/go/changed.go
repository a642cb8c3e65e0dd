package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"postrider/durable"
)

// changed is the app of ../python/changed.py.
func changed() durable.App {
	type order struct {
		Cents int    `json:"cents"`
		Card  string `json:"card"`
	}
	accept := func(context.Context, order) (nothing, error) { return nil, nil }
	charge := durable.NewTool("charge", accept)
	peer := durable.NewWorkflow("peer", func(*durable.Workflow, order) (nothing, error) { return nil, nil })

	flow := durable.NewWorkflow("flow", func(w *durable.Workflow, kind string) (_ nothing, err error) {
		for index, card := range []string{"same", fmt.Sprint("secret-", version)} {
			switch o := (order{1200, card}); kind {
			case "call":
				_, err = charge.Call(w, o)
			case "run":
				_, err = durable.Run(w, "quote", o, accept)
			case "ask":
				_, err = peer.Child(w, fmt.Sprint("asked ", index), o, time.Hour)
			case "send":
				w.Send(durable.Command{Agent: "peer", Run: fmt.Sprint("sent-", index), Type: "start", Data: o})
			case "publish":
				w.Publish(durable.Message{Topic: "orders", Payload: o})
			case "text":
				w.Publish(durable.Message{Topic: "orders", Payload: strings.Repeat("x", 5000) + card})
			}
			if err != nil {
				return nil, err
			}
		}
		return durable.Receive[nothing](w, "go", durable.Forever)
	})
	return durable.App{charge, peer, flow}
}
