package executor

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/internal/inbox"
	"postrider/executor/query"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
)

var (
	maxAge30s = Options{MaxAge: map[string]time.Duration{"s/#": 30 * time.Second, "+/+": time.Hour}}
	latest    = Options{Latest: []string{"s/#"}}
)

// reading is a plain message from a subscription rule, for run r of agent a.
func reading(topic, value string) ingress.Inbound {
	return ingress.Inbound{Tenant: "d", Agent: "a", Run: "r", Type: ingress.TypeRaw, Source: "mqtt:" + topic,
		Topic: topic, Data: []byte(`"` + value + `"`)}
}

// readings returns count readings, whose values count from 0.
func readings(topic string, count int) (list []ingress.Inbound) {
	for i := range count {
		list = append(list, reading(topic, fmt.Sprint(i)))
	}
	return list
}

// valueLog is an agent that notes the data of its inputs, and the attempt unless it is the first.
type valueLog struct {
	seen   []string
	during func() error // runs in each step
}

func (v *valueLog) Step(_ context.Context, s agent.Step) (agent.Effects, error) {
	value := strings.Trim(string(s.Input.Data), `"`)
	if s.Attempt > 1 {
		value += fmt.Sprint("#", s.Attempt)
	}
	v.seen = append(v.seen, value)

	if v.during != nil {
		return agent.Effects{}, v.during()
	}
	return agent.Effects{}, nil
}

func (v *valueLog) agents() map[string]agent.Agent { return map[string]agent.Agent{"a": v} }

func (v *valueLog) mustHave(t *testing.T, want string) {
	t.Helper()
	if got := strings.Join(v.seen, " "); got != want {
		t.Errorf("the agent got %q, want %q", got, want)
	}
}

// sweep runs one pass of the sweeper.
func (n *node) sweep() {
	n.T.Helper()
	sweeper := inbox.NewSweeper(n.store, n.skip)
	for more := true; more; {
		var err error
		if more, err = sweeper.SweepBatch(context.Background()); err != nil {
			n.T.Fatalf("sweep: %v", err)
		}
	}
}

// mustHaveSkipped checks the counters, and that the inbox has no other rows than the given number without an outcome.
func (n *node) mustHaveSkipped(old, superseded, rows int) {
	n.T.Helper()
	got := fmt.Sprint(n.store.Warnings(inbox.SkippedOld), n.store.Warnings(inbox.SkippedSuperseded),
		" ", n.Value("SELECT count(*) || ' ' || count(outcome) FROM inbox"))
	if want := fmt.Sprint(old, superseded, rows, 0); got != want {
		n.T.Errorf("too old, superseded, rows, ended rows: %s, want %s", got, want)
	}
}

func TestMaxAgeSkipsOnlyOldInputsOfItsTopics(t *testing.T) {
	t.Parallel()
	for _, swept := range []bool{false, true} {
		runInBubble(t, fmt.Sprint("swept ", swept), func(t *testing.T) {
			var v valueLog
			n := newNode(t, v.agents(), maxAge30s)
			event := reading("s/1", "old-event")
			event.ID, event.Type, event.Source = "e1", "hot", "/press"
			imitation := reading("s/1", "imitation")
			imitation.ID, imitation.Topic = "e2", ""

			n.Deliver(readings("s/1", 450)...)
			n.Deliver(event, reading("door/1", "door"), imitation)
			advance(time.Second)
			n.Deliver(reading("s/1", "fresh"))
			advance(30 * time.Second)
			if swept {
				n.sweep()
				n.mustHaveSkipped(451, 0, 3)
			}
			n.settle()

			v.mustHave(t, "door imitation fresh")
			n.mustHaveSkipped(451, 0, 3)
			if got := n.Deliver(event); got[0] != record.Duplicate {
				t.Errorf("a redelivery of a skipped event is %s", got[0])
			}
		})
	}
}

func TestLatestKeepsTheNewestPerTopicAndRun(t *testing.T) {
	t.Parallel()
	for _, swept := range []bool{false, true} {
		runInBubble(t, fmt.Sprint("swept ", swept), func(t *testing.T) {
			var v valueLog
			n := newNode(t, v.agents(), latest)
			otherRun := reading("s/1", "other")
			otherRun.Run = "r2"
			for _, batch := range [][]ingress.Inbound{
				readings("s/1", 450),
				{reading("door", "open"), reading("s/2", "x"), reading("door", "shut")},
				{reading("s/2", "y"), reading("s/1", "last"), otherRun},
			} {
				n.Deliver(batch...)
				advance(time.Second)
			}
			if swept {
				n.sweep()
				n.mustHaveSkipped(0, 451, 5)
			}
			n.settle()

			v.seen = slices.DeleteFunc(v.seen, func(s string) bool { return s == "other" })
			v.mustHave(t, "open shut y last")
			n.mustHaveSkipped(0, 451, 5)
			n.MustBe("r2", "idle", "")
		})
	}
}

// Topics are updated in a fixed or a random order during every step. Each value is the number of its message.
func TestLatestStarvesNoTopic(t *testing.T) {
	t.Parallel()
	for seed := range uint64(8) {
		runInBubble(t, fmt.Sprint("seed ", seed), func(t *testing.T) {
			var v valueLog
			var sent []string // the topic of each message
			n := newNode(t, v.agents(), latest)
			random, topics := rand.New(rand.NewPCG(seed, 0)), []string{"s/a", "s/b", "s/c"}
			v.during = func() error {
				if seed > 1 {
					random.Shuffle(3, reflect.Swapper(topics))
				}
				for i := 0; i < 3 && len(v.seen) < 20; i++ {
					advance(time.Second)
					n.Deliver(reading(topics[i], fmt.Sprint(len(sent))))
					sent = append(sent, topics[i])
				}
				if seed%2 == 0 {
					n.sweep()
				}
				return nil
			}
			_ = v.during()
			n.settle()

			previous, lastStep := -1, map[string]int{}
			for step, value := range v.seen {
				number, _ := strconv.Atoi(value)
				if number <= previous || step-lastStep[sent[number]] > 6 {
					t.Fatalf("message %d on %s is out of order or has waited too long: %s", number, sent[number], v.seen)
				}
				previous, lastStep[sent[number]] = number, step
			}
			v.seen = v.seen[len(v.seen)-3:]
			v.mustHave(t, "57 58 59")
		})
	}
}

func TestLatestDoesNotHideHowLongATopicHasWaited(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var v valueLog
		n := newNode(t, v.agents(), latest)
		for _, value := range []string{"off", "on", "off", "on", "off"} {
			n.Deliver(reading("s/"+value, value))
			n.sweep()
			advance(time.Minute)
		}
		if lags, err := query.ReadLag(t.Context(), n.store); err != nil || lags[0].Age != 4*time.Minute {
			t.Errorf("lag %+v, %v; want the 4 minutes since the first on", lags, err)
		}

		n.settle()
		v.mustHave(t, "on off")
	})
}

// The newest input has its own age.
func TestLatestAndMaxAgeTogether(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var v valueLog
		n := newNode(t, v.agents(), Options{MaxAge: maxAge30s.MaxAge, Latest: latest.Latest})
		n.Deliver(reading("s/1", "old"), reading("s/2", "old"), reading("s/2", "old"))
		advance(20 * time.Second)
		n.Deliver(reading("s/1", "fresh"))
		n.sweep()
		advance(20 * time.Second)
		n.settle()
		v.mustHave(t, "fresh")
		n.mustHaveSkipped(1, 2, 1)
	})
}

func TestInputInFlightIsNotSkipped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var v valueLog
		n := newNode(t, v.agents(), Options{MaxAge: maxAge30s.MaxAge, Latest: latest.Latest})
		v.during = func() error {
			v.during = nil
			advance(time.Minute)
			n.Deliver(reading("s/1", "second"))
			n.sweep()
			return nil
		}
		n.Deliver(reading("s/1", "first"))
		n.settle()
		v.mustHave(t, "first second")
		if steps := n.Show("r").Step; steps != 2 {
			t.Errorf("%d steps were committed, want 2", steps)
		}
	})
}

func TestRetryTakesNoStaleInput(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		next         []ingress.Inbound
		want, status string
	}{
		"a reading inherits the attempts": {[]ingress.Inbound{reading("s/1", "new")}, "old new#2", "paused"},
		"another input does not":          {[]ingress.Inbound{reading("order", "new")}, "old new", "waiting"},
		"no other input":                  {nil, "old", "idle"},
	} {
		runInBubble(t, name, func(t *testing.T) {
			v := valueLog{during: func() error { return errors.New("broken") }}
			n := newNode(t, v.agents(), Options{MaxAge: maxAge30s.MaxAge, MaxAttempts: 2})
			n.Deliver(reading("s/1", "old"))
			n.settle()
			advance(time.Minute)
			n.Deliver(c.next...)
			n.settle()

			v.mustHave(t, c.want)
			n.MustBe("r", c.status, "")
			if d := n.Show("r"); c.status == "idle" && (d.Attempts != 1 || d.LastError == "") {
				t.Errorf("the idle run has %d attempts and the error %q", d.Attempts, d.LastError)
			}
		})
	}
}

func TestFailedAttemptsOutlastAnEmptyQueue(t *testing.T) {
	t.Parallel()
	for topic, want := range map[string][2]string{"s/1": {"old new#2", "paused"}, "order": {"old new", "waiting"}} {
		runInBubble(t, topic, func(t *testing.T) {
			v := valueLog{during: func() error { return errors.New("broken") }}
			n := newNode(t, v.agents(), Options{MaxAge: maxAge30s.MaxAge, MaxAttempts: 2})
			n.Deliver(reading("s/1", "old"))
			n.settle()
			advance(time.Minute)
			n.settle()
			n.MustBe("r", "idle", "")

			n.Deliver(reading(topic, "new"))
			n.settle()
			v.mustHave(t, want[0])
			n.MustBe("r", want[1], "")
		})
	}
}

// The running executor deletes stale inputs that no step will claim, without any retention setting.
func TestSkippedInputsDoNotAccumulate(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(*testing.T, *node, Options){
		"paused": func(*testing.T, *node, Options) {},
		"unhosted": func(t *testing.T, n *node, o Options) {
			n.restart(t, map[string]agent.Agent{"b": agent.Func(adder)}, o)
		},
		"best-effort route": func(t *testing.T, n *node, o Options) {
			o.Routes = map[string]Route{"a": {Node: "n2", BestEffort: true}}
			n.restart(t, map[string]agent.Agent{"b": agent.Func(adder)}, o)
		},
	} {
		runInBubble(t, name, func(t *testing.T) {
			o := Options{MaxAge: map[string]time.Duration{"s/old": 5 * time.Second}, Latest: []string{"s/new"}, MaxAttempts: 1}
			v := valueLog{during: func() error { return errors.New("broken") }}
			n := newNode(t, v.agents(), o)
			prepare(t, n, o)
			n.start(t)
			n.Send("a", "r", "first", "1")

			for range 10 {
				n.Deliver(append(readings("s/old", 30), readings("s/new", 30)...)...)
				advance(time.Second)
			}
			advance(7 * time.Second)
			n.mustHaveSkipped(300, 299, 2)
		})
	}
}

func TestSkipAppliesToInputsFromBeforeTheFlag(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var v valueLog
		n := newNode(t, v.agents(), Options{})
		public := reading("postrider/v1/d/agents/a/inbox", "public")
		n.Deliver(reading("s/1", "older-schema"), public)
		n.Exec("UPDATE inbox SET topic = NULL")
		n.Deliver(reading("s/1", "no-flag"))
		advance(time.Minute)
		n.sweep()
		n.mustHaveSkipped(0, 0, 3)

		n.restart(t, v.agents(), Options{MaxAge: map[string]time.Duration{"#": time.Second}})
		n.settle()
		v.mustHave(t, "public")
	})
}

func TestInputsThatAnOperatorAsksForAreNotSkipped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var v valueLog
		n := newNode(t, v.agents(), Options{MaxAge: maxAge30s.MaxAge, Latest: latest.Latest})
		for _, value := range []string{"1", "2", "dead"} {
			if value == "dead" {
				v.during = func() error { return &agent.Error{Code: agent.Terminal} }
			}
			n.Deliver(reading("s/1", value))
			n.settle()
		}
		advance(time.Hour)

		v = valueLog{}
		n.RewindWith(admin.Rewinding{Run: "r", AllInputs: true})
		n.Must(admin.Requeue(t.Context(), n.store, admin.Selection{All: true}, ""))
		n.sweep()
		n.settle()
		v.mustHave(t, "1 2 dead")
	})
}

func TestLagIsThatOfTheOldestWaitingInput(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var v valueLog
		n := newNode(t, v.agents(), Options{MaxAttempts: 2, BackoffMin: time.Hour, BackoffMax: time.Hour})
		check := func(when, run string, age time.Duration) {
			t.Helper()
			lags, err := query.ReadLag(t.Context(), n.store)
			if err != nil || lags[0].Run != run || lags[0].Age != age || (lags[0].DueUS == 0) != (run == "") {
				t.Errorf("%s: %+v, %v; want run %q and %s", when, lags, err, run, age)
			}
		}

		timer := Input{Tenant: "d", Agent: "a", Run: "timer", Type: "t", Data: []byte("1"), In: 99 * time.Hour}
		n.Must(n.Submit(t.Context(), timer))
		check("a timer", "", 0)

		n.Send("a", "r", "1", "1")
		advance(time.Second)
		n.Send("a", "r", "2", "2")
		advance(time.Second)
		check("ready", "r", 2*time.Second)

		v.during = func() error {
			check("in flight", "r", time.Second)
			v.during = func() error { return errors.New("broken") }
			return v.during()
		}
		n.settle()
		check("in a retry delay", "r", 2*time.Second)

		advance(time.Hour)
		n.settle()
		n.MustBe("r", "paused", "")
		check("paused", "", 0)

		n.restart(t, map[string]agent.Agent{"b": &v}, Options{})
		n.Send("a", "u", "1", "1")
		n.settle()
		advance(time.Second)
		n.MustBe("u", "unhosted", "")
		check("unhosted", "u", time.Second)
	})
}
