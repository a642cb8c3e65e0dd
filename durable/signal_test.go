package durable_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"postrider/durable"
	"postrider/durable/durabletest"
	"postrider/executor"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/node"
)

type meterReading struct {
	KWh int `json:"kwh"`
}

var (
	metered    = durable.NewSignal[meterReading]("metered")
	unplugged  = durable.NewSignal[string]("unplugged")
	unlockPlug = durable.NewTool("unlock", func(context.Context, string) (bool, error) { return true, nil })
)

// chargingSession reports each reading as its progress, and returns the last one when the car is unplugged.
var chargingSession = durable.NewWorkflow("session", func(w *durable.Workflow, plug string) (last meterReading, err error) {
	unlockPlug.Undo(w, plug)
	for {
		var why string
		typ, err := durable.Select(w, time.Hour, metered.Case(&last, nil), unplugged.Case(&why, nil))
		if err != nil {
			return last, err
		}
		if typ == "unplugged" {
			return last, nil
		}
		w.Status(last)
	}
})

var chargingApp = durable.App{shopTables, unlockPlug, chargingSession, waitsForever}

func TestSignalReachesOnlyARunThatHasAStart(t *testing.T) {
	t.Parallel()
	durabletest.Test(t, chargingApp, func(t *testing.T, n *durabletest.Node) {
		ctx := t.Context()
		service := struct{ *node.Node }{n.Embedded()}
		unplug := func(run string) error { return chargingSession.Send(ctx, service, run, unplugged, "stale") }

		wantEmbedError(t, unplug("car 1"), node.ErrNotFound, "send unplugged to run car 1 of session")
		n.Send("session", "car 1", "metered", meterReading{1})
		wantEmbedError(t, unplug("car 1"), node.ErrNotFound, "never started")
		wantEmbedError(t, chargingSession.Cancel(ctx, service, "car 1", ""), node.ErrNotFound, "never started")

		testkit.Must(t, chargingSession.Start(ctx, service, "car 1", "A"))
		if run := n.Show("car 1"); run.Status != "waiting" || run.Progress != `{"kwh":1}` {
			t.Errorf("after its start, the run is %s with the progress %s", run.Status, run.Progress)
		}

		testkit.Must(t, chargingSession.Send(ctx, service, "car 1", metered, meterReading{2}))
		testkit.Must(t, unplug("car 1"))
		if result := n.Show("car 1").Result; result != `{"kwh":2}` {
			t.Errorf("the result is %s", result)
		}
		wantEmbedError(t, unplug("car 1"), node.ErrConflict, "is done")
		wantEmbedError(t, chargingSession.Cancel(ctx, service, "car 1", ""), node.ErrConflict, "is done")

		testkit.Must(t, waitsForever.Start(ctx, service, "other", ""))
		wantEmbedError(t, unplug("other"), node.ErrConflict, "belongs to agent waits")
		wantEmbedError(t, chargingSession.Cancel(ctx, service, "other", ""), node.ErrConflict, "belongs to agent waits")

		n.Stop()
		wantEmbedError(t, unplug("car 1"), node.ErrStopped, "")
		wantEmbedError(t, chargingSession.Cancel(ctx, service, "car 1", ""), node.ErrStopped, "")
	})
}

func TestSignalAndCancelCommitWithTheirTransaction(t *testing.T) {
	t.Parallel()
	durabletest.Test(t, chargingApp, func(t *testing.T, n *durabletest.Node) {
		type action = func(context.Context, *durable.Tx) error
		transact := func(f action) error { return durable.Transact(t.Context(), n.Embedded(), f) }

		testkit.Must(t, transact(func(ctx context.Context, tx *durable.Tx) error {
			return errors.Join(chargingSession.Start(ctx, tx, "a", "A"), chargingSession.Send(ctx, tx, "a", metered, meterReading{5}))
		}))

		declined := errors.New("declined")
		err := transact(func(ctx context.Context, tx *durable.Tx) error {
			testkit.Must(t, chargingSession.Send(ctx, tx, "a", unplugged, ""))
			testkit.Must(t, chargingSession.Cancel(ctx, tx, "a", ""))
			return declined
		})
		wantEmbedError(t, err, declined, "")
		if run := n.Show("a"); run.Status != "waiting" || run.Progress != `{"kwh":5}` {
			t.Errorf("after the rollback, the run is %s with the progress %s", run.Status, run.Progress)
		}

		for want, refused := range map[string]action{
			"never started": func(ctx context.Context, tx *durable.Tx) error {
				return chargingSession.Send(ctx, tx, "b", unplugged, "")
			},
			"UTF-8": func(ctx context.Context, tx *durable.Tx) error {
				return chargingSession.Send(ctx, tx, "a", unplugged, "\xff")
			},
			"not found":    func(ctx context.Context, tx *durable.Tx) error { return chargingSession.Cancel(ctx, tx, "b", "") },
			"reason":       func(ctx context.Context, tx *durable.Tx) error { return chargingSession.Cancel(ctx, tx, "a", "\x00") },
			"needs a name": func(ctx context.Context, tx *durable.Tx) error { return chargingSession.Start(ctx, tx, "", "") },
		} {
			err := transact(func(ctx context.Context, tx *durable.Tx) error {
				_, err := tx.ExecContext(ctx, "INSERT INTO item (name) VALUES (?)", want)
				_ = refused(ctx, tx) // the commit must return it
				return err
			})
			if !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("got %v, want %s", err, want)
			}
		}
		if names := itemNames(t, n.Embedded()); names != "first" {
			t.Errorf("the rows are %s", names)
		}
	})
}

func TestSignalWithAnInvalidNameIsRefused(t *testing.T) {
	t.Parallel()
	receives := durable.NewWorkflow("receives", func(w *durable.Workflow, name string) (int, error) {
		return durable.NewSignal[int](name).Receive(w, time.Minute)
	})

	durabletest.Test(t, durable.App{receives}, func(t *testing.T, n *durabletest.Node) {
		n.Send("receives", "valid", "start", "count")
		for _, name := range []string{"", "start", "workflow.timer", "postrider.run.cancel", "a\nb"} {
			err := receives.Send(t.Context(), n.Embedded(), "valid", durable.NewSignal[int](name), 1)
			wantEmbedError(t, err, node.ErrInvalid, "the name of")
		}

		n.Send("receives", "reserved", "start", "start")
		if run := n.Show("reserved"); !strings.Contains(run.LastError, "signal_test.go") || !strings.Contains(run.LastError, "is reserved") {
			t.Errorf("the run is %s: %s", run.Status, run.LastError)
		}

		n.Advance(time.Minute)
		_, err := receives.Result(t.Context(), n.Embedded(), "valid")
		wantEmbedError(t, err, durable.ErrTimeout, "count")
	})
}

func TestCancelUndoesOnceAndIsSafeToRepeat(t *testing.T) {
	t.Parallel()
	durabletest.Test(t, chargingApp, func(t *testing.T, n *durabletest.Node) {
		ctx := t.Context()
		n.Send("session", "a", "start", "A")

		testkit.Must(t, durable.Transact(ctx, n.Embedded(), func(ctx context.Context, tx *durable.Tx) error {
			return errors.Join(chargingSession.Cancel(ctx, tx, "a", "no credit"), chargingSession.Cancel(ctx, tx, "a", "again"))
		}))
		testkit.Must(t, chargingSession.Cancel(ctx, n.Embedded(), "a", "after the end"))

		_, err := chargingSession.Result(ctx, n.Embedded(), "a")
		wantEmbedError(t, err, durable.ErrCancelled, "no credit")
		if calls := fmt.Sprint(n.Calls()); calls != "[unlock]" {
			t.Errorf("the calls are %s", calls)
		}

		n.Send("session", "late", "start", "B")
		n.Advance(time.Hour)
		wantEmbedError(t, chargingSession.Cancel(ctx, n.Embedded(), "late", ""), node.ErrConflict, "is failed")
	})
}

func TestCancelBeforeTheFirstStepRunsNoCode(t *testing.T) {
	t.Parallel()
	durabletest.Test(t, chargingApp, func(t *testing.T, n *durabletest.Node) {
		testkit.Must(t, durable.Transact(t.Context(), n.Embedded(), func(ctx context.Context, tx *durable.Tx) error {
			return errors.Join(chargingSession.Start(ctx, tx, "a", "A"), chargingSession.Cancel(ctx, tx, "a", "typo"))
		}))

		_, err := chargingSession.Result(t.Context(), n.Embedded(), "a")
		wantEmbedError(t, err, durable.ErrCancelled, "typo")
		if calls := n.Calls(); len(calls) > 0 {
			t.Errorf("the calls are %s", calls)
		}

		const pendingSQL = "SELECT count(*) FROM inbox WHERE consumed_branch IS NULL AND cancelled_branch IS NULL AND ended_us IS NULL"
		if pending := selectText(t, n.Embedded(), pendingSQL); pending != "0" {
			t.Errorf("%s inputs are left pending", pending)
		}
	})
}

func TestCancelInterruptsAFunction(t *testing.T) {
	t.Parallel()
	blocks := durable.NewWorkflow("blocks", func(w *durable.Workflow, _ int) (int, error) {
		return durable.Run(w, "block", 0, func(ctx context.Context, _ int) (int, error) {
			<-ctx.Done()
			return 0, ctx.Err()
		})
	})

	durabletest.Test(t, durable.App{blocks}, func(t *testing.T, n *durabletest.Node) {
		n.Send("blocks", "a", "start", 0)
		n.Advance(time.Second)
		testkit.Must(t, blocks.Cancel(t.Context(), n.Embedded(), "a", ""))
		if run := n.Show("a"); run.Error != "cancelled" {
			t.Errorf("the run is %s: %s", run.Status, run.Error)
		}

		n.Send("blocks", "b", "start", 0) // the step that has started the function is still in flight
		testkit.Must(t, blocks.Cancel(t.Context(), n.Embedded(), "b", ""))
		_, err := blocks.Result(t.Context(), n.Embedded(), "b")
		wantEmbedError(t, err, durable.ErrCancelled, "")
	})
}

// The lost history may have cancelled the run too, and performed its undo.
func TestCancelOfAToolCarriesItsRestoreMark(t *testing.T) {
	t.Parallel()
	cancels := durable.NewTxTool("cancel", func(ctx context.Context, tx *durable.Tx, run string) (bool, error) {
		return true, chargingSession.Cancel(ctx, tx, run, "")
	})
	guard := durable.NewWorkflow("guard", func(w *durable.Workflow, _ int) (bool, error) {
		run, err := unplugged.Receive(w, durable.Forever)
		if err != nil {
			return false, err
		}
		return cancels.Call(w, run)
	})
	ctx, app, path := t.Context(), append(durable.App{cancels, guard}, chargingApp...), embeddedPath(t)

	n := embedded(t, app, path, node.Options{})
	testkit.Must(t, guard.Start(ctx, n, "guard", 0))
	awaitEmbeddedStatus(t, n, "guard", "idle")
	testkit.Must(t, n.Close())
	_, err := sqlite.Restore(ctx, path, path, executor.RenewRestored, sqlite.RestoreOptions{})
	testkit.Must(t, err)

	n = embedded(t, app, path, node.Options{})
	testkit.Must(t, chargingSession.Start(ctx, n, "a", "A"))
	awaitEmbeddedStatus(t, n, "a", "waiting")
	testkit.Must(t, guard.Send(ctx, n, "guard", unplugged, "a"))

	var last durable.Status[struct{}]
	for last, err = range chargingSession.Watch[struct{}](ctx, n, "a") {
		testkit.Must(t, err)
		if last.State != "running" {
			break
		}
	}
	if last.Reason != "a call of unlock is uncertain" {
		t.Errorf("the run is %s: %s", last.State, last.Reason)
	}
}

func TestRunThatWaitsForAPlaceIsKnown(t *testing.T) {
	t.Parallel()
	durabletest.Test(t, durable.App{unlockPlug, chargingSession.Concurrency(1)}, func(t *testing.T, n *durabletest.Node) {
		ctx := t.Context()
		for _, run := range []string{"a", "b", "c"} {
			n.Send("session", run, "start", run)
		}
		want := watchSession(ctx, t, n.Embedded(), "c")
		want("running 0 the run waits for a free place")

		testkit.Must(t, chargingSession.Send(ctx, n.Embedded(), "c", metered, meterReading{3}))
		testkit.Must(t, chargingSession.Cancel(ctx, n.Embedded(), "b", ""))
		testkit.Must(t, chargingSession.Send(ctx, n.Embedded(), "a", unplugged, ""))
		n.Advance(0) // the watcher could otherwise see the run between its start and the signal
		want("running 3")
		if run := n.Show("b"); run.Error != "cancelled" || len(n.Calls()) > 0 {
			t.Errorf("the cancelled run is %s, after the calls %s", run.Status, n.Calls())
		}
	})
}
