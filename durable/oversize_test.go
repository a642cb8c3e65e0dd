package durable_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"postrider/agent"
	"postrider/durable"
	"postrider/durable/internal/value"
	"postrider/internal/test/testkit"
)

// firstStep starts the agent w without a node.
func firstStep(t *testing.T, app durable.App) (agent.Effects, error) {
	declared, err := app.Build(nil)
	testkit.Must(t, err)
	return declared.Agents["w"].Step(t.Context(), agent.Step{Agent: "w", Input: &agent.Input{Type: "start"}})
}

func TestEndlessLoopIsStoppedAtALimit(t *testing.T) {
	page := strings.Repeat("x", 100<<10)
	upload := durable.NodeTool[string, none]("upload")
	branch := func(w *W, f func() error) *durable.Future[none] {
		return durable.Go(w, func() (none, error) { return none{}, f() })
	}

	for name, c := range map[string]struct {
		turn  func(*W)
		turns int
		want  string
	}{
		"events":         {func(w *W) { w.Emit("e", 1) }, 10_001, "more than 10000 events"},
		"large events":   {func(w *W) { w.Emit("e", page) }, 82, "more than 8388608 bytes"},
		"large messages": {func(w *W) { w.Publish(durable.Message{Topic: "t", Payload: page}) }, 82, "more than 8388608 bytes"},
		"commands":       {func(w *W) { w.Send(durable.Command{Agent: "w", Run: "x", Type: "x"}) }, 10_001, "more than 10000 events"},
		"undos":          {func(w *W) { ship.Undo(w, 0) }, 10_000, "more than 10000 undos"},
		"large undos":    {func(w *W) { upload.Undo(w, page) }, 81, "undo list"},
		"large calls": {func(w *W) {
			branch(w, func() error { _, err := upload.Call(w, page); return err })
		}, 82, "more than 8388608 bytes"},
		"zero sleeps":       {func(w *W) { branch(w, func() error { return w.Sleep(0) }) }, 10_001, "more than 10000 events"},
		"waiting branches":  {func(w *W) { branch(w, func() error { return w.Sleep(durable.Forever) }) }, 20_000, "20000 branches"},
		"unwaited failures": {func(w *W) { branch(w, func() error { return durable.Fail("no") }) }, 20_000, "20000 branches"},
		"cancelled waits": {func(w *W) {
			f := branch(w, func() error { _, err := durable.Receive[int](w, page, durable.Forever); return err })
			f.Cancel()
			_, _ = f.Wait()
		}, 164, "the run's state"},
	} {
		t.Run(name, func(t *testing.T) {
			turns := 0
			start(t, appOf(func(w *W, _ none) (string, error) {
				refund.Undo(w, 0)
				if err := w.Sleep(time.Second); err != nil {
					return "", err
				}
				for turns = 0; turns < 2*c.turns; turns++ { // stands for an endless loop
					c.turn(w)
				}
				panic("the loop was not stopped")
			}), func(t *testing.T, n *Node) {
				n.Advance(time.Second)
				want(n, "paused; calls []", "oversize_test.go:", c.want)
				if turns > c.turns {
					t.Errorf("the loop has taken %d turns, want at most %d", turns, c.turns)
				}

				n.Cancel("r")
				want(n, "failed; calls [refund]")
			})
		})
	}
}

func TestUnattendedLoopAbortsWithoutItsEffects(t *testing.T) {
	start(t, durable.App{refund, durable.NewWorkflow("w", func(w *W, _ none) (string, error) {
		refund.Undo(w, 0)
		for range 20_000 {
			w.Emit("e", 1)
		}
		return "", nil
	}).Unattended()}, func(t *testing.T, n *Node) {
		want(n, "failed; calls [refund]", "events [workflow.aborted workflow.failed]")
	})
}

func TestEndedBranchesDoNotCount(t *testing.T) {
	_, err := firstStep(t, appOf(func(w *W, _ none) (string, error) {
		for range 21_000 {
			_, _ = durable.Go(w, func() (none, error) { return none{}, durable.Fail("no") }).Wait()
		}
		return "", nil
	}))
	testkit.Must(t, err)
}

func TestEndlessLoopOfAHandlerIsStopped(t *testing.T) {
	turns := 0
	_, err := firstStep(t, durable.App{durable.NewAgent("w", durable.On("start", func(_ *none, s *durable.Step, _ none) error {
		for ; turns < 5000; turns++ {
			s.Emit("e", 1)
		}
		return nil
	}))})
	if turns > 1001 || !strings.Contains(fmt.Sprint(err), "more than 1000 events") {
		t.Errorf("%d turns, error %v", turns, err)
	}
}

// A cancellation names all of them in one step.
func TestOpenTimersAreLimitedAcrossSteps(t *testing.T) {
	declared, err := appOf(func(w *W, _ none) (string, error) {
		for {
			for range 5001 {
				durable.Go(w, func() (none, error) { return none{}, w.Sleep(time.Hour) })
			}
			if _, err := durable.Receive[none](w, "more", durable.Forever); err != nil {
				return "", err
			}
		}
	}).Build(nil)
	testkit.Must(t, err)

	w := declared.Agents["w"]
	out, err := w.Step(t.Context(), agent.Step{Agent: "w", Number: 1, Input: &agent.Input{Type: "start"}})
	testkit.Must(t, err)
	_, err = w.Step(t.Context(), agent.Step{Agent: "w", Number: 2, State: out.State, Input: &agent.Input{Type: "more"}})
	if !strings.Contains(fmt.Sprint(err), "can be open at once") {
		t.Errorf("got %v", err)
	}
}

func TestResultsOfFunctionsWaitOnlyIfTheStateCanHoldThem(t *testing.T) {
	page, release := strings.Repeat("x", 1<<20), time.Minute
	download := func(context.Context, int) (string, error) {
		<-time.After(release)
		return page, nil
	}

	start(t, appOf(func(w *W, _ none) (string, error) {
		refund.Undo(w, 0)
		for i := range 100 {
			durable.Go(w, func() (string, error) { return durable.Run(w, "download", i, download) })
		}
		if err := w.Sleep(time.Second); err != nil {
			return "", err
		}
		panic("the run pauses while its functions go on")
	}), func(t *testing.T, n *Node) {
		n.Advance(time.Second)
		want(n, "paused;")

		before := liveBytes()
		n.Advance(release)
		if kept := liveBytes() - before; kept > 32<<20 {
			t.Errorf("the node keeps %d bytes", kept)
		}

		n.Cancel("r")
		want(n, "failed; calls [refund]")
	})
}

func liveBytes() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func TestManyUnawaitedFailuresFitIntoOneStep(t *testing.T) {
	failure := &durable.Failure{Text: strings.Repeat("x", 16<<10)}
	start(t, appOf(func(w *W, _ none) (string, error) {
		for range 600 {
			durable.Go(w, func() (none, error) { return none{}, failure })
		}
		return "", failure
	}), func(t *testing.T, n *Node) { want(n, "failed;") })
}

func TestOversizedFailureIsStillAFailure(t *testing.T) {
	huge := "declined" + strings.Repeat("\x01", 3<<20) // JSON needs six bytes for each
	failure := &durable.Failure{Text: huge, Code: huge, Final: true}
	ask := func(w *W, agent, typ string) (string, error) {
		return durable.Ask[string](w, durable.Command{Agent: agent, Run: "other", Type: typ}, durable.Forever)
	}

	pay := durable.NewTool("pay", failing(failure))
	child := durable.NewWorkflow("child", func(*W, none) (string, error) { return "", failure })
	bank := durable.NewAgent("bank", durable.OnAsk("pay", func(*none, *durable.Step, none) (string, error) { return "", failure }))

	for name, f := range map[string]func(*W) (string, error){
		"workflow": func(*W) (string, error) { return "", failure },
		"tool":     func(w *W) (string, error) { return pay.Call(w, 0) },
		"function": func(w *W) (string, error) { return durable.Run(w, "f", 0, failing(failure)) },
		"child":    func(w *W) (string, error) { return ask(w, "child", "start") },
		"handler":  func(w *W) (string, error) { return ask(w, "bank", "pay") },
	} {
		t.Run(name, func(t *testing.T) {
			start(t, appOf(func(w *W, _ none) (string, error) {
				refund.Undo(w, 0)
				_, err := f(w)
				if got, ok := errors.AsType[*durable.Failure](err); !ok || !got.Final || !strings.HasPrefix(got.Code, "declined") {
					return "", durable.Fail("another error")
				}
				return "", err
			}, pay, child, bank), func(t *testing.T, n *Node) {
				n.Advance(time.Minute)
				if r := n.Show("r"); r.Status != "failed" || !strings.HasPrefix(r.Error, "declined") {
					t.Fatalf("the run is %s: %.100q %.200s", r.Status, r.Error, r.LastError)
				}
				want(n, "refund]")
			})
		})
	}

	for name, f := range map[string]func(*W) (string, error){
		"plain error of a function": func(w *W) (string, error) { return durable.Run(w, "f", 0, failing(errors.New(huge))) },
		"timeout":                   func(*W) (string, error) { return "", durable.Fail("%s: %w", huge, durable.ErrTimeout) },
	} {
		t.Run(name, func(t *testing.T) {
			start(t, appOf(func(w *W, _ none) (string, error) {
				refund.Undo(w, 0)
				return f(w)
			}), func(t *testing.T, n *Node) {
				n.Advance(time.Minute)
				if r := n.Show("r"); r.Status != "failed" || len(n.Calls()) != 1 {
					t.Fatalf("the run is %s: %.200s", r.Status, r.LastError)
				}
			})
		})
	}
}

// allocated returns the bytes that f allocates.
func allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestHugeValueIsRefusedBeforeItIsCopied(t *testing.T) {
	type report struct{ Pages map[string][]any }
	huge := strings.Repeat("x", 64<<20)
	nested := report{map[string][]any{"a": {1, &huge}}}
	fetch := durable.NewTool("fetch", func(context.Context, int) (report, error) { return nested, nil })

	for name, f := range map[string]func(*W){
		"event":   func(w *W) { w.Emit("e", nested) },
		"message": func(w *W) { w.Publish(durable.Message{Topic: "t", Payload: huge}) },
		"status":  func(w *W) { w.Status(huge) },
		"undo":    func(w *W) { durable.NodeTool[report, none]("x").Undo(w, nested) },
		"tool":    func(w *W) { _, _ = fetch.Call(w, 0); panic("stop") },
		"function": func(w *W) {
			_, _ = durable.Run(w, "f", 0, func(context.Context, int) (report, error) { return nested, nil })
		},
	} {
		t.Run(name, func(t *testing.T) {
			start(t, durable.App{refund, fetch, durable.NewWorkflow("w", func(w *W, _ none) (string, error) {
				refund.Undo(w, 0)
				_ = w.Sleep(time.Second)
				f(w)
				return "", nil
			}).Unattended()}, func(t *testing.T, n *Node) {
				if bytes := allocated(func() { n.Advance(time.Minute) }); bytes > 16<<20 {
					t.Errorf("%d bytes were allocated", bytes)
				}
				want(n, "failed;", "refund]")
			})
		})
	}
}

// stepAfter takes a step of a run whose journal has a start with these operations, and then the other entries.
func stepAfter(t *testing.T, f func(*W, none) (string, error), ops, entries string, in agent.Input) (agent.Effects, error) {
	declared, err := appOf(f).Build(nil)
	testkit.Must(t, err)

	state := `{"postrider_journal":4,"journal":[{"kind":"start","tag":"a","ops":[` + ops + `]}` + entries + `]}`
	return declared.Agents["w"].Step(t.Context(), agent.Step{Agent: "w", State: []byte(state), Input: &in})
}

func TestStoredRunBeyondTheLimitsContinues(t *testing.T) {
	page := strings.Repeat("x", 100<<10)
	out, err := stepAfter(t, func(w *W, _ none) (string, error) {
		for range 100 {
			w.Undo().Publish(durable.Message{Topic: "t", Payload: page})
		}
		for range 11_000 {
			refund.Undo(w, 0)
		}
		return durable.Receive[string](w, "go", durable.Forever)
	}, `"receive go"`, "", agent.Input{Type: "go", Data: []byte(`""`)})
	if err != nil || out.Next != agent.Done {
		t.Errorf("next %q, error %v", out.Next, err)
	}
}

func TestUnreadInputsAreLimitedDuringTheUndoList(t *testing.T) {
	f := func(w *W, _ none) (string, error) {
		refund.Undo(w, 0)
		return "", durable.Fail("refused")
	}

	ops := `"fail","call refund ` + value.Checksum(0) + `"`
	_, err := stepAfter(t, f, ops, strings.Repeat(`,{"kind":"input","type":"x"}`, 1000), agent.Input{Type: "x"})
	if !strings.Contains(fmt.Sprint(err), "1000 unread inputs") {
		t.Errorf("got %v", err)
	}
}

func TestArgumentOfRunHasNoLimit(t *testing.T) {
	_, err := firstStep(t, appOf(func(w *W, _ none) (string, error) {
		return durable.Run(w, "f", strings.Repeat("x", 17<<20), func(context.Context, string) (string, error) { return "", nil })
	}))
	testkit.Must(t, err)
}

func TestEndlessNestingDoesNotOverflowTheStack(t *testing.T) {
	type link struct{ Next *link }
	var list *link
	for range 1_000_000 {
		list = &link{list}
	}

	_, err := firstStep(t, appOf(func(w *W, _ none) (string, error) {
		w.Emit("e", list)
		return "", nil
	}))
	if !strings.Contains(fmt.Sprint(err), "nested more than") {
		t.Errorf("got %.200v", err)
	}
}
