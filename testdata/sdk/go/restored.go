package main

import (
	"context"
	"os"

	"postrider/durable"
)

type named struct {
	Name string `json:"name"`
}

var namedAction = durable.NewTool("act", func(_ context.Context, a named) (nothing, error) {
	if exists("no-" + a.Name) {
		return nil, durable.Fail("cannot %s", a.Name)
	}
	log(a.Name)
	return nil, nil
})

// restored is the twin of ../python/restored.py.
func restored() durable.App {
	sensor := func(w *durable.Workflow, _ nothing) (nothing, error) {
		w.Send(durable.Command{Agent: "valve", Run: "r", Type: "do", Data: "open"})
		return nil, nil
	}

	return durable.App{
		namedAction.Idempotent(),
		durable.NewWorkflow("order", obey),
		durable.NewWorkflow("valve", obey).Unattended(),
		durable.NewWorkflow("sensor", sensor),
		durable.NewWorkflow("pair", pair),
	}
}

// obey performs the action that each input names.
func obey(w *durable.Workflow, _ nothing) (nothing, error) {
	for {
		name, err := durable.Receive[string](w, "do", durable.Forever)
		if err == nil {
			err = obeyOne(w, name)
		}
		if err != nil {
			return nil, err
		}
	}
}

func obeyOne(w *durable.Workflow, name string) (err error) {
	switch name {
	case "fail":
		err = durable.Fail("told to fail")
	case "bug":
		panic("planned bug")
	case "crash":
		os.Exit(1)
	case "spin":
		for err == nil {
			_, err = durable.Run(w, "pid", 0, func(context.Context, int) (int, error) { return os.Getpid(), nil })
		}
	case "restart":
		err = w.Restart(nil)
	case "guard":
		namedAction.Undo(w, named{"close"})
	case "child":
		_, err = durable.Ask[nothing](w, durable.Command{Agent: "order", Run: "child", Type: "start"}, durable.Forever)
	default:
		if _, err = namedAction.Call(w, named{name}); err == nil {
			namedAction.Undo(w, named{"un" + name})
		}
	}
	return err
}

func pair(w *durable.Workflow, _ nothing) ([]nothing, error) {
	branch := func(name string) func() (nothing, error) {
		return func() (nothing, error) {
			if _, err := durable.Receive[nothing](w, name, durable.Forever); err != nil {
				return nil, err
			}
			return namedAction.Call(w, named{name})
		}
	}
	return gather(w, branch("left"), branch("right"))
}
