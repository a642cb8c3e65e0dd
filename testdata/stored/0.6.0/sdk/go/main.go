// This is the app of waits.json. Its journals and states are recorded, so it must never change.
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"postrider/durable"
	"postrider/durable/cli"
)

type action struct {
	Run  string `json:"run"`
	Name string `json:"name"`
}

func isRecording() bool {
	_, err := os.Stat("recording")
	return err == nil
}

// perform logs an action. Its name says whether its first attempt fails, loses its answer or outlasts the recording.
func perform(ctx context.Context, a action) (string, error) {
	line := a.Run + " " + a.Name + "\n"
	before, err := os.ReadFile("log")
	if err != nil {
		return "", err
	}
	first := !strings.Contains("\n"+string(before), "\n"+line)

	log, err := os.OpenFile("log", os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		return "", err
	}
	defer log.Close()
	if _, err := log.WriteString(line); err != nil {
		return "", err
	}

	switch {
	case first && a.Name == "refuse":
		return "", &durable.Failure{Text: "refused", Code: "declined"}
	case first && a.Name == "lose":
		return "", errors.New("no answer")
	case a.Name == "hang" && isRecording():
		<-ctx.Done()
		return "", ctx.Err()
	}
	return a.Name + " done", nil
}

var (
	act        = durable.NewTool("act", perform)
	repeatable = durable.NewTool("repeatable", perform).Idempotent()
	guarded    = durable.NewTool("guarded", perform).Approve()
)

func named(w *durable.Workflow, name string) action { return action{w.Name(), name} }

// timeout reads a workflow's input. No input means no timeout.
func timeout(text *string) time.Duration {
	if text == nil {
		return durable.Forever
	}
	d, err := time.ParseDuration(*text)
	if err != nil {
		panic(err)
	}
	return d
}

func receiveGo(w *durable.Workflow) (any, error) {
	return durable.Receive[any](w, "go", durable.Forever)
}

// betweenActions declares a workflow that has an effect of each kind before its body, and a call after it.
func betweenActions[In any](name string, body func(*durable.Workflow, In) (any, error)) durable.WorkflowDef[In, any] {
	return durable.NewWorkflow(name, func(w *durable.Workflow, in In) (any, error) {
		if _, err := act.Call(w, named(w, "before")); err != nil {
			return nil, err
		}
		act.Undo(w, named(w, "undo"))
		w.Emit("begun", nil)
		w.Publish(durable.Message{Topic: "door", Payload: "open"})
		w.Send(durable.Command{Agent: "tally", Run: "tally", Type: "add", Data: 1})

		result, err := body(w, in)
		if err != nil {
			return nil, err
		}
		_, err = act.Call(w, named(w, "after"))
		return result, err
	})
}

// Calls, timers and inputs

func call(w *durable.Workflow, name string) (any, error) {
	return act.Retry(1, time.Hour).Call(w, named(w, name))
}

func idempotent(w *durable.Workflow, name string) (any, error) {
	return repeatable.Call(w, named(w, name))
}

func approval(w *durable.Workflow, limit *string) (any, error) {
	return guarded.Within(timeout(limit)).Call(w, named(w, "pay"))
}

func sleep(w *durable.Workflow, duration *string) (any, error) {
	began := w.Now()
	return began, w.Sleep(timeout(duration))
}

func receive(w *durable.Workflow, limit *string) (any, error) {
	return durable.Receive[int](w, "go", timeout(limit))
}

func choose(w *durable.Workflow, _ struct{}) (any, error) {
	var a, b int
	typ, err := durable.Select(w, durable.Forever,
		durable.Case("a", &a, func(n int) bool { return n > 1 }), durable.Case("b", &b, nil))
	if err != nil {
		return nil, err
	}
	skipped, err := durable.Receive[int](w, "a", 0)
	return []any{typ, a, b, skipped}, err
}

func message(w *durable.Workflow, limit *string) (any, error) {
	matches := func(_ string, n int) bool { return n > 1 }
	topic, n, err := durable.ReceiveMessage(w, "meters/"+w.Name(), timeout(limit), matches)
	return []any{topic, n}, err
}

func tap(w *durable.Workflow, liters int) (any, error) {
	_, err := receiveGo(w)
	return []any{w.Topic(), liters}, err
}

func run(w *durable.Workflow, name string) (any, error) {
	return durable.Retry(w, 1, time.Hour, func() (string, error) {
		return durable.Run(w, "perform", named(w, name), perform)
	})
}

// Questions and children

type tally struct {
	Total int `json:"total"`
}

func (t *tally) add(_ *durable.Step, n int) (int, error) {
	t.Total += n
	return t.Total, nil
}

func (t *tally) start(s *durable.Step, _ struct{}) error {
	guarded.Request(s, action{s.Name, "pay"})
	s.Timer("ring", time.Hour, 10)
	return nil
}

func (t *tally) ring(_ *durable.Step, n int) error {
	t.Total += n
	return nil
}

func (t *tally) paid(s *durable.Step, result string, err error) error {
	s.Emit("paid", result)
	s.Done()
	return err
}

func ask(w *durable.Workflow, limit *string) (any, error) {
	question := durable.Command{Agent: "tally", Run: w.Name() + "-child", Type: "add", Data: 1}
	if _, err := durable.Ask[int](w, question, durable.Forever); err != nil {
		return nil, err
	}
	if _, err := receiveGo(w); err != nil {
		return nil, err
	}
	return durable.Ask[int](w, question, timeout(limit))
}

var restart = betweenActions("restart", func(w *durable.Workflow, total int) (any, error) {
	n, err := durable.Receive[int](w, "n", durable.Forever)
	if err != nil || n == 0 {
		return total, err
	}
	return nil, w.Restart(total + n)
})

func parent(w *durable.Workflow, _ struct{}) (any, error) {
	guarded.Undo(w, named(w, "refund"))
	return restart.Child(w, w.Name()+"-child", 0, durable.Forever)
}

// Branches

func all(w *durable.Workflow, _ struct{}) (any, error) {
	return nil, durable.All(w,
		func() error { _, err := act.Call(w, named(w, "lose")); return err },
		func() error { _, err := guarded.Call(w, named(w, "pay")); return err },
		func() error { return w.Sleep(time.Hour) },
		func() error {
			fails, err := durable.Receive[bool](w, "go", durable.Forever)
			if fails {
				return durable.Fail("gave up")
			}
			return err
		},
	)
}

func first(w *durable.Workflow, duration *string) (any, error) {
	payment := durable.Go(w, func() (string, error) { return guarded.Call(w, named(w, "pay")) })
	timer := durable.Go(w, func() (any, error) { return nil, w.Sleep(timeout(duration)) })

	winner := durable.First(w, payment, timer)
	payment.Cancel()
	timer.Cancel()
	_, err := receiveGo(w)
	return winner, err
}

// Failures

func undo(w *durable.Workflow, name string) (any, error) {
	w.Undo().Publish(durable.Message{Topic: "door", Payload: "closed"})
	switch name {
	case "backoff":
		act.Retry(1, time.Hour).Undo(w, named(w, "refuse"))
	case "refund":
		guarded.Undo(w, named(w, name))
	default:
		act.Undo(w, named(w, name))
	}
	w.Undo().Send(durable.Command{Agent: "tally", Run: "tally", Type: "add", Data: 100})

	if _, err := receiveGo(w); err != nil {
		return nil, err
	}
	return nil, durable.Fail("gave up")
}

func alone(w *durable.Workflow, name string) (any, error) {
	_, outcome := act.Call(w, named(w, name))
	_, err := receiveGo(w)
	return errors.Is(outcome, durable.ErrUncertain), err
}

func panicking(w *durable.Workflow, _ struct{}) (any, error) {
	if isRecording() {
		panic("paused for the recording")
	}
	return "resumed", nil
}

// Values

type parcel struct {
	Name   string    `json:"name"`
	Serial int64     `json:"serial"`
	Kilos  float64   `json:"kilos"`
	Code   []byte    `json:"code,omitempty"`
	At     time.Time `json:"at,omitzero"`
}

var stamp = durable.NewTool("stamp", func(_ context.Context, p parcel) (parcel, error) {
	p.Code = []byte{0, 255}
	return p, nil
})

// history waits with finished operations of each kind in its journal, and after a true and a false guard.
func history(w *durable.Workflow, p parcel) (any, error) {
	seen := []any{w.Changed("early"), !isRecording() && w.Changed("late")}
	note := func(result any, err error) {
		var failure *durable.Failure
		switch {
		case errors.As(err, &failure):
			result = failure.Code
		case errors.Is(err, durable.ErrTimeout):
			result = "timeout"
		case err != nil:
			result = "error"
		}
		seen = append(seen, result)
	}

	p.At = w.Now()
	note(stamp.Call(w, p))
	note(durable.Run(w, "random", 0, func(context.Context, int) (string, error) { return rand.Text(), nil }))
	note(durable.Run(w, "failing", 0, func(context.Context, int) (string, error) { return "", errors.New("no price") }))
	note(act.Call(w, named(w, "refuse")))
	note(nil, w.Sleep(time.Millisecond))
	note(durable.Receive[any](w, "never", time.Millisecond))
	w.Status(len(seen))

	_, err := receiveGo(w)
	return seen, err
}

// large has a state for which the node stores the waits in a row of their own.
func large(w *durable.Workflow, _ struct{}) (any, error) {
	text, err := durable.Run(w, "read", 17<<10, func(_ context.Context, n int) (string, error) {
		return strings.Repeat("x", n), nil
	})
	if err != nil {
		return nil, err
	}
	_, err = receiveGo(w)
	return len(text), err
}

// Devices. The delay of a repeat is beyond the time for which a test waits.

const decades = 500_000 * time.Hour

var valves = durable.NewDevices("valve", []string{"held", "expired", "locked", "unlocked", "locked-by-operator"},
	durable.DeviceOptions[string]{Command: "valve/{}/set", Report: "valve/{}", Rest: new("CLOSE"), Retry: 5 * time.Minute})

// holder holds the valve of its own name, and renews the hold until it is told to release it.
func holder(w *durable.Workflow, duration *string) (any, error) {
	for {
		valves.Hold(w, w.Name(), "OPEN", timeout(duration))
		typ, err := durable.Select(w, durable.Forever, durable.Case("release", new(any), nil), durable.Case("renew", new(any), nil))
		if err != nil {
			return nil, err
		}
		if typ == "release" {
			valves.Release(w, w.Name())
			return nil, nil
		}
	}
}

func locker(w *durable.Workflow, valve string) (any, error) {
	valves.Lock(w, valve, "CLOSE", decades)
	_, err := durable.Receive[any](w, "release", durable.Forever)
	valves.Release(w, valve)
	return fmt.Sprint("released ", valve), err
}

func main() {
	cli.Main(durable.App{
		act, repeatable, guarded, stamp, restart, valves,
		betweenActions("call", call),
		betweenActions("idempotent", idempotent),
		betweenActions("approval", approval),
		betweenActions("sleep", sleep),
		betweenActions("receive", receive),
		betweenActions("select", choose),
		betweenActions("message", message).Listen("meters/#"),
		betweenActions("run", run),
		betweenActions("ask", ask),
		betweenActions("parent", parent),
		betweenActions("all", all),
		betweenActions("first", first),
		betweenActions("undo", undo),
		betweenActions("alone", alone).Unattended(),
		betweenActions("panicking", panicking),
		betweenActions("history", history),
		durable.NewWorkflow("tap", tap).OnTopic("taps/+", 0).NoOverlap(),
		durable.NewWorkflow("large", large),
		durable.NewWorkflow("holder", holder),
		durable.NewWorkflow("locker", locker),
		durable.NewAgent("tally",
			durable.OnAsk("add", (*tally).add), durable.On("start", (*tally).start), durable.On("ring", (*tally).ring),
			durable.OnResult(guarded, (*tally).paid)),
	}, cli.Options{})
}
