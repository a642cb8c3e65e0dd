package durabletest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/durable"
	"postrider/executor/admin"
	"postrider/internal/test/leaktest"
	"postrider/node"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

type (
	flow = durable.Workflow
	none = struct{}
)

var price = durable.NewTool("price", func(_ context.Context, fruit string) (int, error) { return len(fruit), nil })

func appOf(f func(*flow) (any, error), more ...durable.Declaration) durable.App {
	return append(more, price, durable.NewWorkflow("w", func(w *flow, _ any) (any, error) { return f(w) }))
}

// reports runs a test, and returns the problems for which it would fail.
func reports(t *testing.T, app durable.App, f func(*Node)) (problems string) {
	t.Helper()
	test(t, app, func(_ *testing.T, n *Node) { f(n) }, func(args ...any) { problems += fmt.Sprintln(args...) })
	return problems
}

func start(n *Node) { n.Send("w", "r", "start", nil) }

func mustMatch(t *testing.T, got, pattern string) {
	t.Helper()
	if !regexp.MustCompile("(?s)" + pattern).MatchString(got) {
		t.Errorf("got %q, want a match of %q", got, pattern)
	}
}

func mustEqual(t *testing.T, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// recorder publishes the payload of each message, or the word connected.
func recorder(topics ...durable.Topic) durable.App {
	record := func(_ *none, s *durable.Step, text string) error {
		s.Publish(durable.Message{Topic: "got", Payload: text})
		return nil
	}
	handlers := []durable.Handler[none]{
		durable.OnConnect("a", func(_ *none, s *durable.Step) error { return record(nil, s, "connected") }),
	}
	for _, topic := range topics {
		handlers = append(handlers, durable.OnTopic(topic, record))
	}
	return durable.App{durable.NewAgent("a", handlers...)}
}

func TestTimeIsExact(t *testing.T) {
	Test(t, appOf(func(w *flow) (any, error) {
		if _, err := price.Call(w, "fig"); err != nil {
			return nil, err
		}
		err := w.Sleep(100 * time.Second)
		return w.Now(), err
	}), func(t *testing.T, n *Node) {
		start(n)
		for range 99 {
			n.Send("w", "r", "note", nil)
			n.Advance(time.Second)
		}
		n.Advance(time.Second - time.Millisecond)
		before := n.Show("r").Status

		n.Advance(time.Millisecond)
		mustEqual(t, []string{before, n.Show("r").Result, time.Now().UTC().Format(time.RFC3339Nano)},
			"waiting", `"2030-01-01T00:01:40Z"`, "2030-01-01T00:01:40Z")
	})
}

// A loop that woke once a minute would need minutes for these years.
func TestIdleTimeCostsNothing(t *testing.T) {
	yearly := durable.NewWorkflow("yearly", func(w *flow, _ any) (int, error) { return w.Now().Year(), nil })
	stuck := durable.NewAgent("stuck", durable.OnSchedule("@monthly", "", func(*none, *durable.Step, any) error { panic("bug") }))
	app := append(recorder(durable.Topic{Filter: "t", MaxAge: time.Second}), yearly.OnSchedule("CRON_TZ=UTC 0 6 1 7 *"), stuck)

	begin := time.Now()
	Test(t, app, func(t *testing.T, n *Node) {
		n.Publish("t", "x")
		n.Advance(3 * 365 * 24 * time.Hour)
		mustEqual(t, n.EventData("workflow.done"), "2030", "2031", "2032")
		mustEqual(t, []string{n.Show("stuck").Status}, "paused")
	})
	if took := time.Since(begin); took > time.Minute {
		t.Errorf("three years took %s", took)
	}
}

func TestLateTickIsSkippedAfterABriefWait(t *testing.T) {
	app := durable.App{durable.NewWorkflow("w", func(w *flow, _ any) (any, error) {
		return nil, errors.Join(w.Sleep(time.Minute), w.Sleep(10*time.Minute))
	}).OnSchedule("@every 1h")}

	Test(t, app, func(t *testing.T, n *Node) {
		n.Advance(time.Hour)
		n.Stop()
		n.Advance(70 * time.Minute)
		n.Deploy(app)
		n.Advance(30 * time.Minute)
		mustEqual(t, n.list("SELECT status FROM run WHERE agent = 'w'"), "done")
	})
}

func TestCallsAreDecided(t *testing.T) {
	attempts := 0
	pay := durable.NewTool("pay", func(context.Context, none) (string, error) {
		if attempts++; attempts == 4 {
			return "paid", nil
		}
		return "", errors.New("no answer")
	}).Approve()

	Test(t, appOf(func(w *flow) (any, error) {
		for range 4 {
			receipt, err := pay.Call(w, none{})
			w.Status(receipt)
			w.Emit("outcome", fmt.Sprint(receipt, err))
		}
		return nil, nil
	}, pay), func(t *testing.T, n *Node) {
		start(n)
		n.Reject("pay", "too much")
		n.Approve("pay")
		n.Resolve("pay", "by hand")
		mustEqual(t, []string{n.Show("r").Progress}, `"by hand"`)

		n.Approve("pay")
		n.Resolve("pay", errors.New("not paid"))
		n.Approve("pay")
		n.Retry("pay")
		mustMatch(t, strings.Join(n.EventData("outcome"), " "), `^".*rejected: too much" "by hand.*" "not paid" "paid.*"$`)
	})
}

func TestBrokerRetainsAndQueues(t *testing.T) {
	state, event := durable.Topic{Filter: "state", Retained: true}, durable.Topic{Filter: "event", MaxAge: time.Minute}
	app := recorder(state, event)
	Test(t, app, func(t *testing.T, n *Node) {
		checked := 0
		want := func(messages ...string) {
			t.Helper()
			mustEqual(t, n.Messages()[checked:], messages...)
			checked = len(n.Messages())
		}
		want("got connected")

		n.Retain("state", "open")
		n.Reconnect()
		want("got open", "got open", "got connected")

		n.Stop()
		n.Publish("event", "fresh")
		n.Publish("other", "before its subscription")
		n.Advance(time.Minute)
		want()
		n.Deploy(recorder(state, event, durable.Topic{Filter: "other"}))
		want("got fresh", "got open", "got connected")

		n.Retain("state", "")
		n.Stop()
		n.Publish("event", "old")
		n.Advance(time.Hour)
		n.Deploy(app)
		want("got ", "got connected")
		mustMatch(t, fmt.Sprint(n.DeadLetters()), `^\[a mqtt.message: .*maximum age`)
	})
}

func TestAppGetsItsOwnMessages(t *testing.T) {
	Test(t, appOf(func(w *flow) (any, error) {
		w.Publish(durable.Message{Topic: "state", Payload: "on", Retain: true})
		return nil, nil
	}, recorder(durable.Topic{Filter: "state", Retained: true})...), func(t *testing.T, n *Node) {
		start(n)
		n.Reconnect()
		mustEqual(t, n.Messages(), "got connected", "state on", "got on", "got on", "got connected")
	})
}

func TestOverlookedProblemsFailTheTest(t *testing.T) {
	buggy := appOf(func(w *flow) (any, error) {
		_ = w.Sleep(time.Second)
		panic("bug")
	})
	unattended := durable.App{durable.NewWorkflow("w", func(*flow, any) (any, error) { panic("bug") }).Unattended()}
	panics := append(appOf(func(w *flow) (any, error) { return price.Call(w, "") }),
		price.Fake(func(context.Context, string) (int, error) { panic("bug") }))

	pause := func(n *Node) { n.Advance(time.Second) }
	for name, c := range map[string]struct {
		app  durable.App
		then func(*Node)
		want string
	}{
		"paused":           {buggy, pause, `^run r is paused: .*node_test.go:\d+`},
		"paused and shown": {buggy, func(n *Node) { pause(n); n.Show("r") }, "^$"},
		"shown too early":  {buggy, func(n *Node) { n.Show("r"); pause(n) }, "^run r is paused"},
		"paused again":     {buggy, func(n *Node) { pause(n); n.Resume("r") }, "^run r is paused"},
		"paused, and gone": {buggy, func(n *Node) { pause(n); n.Cancel("r") }, "^run r is paused"},
		"paused by an operator": {buggy, func(n *Node) {
			n.Operate(func(ctx context.Context, s *node.Store) error {
				_, err := admin.Pause(ctx, s, "default", "r", "")
				return err
			})
		}, "^$"},
		"aborted":           {unattended, func(*Node) {}, `^run r was aborted: .*node_test.go:\d+`},
		"aborted and shown": {unattended, func(n *Node) { n.Show("r") }, "^$"},
		"dead letter":       {buggy, start, "^dead letter: r start: .*already started"},
		"dead letter, read": {buggy, func(n *Node) { start(n); n.DeadLetters() }, "^$"},
		"later dead letter": {buggy, func(n *Node) { start(n); n.DeadLetters(); start(n) }, "^dead letter"},
		"error":             {panics, func(n *Node) { n.Resolve("price", 1) }, "^the node has logged: level=ERROR .*panicked"},
		"error, read":       {panics, func(n *Node) { n.Errors(); n.Resolve("price", 1) }, "^$"},
	} {
		t.Run(name, func(t *testing.T) {
			mustMatch(t, reports(t, c.app, func(n *Node) { start(n); c.then(n) }), c.want)
		})
	}
}

func TestNondeterminismFailsTheTest(t *testing.T) {
	fruits := map[string]bool{"apple": true, "fig": true}
	const line = `.*node_test.go:\d+`
	for name, c := range map[string]struct {
		f    func(w *flow) (any, error)
		want string
	}{
		"map in operations": {func(w *flow) (any, error) {
			for fruit := range fruits {
				w.Publish(durable.Message{Topic: fruit})
			}
			return nil, nil
		}, "step 1: " + line + ".*publish"},
		"map in the result": {func(*flow) (any, error) {
			var list []string
			for fruit := range fruits {
				list = append(list, fruit)
			}
			return list, nil
		}, `step 1: .*"apple","fig"`},
		"map in an event before the last step": {func(w *flow) (any, error) {
			for fruit := range fruits {
				w.Emit(fruit, nil)
			}
			return price.Call(w, "pear")
		}, "step 1: .*fig"},
		"map in the result after Run": {func(w *flow) (any, error) {
			_, err := durable.Run(w, "f", 0, func(context.Context, int) (int, error) { return rand.Int(), nil })
			for fruit := range fruits {
				return fruit, err
			}
			return nil, err
		}, "fig"},
		"time.Now in an operation": {func(w *flow) (any, error) {
			return price.Call(w, time.Now().String())
		}, line + ".*call price"},
		"time.Now in the result": {func(*flow) (any, error) { return time.Now().Weekday(), nil }, "step 1: .*workflow.done"},
		"rand in a duration":     {func(w *flow) (any, error) { return nil, w.Sleep(time.Hour + rand.N(time.Hour)) }, "step 1: "},
	} {
		t.Run(name, func(t *testing.T) {
			// One test may miss the map, but not both.
			got := reports(t, appOf(c.f), start) + reports(t, appOf(c.f), start)
			mustMatch(t, got, "^run r (of the workflow w is not deterministic in|is paused).*"+c.want)
		})
	}
}

func TestRepetitionsHaveNoEffectsAndGrowSlowly(t *testing.T) {
	const calls = 100
	executions, functions := 0, 0
	Test(t, appOf(func(w *flow) (any, error) {
		executions++
		for range calls {
			_, _ = price.Call(w, "fig")
		}
		return durable.Run(w, "f", 0, func(context.Context, int) (int, error) {
			functions++
			return rand.Int(), nil
		})
	}), func(_ *testing.T, n *Node) { start(n) })

	if limit := calls + 2*stepsOfOneKind*repetitions; functions != 1 || executions < repetitions || executions > limit {
		t.Errorf("%d functions and %d executions, want 1 and %d to %d", functions, executions, repetitions, limit)
	}
}

func TestLastStepOfALongRunIsRepeated(t *testing.T) {
	mustMatch(t, reports(t, appOf(func(w *flow) (any, error) {
		for range 3 * stepsOfOneKind {
			_ = w.Sleep(time.Second)
		}
		return nil, w.Sleep(time.Hour + rand.N(time.Hour))
	}), func(n *Node) { start(n); n.Advance(time.Minute) }), "not deterministic in step 25: ")
}
