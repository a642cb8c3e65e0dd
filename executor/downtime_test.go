package executor

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/schedule"
	"postrider/internal/setup"
	"postrider/internal/test/testkit"
)

// alarms is a node with two brokers. Agent fed has a rule, agent public has an inbox at the uplink, and agent local has
// neither. Each has one run of its own name.
type alarms struct {
	*node
	options        Options
	uplink, device atomic.Bool // has caught up
	startedAfter   string      // the last checkpoint before the start

	mu   sync.Mutex
	late map[string]time.Duration
}

func newAlarms(t *testing.T, o Options) *alarms {
	t.Helper()
	a := &alarms{options: o, startedAfter: "0", late: map[string]time.Duration{}}
	a.options.Relay = func(context.Context) (setup.Relay, error) {
		return setup.Relay{
			Brokers: []setup.Broker{
				{Role: setup.Uplink, CaughtUp: a.uplink.Load()}, {Role: setup.Device, CaughtUp: a.device.Load()},
			},
			Rules: []setup.Rule{{Kind: setup.Subscribe, Agent: "fed"}, {Kind: setup.Public, Agent: "public"}},
		}, nil
	}
	a.node = newNode(t, map[string]agent.Agent{"fed": a, "public": a, "local": a}, a.options)
	return a
}

const waitingJournal = `{"postrider_journal":1,"waiting":["receive disarm"],` +
	`"journal":[{"step":1,"tag":"t","kind":"start","ops":["receive disarm timeout"]}]}`

// Step acts on the input's type, which may have an argument after a dot.
func (a *alarms) Step(_ context.Context, s agent.Step) (e agent.Effects, _ error) {
	verb, argument, _ := strings.Cut(s.Input.Type, ".")
	switch verb {
	case "arm":
		delay, _ := time.ParseDuration(argument)
		e.Commands = []agent.Command{{ID: "siren", Type: "siren", In: delay}}
	case "disarm":
		e.Cancel = []string{"siren"}
	case "forward":
		<-time.After(time.Second)
		e.Commands = []agent.Command{{Agent: "local", Run: "local", Type: argument}}
	case "ask":
		e.Commands = []agent.Command{{Agent: "far@n2", Run: "far", Type: "question"}}
	case "start":
		e.State = json.RawMessage(waitingJournal)
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	a.late[verb] = s.Late
	return e, nil
}

func (a *alarms) deliver(queued bool, to string, types ...string) {
	for _, kind := range types {
		a.Deliver(ingress.Inbound{
			Tenant: record.DefaultTenant, Agent: to, Run: to, Type: kind, Source: "/panel", Data: []byte("1"),
			CatchingUp: queued,
		})
	}
}

// downFor lets the time pass without an executor, and then starts a new one.
func (a *alarms) downFor(t *testing.T, d time.Duration) (stop func()) {
	t.Helper()
	advance(d)
	a.startedAfter = a.Value("SELECT max(id) FROM checkpoint")
	a.restart(t, a.agents, a.options)
	return a.start(t)
}

// after checks what a run has consumed since the start, when d more has passed.
func (a *alarms) after(d time.Duration, run, want string) {
	a.T.Helper()
	advance(d)

	got := a.Value(`SELECT COALESCE(group_concat(substr(i.type, 1, instr(i.type || '.', '.') - 1), ' ' ORDER BY c.id), '')
		FROM checkpoint c JOIN inbox i ON i.id = c.input WHERE i.run_name = ? AND c.id > ?`, run, a.startedAfter)
	if got != want {
		a.T.Errorf("run %s got %q, want %q", run, got, want)
	}
}

func everyHour(t *testing.T, run string) []Schedule {
	t.Helper()
	spec, err := schedule.Parse("@every 1h")
	testkit.Must(t, err)
	return []Schedule{{Spec: spec, Agent: run, Run: run}}
}

func TestQueuedMessagesGoBeforeAnOverdueTimer(t *testing.T) {
	t.Parallel()
	for _, pure := range []string{"", "fed"} {
		for last, want := range map[string]string{"disarm": "one two disarm live", "three": "one two three siren live"} {
			runInBubble(t, last+pure, func(t *testing.T) {
				a := newAlarms(t, Options{Pure: []string{pure}})
				a.deliver(false, "fed", "arm.1m")
				a.settle()

				a.downFor(t, time.Hour)
				a.deliver(true, "fed", "one", "two")
				a.after(3*time.Second, "fed", "one two")
				a.deliver(true, "fed", last)
				a.device.Store(true) // the uplink stays down
				a.deliver(false, "fed", "live")
				a.after(time.Second, "fed", want)

				if a.late["one"] > time.Second {
					t.Errorf("a message that has just arrived is %s late", a.late["one"])
				}
			})
		}
	}
}

func TestTimersWaitOnlyForTheirOwnBrokerAndOnlyOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := newAlarms(t, Options{})
		for name := range a.agents {
			a.deliver(false, name, "arm.1m")
		}
		a.settle()

		a.downFor(t, time.Hour)
		a.after(0, "local", "siren")
		a.after(time.Second, "public", "")
		a.uplink.Store(true)
		a.after(time.Second, "public", "siren")
		a.after(7*time.Second, "fed", "")
		a.after(time.Second, "fed", "siren")

		a.deliver(false, "fed", "disarm", "arm.1s")
		a.after(1500*time.Millisecond, "fed", "siren disarm arm siren")
	})
}

func TestOnlyTimersFromBeforeTheStartWait(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := newAlarms(t, Options{})
		a.deliver(false, "public", "arm.1m")
		a.settle()
		a.deliver(false, "fed", "arm.1s")

		a.downFor(t, 59*time.Second)
		a.after(2*time.Second, "fed", "arm siren")
		a.after(0, "public", "")
	})
}

func TestQueuedMessageDoesNotPassAnEarlierMessage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := newAlarms(t, Options{})
		a.deliver(false, "fed", "arm.1m")
		a.settle()
		advance(time.Hour)
		a.deliver(false, "fed", "earlier")

		a.downFor(t, time.Hour)
		a.deliver(true, "fed", "queued")
		a.after(10*time.Second, "fed", "siren earlier queued")
	})
}

func TestRestartDuringTheWaitKeepsTheOrder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := newAlarms(t, Options{})
		a.deliver(false, "fed", "arm.1m")
		a.settle()
		a.downFor(t, time.Hour)()
		a.deliver(true, "fed", "one") // by a separate relay

		a.downFor(t, time.Second)
		a.deliver(true, "fed", "two")
		a.after(10*time.Second, "fed", "one two siren")
	})
}

func TestTimersWaitForMessagesThatComeAsCommands(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		first, then, prefix string
		before              []string
	}{
		"a workflow waits for a forwarded input": {"local", "fed", "forward.", []string{"start", "arm.1m"}},
		"a forwarded input has set the timer":    {"fed", "fed", "forward.", []string{"forward.arm.1m"}},
		"the run has asked another node":         {"local", "local", "", []string{"ask", "arm.1m"}},
	} {
		runInBubble(t, name, func(t *testing.T) {
			a := newAlarms(t, Options{})
			a.deliver(false, c.first, c.before...)
			a.settle()

			a.downFor(t, time.Hour)
			a.deliver(true, c.then, c.prefix+"one", c.prefix+"two")
			a.device.Store(true)
			a.uplink.Store(true)
			a.after(3*time.Second, "local", "one two siren")
		})
	}
}

func TestAgentWithARuleAlsoWaitsForForwardedMessages(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := newAlarms(t, Options{})
		a.options.Relay = func(context.Context) (setup.Relay, error) {
			return setup.Relay{
				Brokers: []setup.Broker{{Role: setup.Uplink, CaughtUp: a.uplink.Load()}},
				Rules:   []setup.Rule{{Kind: setup.Subscribe, Agent: "fed"}, {Kind: setup.Subscribe, Agent: "local"}},
			}, nil
		}
		a.deliver(false, "local", "arm.1m")
		a.settle()

		a.downFor(t, time.Hour)
		a.deliver(true, "fed", "forward.one")
		a.uplink.Store(true)
		a.after(2*time.Second, "local", "one siren")
	})
}

func TestOverdueTicksAndTimersComeInTheOrderOfTheirTimes(t *testing.T) {
	t.Parallel()
	for minutes, want := range map[int][2]string{
		50: {"", "queued siren schedule"},
		70: {"schedule", "schedule queued siren"},
	} {
		runInBubble(t, want[1], func(t *testing.T) {
			a := newAlarms(t, Options{Schedules: everyHour(t, "fed")})
			a.deliver(false, "fed", fmt.Sprintf("arm.%dm", minutes))
			a.start(t)()

			a.downFor(t, 90*time.Minute)
			a.after(time.Second, "fed", want[0])
			a.deliver(true, "fed", "queued")
			a.device.Store(true)
			a.after(time.Second, "fed", want[1])

			tick, timer := a.late["schedule"].Truncate(time.Minute), a.late["siren"].Truncate(time.Minute)
			if tick != 30*time.Minute || timer != time.Duration(90-minutes)*time.Minute {
				t.Errorf("the tick is %s late, and the timer %s", tick, timer)
			}
		})
	}
}

// The second tick cannot be stored until the run has consumed the first.
func TestTimerWaitsForAnEarlierTickThatIsNotStoredYet(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := newAlarms(t, Options{Schedules: everyHour(t, "local"), Poll: time.Minute})
		a.deliver(false, "local", "arm.130m")
		a.start(t)
		a.Must(admin.Pause(t.Context(), a.store, record.DefaultTenant, "local", ""))

		advance(150 * time.Minute)
		a.Must(admin.Resume(t.Context(), a.store, record.DefaultTenant, "local", ""))
		a.Wake()
		a.after(time.Second, "local", "arm schedule schedule siren")
	})
}

func TestTimerDoesNotWaitForARefusedTick(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := newAlarms(t, Options{Schedules: everyHour(t, "local")})
		a.deliver(false, "local", "arm.70m")
		a.start(t)()

		a.options.Limits.MaxBacklog = 1
		a.downFor(t, 90*time.Minute)
		a.after(0, "local", "siren")
	})
}

func TestDroppingOldInputsKeepsWhatAWorkflowWaitsFor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := newAlarms(t, Options{})
		pauseAndDrop := func(types ...string) {
			a.deliver(false, "local", types...)
			a.Must(admin.Pause(t.Context(), a.store, record.DefaultTenant, "local", ""))
			advance(time.Hour)
			a.Must(admin.DropAndResume(t.Context(), a.store, record.DefaultTenant, "local", "", 0))
			a.settle()
		}

		pauseAndDrop("noise", "start")
		a.deliver(false, "local", "arm.1m")
		a.settle()
		pauseAndDrop("noise", "start", "disarm", "next")
		a.after(0, "local", "start arm disarm next")

		a.deliver(false, "local", "arm.1m")
		a.settle()
		advance(time.Hour)
		pauseAndDrop("answer")
		a.after(0, "local", "start arm disarm next arm siren answer")
	})
}
