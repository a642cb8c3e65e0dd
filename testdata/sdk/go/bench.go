package main

import (
	"context"
	"strings"
	"time"

	"postrider/durable"
)

var (
	increment = durable.NewTool("increment", func(_ context.Context, n int) (int, error) { return n + 1, nil })
	publish   = durable.NewTool("publish", func(context.Context, int) (nothing, error) { return nil, nil }).Approve()
)

// bench has the workflows of ../python/bench.py that apply to Go.
func bench() durable.App {
	return durable.App{increment, publish, durable.NewWorkflow("calls", calls), durable.NewWorkflow("waiting", waiting)}
}

func calls(w *durable.Workflow, count int) (total int, err error) {
	for total < count && err == nil {
		total, err = increment.Call(w, total)
	}
	return total, err
}

// waiting keeps the words of a text, and waits for an input, an approval or nothing, as the first word says.
func waiting(w *durable.Workflow, text string) (_ int, err error) {
	words := strings.Fields(text)
	switch words[0] {
	case "approval":
		_, err = publish.Call(w, len(words))
	case "input":
		_, err = durable.Receive[nothing](w, "go", 24*time.Hour)
	}
	return len(words), err
}
