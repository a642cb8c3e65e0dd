package durable_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"postrider/durable"
	"postrider/durable/durabletest"
	"postrider/executor"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/ops"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/node"
)

// bays has a workflow whose runs stay active until they get the input "leave", and records what its tools see.
type bays struct {
	mu      sync.Mutex
	entered []string
	ran     map[string]bool // the runs whose code has run
}

// app returns the app with a limit, or without one for 0.
func (b *bays) app(limit int) durable.App {
	enter := durable.NewTool("enter", func(_ context.Context, run string) (none, error) {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.entered = append(b.entered, run)
		return none{}, nil
	})
	vacate := durable.NewTool("vacate", func(context.Context, string) (none, error) {
		<-time.After(time.Minute)
		return none{}, nil
	}).Timeout(time.Hour)

	bay := durable.NewWorkflow("bay", func(w *W, child string) (notes []string, err error) {
		b.noteCode(w.Name())
		if _, err := enter.Call(w, w.Name()); err != nil {
			return nil, err
		}
		vacate.Undo(w, w.Name())
		if child != "" {
			return durable.Ask[[]string](w, durable.Command{Agent: "bay", Run: child, Type: "start", Data: ""}, durable.Forever)
		}

		for {
			switch note, err := durable.Receive[string](w, "leave", durable.Forever); {
			case err != nil:
				return nil, err
			case note == "":
				return notes, nil
			case note == "fail":
				return nil, durable.Fail("failed")
			case note == "restart":
				return nil, w.Restart("")
			default:
				notes = append(notes, note)
			}
		}
	})
	if limit != 0 {
		bay = bay.Concurrency(limit)
	}
	return durable.App{bay, enter, vacate}
}

func (b *bays) noteCode(run string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.ran[run] = true
}

// site is a node that hosts bays.
type site struct {
	*durabletest.Node
	*bays
}

func testSite(t *testing.T, limit int, f func(*testing.T, site)) {
	t.Helper()
	b := &bays{ran: map[string]bool{}}
	durabletest.Test(t, b.app(limit), func(t *testing.T, n *durabletest.Node) { f(t, site{n, b}) })
}

func (s site) start(runs ...string) {
	for _, run := range runs {
		s.Send("bay", run, "start", "")
	}
}

func (s site) leave(runs ...string) {
	for _, run := range runs {
		s.Send("bay", run, "leave", "")
	}
}

// mustHaveEntered checks which runs have called their first tool since the last check. Runs that got their places
// together have no order.
func (s site) mustHaveEntered(want ...string) {
	s.T.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()

	if slices.Sort(s.entered); !slices.Equal(s.entered, want) {
		s.T.Fatalf("the runs %v have entered, want %v", s.entered, want)
	}
	s.entered = nil
}

func (s site) mustWait(want ...string) {
	s.T.Helper()
	var waiting []string
	s.Operate(func(ctx context.Context, store *node.Store) error {
		page, err := query.FindRuns(ctx, store, query.RunFilter{Limit: 1000})
		for _, r := range page.Runs {
			if r.WaitsFor == "free place" {
				waiting = append(waiting, r.Run)
			}
		}
		return err
	})
	if !slices.Equal(waiting, want) {
		s.T.Fatalf("the runs %v wait for a place, want %v", waiting, want)
	}
}

// problems returns what the health checks lag and blocked report.
func (s site) problems() (text string) {
	s.Operate(func(ctx context.Context, store *node.Store) error {
		behind, err := ops.Behind(ctx, store)
		if err != nil {
			return err
		}
		blocked, err := query.DescribeBlocked(ctx, store)
		text = ops.DescribeLag(behind) + strings.Join(blocked, "; ")
		return err
	})
	return text
}

// operate applies an operator's action such as admin.Pause to a run.
func (s site) operate[T any](action func(context.Context, *node.Store, string, string, string) (T, error), run string) {
	s.T.Helper()
	s.Operate(func(ctx context.Context, store *node.Store) error {
		_, err := action(ctx, store, record.DefaultTenant, run, "")
		return err
	})
}

func (s site) rewind(run string, to int64) {
	s.T.Helper()
	s.Operate(func(ctx context.Context, store *node.Store) error {
		_, err := admin.Rewind(ctx, store, record.DefaultTenant, run, to, "")
		return err
	})
}

func TestRunsWaitInOrderAcrossRestarts(t *testing.T) {
	testSite(t, 2, func(t *testing.T, s site) {
		s.Send("bay", "a", "leave", "early") // an older run whose start comes last
		s.start("e", "d", "c", "b", "a")
		s.mustHaveEntered("d", "e")
		s.mustWait("a", "b", "c")

		s.Send("bay", "a", "leave", "late")
		s.Deploy(s.app(2))
		s.mustHaveEntered()
		for _, turn := range [][2]string{{"e", "c"}, {"c", "b"}, {"d", "a"}} {
			s.leave(turn[0])
			s.mustHaveEntered(turn[1])
		}

		s.leave("a")
		if got := s.Show("a").Result; got != `["early","late"]` {
			t.Errorf("the run has received %s", got)
		}
	})
}

func TestStartsThatAreDueTogetherKeepTheirOrder(t *testing.T) {
	testSite(t, 1, func(t *testing.T, s site) {
		const runs = 40
		name := func(i int) string { return fmt.Sprint("r", runs-i) }
		s.Send("bay", name(runs-1), "leave", "early")
		for i := range runs {
			in := node.Input{Agent: "bay", Run: name(i), Type: "start", Data: []byte(`""`), In: time.Minute}
			if _, err := s.Embedded().Send(t.Context(), in); err != nil {
				t.Fatal(err)
			}
		}
		s.start("now")
		s.mustHaveEntered("now")
		s.leave("now")

		s.Advance(time.Minute)
		for i := range runs {
			s.mustHaveEntered(name(i))
			s.leave(name(i))
		}
	})
}

func TestPlaceIsFreeAfterTheUndoList(t *testing.T) {
	for name, stop := range map[string]func(site){
		"failed":    func(s site) { s.Send("bay", "a", "leave", "fail") },
		"cancelled": func(s site) { s.Cancel("a") },
	} {
		t.Run(name, func(t *testing.T) {
			testSite(t, 1, func(_ *testing.T, s site) {
				s.start("a", "b")
				stop(s)
				s.Advance(time.Minute - time.Second)
				s.mustHaveEntered("a")

				s.Advance(time.Second)
				s.mustHaveEntered("b")
			})
		})
	}
}

func TestRefusedStartAndForcedEndFreeThePlace(t *testing.T) {
	testSite(t, 1, func(t *testing.T, s site) {
		s.start("a")
		s.Send("bay", "invalid", "start", 7)
		s.start("gone", "b")
		s.operate(admin.ForceCancel, "gone")
		s.operate(admin.ForceCancel, "a")

		s.mustHaveEntered("a", "b")
		s.mustWait()
		if dead := s.DeadLetters(); len(dead) != 1 {
			t.Errorf("the dead letters are %v", dead)
		}
	})
}

func TestCancelledWaitingRunEndsWithoutItsCode(t *testing.T) {
	testSite(t, 1, func(t *testing.T, s site) {
		s.Send("bay", "c", "leave", "early")
		s.start("a", "b", "c", "d")
		s.Send("bay", "b", "leave", "late")

		for _, run := range []string{"b", "c"} {
			s.Cancel(run)
			if got := s.Show(run); got.Status != "failed" || s.ran[run] {
				t.Errorf("run %s is %s, and its code has run: %t", run, got.Status, s.ran[run])
			}
		}
		s.Operate(func(ctx context.Context, store *node.Store) error {
			left, err := query.ReadLeftovers(ctx, store, 1)
			if left.Inputs != 0 {
				t.Errorf("%d inputs stay pending, and keep their runs from expiring", left.Inputs)
			}
			return err
		})

		s.mustHaveEntered("a")
		s.leave("a")
		s.mustHaveEntered("d")
	})
}

func TestDeploymentChangesTheLimit(t *testing.T) {
	testSite(t, 0, func(_ *testing.T, s site) {
		s.Send("bay", "unstarted", "leave", "early")
		s.start("a", "b", "c")
		s.mustHaveEntered("a", "b", "c")

		s.Deploy(s.app(2))
		s.start("d", "e", "f", "g", "h")
		s.leave("a")
		s.mustHaveEntered()
		s.leave("b")
		s.mustHaveEntered("d")

		s.Deploy(s.app(3))
		s.mustHaveEntered("e")

		s.Deploy(s.app(1))
		s.leave("c", "d")
		s.mustHaveEntered()
		s.leave("e")
		s.mustHaveEntered("f")

		s.Deploy(s.app(0))
		s.mustHaveEntered("g", "h")
		s.mustWait()
	})
}

func TestPausesRestartsAndRewindsRespectTheLimit(t *testing.T) {
	testSite(t, 1, func(_ *testing.T, s site) {
		s.start("a", "b", "c", "d")
		s.operate(admin.Pause, "a")
		s.operate(admin.Pause, "b")
		s.mustHaveEntered("a")
		s.Resume("a")
		s.Send("bay", "a", "leave", "restart")
		s.mustHaveEntered("a")

		s.leave("a")
		s.mustHaveEntered("c")
		s.Resume("b")
		s.leave("c")
		s.mustHaveEntered("b")

		s.rewind("c", 2)
		s.mustWait("c", "d")
		s.leave("b")
		s.mustHaveEntered("d")
		s.mustWait("c")

		s.start("e")
		s.leave("d")
		s.mustWait("e")
		s.mustHaveEntered()
	})
}

func TestHealthTellsAQueueFromADeadlock(t *testing.T) {
	testSite(t, 2, func(t *testing.T, s site) {
		s.start("a")
		s.Send("bay", "parent", "start", "child")
		timer := node.Input{Agent: "bay", Run: "child", Type: "leave", Data: []byte(`"later"`), In: 24 * time.Hour}
		if _, err := s.Embedded().Send(t.Context(), timer); err != nil {
			t.Fatal(err)
		}
		s.Advance(time.Hour)
		s.mustWait("child")
		if got := s.problems(); got != "" {
			t.Errorf("a queue degrades health: %s", got)
		}

		s.Operate(func(ctx context.Context, store *node.Store) error {
			r, err := ops.ResultQuery{Tenant: record.DefaultTenant, Agent: "bay", Run: "child"}.Read(ctx, store)
			if !strings.Contains(string(r.JSON), `"status":"running","waits_for":"free place"`) {
				t.Errorf("the result is %s", r.JSON)
			}
			return err
		})

		s.operate(admin.Pause, "a")
		if got := s.problems(); !strings.Contains(got, "workflow bay: runs wait for a place") {
			t.Errorf("with a paused run and a waiting parent, health reports %q", got)
		}

		s.Resume("a")
		s.Deploy(s.app(1))
		s.leave("a")
		if got := s.problems(); !strings.Contains(got, "parent waits for its child child, which waits for a place") {
			t.Errorf("with a deadlock, health reports %q", got)
		}

		s.start("b")
		s.Cancel("parent")
		s.Advance(time.Minute)
		s.mustHaveEntered("a", "b", "parent")
		if got := s.problems(); got != "" {
			t.Errorf("after the deadlock, health reports %s", got)
		}
	})
}

func TestConcurrencyMustBePositive(t *testing.T) {
	idle := durable.NewWorkflow("idle", func(*W, none) (none, error) { return none{}, nil })
	for _, n := range []int{0, -1} {
		if _, err := (durable.App{idle.Concurrency(n)}).Build(nil); !strings.Contains(fmt.Sprint(err), "at least 1") {
			t.Errorf("Concurrency(%d): %v", n, err)
		}
	}
}

func TestToolsNeverSeeMoreRunsThanTheLimit(t *testing.T) {
	const limit, runs = 3, 60
	var active atomic.Int64
	count := durable.NewTool("count", func(_ context.Context, change int64) (int64, error) { return active.Add(change), nil })
	session := durable.NewWorkflow("session", func(w *W, _ none) (int64, error) {
		seen, err := count.Call(w, 1)
		if err != nil {
			return 0, err
		}
		_, err = count.Call(w, -1)
		return seen, err
	}).Concurrency(limit)
	n := embedded(t, durable.App{session, count}, embeddedPath(t), node.Options{})

	var clients sync.WaitGroup
	for i := range runs {
		clients.Go(func() {
			run := fmt.Sprint("r", i)
			if err := session.Start(t.Context(), n, run, none{}); err != nil {
				t.Error(err)
			}
			if seen, err := session.Result(t.Context(), n, run); err != nil || seen > limit {
				t.Errorf("run %s has seen %d active runs: %v", run, seen, err)
			}
		})
	}
	clients.Wait()
}

func TestQueueSurvivesARestoreAndASalvage(t *testing.T) {
	for name, save := range map[string]func(ctx context.Context, path, to string) error{
		"backup": func(ctx context.Context, path, to string) error {
			_, err := sqlite.Backup(ctx, path, to, nil)
			return err
		},
		"salvage": func(ctx context.Context, path, to string) error {
			_, err := admin.Salvage(ctx, path, to, nil)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			var mu sync.Mutex
			var order []string
			gate := durable.NewWorkflow("gate", func(w *W, _ none) (string, error) {
				mu.Lock()
				if !slices.Contains(order, w.Name()) {
					order = append(order, w.Name())
				}
				mu.Unlock()
				return durable.Receive[string](w, "go", durable.Forever)
			}).Concurrency(1)
			ctx, path, runs := t.Context(), embeddedPath(t), []string{"d", "b", "c", "a"}

			n := embedded(t, durable.App{gate}, path, node.Options{})
			for _, run := range runs {
				testkit.Must(t, gate.Start(ctx, n, run, none{}))
				awaitEmbeddedStatus(t, n, run, "idle")
			}
			testkit.Must(t, n.Close())

			testkit.Must(t, save(ctx, path, path+".saved"))
			_, err := sqlite.Restore(ctx, path+".saved", path, executor.RenewRestored, sqlite.RestoreOptions{})
			testkit.Must(t, err)

			n = embedded(t, durable.App{gate}, path, node.Options{})
			for _, run := range slices.Backward(runs) {
				_, err := n.Send(ctx, node.Input{Agent: "gate", Run: run, Type: "go", Data: []byte(`""`)})
				testkit.Must(t, err)
			}
			awaitEmbeddedStatus(t, n, "a", "done")
			testkit.Must(t, n.Close())

			if !slices.Equal(order, runs) {
				t.Errorf("the runs have started in the order %v, want %v", order, runs)
			}
		})
	}
}
