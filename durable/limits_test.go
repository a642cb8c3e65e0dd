package durable_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"postrider/durable"
	"postrider/durable/durabletest"
	"postrider/internal/test/testkit"
	"postrider/internal/trait"
	"postrider/node"
)

// takes returns the function of a tool that needs a while, and notes the highest number of calls in flight.
func takes(d time.Duration, inFlight, most *atomic.Int64) func(context.Context, int) (int, error) {
	return func(ctx context.Context, n int) (int, error) {
		most.Store(max(most.Load(), inFlight.Add(1)))
		defer inFlight.Add(-1)

		select {
		case <-time.After(d):
			return n, nil
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
}

func callerOf(name string, tool durable.Tool[int, int]) durable.Declaration {
	return durable.NewWorkflow(name, tool.Call)
}

func TestToolDeclaresItsTimeout(t *testing.T) {
	var inFlight, most atomic.Int64
	slow := durable.NewTool("slow", takes(90*time.Second, &inFlight, &most)).Timeout(2 * time.Minute)
	plain := durable.NewTool("plain", takes(90*time.Second, &inFlight, &most))

	durabletest.Test(t, durable.App{slow, plain, callerOf("a", slow), callerOf("b", plain)}, func(t *testing.T, n *durabletest.Node) {
		n.Send("a", "a1", "start", 1)
		n.Send("b", "b1", "start", 1)
		n.Advance(91 * time.Second)
		if a, b := n.Show("a1").Status, n.Show("b1").Status; a != "done" || b == "done" {
			t.Errorf("the runs are %s and %s", a, b)
		}
		n.Resolve("plain", 1)
	})
}

// Together the calls take far longer than the timeout, which must not run while a call waits.
func TestCallThatWaitsForItsTurnHasNotStarted(t *testing.T) {
	for limit, want := range map[int]int64{1: 1, 2: 4} { // only the limit 1 is shared among tools
		var inFlight, most atomic.Int64
		read := durable.NewTool("read", takes(40*time.Second, &inFlight, &most)).Concurrency(limit)
		write := durable.NewTool("write", takes(40*time.Second, &inFlight, &most)).Concurrency(limit)
		app := durable.App{read, write, callerOf("a", read), callerOf("b", write)}

		durabletest.Test(t, app, func(t *testing.T, n *durabletest.Node) {
			for i := range 10 {
				n.Send([]string{"a", "b"}[i%2], fmt.Sprint("r", i), "start", i)
			}
			n.Cancel("r9")
			n.Advance(9 * 41 * time.Second)

			for i := range 9 {
				if status := n.Show(fmt.Sprint("r", i)).Status; status != "done" {
					t.Errorf("limit %d: run %d is %s", limit, i, status)
				}
			}
			if calls := n.Calls(); len(calls) != 9 || most.Load() != want || n.Show("r9").Status != "failed" {
				t.Errorf("limit %d: at most %d in flight, of %v", limit, most.Load(), calls)
			}
		})
	}
}

func TestLimitsOfAToolMustBePositive(t *testing.T) {
	tool := durable.NewTool("pay", func(_ context.Context, n int) (int, error) { return n, nil })
	for want, invalid := range map[string]durable.Tool[int, int]{"timeout": tool.Timeout(0), "concurrency": tool.Concurrency(0)} {
		_, err := durable.App{invalid}.Open(t.Context(), embeddedPath(t), node.Options{})
		if err == nil || !strings.Contains(err.Error(), "the "+want+" of the tool pay must be") {
			t.Errorf("%s: got %v", want, err)
		}
	}
}

func TestHealthNamesTheWorkflowWhoseFunctionsTakeAllSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var finished, interrupted atomic.Int32
		declared, err := appOf(func(w *W, _ none) (string, error) {
			for range 511 {
				model(w, 10*time.Minute, &finished, &interrupted)
			}
			if _, err := model(w, 2*time.Minute, &finished, &interrupted).Wait(); err != nil {
				return "", err
			}
			return durable.Receive[string](w, "more", durable.Forever)
		}).Build(nil)
		testkit.Must(t, err)

		o, err := declared.AddTo(node.Options{Name: "edge", Logger: slog.New(slog.DiscardHandler)})
		testkit.Must(t, err)
		n, err := node.Open(t.Context(), embeddedPath(t), o)
		testkit.Must(t, err)
		var running sync.WaitGroup
		defer running.Wait()
		defer n.Close()
		running.Go(func() { _ = n.Run(t.Context()) })
		_, err = n.Send(t.Context(), node.Input{Agent: "w", Run: "r", Type: "start"})
		testkit.Must(t, err)

		// The last function returns after two minutes.
		for _, want := range []string{"[]", "[workflow w has 512 functions of Run that have not returned for over a minute", "[]"} {
			<-time.After(50 * time.Second)
			got := fmt.Sprint(trait.Of(declared.Agents["w"]).HangReporter.HangingFunctions())
			if !strings.HasPrefix(got, want) {
				t.Errorf("got %s, want %s", got, want)
			}
		}
	})
}
