package device_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/durable"
	"postrider/durable/durabletest"
	"postrider/executor"
	"postrider/executor/admin"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
	"postrider/node"
)

type nothing = struct{}

var taps = durable.NewDevices("tap", []string{"1"}, durable.DeviceOptions[string]{
	Command: "taps/{}/set", Report: "taps/{}", Rest: new("CLOSE"),
})

const (
	opens  = "taps/1/set OPEN"
	closes = "taps/1/set CLOSE"

	fivePastMidnight = "CRON_TZ=UTC 5 0 * * *"
)

// restoredSite is a node whose database becomes a backup when it stops.
type restoredSite struct {
	*durabletest.Node
	app  durable.App
	seen int // the messages of the backup
}

func onSite(t *testing.T, app durable.App, test func(*restoredSite)) {
	durabletest.Test(t, app, func(_ *testing.T, n *durabletest.Node) { test(&restoredSite{Node: n, app: app}) })
}

// restore stops the node, and restores its database as a backup of that age.
func (s *restoredSite) restore(age time.Duration) {
	s.T.Helper()
	s.Stop()
	s.Advance(age)
	s.write(func(ctx context.Context, tx *sqlite.Tx) error {
		return executor.RenewRestored(ctx, tx, &sqlite.Restored{Epoch: 2, BackupEpoch: 1})
	})
	s.seen = len(s.Messages())
}

func (s *restoredSite) write(unit sqlite.Unit) {
	s.T.Helper()
	s.Operate(func(ctx context.Context, store *node.Store) error { return store.Write(ctx, unit) })
}

func (s *restoredSite) start() { s.Deploy(s.app) }

func (s *restoredSite) open() {
	s.Send("tap", "tap-1", "hold", map[string]any{"value": "OPEN", "duration": "1h"})
	s.Publish("taps/1", "OPEN")
}

// wantOpened checks whether the tap has got a command to open since the restore.
func (s *restoredSite) wantOpened(want bool) {
	s.T.Helper()
	got := s.Messages()[s.seen:]
	if slices.Contains(got, opens) != want {
		s.T.Fatalf("got the messages %q; want a command to open: %t", got, want)
	}
}

func (s *restoredSite) wantRestoredHolds(want int) {
	s.T.Helper()
	notices := s.EventData("device.hold_missed")
	if got := strings.Count(strings.Join(notices, ""), `"reason":"restored"`); got != want {
		s.T.Fatalf("got the notices %q, want %d with the reason restored", notices, want)
	}
}

func TestRestoreEndsTheHoldsOnce(t *testing.T) {
	for name, before := range map[string]func(*restoredSite){
		"at once":                     func(*restoredSite) {},
		"after a start without them":  func(s *restoredSite) { s.Deploy(durable.App{doser("other", 0)}) },
		"after a second restore":      func(s *restoredSite) { s.restore(time.Second) },
		"after a start without steps": func(s *restoredSite) { s.register() },
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, durable.App{taps}, func(s *restoredSite) {
				s.open()
				s.restore(time.Minute)
				before(s)
				s.start()
				s.Advance(time.Minute)
				s.wantOpened(false)
				s.wantRestoredHolds(1)
				if got := s.Messages()[s.seen:]; len(got) == 0 || got[0] != closes {
					s.T.Fatalf("got the messages %q, want the rest", got)
				}

				s.open()
				s.seen = len(s.Messages())
				s.start()
				s.wantOpened(true)
				s.wantRestoredHolds(1)
			})
		})
	}
}

// register does what a node does that crashes before its first step.
func (s *restoredSite) register() {
	s.Operate(func(ctx context.Context, store *node.Store) error {
		declared, err := s.app.Build(nil)
		if err != nil {
			return err
		}
		o, err := declared.AddTo(node.Options{})
		if err != nil {
			return err
		}
		return executor.New(store, "test", o.Agents, executor.Options{}).Register(ctx)
	})
}

func TestRestoreEndsTheHoldOfADeviceThatIsNoLongerDeclared(t *testing.T) {
	onSite(t, durable.App{taps}, func(s *restoredSite) {
		s.open()
		s.restore(time.Minute)
		s.Deploy(durable.App{durable.NewDevices("tap", []string{"2"}, durable.DeviceOptions[string]{
			Command: "taps/{}/set", Report: "taps/{}", Rest: new("CLOSE"),
		})})
		s.wantOpened(false)
		if got := s.Messages()[s.seen:]; !slices.Contains(got, closes) {
			s.T.Fatalf("got the messages %q, want the rest", got)
		}
	})
}

func TestRestoreKeepsALock(t *testing.T) {
	onSite(t, durable.App{taps, doser("dose", 0)}, func(s *restoredSite) {
		s.Operate(func(ctx context.Context, store *node.Store) error {
			_, err := admin.Pause(ctx, store, "default", "tap-1", "")
			return err
		})
		s.restore(time.Minute)
		s.start()
		s.Send("dose", "d", "start", nil)
		s.wantOpened(false)

		s.Resume("tap-1")
		s.wantOpened(true)
	})
}

// doser sleeps, and then holds the tap open.
func doser(name string, delay time.Duration) durable.WorkflowDef[any, nothing] {
	return durable.NewWorkflow(name, func(w *durable.Workflow, _ any) (nothing, error) {
		if delay > 0 {
			if err := w.Sleep(delay); err != nil {
				return nothing{}, err
			}
		}
		taps.Hold(w, "1", "OPEN", time.Hour)
		return nothing{}, nil
	})
}

func measure(w *durable.Workflow, d time.Duration) error {
	_, err := durable.Run(w, "measure", d, func(ctx context.Context, d time.Duration) (nothing, error) {
		select {
		case <-time.After(d):
			return nothing{}, nil
		case <-ctx.Done():
			return nothing{}, context.Cause(ctx)
		}
	})
	return err
}

func TestRestoreDropsTheHoldsThatTheBackupWouldRequest(t *testing.T) {
	hold := func(_ *nothing, s *durable.Step, _ any) error {
		taps.Hold(s, "1", "OPEN", time.Hour)
		return nil
	}
	slow := durable.NewWorkflow("slow", func(w *durable.Workflow, delay time.Duration) (nothing, error) {
		if err := w.Sleep(delay); err != nil {
			return nothing{}, err
		}
		for range 3 {
			if err := measure(w, 10*time.Second); err != nil {
				return nothing{}, err
			}
		}
		taps.Hold(w, "1", "OPEN", time.Hour)
		return nothing{}, nil
	})
	queue := func(agent, run, typ, data string, n int) func(*restoredSite) {
		return func(s *restoredSite) {
			s.Stop()
			in := executor.Input{Tenant: "default", Agent: agent, Run: run, Type: typ, Data: []byte(data)}
			for range n {
				s.Operate(func(ctx context.Context, store *node.Store) error {
					_, err := executor.Submit(ctx, store, in)
					return err
				})
			}
		}
	}
	start := func(workflow string, data any, d time.Duration) func(*restoredSite) {
		return func(s *restoredSite) {
			s.Send(workflow, "w", "start", data)
			s.Advance(d)
		}
	}
	child := doser("child", 0)

	for name, c := range map[string]struct {
		app    durable.App
		backup func(*restoredSite)
		missed int
	}{
		"a queued hold": {nil, queue("tap", "tap-1", "hold", `{"value":"OPEN","duration":"1h"}`, 1), 1},
		"a queued input": {
			durable.App{durable.NewAgent("button", durable.On("press", hold))}, queue("button", "b", "press", "{}", 1), 1,
		},
		"the queued inputs of a pure agent": {
			durable.App{durable.NewAgent("button", durable.On("press", hold)).Pure()},
			queue("button", "b", "press", "{}", 20), 20,
		},
		"an overdue timer":          {durable.App{doser("dose", time.Minute)}, start("dose", nil, 0), 1},
		"a timer that is due later": {durable.App{doser("dose", 12*time.Minute)}, start("dose", nil, 0), 1},
		"functions after a timer":   {durable.App{slow}, start("slow", time.Minute, 0), 1},
		"a function in flight":      {durable.App{slow}, start("slow", time.Second, 5*time.Second), 1},
		"a tick": {
			durable.App{durable.NewAgent("clock", durable.OnSchedule(fivePastMidnight, "c", hold))}, func(*restoredSite) {}, 1,
		},
		"a tick that starts a workflow": {
			durable.App{doser("dose", 0).OnSchedule(fivePastMidnight)}, func(*restoredSite) {}, 1,
		},
		"the grandchild of a tick": {
			durable.App{
				child,
				durable.NewWorkflow("parent", func(w *durable.Workflow, _ any) (nothing, error) {
					return child.Child(w, "child", nil, time.Hour)
				}),
				durable.NewAgent("clock", durable.OnSchedule(fivePastMidnight, "c", func(_ *nothing, s *durable.Step, _ any) error {
					s.Send(durable.Command{Agent: "parent", Run: "p", Type: "start"})
					return nil
				})),
			},
			func(*restoredSite) {}, 1,
		},
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, append(c.app, taps), func(s *restoredSite) {
				c.backup(s)
				s.restore(10 * time.Minute)
				s.start()
				s.Advance(5 * time.Minute)
				s.wantOpened(false)
				s.wantRestoredHolds(c.missed)
			})
		})
	}
}

func TestLoopsHoldAgainAfterARestore(t *testing.T) {
	renew := func(_ *nothing, s *durable.Step, _ any) error {
		taps.Hold(s, "1", "OPEN", time.Hour)
		s.Timer("renew", time.Minute, nil)
		return nil
	}
	polling := durable.NewWorkflow("heat", func(w *durable.Workflow, _ any) (nothing, error) {
		for range 100 {
			if err := measure(w, 5*time.Second); err != nil {
				return nothing{}, err
			}
			taps.Hold(w, "1", "OPEN", time.Hour)
		}
		return nothing{}, nil
	})
	rally := durable.NewWorkflow("heat", func(w *durable.Workflow, n int) (nothing, error) {
		if err := measure(w, 5*time.Second); err != nil {
			return nothing{}, err
		}
		taps.Hold(w, "1", "OPEN", time.Hour)
		if n < 100 {
			w.Send(durable.Command{Agent: "heat", Run: fmt.Sprint("round-", n), Type: "start", Data: n + 1})
		}
		return nothing{}, nil
	})

	for name, c := range map[string]struct {
		app    durable.App
		within time.Duration
	}{
		"by a timer": {
			durable.App{durable.NewAgent("heat", durable.On("start", renew), durable.On("renew", renew))}, time.Minute,
		},
		"by functions alone": {durable.App{polling}, 2 * time.Minute},
		"by commands alone":  {durable.App{rally}, 2 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, append(c.app, taps), func(s *restoredSite) {
				s.Send("heat", "h", "start", 0)
				s.Advance(7 * time.Second)
				s.restore(24 * time.Hour)
				s.start()
				s.Advance(7 * time.Second)
				s.wantOpened(false)
				s.Advance(c.within)
				s.wantOpened(true)
			})
		})
	}
}

func TestDevicesAnswerLetsALoopHoldAgain(t *testing.T) {
	loop := durable.NewWorkflow("heat", func(w *durable.Workflow, _ any) (nothing, error) {
		err := w.Sleep(time.Minute)
		for err == nil {
			taps.Hold(w, "1", "OPEN", time.Hour)
			_, err = taps.Ended(w, "1", 2*time.Hour)
		}
		return nothing{}, err
	})

	onSite(t, durable.App{taps, loop}, func(s *restoredSite) {
		s.Send("heat", "h", "start", nil)
		s.restore(24 * time.Hour)
		s.start()
		s.Advance(time.Second)
		s.wantOpened(true)
		s.wantRestoredHolds(1)
	})
}

func TestTickAfterARestoreHolds(t *testing.T) {
	onSite(t, durable.App{taps, doser("dose", 0).OnSchedule("@every 10m")}, func(s *restoredSite) {
		s.restore(25 * time.Minute)
		s.start()
		s.Advance(4 * time.Minute)
		s.wantOpened(false)
		s.Advance(time.Minute)
		s.wantOpened(true)
	})
}

// Another node repeats the commands that only the lost history has received.
func TestRemoteCommandFromBeforeARestoreHoldsNothing(t *testing.T) {
	onSite(t, durable.App{taps, doser("dose", 0)}, func(s *restoredSite) {
		var lsn int64
		receive := func(sent time.Time, agent, run, typ string) {
			lsn++
			s.Operate(func(ctx context.Context, store *node.Store) error {
				_, err := executor.Receive(ctx, store, []ingress.Inbound{{
					Tenant: "default", Agent: agent, Run: run, ID: fmt.Sprint(lsn), Type: typ, Source: "/far",
					Data: []byte(`{"value":"OPEN","duration":"1h"}`), Occurred: sent.UnixMicro(),
				}})
				return err
			})
		}

		lost := time.Now().Add(time.Minute)
		s.restore(10 * time.Minute)
		s.start()
		receive(lost, "tap", "tap-1", "hold")
		receive(lost, "dose", "old", "start")
		s.wantOpened(false)
		s.wantRestoredHolds(2)

		s.Advance(time.Second)
		receive(time.Now(), "dose", "new", "start")
		s.wantOpened(true)
	})
}

func TestRestoreCommandsAToolOnlyToRest(t *testing.T) {
	var calls []int
	hangs := true
	set := durable.NewTool("set", func(ctx context.Context, c durable.DeviceCommand[int]) (nothing, error) {
		calls = append(calls, c.Value)
		if hangs && c.Value == 1 {
			<-ctx.Done()
			return nothing{}, context.Cause(ctx)
		}
		return nothing{}, nil
	}).Idempotent().Timeout(time.Second)
	pumps := durable.NewDevices("pump", []string{"1"}, durable.DeviceOptions[int]{Tool: set, Rest: new(0)})

	onSite(t, durable.App{pumps, set}, func(s *restoredSite) {
		s.Send("pump", "pump-1", "hold", map[string]any{"value": 1, "duration": "1h"})
		s.restore(time.Second)
		calls, hangs = nil, false
		s.start()
		s.Advance(time.Second)
		if len(calls) == 0 || slices.Contains(calls, 1) {
			s.T.Fatalf("the tool has got the values %v, want only the rest", calls)
		}
		s.Show("pump-1") // expects the call that the restore has made uncertain
	})
}

// The timer that repeats the command is in the backup, which would make the call of any other agent uncertain.
func TestEveryCallOfADeviceIsPerformedAfterARestore(t *testing.T) {
	set := durable.NewTool("set", func(context.Context, durable.DeviceCommand[int]) (nothing, error) {
		return nothing{}, &durable.Failure{Text: "the bus is busy", Final: true}
	}).Idempotent()
	pumps := durable.NewDevices("pump", []string{"1"}, durable.DeviceOptions[int]{Tool: set, Rest: new(0)})

	onSite(t, durable.App{pumps, set}, func(s *restoredSite) {
		s.restore(time.Hour)
		before := len(s.Calls())
		s.start()
		s.Advance(time.Minute)

		var uncertain int
		s.Operate(func(ctx context.Context, store *node.Store) error {
			return store.Get(ctx, "SELECT count(*) FROM call WHERE repeat_risk <> 0", nil, &uncertain)
		})
		if performed := len(s.Calls()) - before; performed == 0 || uncertain > 0 {
			s.T.Fatalf("%d calls were performed, and %d were uncertain", performed, uncertain)
		}
	})
}

// The lost history has not had this notice, so a call that passes it on cannot be a repeat.
func TestNoticeOfARestoredHoldReachesATool(t *testing.T) {
	var reasons []string
	text := durable.NewTool("text", func(_ context.Context, reason string) (nothing, error) {
		reasons = append(reasons, reason)
		return nothing{}, nil
	})
	app := durable.App{
		text,
		durable.NewDevices("tap", []string{"1"}, durable.DeviceOptions[string]{
			Command: "taps/{}/set", Report: "taps/{}", Rest: new("CLOSE"), Notify: "alarms",
		}),
		durable.NewAgent("alarms", durable.On("device.hold_missed", func(_ *nothing, s *durable.Step, n durable.DeviceNotice) error {
			text.Request(s, n.Reason)
			return nil
		})),
	}

	onSite(t, app, func(s *restoredSite) {
		s.open()
		s.restore(time.Minute)
		s.start()
		if !slices.Equal(reasons, []string{"restored"}) {
			s.T.Fatalf("the tool has got the reasons %q, want restored", reasons)
		}
	})
}
