package durable_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"postrider/durable"
)

// The scenarios in testdata/sdk/scripted/cleanup.json have the rules that the SDKs share.

// call returns a function that calls a tool.
func call(w *W, tool durable.Tool[int, string], seconds int) func() error {
	return func() error {
		_, err := tool.Call(w, seconds)
		return err
	}
}

func TestCleanupEndsHoldsButNotLocks(t *testing.T) {
	for name, wait := range map[string]time.Duration{"after the stop": time.Hour, "before the stop": time.Second} {
		t.Run(name, func(t *testing.T) {
			var pins sync.Map
			setPin := durable.NewTool("set_pin", func(_ context.Context, c durable.DeviceCommand[int]) (none, error) {
				pins.Store(c.Device, c.Value)
				return none{}, nil
			}).Idempotent()
			relays := durable.NewDevices("relay", []string{"contactor", "door"},
				durable.DeviceOptions[int]{Tool: setPin, Rest: new(0)})
			pin := func(name string) any { v, _ := pins.Load(name); return v }

			start(t, appOf(func(w *W, _ none) (string, error) {
				relays.Hold(w, "contactor", 1, 8*time.Hour)
				relays.Lock(w, "door", 0, 8*time.Hour)
				defer w.Cleanup(call(w, charge, 60))
				return "", w.Sleep(wait)
			}, setPin, relays, durable.NewWorkflow("opener", func(w *W, _ none) (none, error) {
				relays.Hold(w, "door", 1, time.Hour)
				return none{}, nil
			})), func(t *testing.T, n *Node) {
				n.Send("opener", "o", "start", nil)
				n.Advance(time.Second)
				n.Cancel("r")
				if pin("contactor") != 0 || pin("door") != 0 {
					t.Errorf("during the cleanup, the contactor is %v and the door is %v", pin("contactor"), pin("door"))
				}
				if wait == time.Hour {
					want(n, "set_pin charge]")
				}
				n.Advance(time.Minute)
				if wait == time.Hour {
					want(n, "failed;", "set_pin charge set_pin]")
				}
			})
		})
	}
}

func TestDeferredCleanupRunsOnceAndFailsTheRun(t *testing.T) {
	start(t, appOf(func(w *W, _ none) (string, error) {
		refund.Undo(w, 0)
		defer w.Cleanup(func() error {
			if _, err := charge.Call(w, 0); err != nil {
				return err
			}
			return durable.Fail("no bill")
		})

		_ = w.Sleep(time.Second)
		return "", w.Sleep(time.Second)
	}), func(_ *testing.T, n *Node) {
		n.Advance(time.Second)
		want(n, "calls []")
		n.Advance(time.Second)
		want(n, "failed; calls [charge refund]", "no bill")
	})
}

func TestCleanupInACancelledBranch(t *testing.T) {
	for name, wait := range map[string]time.Duration{"after Cancel": time.Hour, "before Cancel": time.Second} {
		t.Run(name, func(t *testing.T) {
			start(t, appOf(func(w *W, _ none) (string, error) {
				branch := durable.Go(w, func() (none, error) {
					_ = w.Sleep(wait)
					_ = w.Cleanup(func() error {
						loser := durable.Go(w, func() (none, error) { return none{}, w.Sleep(time.Hour) })
						durable.Go(w, func() (none, error) { return durable.Receive[none](w, "never", durable.Forever) })
						if err := w.Sleep(time.Minute); err != nil {
							return err
						}

						loser.Cancel()
						_, _ = loser.Wait()
						return call(w, charge, 0)()
					})
					return none{}, call(w, ship, 0)()
				})

				_ = w.Sleep(2 * time.Second)
				branch.Cancel()
				_, err := branch.Wait()
				return fmt.Sprint(err), nil
			}), func(_ *testing.T, n *Node) {
				n.Advance(2 * time.Minute)
				want(n, "done; calls [charge]", "the branch was cancelled")
			})
		})
	}
}
