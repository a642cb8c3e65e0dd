package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"postrider/durable"
)

// overlap has the workflows of ../python/overlap.py that apply to Go, and one whose function crashes the process.
func overlap() durable.App {
	return durable.App{
		loggedAction, cleanUp,
		durable.NewWorkflow("chain", chain),
		durable.NewWorkflow("timed", timed),
		durable.NewWorkflow("race", raceFunctions),
		durable.NewWorkflow("order", actAfterFunction),
		durable.NewWorkflow("crowd", crowd),
		durable.NewWorkflow("crash", crash),
		durable.NewWorkflow("unattended-crash", crash).Unattended(),
	}
}

var loggedAction = durable.NewTool("act", func(_ context.Context, a named) (nothing, error) {
	log("act", a.Name)
	return nil, nil
})

var cleanUp = durable.NewTool("clean-up", func(_ context.Context, name string) (nothing, error) {
	log("clean up", name)
	return nil, nil
}).Idempotent()

type gate struct {
	Name string
	Poll time.Duration
}

// hold waits until the test opens its gate.
func hold(ctx context.Context, g gate) (string, error) {
	appendLine("pids", os.Getpid())
	log("start", g.Name)
	for !exists("open-"+g.Name) && !exists("open-all") {
		if err := pause(ctx, g.Poll); err != nil {
			log("interrupt", g.Name)
			return "", err
		}
	}

	log("end", g.Name)
	return g.Name, nil
}

// holding returns a branch whose gate has the run's name and a suffix.
func holding(w *durable.Workflow, suffix string, poll time.Duration) func() (string, error) {
	return func() (string, error) { return durable.Run(w, "hold", gate{w.Name() + suffix, poll}, hold) }
}

const poll = 10 * time.Millisecond

func chain(w *durable.Workflow, _ nothing) ([]string, error) {
	a, err := holding(w, ".a", poll)()
	if err != nil {
		return nil, err
	}
	if _, err := durable.Receive[any](w, "do", durable.Forever); err != nil {
		return nil, err
	}

	rest, err := gather(w, holding(w, ".b", poll), holding(w, ".c", poll))
	return append([]string{a}, rest...), err
}

func timed(w *durable.Workflow, _ nothing) (nothing, error) {
	hasStarted := func(_ context.Context, file string) (bool, error) { return exists(file), nil }
	for started := false; !started; { // the timer can fire before the function starts
		err := within(w, 200*time.Millisecond, holding(w, "", poll))
		if err == nil {
			started, err = durable.Run(w, "check", "pids", hasStarted)
		}
		if err != nil {
			return nil, err
		}
	}

	_, err := durable.Receive[any](w, "do", durable.Forever)
	return nil, err
}

func raceFunctions(w *durable.Workflow, _ nothing) (string, error) {
	futures := []*durable.Future[string]{durable.Go(w, holding(w, ".a", poll)), durable.Go(w, holding(w, ".b", poll))}
	return futures[first(w, futures)].Wait()
}

func actAfterFunction(w *durable.Workflow, listens bool) (nothing, error) {
	waits := []func() (string, error){holding(w, "", poll)}
	if listens {
		waits = append(waits, func() (string, error) { return durable.Receive[string](w, "do", durable.Forever) })
	}

	if _, err := gather(w, waits...); err != nil {
		return nil, err
	}
	return loggedAction.Call(w, named{w.Name()})
}

func crowd(w *durable.Workflow, size int) (int, error) {
	var waits []func() (string, error)
	for i := range size {
		waits = append(waits, holding(w, fmt.Sprint(".", i), 250*time.Millisecond))
	}

	results, err := gather(w, waits...)
	return len(results), err
}

// crash has a function that ends the process after some milliseconds, until the test opens its gate.
func crash(w *durable.Workflow, milliseconds int) (nothing, error) {
	cleanUp.Undo(w, w.Name())

	return durable.Run(w, "crash", w.Name(), func(ctx context.Context, name string) (nothing, error) {
		log("start", name)
		if exists("open-" + name) {
			return nil, nil
		}

		time.AfterFunc(time.Duration(milliseconds)*time.Millisecond, func() { panic("planned crash") })
		<-ctx.Done()
		return nil, ctx.Err()
	})
}
