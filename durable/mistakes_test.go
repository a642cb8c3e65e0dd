package durable_test

import (
	"errors"
	"fmt"
	"io"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"postrider/durable"
	"postrider/durable/durabletest"
	"postrider/node"
)

func TestUnknownOutcomeIsNeverRetried(t *testing.T) {
	for name, wrap := range map[string]func(error) error{
		"Fail with %w":   func(err error) error { return durable.Fail("payment: %w", err) },
		"Fail with %v":   func(err error) error { return durable.Fail("payment: %v", err) },
		"Errorf with %v": func(err error) error { return fmt.Errorf("payment: %v", err) },
	} {
		pay := func(w *W, _ none) (string, error) {
			_, err := charge.Call(w, 0)
			return "", wrap(err)
		}
		child := durable.NewWorkflow("child", pay).Unattended()

		for _, inChild := range []bool{false, true} {
			t.Run(fmt.Sprint(name, inChild), func(t *testing.T) {
				flow := durable.NewWorkflow("w", func(w *W, _ none) (string, error) {
					attempt := 0
					return durable.Retry(w, 2, time.Second, func() (string, error) {
						if attempt++; inChild {
							return child.Child(w, fmt.Sprint("c", attempt), none{}, time.Hour)
						}
						return pay(w, none{})
					})
				}).Unattended()

				start(t, durable.App{charge.Fake(failing(io.EOF)), child, flow}, func(t *testing.T, n *Node) {
					n.Advance(time.Hour)
					want(n, "failed; calls [charge];")
					if inChild {
						n.Show("c1") // expects its uncertain call
					}
				})
			})
		}
	}
}

func TestFailKeepsAWrappedTimeout(t *testing.T) {
	start(t, appOf(func(w *W, _ none) (string, error) {
		_, err := durable.Receive[bool](w, "decision", time.Minute)
		return "", durable.Fail("nobody has decided: %w", err)
	}), func(t *testing.T, n *Node) {
		n.Advance(time.Hour)
		if want(n, "error nobody has decided: receive"); !strings.Contains(n.EventData("workflow.failed")[0], `"timeout"`) {
			t.Error(n.EventData("workflow.failed"))
		}
	})
}

func TestFailureThatIsJoinedWithAnotherErrorIsUncertain(t *testing.T) {
	start(t, appOf(func(w *W, _ none) (string, error) {
		return charge.Retry(2, time.Second).Call(w, 0)
	}, charge.Fake(failing(errors.Join(io.EOF, durable.Fail("declined"))))), func(t *testing.T, n *Node) {
		n.Advance(time.Hour)
		want(n, "idle; calls [charge];")
		n.Resolve("charge", "charged")
	})
}

func TestPanicMakesNoDeferredCall(t *testing.T) {
	app := func(isFixed, recovers bool) durable.App {
		return appOf(func(w *W, _ none) (string, error) {
			defer func() {
				if recovers {
					_ = recover()
				}
				_, _ = refund.Call(w, 0)
			}()
			if !isFixed {
				panic("bug")
			}
			return ship.Call(w, 0)
		})
	}

	for problem, recovers := range map[string]bool{"panic at mistakes_test.go:": false, "during a panic": true} {
		start(t, app(false, recovers), func(t *testing.T, n *Node) {
			want(n, "paused; calls [];", problem)
			n.Deploy(app(true, recovers))
			n.Resume("r")
			want(n, "done; calls [ship refund];")
		})
	}
}

func TestGoStatementNamesItsLine(t *testing.T) {
	start(t, appOf(func(w *W, _ none) (string, error) {
		go charge.Call(w, 0)
		<-time.After(time.Millisecond)
		return "", nil
	}), func(t *testing.T, n *Node) {
		n.Advance(time.Second)
		want(n, "paused; calls [];", "mistakes_test.go:")
		if logged := n.Errors(); len(logged) != 1 || !strings.Contains(logged[0], "run=r") {
			t.Errorf("logged: %q", logged)
		}
	})
}

// block stores the line at which it blocks.
func block(line *atomic.Int64) {
	_, _, n, _ := runtime.Caller(0)
	line.Store(int64(n + 2))
	<-time.After(time.Hour)
}

func TestBlockedCodeNamesItsInnermostLine(t *testing.T) {
	var line atomic.Int64
	for _, d := range []durable.Declaration{
		durable.NewWorkflow("w", func(*W, none) (any, error) { block(&line); return nil, nil }),
		durable.NewAgent("w", durable.On("start", func(*none, *durable.Step, none) error { block(&line); return nil })),
	} {
		start(t, durable.App{d}, func(t *testing.T, n *Node) {
			n.Advance(20 * time.Minute)
			want(n, "paused", fmt.Sprintf("has blocked at mistakes_test.go:%d ", line.Load()))
			n.Advance(time.Hour)
		})
	}
}

func TestScheduleNeedsATypeThatATickFits(t *testing.T) {
	type tick struct{ Time time.Time }
	for _, d := range []durable.Declaration{
		durable.NewWorkflow("w", func(*W, Parcel) (any, error) { return nil, nil }).OnSchedule("@every 1h"),
		durable.NewAgent("a", durable.OnSchedule("@every 1h", "", func(*none, *durable.Step, int) error { return nil })),
	} {
		if _, err := (durable.App{d}).Open(t.Context(), "", node.Options{}); err == nil || !strings.Contains(err.Error(), "a tick") {
			t.Errorf("got %v", err)
		}
	}

	note := func(label string) func(*none, *durable.Step, tick) error {
		return func(_ *none, s *durable.Step, due tick) error {
			s.Publish(durable.Message{Topic: label + "/" + s.Name, Payload: due.Time.Hour()})
			return nil
		}
	}
	durabletest.Test(t, durable.App{durable.NewAgent("a",
		durable.OnSchedule("CRON_TZ=UTC 0 6 * * *", "x", note("first")), durable.OnSchedule("CRON_TZ=UTC 0 6 * * *", "y", note("second")),
	)}, func(t *testing.T, n *Node) {
		n.Advance(12 * time.Hour)
		if got := fmt.Sprint(n.Messages()); len(n.Messages()) != 2 || !strings.Contains(got, "first/x 6") || !strings.Contains(got, "second/y 6") {
			t.Error(got)
		}
	})
}
