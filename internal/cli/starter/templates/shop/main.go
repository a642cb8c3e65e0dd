// Shop is a small durable app. The program has Postrider's whole command line: start it with go run . dev.
package main

import (
	"context"
	"fmt"
	"time"

	"postrider/durable"
	"postrider/durable/cli"
)

// A tool acts on the world, at most once for each call.
var charge = durable.NewTool("charge", func(_ context.Context, cents int) (string, error) {
	if cents > 10_000 {
		return "", durable.Fail("card declined") // after any other error, the call is uncertain
	}
	return fmt.Sprint("charged ", cents), nil
})

var refund = durable.NewTool("refund", func(_ context.Context, cents int) (string, error) {
	return fmt.Sprint("refunded ", cents), nil
})

// A workflow continues where it was after a crash. Any step may execute it again from its first line, so locks and files
// belong in a tool or in durable.Run.
func order(w *durable.Workflow, cents int) (string, error) {
	receipt, err := charge.Call(w, cents)
	if err != nil {
		return "", err
	}
	refund.Undo(w, cents) // performed if the workflow fails from here on

	if _, err := durable.Receive[struct{}](w, "delivered", 72*time.Hour); err != nil {
		return "", err
	}
	w.Send(durable.Command{Agent: "sales", Run: "total", Type: "sold", Data: cents})
	return receipt, nil
}

// Sales is the state of an agent, which lives forever. It is stored after each input.
type Sales struct {
	Cents int `json:"cents"`
}

func (s *Sales) sold(_ *durable.Step, cents int) error {
	s.Cents += cents
	return nil
}

var app = durable.App{
	charge,
	refund,
	durable.NewWorkflow("order", order),
	durable.NewAgent("sales", durable.On("sold", (*Sales).sold)),
}

func main() { cli.Main(app, cli.Options{}) }
