package durable_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/durable"
	"postrider/internal/record/journal"
	"postrider/internal/test/testkit"
)

// Random workflows get random results, inputs, cancellations and rewinds, and some of their steps are discarded. Each step
// must have the effects and the state of a replay from the stored JSON.
func TestKeptRunActsLikeAReplay(t *testing.T) {
	for seed := range uint64(100) {
		synctest.Test(t, func(t *testing.T) {
			workflows := host(t, durable.App{charge, refund, durable.NewWorkflow("w", generatedWorkflow)})
			d := &randomNode{stepper: newStepper(t, workflows, "w", "r"), seed: seed, random: rand.New(rand.NewPCG(seed, 1))}
			d.request.Unattended = seed%3 == 0
			d.due = []*agent.Input{inputOf("start", seed)}

			for i := 0; i < 60 && !d.ended; i++ {
				d.act()
			}
		})
	}
}

func generatedWorkflow(w *W, seed uint64) (string, error) {
	return "", generatedSequence(w, rand.New(rand.NewPCG(seed, 0)), 3)
}

// generatedSequence shows its variables in each operation. Its functions assign to them, and its code changes its results.
func generatedSequence(w *W, random *rand.Rand, depth int) error {
	assigned, seen := 0, []int{0}
	branch := func() func() error {
		own := rand.New(rand.NewPCG(random.Uint64(), 0))
		return func() error {
			if depth == 0 {
				return nil
			}
			return generatedSequence(w, own, depth-1)
		}
	}

	for range 1 + random.IntN(2+2*depth) {
		var err error
		result, text := []int{0}, ""
		switch random.IntN(14) {
		case 0, 1:
			result, err = durable.Run(w, "declared", random.IntN(4), slowList)
		case 2, 3:
			result, err = durable.Run(w, "closure", random.IntN(4), func(ctx context.Context, n int) ([]int, error) {
				if assigned++; assigned > 1 {
					panic("a function sees what another has assigned")
				}
				return slowList(ctx, n)
			})
		case 4, 5:
			text, err = charge.Call(w, assigned+seen[0])
			refund.Undo(w, len(seen))
		case 6:
			err = w.Sleep(time.Second)
		case 7:
			result, err = durable.Receive[[]int](w, "list", time.Minute)
		case 8, 9:
			err = durable.All(w, branch(), branch())
		case 10:
			f := branch()
			loser := durable.Go(w, func() (int, error) { return 0, f() })
			durable.First(w, loser, durable.Go(w, func() ([]int, error) { return durable.Receive[[]int](w, "list", time.Minute) }))
			loser.Cancel()
		case 11:
			f := branch()
			_, err = durable.Retry(w, 1, time.Second, func() (int, error) { return 0, f() })
		case 12:
			defer w.Cleanup(branch())
		case 13:
			w.Status(fmt.Sprint(w.Changed(fmt.Sprint(len(seen))), w.Now()))
		}

		if len(result) > 0 {
			result[0]++
			seen = append(result, seen...)
		}
		w.Emit("seen", fmt.Sprintf("%d %v %s %+q", assigned, seen, text, fmt.Sprint(err)))
		if errors.Is(err, durable.ErrCancelled) || random.IntN(4) == 0 && err != nil {
			return err
		}
	}

	switch random.IntN(20) {
	case 0:
		panic("planned bug")
	case 1:
		return w.Restart(random.Uint32())
	}
	return nil
}

// slowList returns within its step, later, or with an error.
func slowList(_ context.Context, n int) ([]int, error) {
	if n == 3 {
		return nil, durable.Fail("not UTF-8: \xff")
	}
	<-time.After(time.Duration(n) * time.Second)
	return []int{n}, nil
}

// randomNode gives a run the inputs that it waits for, in any order.
type randomNode struct {
	*stepper
	seed   uint64
	random *rand.Rand

	progress
	earlier []progress
}

// progress is what a rewind restores.
type progress struct {
	state            []byte
	number           int64
	due              []*agent.Input
	continues, ended bool
}

func (d *randomNode) act() {
	<-time.After(time.Duration(d.random.IntN(3)) * time.Second)
	synctest.Wait()

	before := d.progress
	d.request.Cancelled = false
	switch choice := d.random.IntN(40); {
	case d.state == nil:
		d.compare(d.takeDue())
	case choice == 0:
		d.request.Cancelled = true
		d.compare(inputOf(agent.TypeCancel, nil))
	case choice == 1:
		d.request.Branch += "+"
		d.progress = d.earlier[d.random.IntN(len(d.earlier))]
	case choice < 6:
		d.compare(inputOf("list", []int{choice}))
	case d.continues && (choice < 30 || len(d.due) == 0):
		d.compare(nil)
	case len(d.due) > 0:
		d.compare(d.takeDue())
	}

	if d.random.IntN(12) == 0 { // the step is not committed
		d.progress = before
	}
	d.earlier = append(d.earlier, d.progress)
}

func (d *randomNode) takeDue() *agent.Input {
	i := d.random.IntN(len(d.due))
	in := d.due[i]
	d.due = slices.Concat(d.due[:i], d.due[i+1:])
	return in
}

func (d *randomNode) compare(in *agent.Input) {
	s := d.request
	s.Number = d.number + 1
	s.Now = time.Now().UTC()
	s.State = d.state
	s.Input = in

	replayed, replayErr := d.code.Step(d.t.Context(), s)
	kept, _, err := d.code.StepOrDefer(d.t.Context(), s)
	if got, want := fmt.Sprint(err, d.describe(kept)), fmt.Sprint(replayErr, d.describe(replayed)); got != want {
		d.t.Fatalf("seed %d, step %d: the kept run has\n%s\nand a replay has\n%s", d.seed, s.Number, got, want)
	}

	d.state = kept.State
	d.number = s.Number
	d.continues = kept.Next == agent.Continue
	d.ended = err != nil || kept.Next == agent.Done || kept.Next == agent.Fail

	d.due = slices.Clip(d.due)
	for _, c := range kept.Calls {
		status := []agent.CallStatus{agent.CallError, agent.CallUncertain, agent.CallOK}[min(d.random.IntN(10), 2)]
		result := agent.CallResult{ID: c.ID, Status: status, Result: fmt.Appendf(nil, "%q", c.ID)}
		d.due = append(d.due, inputOf(agent.TypeCallResult, result))
	}
	for _, c := range kept.Commands {
		d.due = append(d.due, inputOf(journal.TypeTimer, c.ID))
	}
}

// describe omits what concerns the functions in flight, because Step starts none.
func (d *randomNode) describe(e agent.Effects) string {
	var state map[string]json.RawMessage
	if e.State != nil {
		testkit.Must(d.t, json.Unmarshal(e.State, &state))
	}
	delete(state, "next")
	delete(state, "starts")

	e.State = nil
	text, err := json.Marshal([]any{e, state})
	testkit.Must(d.t, err)
	return string(text)
}
