package device_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/durable"
	"postrider/executor"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/device"
	"postrider/internal/sqlite"
	"postrider/node"
)

const (
	valveRun     = "valve-2"
	closeCommand = "valves/2/set CLOSE"
	openCommand  = "valves/2/set OPEN"
)

// action is an operator's action on a run.
type action func(ctx context.Context, s *node.Store, run string) error

func actionOf[T any](do func(ctx context.Context, s *node.Store, tenant, run, reason string) (T, error)) action {
	return func(ctx context.Context, s *node.Store, run string) error {
		_, err := do(ctx, s, "default", run, "")
		return err
	}
}

var (
	pause  = actionOf(admin.Pause)
	resume = actionOf(admin.Resume)
	cancel = actionOf(admin.Cancel)
	force  = actionOf(admin.ForceCancel)
)

func rewindTo(step int64) action {
	return func(ctx context.Context, s *node.Store, run string) error {
		_, err := admin.Rewind(ctx, s, "default", run, step, "")
		return err
	}
}

// send queues an operator's input, also while the node is stopped.
func send(typ, data string) action {
	return func(ctx context.Context, s *node.Store, run string) error {
		_, err := executor.Submit(ctx, s, executor.Input{Tenant: "default", Agent: "valve", Run: run, Type: typ, Data: []byte(data)})
		return err
	}
}

func holdOpenByWebhook(ctx context.Context, s *node.Store, run string) error {
	if err := send("hold", `{"value": "OPEN", "duration": "5h"}`)(ctx, s, run); err != nil {
		return err
	}
	return execute("UPDATE inbox SET operator = NULL WHERE id = (SELECT max(id) FROM inbox) AND run_name = ?")(ctx, s, run)
}

// execute runs a statement whose argument is the run's name.
func execute(statement string) action {
	return func(ctx context.Context, s *node.Store, run string) error {
		return s.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
			_, _, err := tx.Exec(ctx, statement, run)
			return err
		})
	}
}

var (
	holdOpen = send("hold", `{"value": "OPEN", "duration": "1h"}`)
	lock     = send("hold", `{"value": "CLOSE", "duration": "2h", "lock": true}`)
	release  = send("release", "null")

	// undeclare makes the run an ordinary one until the next start.
	undeclare = execute("DELETE FROM setup WHERE process <> ?")
)

func (b *bed) do(actions ...action) {
	b.T.Helper()
	for _, a := range actions {
		b.Operate(func(ctx context.Context, s *node.Store) error { return a(ctx, s, valveRun) })
	}
}

func (b *bed) wantRefusal(a action, text string) {
	b.T.Helper()
	b.Operate(func(ctx context.Context, s *node.Store) error {
		if err := a(ctx, s, valveRun); !errors.Is(err, executor.ErrConflict) || !strings.Contains(err.Error(), text) {
			b.T.Errorf("got the error %v, want a conflict with %q", err, text)
		}
		return nil
	})
}

// wantClosed expects commands to close, and no others, and confirms them.
func (b *bed) wantClosed() {
	b.T.Helper()
	all := b.Messages()
	if got := all[b.seen:]; !slices.Contains(got, closeCommand) || slices.Contains(got, openCommand) {
		b.T.Fatalf("got the messages %q, want commands to close", got)
	}
	b.seen = len(all)
	b.Publish("valves/2", "CLOSE")
}

func (b *bed) wantHolders(want ...string) {
	b.T.Helper()
	b.Operate(func(ctx context.Context, s *node.Store) error {
		run, err := query.Show(ctx, s, "default", valveRun)
		if err != nil {
			return err
		}

		state, err := device.ParseState(run.State)
		var got []string
		for _, h := range state.Holds {
			got = append(got, h.Holder)
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			b.T.Errorf("got the holders %q, want %q", got, want)
		}
		return err
	})
}

func TestOfflineValveClosesWhenItReturns(t *testing.T) {
	for name, stop := range map[string]action{"pause": pause, "force": force, "rewind": rewindTo(3)} {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, restart %t", name, restart), func(t *testing.T) {
				inGarden(t, func(b *bed) {
					b.do(stop)
					if restart {
						b.Stop()
						b.Deploy(garden)
					}
					b.Advance(2 * time.Minute)

					b.seen = len(b.Messages()) // the valve has missed these
					b.Advance(6 * time.Minute)
					b.wantClosed()
					b.Advance(time.Hour)
					b.want()
				})
			})
		}
	}
}

func TestPauseLocksTheDeviceUntilResume(t *testing.T) {
	inGarden(t, func(b *bed) {
		b.wantRefusal(resume, "not paused")
		b.do(pause)
		b.answer("CLOSE")
		b.wantRefusal(pause, "already paused")

		b.do(cancel, force, release, holdOpen, func(ctx context.Context, s *node.Store, _ string) error {
			_, err := admin.ResumeAll(ctx, s, "", "", "")
			return err
		})
		b.Advance(30 * time.Minute)
		b.want()

		b.do(resume)
		b.answer("OPEN")
		b.Advance(30 * time.Minute)
		b.answer("CLOSE")
	})
}

// Retention deletes only runs that are idle.
func TestPausedDeviceIsNeverIdle(t *testing.T) {
	inGarden(t, func(b *bed) {
		b.do(pause)
		b.answer("CLOSE")
		b.Advance(24 * time.Hour)
		if status := b.Show(valveRun).Status; status != "waiting" {
			b.T.Errorf("the run is %s", status)
		}
	})
}

func TestActionsOnAStoppedNode(t *testing.T) {
	dropAndResume := func(ctx context.Context, s *node.Store, run string) error {
		_, err := admin.DropAndResume(ctx, s, "default", run, "", time.Hour)
		return err
	}

	for name, c := range map[string]struct {
		actions []action
		holders []string
	}{
		"cancel ends a queued hold":     {[]action{holdOpen, cancel}, nil},
		"force ends a queued hold":      {[]action{holdOpen, force}, nil},
		"cancel keeps a queued lock":    {[]action{lock, cancel}, []string{"an operator"}},
		"cancel keeps a pause":          {[]action{pause, cancel}, []string{"a pause"}},
		"pause keeps a cancellation":    {[]action{cancel, pause}, []string{"a pause"}},
		"pause overtakes a resume":      {[]action{pause, resume, pause}, []string{"a pause", "s"}},
		"resume follows a lock":         {[]action{pause, lock, resume}, []string{"an operator", "s"}},
		"resume drops the holds":        {[]action{pause, holdOpen, dropAndResume}, nil},
		"drop keeps a queued lock":      {[]action{lock, release, actionOf(admin.DropPending)}, []string{"an operator", "s"}},
		"rewind ends a queued hold":     {[]action{holdOpen, rewindTo(3)}, nil},
		"rewind keeps a queued lock":    {[]action{lock, rewindTo(0)}, []string{"an operator"}},
		"rewind keeps a pending pause":  {[]action{pause, rewindTo(3), rewindTo(0)}, []string{"a pause"}},
		"rewind keeps a pending resume": {[]action{pause, resume, rewindTo(0)}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			inGarden(t, func(b *bed) {
				b.Stop()
				b.do(c.actions...)
				b.Deploy(garden)
				b.wantClosed()
				b.wantHolders(c.holders...)
			})
		})
	}
}

func TestHoldAfterACancellationApplies(t *testing.T) {
	inGarden(t, func(b *bed) {
		b.Stop()
		b.do(cancel, holdOpen)
		b.Deploy(garden)
		b.wantHolders("an operator")
	})
}

func TestCancellationEndsAHoldThatIsNotDueYet(t *testing.T) {
	holdLater := func(ctx context.Context, s *node.Store, run string) error {
		_, err := executor.Submit(ctx, s, executor.Input{
			Tenant: "default", Agent: "valve", Run: run, Type: "hold", In: time.Minute,
			Data: []byte(`{"value": "OPEN", "duration": "1h"}`),
		})
		return err
	}

	inGarden(t, func(b *bed) {
		b.do(holdLater, cancel)
		b.answer("CLOSE")
		b.Advance(2 * time.Minute)
		b.want()
	})
}

func TestCancellationEndsAHoldThatIsRequeuedLater(t *testing.T) {
	inGarden(t, func(b *bed) {
		b.Stop()
		b.do(holdOpen, execute("UPDATE inbox SET outcome = 'dead', ended_us = 1 WHERE operator = '' AND run_name = ?"), cancel)
		b.Operate(func(ctx context.Context, s *node.Store) error {
			requeued, err := admin.Requeue(ctx, s, admin.Selection{All: true}, "")
			if len(requeued) != 1 || requeued[0].Refused != nil {
				b.T.Errorf("requeued %+v, want the hold", requeued)
			}
			return err
		})
		b.Deploy(garden)
		b.wantClosed()
	})
}

func TestPauseProtectsADeviceWithoutARun(t *testing.T) {
	inGarden(t, func(b *bed) {
		b.Stop()
		b.do(execute("UPDATE run SET name = 'other' WHERE name = ?"), pause, holdOpen)
		b.do(execute("UPDATE run SET status = 'done', wake_us = NULL WHERE name = 'other' AND name <> ?"))
		b.Deploy(garden)
		b.wantClosed()
		b.wantHolders("a pause", "an operator")
	})
}

func TestPauseOfADeviceWithoutRestEndsItsHolds(t *testing.T) {
	lamps := durable.NewDevices("lamp", []string{"a"}, durable.DeviceOptions[string]{Command: "lamps/{}/set", Report: "lamps/{}"})

	inGarden(t, func(b *bed) {
		b.Deploy(append(durable.App{lamps}, garden...))
		b.answer("OPEN")
		b.Publish("lamps/a", "DIM")
		b.Send("lamp", "lamp-a", "hold", map[string]any{"value": "ON", "duration": "1h"})
		b.Publish("lamps/a", "ON")

		for _, a := range []action{pause, pause, resume} {
			b.Operate(func(ctx context.Context, s *node.Store) error { return a(ctx, s, "lamp-a") })
		}
		b.want("lamps/a/set ON", "lamps/a/set DIM")
	})
}

func TestRewindKeepsExactlyTheLocksOfNow(t *testing.T) {
	inGarden(t, func(b *bed) {
		held := b.Show(valveRun).Step
		b.Send("rain", "rain", "raining", true)
		b.answer("CLOSE")
		raining := b.Show(valveRun).Step
		b.do(lock)
		b.Send("rain", "rain", "raining", false)

		for _, step := range []int64{raining, held, 0} {
			b.do(rewindTo(step))
			b.wantClosed()
			b.wantHolders("an operator")
		}

		// The lock still ends by its own timer.
		b.do(holdOpenByWebhook)
		b.Advance(2 * time.Hour)
		b.answer("OPEN")
	})
}

func TestNoOtherAdminActionEndsALock(t *testing.T) {
	drop := func(condition string) action {
		return func(ctx context.Context, s *node.Store, _ string) error {
			rows, err := sqlite.RowIDs(ctx, s, "list inputs", `SELECT id FROM inbox
				WHERE run_name = 'valve-2' AND consumed_branch IS NULL AND cancelled_branch IS NULL AND `+condition)
			if err != nil {
				return err
			}
			_, err = admin.Drop(ctx, s, admin.Selection{Rows: rows}, "")
			return err
		}
	}
	redeliver := func(ctx context.Context, s *node.Store, run string) error {
		_, err := admin.Rewinding{Tenant: "default", Run: run, AllInputs: true}.Do(ctx, s)
		return err
	}

	inGarden(t, func(b *bed) {
		b.Stop()
		b.do(pause)
		b.wantRefusal(drop("source = 'cancel'"), "cannot be dropped")
		b.wantRefusal(drop("source = 'timer'"), "postrider runs cancel valve-2")
		b.wantRefusal(redeliver, "rewind it without inputs")
		b.wantRefusal(actionOf(admin.RemoveRun), "remove its declaration")
	})
}

func TestStoppedRunBecomesAPauseWhenItsDeviceIsDeclared(t *testing.T) {
	for name, stop := range map[string]action{"pause": pause, "force": force} {
		t.Run(name, func(t *testing.T) {
			inGarden(t, func(b *bed) {
				b.do(lock)
				b.answer("CLOSE")
				b.Stop()

				b.do(holdOpenByWebhook, undeclare, stop)
				b.Deploy(garden)
				b.wantClosed()
				b.wantHolders("a pause", "an operator")

				b.Advance(2 * time.Hour)
				b.wantHolders("a pause")
				b.do(resume)
				b.want()
			})
		})
	}
}

func TestRewindOfALostStatePausesTheDevice(t *testing.T) {
	inGarden(t, func(b *bed) {
		held := b.Show(valveRun).Step
		b.do(lock)
		b.answer("CLOSE")
		b.Stop()

		// This is what a salvage leaves.
		b.do(execute(`UPDATE checkpoint SET codec = 3, base_id = NULL, state = CAST('lost' AS BLOB)
			WHERE id = (SELECT b.head_id FROM run r JOIN branch b ON b.id = r.live WHERE r.name = ?)`))
		b.do(execute("UPDATE run SET status = 'paused', wake_us = NULL, last_error = 'lost' WHERE name = ?"))
		b.Deploy(garden)
		b.want()

		b.do(rewindTo(held))
		b.wantClosed()
		b.wantHolders("a pause")
		if status := b.Show(valveRun).Status; status != "waiting" {
			b.T.Errorf("the run is %s", status)
		}
	})
}

func TestRewindToTheStepThatEndedTheRunContinues(t *testing.T) {
	inGarden(t, func(b *bed) {
		b.Stop()
		b.do(undeclare, force)
		ended := b.Show(valveRun).Step
		b.Deploy(garden)
		b.do(resume, rewindTo(ended))
		b.wantClosed()

		b.do(holdOpen)
		b.answer("OPEN")
	})
}

func TestRewindAnswersAWorkflowThatWaitsForALaterHold(t *testing.T) {
	wait := durable.NewWorkflow("wait", func(w *durable.Workflow, _ struct{}) (string, error) {
		valves.Hold(w, "2", "OPEN", time.Hour)
		return valves.Ended(w, "2", durable.Forever)
	})

	inGarden(t, func(b *bed) {
		b.Deploy(append(durable.App{wait}, garden...))
		b.Send("wait", "w", "start", struct{}{})
		b.do(rewindTo(1))
		if got := b.Show("w").Result; got != `"cancelled"` {
			b.T.Errorf("the workflow has the result %q", got)
		}
	})
}
