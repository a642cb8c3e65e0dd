package main

import (
	"context"
	"time"

	"postrider/durable"
)

type order struct {
	ID       string `json:"id"`
	Customer string `json:"customer"`
	Cents    int    `json:"cents"`
}

// orderArguments has the names of the parameters of the tools in Python.
type orderArguments struct {
	Order order `json:"o"`
	Cents int   `json:"cents,omitempty"`
}

func shopTool(name string) durable.Tool[orderArguments, any] {
	return durable.NewTool(name, func(_ context.Context, a orderArguments) (any, error) {
		log(name, a.Order.ID)
		if name == "price" {
			return a.Order.Cents, nil
		}
		return name + " done", nil
	})
}

var (
	price, stock, fraud = shopTool("price"), shopTool("stock").Idempotent(), shopTool("fraud")
	reserve, release    = shopTool("reserve"), shopTool("release")
	charge, refund      = shopTool("charge"), shopTool("refund")
	notify, ship        = shopTool("notify"), shopTool("ship")
)

type credit struct {
	Used int `json:"used"`
}

func (c *credit) check(_ *durable.Step, cents int) (bool, error) {
	c.Used += cents
	return c.Used <= 5000, nil
}

// shop has the order of ../python/shop.py. Version 2 inserts a call without a guard, and version 3 with one.
func shop() durable.App {
	return durable.App{
		price, stock, fraud, reserve, release, charge, refund, notify, ship,
		durable.NewWorkflow("order", takeOrder),
		durable.NewAgent("credit", durable.OnAsk("check", (*credit).check)).Pure(),
	}
}

func takeOrder(w *durable.Workflow, o order) (any, error) {
	args := orderArguments{Order: o}
	if err := checkOrder(w, args); err != nil {
		return nil, err
	}

	if _, err := reserve.Call(w, args); err != nil {
		return nil, err
	}
	release.Undo(w, args)

	if version == 2 || version == 3 && w.Changed("notify") {
		if _, err := notify.Call(w, args); err != nil {
			return nil, err
		}
	}

	if _, err := charge.Call(w, orderArguments{o, o.Cents}); err != nil {
		return nil, err
	}
	refund.Undo(w, args)

	decision, err := durable.Receive[struct{ OK bool }](w, "decision", 24*time.Hour)
	if err != nil {
		return nil, err
	}
	if !decision.OK {
		return nil, durable.Fail("refused")
	}
	return ship.Call(w, args)
}

func checkOrder(w *durable.Workflow, args orderArguments) error {
	call := func(tool durable.Tool[orderArguments, any]) func() (any, error) {
		return func() (any, error) { return tool.Call(w, args) }
	}
	results, err := gather(w, call(price), call(stock), call(fraud))
	if err != nil {
		return err
	}

	question := durable.Command{Agent: "credit", Run: args.Order.Customer, Type: "check", Data: results[0]}
	granted, err := durable.Ask[bool](w, question, time.Hour)
	if err == nil && !granted {
		return durable.Fail("no credit")
	}
	return err
}
