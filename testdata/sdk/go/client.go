package main

import (
	"cmp"
	"context"
	"encoding/json"
	"time"

	"postrider/durable"
)

// job has the fields of both ../python/client.py and ../javascript/client.mjs.
type job struct {
	Then string          `json:"then,omitempty"`
	Next string          `json:"next,omitempty"`
	N    json.RawMessage `json:"n,omitempty"`
}

func (j *job) UnmarshalJSON(text []byte) error {
	type fields job
	if err := json.Unmarshal(text, (*fields)(j)); err != nil {
		return err
	}

	if j.Then+j.Next == "" {
		return durable.Fail("expected a job")
	}
	return nil
}

var pay = durable.NewTool("pay", func(context.Context, nothing) (nothing, error) { return nil, nil }).Approve()

// client is the app that the clients of both SDKs check.
func client() durable.App { return durable.App{pay, durable.NewWorkflow("job", work)} }

func work(w *durable.Workflow, j job) (any, error) {
	if w.Name() == "draft" { // a Go workflow does not learn the class of its input
		return "draft", nil
	}

	switch cmp.Or(j.Then, j.Next) {
	case "fail":
		return nil, &durable.Failure{Text: "declined", Code: "402"}
	case "bug":
		panic("secret")
	case "pay":
		if j.N != nil {
			return pay.Within(time.Second).Call(w, nil)
		}
		return pay.Call(w, nil)
	case "child":
		child := durable.Command{Agent: "job", Run: w.Name() + "/child", Type: "start", Data: job{Then: "pay"}}
		return durable.Ask[any](w, child, durable.Forever)
	case "add":
		w.Status(map[string]int{"needs": 2})
		receive := func() (int, error) { return durable.Receive[int](w, "a+b", durable.Forever) }
		return gather(w, receive, receive)
	}
	return []any{w.Name(), j.N}, nil
}
