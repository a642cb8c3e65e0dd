package durable_test

import (
	"context"
	"fmt"
	"iter"
	"strings"
	"sync"
	"testing"
	"time"

	"postrider/durable"
	"postrider/durable/durabletest"
	"postrider/executor/admin"
	"postrider/internal/test/testkit"
	"postrider/node"
)

// watchSession returns a function that waits for the next status of a session, and describes it.
func watchSession(ctx context.Context, t *testing.T, n *node.Node, run string) (want func(string)) {
	next, stop := iter.Pull2(chargingSession.Watch[meterReading](ctx, n, run))
	t.Cleanup(stop)

	return func(want string) {
		t.Helper()
		s, err, ok := next()
		got := strings.TrimSpace(fmt.Sprint(s.State, " ", s.Progress.KWh, " ", s.Reason))
		if err != nil {
			got = err.Error()
		}
		if !ok {
			got = "end"
		}
		if !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestStatusDescribesARun(t *testing.T) {
	t.Parallel()
	durabletest.Test(t, append(durable.App{scripted}, chargingApp...), func(t *testing.T, n *durabletest.Node) {
		ctx := t.Context()
		for how, want := range map[string]string{
			"tea":     "{done {} }",
			"wait":    "{running {} }",
			"decline": "{failed {} the card was declined}",
			"panic":   "{needs_operator {} the ",
		} {
			n.Send("scripted", how, "start", how)
			n.Show(how)
			s, err := scripted.Status[struct{}](ctx, n.Embedded(), how)
			testkit.Must(t, err)
			if got := fmt.Sprint(s); !strings.HasPrefix(got, want) || strings.Contains(got, "a bug") {
				t.Errorf("%s: got %s, want %s", how, got, want)
			}
		}

		status := func(run string) error {
			_, err := chargingSession.Status[string](ctx, n.Embedded(), run)
			return err
		}
		wantEmbedError(t, status("a"), node.ErrNotFound, "run a of session")
		n.Send("session", "a", "metered", meterReading{1})
		wantEmbedError(t, status("a"), node.ErrNotFound, "never started")
		wantEmbedError(t, status("tea"), node.ErrConflict, "belongs to agent scripted")

		n.Send("session", "a", "start", "A")
		if err := status("a"); !strings.Contains(fmt.Sprint(err), "read the progress") {
			t.Errorf("a progress of another type: %v", err)
		}
	})
}

func TestWatchYieldsEachChangeOnceAndAtOnce(t *testing.T) {
	t.Parallel()
	durabletest.Test(t, chargingApp, func(t *testing.T, n *durabletest.Node) {
		n.Send("session", "a", "start", "A")
		began, embedded := time.Now(), n.Embedded()

		seen := make([]string, 20)
		var watchers sync.WaitGroup
		for i := range seen {
			watchers.Go(func() {
				for s, err := range chargingSession.Watch[meterReading](t.Context(), embedded, "a") {
					seen[i] += fmt.Sprint(s, err)
				}
			})
		}

		n.Advance(0)
		for _, kwh := range []int{1, 1, 2} {
			n.Send("session", "a", "metered", meterReading{kwh})
		}
		n.Send("session", "a", "unplugged", "")
		watchers.Wait()

		for _, got := range seen {
			if got != "{running {0} } <nil>{running {1} } <nil>{running {2} } <nil>{done {2} } <nil>" {
				t.Fatalf("got %s", got)
			}
		}
		if waited := time.Since(began); waited > 0 {
			t.Errorf("the watchers needed %s of virtual time", waited)
		}
	})
}

func TestWatchFollowsAnOperator(t *testing.T) {
	t.Parallel()
	durabletest.Test(t, chargingApp, func(t *testing.T, n *durabletest.Node) {
		n.Send("session", "a", "start", "A")
		embedded := n.Embedded()

		seen := make(chan string, 10)
		var watcher sync.WaitGroup
		watcher.Go(func() {
			for s, err := range chargingSession.Watch[meterReading](t.Context(), embedded, "a") {
				seen <- fmt.Sprint(s, err)
			}
		})
		defer watcher.Wait()
		after := func(want string, action func(context.Context, *node.Store) error) {
			t.Helper()
			n.Operate(action)
			if got := <-seen; got != want+" <nil>" {
				t.Errorf("got %s, want %s", got, want)
			}
		}
		meter := func(ctx context.Context, _ *node.Store) error {
			return chargingSession.Send(ctx, embedded, "a", metered, meterReading{1})
		}

		<-seen
		after("{running {1} }", meter)
		after("{running {0} }", func(ctx context.Context, s *node.Store) error {
			_, err := admin.Rewind(ctx, s, "default", "a", 1, "")
			return err
		})
		after("{running {1} }", meter)
		after("{needs_operator {1} the run is paused}", func(ctx context.Context, s *node.Store) error {
			_, err := admin.Pause(ctx, s, "default", "a", "")
			return err
		})
		after("{cancelled {1} cancelled by an operator: fire}", func(ctx context.Context, s *node.Store) error {
			_, err := admin.ForceCancel(ctx, s, "default", "a", "fire")
			return err
		})
	})
}

func TestWatchAndSignalDoNotReachALaterRunOfTheName(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	n := embedded(t, chargingApp, embeddedPath(t), node.Options{Broker: node.Broker{URL: node.BrokerOff}})
	replace := func() {
		t.Helper()
		testkit.Eventually(t, "the run is removed", func() bool {
			_, err := admin.RemoveRun(ctx, n.Store(), "default", "a", "")
			return err == nil
		})
		wantEmbedError(t, chargingSession.Send(ctx, n, "a", unplugged, "stale"), node.ErrNotFound, "removed")
		testkit.Must(t, chargingSession.Start(ctx, n, "a", "A"))
	}

	testkit.Must(t, chargingSession.Start(ctx, n, "a", "A"))
	awaitEmbeddedStatus(t, n, "a", "waiting")
	want := watchSession(ctx, t, n, "a")
	want("running 0")

	testkit.Must(t, chargingSession.Cancel(ctx, n, "a", "no credit"))
	replace()
	want("cancelled 0 cancelled: no credit")
	want("end")

	want = watchSession(ctx, t, n, "a")
	want("running 0")
	_, err := admin.ForceCancel(ctx, n.Store(), "default", "a", "")
	testkit.Must(t, err)
	replace()
	want("another run has its name")
}

func TestWatchEndsWithAnError(t *testing.T) {
	t.Parallel()
	durabletest.Test(t, chargingApp, func(t *testing.T, n *durabletest.Node) {
		n.Send("session", "a", "start", "A")

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		want := watchSession(ctx, t, n.Embedded(), "a")
		want("running 0")
		want(context.DeadlineExceeded.Error())
		want("end")

		want = watchSession(t.Context(), t, n.Embedded(), "a")
		want("running 0")
		n.Stop()
		want(node.ErrStopped.Error())
		want("end")
	})
}

func TestWatchSaysWhileARunWaitsForAPlace(t *testing.T) {
	t.Parallel()
	durabletest.Test(t, durable.App{waitsForever.Concurrency(1)}, func(t *testing.T, n *durabletest.Node) {
		n.Send("waits", "a", "start", "")
		n.Send("waits", "b", "start", "")

		var reasons []string
		for s, err := range waitsForever.Watch[struct{}](t.Context(), n.Embedded(), "b") {
			testkit.Must(t, err)
			if reasons = append(reasons, s.Reason); len(reasons) == 2 {
				break
			}
			n.Send("waits", "a", "stop", nil)
		}
		if got := fmt.Sprintf("%q", reasons); got != `["the run waits for a free place" ""]` {
			t.Errorf("the reasons are %s", got)
		}
	})
}
