package main

import (
	"context"
	"errors"
	"fmt"

	"postrider/durable"
)

// errand passes through the workflows in Via. The last one does what End says.
type errand struct {
	Via []string `json:"via"`
	End string   `json:"end"`
}

var goAction = durable.NewTool("go-act", func(_ context.Context, a named) (nothing, error) {
	if log("go", a.Name); a.Name == "lose" {
		return nil, errors.New("connection reset")
	}
	return nil, nil
})

// asks is the twin of ../python/asks.py and ../javascript/asks.mjs. All three share a node.
func asks() durable.App {
	return durable.App{
		goAction,
		durable.NewWorkflow("go", runErrand).Unattended(),
		durable.NewAgent("go-desk", durable.OnAsk("start", answerErrand)),
	}
}

func answerErrand(_ *struct{}, _ *durable.Step, e errand) ([]string, error) {
	if e.End == "fail" {
		return nil, &durable.Failure{Text: "declined", Code: "no_funds"}
	}
	return []string{"go-desk"}, nil
}

func runErrand(w *durable.Workflow, e errand) ([]string, error) {
	if _, err := goAction.Call(w, named{"open"}); err != nil {
		return nil, err
	}
	goAction.Undo(w, named{"close"})

	if len(e.Via) == 0 {
		return []string{"go"}, endErrand(w, e.End)
	}

	child := durable.Command{Agent: e.Via[0], Run: w.Name() + "-child", Type: "start", Data: errand{e.Via[1:], e.End}}
	visited, err := durable.Ask[[]string](w, child, durable.Forever)
	if failure, ok := errors.AsType[*durable.Failure](err); errors.Is(err, durable.ErrUncertain) {
		w.Status("uncertain")
	} else if ok {
		w.Status(fmt.Sprint(failure.Text, " ", failure.Code))
	}
	return append([]string{"go"}, visited...), err
}

func endErrand(w *durable.Workflow, end string) (err error) {
	switch end {
	case "fail":
		err = &durable.Failure{Text: "declined", Code: "no_funds"}
	case "lose":
		_, err = goAction.Call(w, named{"lose"})
	case "wait":
		_, err = durable.Receive[nothing](w, "never", durable.Forever)
	}
	return err
}
