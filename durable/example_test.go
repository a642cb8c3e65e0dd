package durable_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"postrider/durable"
	"postrider/node"
)

// printOutcome hosts an app on a temporary node, starts a run of one of its workflows, and prints how that ends.
func printOutcome[In, Out any](app durable.App, workflow durable.WorkflowDef[In, Out], in In) {
	dir, err := os.MkdirTemp("", "example")
	check(err)
	defer os.RemoveAll(dir)

	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	n, err := app.Open(ctx, filepath.Join(dir, "node.db"), node.Options{Name: "example", Logger: slog.New(slog.DiscardHandler)})
	check(err)
	defer n.Close()
	go func() { check(n.Run(ctx)) }()

	check(workflow.Start(ctx, n, "run-1", in))
	if out, err := workflow.Result(ctx, n, "run-1"); err != nil {
		fmt.Println("failed:", err)
	} else {
		fmt.Println("done:", out)
	}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// An app is a list, so a test can append a fake to it.
func ExampleApp() {
	send := durable.NewTool("send", func(_ context.Context, text string) (string, error) { return "sent: " + text, nil })
	greet := durable.NewWorkflow("greet", func(w *durable.Workflow, name string) (string, error) {
		return send.Call(w, "Hello, "+name)
	})
	app := durable.App{send, greet}
	printOutcome(app, greet, "world")

	fake := send.Fake(func(context.Context, string) (string, error) { return "not sent", nil })
	printOutcome(append(app, fake), greet, "world")
	// Output:
	// done: sent: Hello, world
	// done: not sent
}

// The workflow fails after the charge, so the refund is performed. No replay repeats a call.
func ExampleTool() {
	charge := durable.NewTool("charge", func(_ context.Context, cents int) (string, error) {
		fmt.Println("charged", cents)
		return "receipt-1", nil
	})
	refund := durable.NewTool("refund", func(_ context.Context, receipt string) (struct{}, error) {
		fmt.Println("refunded", receipt)
		return struct{}{}, nil
	})

	order := durable.NewWorkflow("order", func(w *durable.Workflow, cents int) (string, error) {
		receipt, err := charge.Call(w, cents)
		if err != nil {
			return "", err
		}
		refund.Undo(w, receipt)
		return "", durable.Fail("out of stock")
	})

	printOutcome(durable.App{charge, refund, order}, order, 1250)
	// Output:
	// charged 1250
	// refunded receipt-1
	// failed: run run-1 of order: out of stock
}

// Restart keeps the journal of a loop short.
func ExampleWorkflow() {
	countdown := durable.NewWorkflow("countdown", func(w *durable.Workflow, left int) (string, error) {
		if left == 0 {
			return w.Name() + " has lifted off", nil
		}

		w.Status(left)
		if err := w.Sleep(10 * time.Millisecond); err != nil {
			return "", err
		}
		return "", w.Restart(left - 1)
	})

	printOutcome(durable.App{countdown}, countdown, 3)
	// Output: done: run-1 has lifted off
}

// A child has a run and a journal of its own.
func ExampleWorkflowDef() {
	delivery := durable.NewWorkflow("delivery", func(_ *durable.Workflow, item string) (string, error) {
		return item + " delivered", nil
	})
	order := durable.NewWorkflow("order", func(w *durable.Workflow, item string) (string, error) {
		return delivery.Child(w, w.Name()+"-delivery", item, time.Hour)
	})

	printOutcome(durable.App{order, delivery}, order, "lamp")
	// Output: done: lamp delivered
}

// Each step replays the loop, but each price is fetched once.
func ExampleRun() {
	fetchPrice := func(_ context.Context, item string) (int, error) {
		fmt.Println("fetching the price of", item)
		return 100 * len(item), nil
	}

	total := durable.NewWorkflow("total", func(w *durable.Workflow, counts map[string]int) (sum int, _ error) {
		for _, item := range slices.Sorted(maps.Keys(counts)) { // the order of a map varies
			price, err := durable.Run(w, "price", item, fetchPrice)
			if err != nil {
				return 0, err
			}
			sum += counts[item] * price
		}
		return sum, nil
	})

	printOutcome(durable.App{total}, total, map[string]int{"lamp": 1, "cable": 2})
	// Output:
	// fetching the price of cable
	// fetching the price of lamp
	// done: 1400
}

// Both calls are made at once.
func ExampleFuture() {
	book := durable.NewTool("book", func(_ context.Context, what string) (string, error) {
		return what + " booked", nil
	})

	trip := durable.NewWorkflow("trip", func(w *durable.Workflow, city string) (string, error) {
		flight := durable.Go(w, func() (string, error) { return book.Call(w, "flight to "+city) })
		hotel := durable.Go(w, func() (string, error) { return book.Call(w, "hotel in "+city) })

		ticket, flightErr := flight.Wait()
		room, hotelErr := hotel.Wait()
		return ticket + ", " + room, errors.Join(flightErr, hotelErr)
	})

	printOutcome(durable.App{book, trip}, trip, "Oslo")
	// Output: done: flight to Oslo booked, hotel in Oslo booked
}

// The failed check withdraws the call of ship, which awaits approval.
func ExampleAll() {
	ship := durable.NewTool("ship", func(context.Context, string) (any, error) { return nil, nil }).Approve()
	check := durable.NewTool("check", func(_ context.Context, item string) (any, error) {
		return nil, durable.Fail("no %s in stock", item)
	})

	order := durable.NewWorkflow("order", func(w *durable.Workflow, item string) (any, error) {
		return nil, durable.All(w,
			func() error { _, err := ship.Call(w, item); return err },
			func() error { _, err := check.Call(w, item); return err })
	})

	printOutcome(durable.App{ship, check, order}, order, "lamp")
	// Output: failed: run run-1 of order: no lamp in stock
}

// The workflow takes the first offer that is high enough, unless the sale is withdrawn.
func ExampleSelect() {
	sale := durable.NewWorkflow("sale", func(w *durable.Workflow, minimum int) (int, error) {
		for _, offer := range []int{80, 120} { // these stand in for other senders
			w.Send(durable.Command{Agent: "sale", Run: w.Name(), Type: "offer", Data: offer})
		}

		var offer int
		var reason string
		typ, err := durable.Select(w, time.Hour,
			durable.Case("offer", &offer, func(cents int) bool { return cents >= minimum }),
			durable.Case("withdrawn", &reason, nil))
		if typ == "withdrawn" {
			return 0, durable.Fail("withdrawn: %s", reason)
		}
		return offer, err
	})

	printOutcome(durable.App{sale}, sale, 100)
	// Output: done: 120
}

// The agent's run keeps its state between the questions.
func ExampleAgent() {
	type Account struct{ Cents int }
	account := durable.NewAgent("account", durable.OnAsk("deposit", func(a *Account, _ *durable.Step, cents int) (int, error) {
		a.Cents += cents
		return a.Cents, nil
	}))

	save := durable.NewWorkflow("save", func(w *durable.Workflow, cents int) (balance int, err error) {
		deposit := durable.Command{Agent: "account", Run: "savings", Type: "deposit", Data: cents}
		if _, err := durable.Ask[int](w, deposit, time.Minute); err != nil {
			return 0, err
		}
		return durable.Ask[int](w, deposit, time.Minute)
	})

	printOutcome(durable.App{account, save}, save, 500)
	// Output: done: 1000
}

// One handler sets a timer, and another gets it as an input.
func ExampleStep() {
	type Oven struct{ Cook string }
	oven := durable.NewAgent("oven",
		durable.On("bake", func(o *Oven, s *durable.Step, cook string) error {
			o.Cook = cook
			s.Timer("ring", 10*time.Millisecond, nil)
			return nil
		}),
		durable.On("ring", func(o *Oven, s *durable.Step, _ struct{}) error {
			s.Send(durable.Command{Agent: "cook", Run: o.Cook, Type: "ready", Data: s.Name + " is ready"})
			return nil
		}))

	cook := durable.NewWorkflow("cook", func(w *durable.Workflow, _ struct{}) (string, error) {
		w.Send(durable.Command{Agent: "oven", Run: "oven-1", Type: "bake", Data: w.Name()})
		return durable.Receive[string](w, "ready", time.Hour)
	})

	printOutcome(durable.App{oven, cook}, cook, struct{}{})
	// Output: done: oven-1 is ready
}

// A code tells failures apart. This failure is final, so the call is not retried.
func ExampleFailure() {
	charge := durable.NewTool("charge", func(_ context.Context, card string) (string, error) {
		fmt.Println("trying", card)
		if strings.HasPrefix(card, "old") {
			return "", &durable.Failure{Text: "the card has expired", Code: "expired", Final: true}
		}
		return "paid by card", nil
	})

	pay := durable.NewWorkflow("pay", func(w *durable.Workflow, card string) (string, error) {
		receipt, err := charge.Retry(3, time.Second).Call(w, card)
		if f, ok := errors.AsType[*durable.Failure](err); ok && f.Code == "expired" {
			return "invoice sent", nil
		}
		return receipt, err
	})

	printOutcome(durable.App{charge, pay}, pay, "old-card")
	// Output:
	// trying old-card
	// done: invoice sent
}
