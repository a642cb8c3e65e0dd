package executor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/internal/record"
	"postrider/internal/schedule"
	"postrider/internal/test/testkit"
)

// tickedNode is a node with schedules for run r of agent a, on a fake machine.
type tickedNode struct {
	*node
	machine *fakeMachine
	options Options
	log     testkit.Log
	metrics *prometheus.Registry

	mu    sync.Mutex
	ticks []string // the time of each consumed tick, with the number of missed ticks if there are any
	reply func() (agent.Effects, error)
}

func newTickedNode(t *testing.T, wall time.Time, specs ...string) *tickedNode {
	n := &tickedNode{machine: newFakeMachine(wall), options: routed("b=n2")}
	n.options.Logger, n.options.MaxAttempts = n.log.Logger(), 1
	n.node = newNodeOn(t, n.machine, t.TempDir(), nil, n.options)
	n.configure(t, specs...)
	return n
}

// configure restarts the node with other schedules.
func (n *tickedNode) configure(t *testing.T, specs ...string) {
	n.options.Schedules = nil
	for _, text := range specs {
		spec, err := schedule.Parse(text)
		testkit.Must(t, err)
		n.options.Schedules = append(n.options.Schedules, Schedule{Spec: spec, Agent: "a", Run: "r"})
	}
	n.restartAfter(t, 0)
}

// restartAfter restarts the node without any shutdown, after some downtime.
func (n *tickedNode) restartAfter(t *testing.T, downtime time.Duration) {
	advance(downtime)
	n.metrics = prometheus.NewRegistry()
	n.options.Metrics = n.metrics
	n.restart(t, singleAgent(n.consume), n.options)
	n.runFor(0, time.Second)
}

func (n *tickedNode) consume(_ context.Context, s agent.Step) (e agent.Effects, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.reply != nil {
		if e, err = n.reply(); err != nil {
			return e, err
		}
	}
	var tick struct {
		Time   string
		Missed int
	}
	err = json.Unmarshal(s.Input.Data, &tick)
	if tick.Missed > 0 {
		tick.Time += fmt.Sprint(" missed ", tick.Missed)
	}
	n.ticks = append(n.ticks, strings.TrimPrefix(tick.Time, "2026-"))
	return e, err
}

// runFor stores and consumes ticks now, and after each poll interval during d.
func (n *tickedNode) runFor(d, poll time.Duration) {
	for end := time.Now().Add(d); ; advance(poll) {
		for busy := true; busy; {
			n.settle()
			stored, err := n.ticker.Tick(context.Background())
			testkit.Must(n.T, err)
			busy = stored || n.ticker.Delay(time.Second) == 0
		}
		if !time.Now().Before(end) {
			return
		}
	}
}

// expect checks the ticks that were consumed since its last call.
func (n *tickedNode) expect(want ...string) {
	n.T.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	if got, want := strings.Join(n.ticks, ", "), strings.Join(want, ", "); got != want {
		n.T.Errorf("got the ticks [%s], want [%s]", got, want)
	}
	n.ticks = nil
}

func TestScheduleTicksOnTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newTickedNode(t, today, "@every 1.05s") // not a multiple of the poll interval
		n.start(t)
		advance(1049 * time.Millisecond)
		n.expect()
		advance(time.Millisecond)
		n.expect("03-01T12:00:01.05Z")
		advance(1050 * time.Millisecond)
		n.expect("03-01T12:00:02.1Z")
		want := `schedule.tick schedule {"schedule":"@every 1.05s","time":"2026-03-01T12:00:01.05Z","missed":0}`
		n.WantValue("SELECT type || ' ' || source || ' ' || CAST(data AS TEXT) FROM inbox ORDER BY id", want)
	})
}

func TestOneTickReportsThoseMissedDuringDowntime(t *testing.T) {
	t.Parallel()
	for _, spec := range []string{"TZ=UTC * * * * *", "@every 1m"} {
		runInBubble(t, spec, func(t *testing.T) {
			n := newTickedNode(t, today, spec)
			n.restartAfter(t, 150*time.Second) // before its first tick
			n.expect("03-01T12:02:00Z missed 1")
			n.restartAfter(t, 0)
			n.runFor(30*time.Second, 30*time.Second)
			n.restartAfter(t, 0)
			n.expect("03-01T12:03:00Z")

			n.machine.set(n.machine.now().Add(30 * 24 * time.Hour)) // switched off for a month
			n.machine.reboot()
			n.clocks = n.machine.clocks()
			n.restartAfter(t, 0)
			n.runFor(time.Minute, time.Minute)
			n.expect("03-31T12:03:00Z missed 43199", "03-31T12:04:00Z")
			const want = `# HELP postrider_schedule_ticks_total Ticks of schedules: stored as an input, or missed and reported by a later tick.
# TYPE postrider_schedule_ticks_total counter
postrider_schedule_ticks_total{outcome="missed"} 43199
postrider_schedule_ticks_total{outcome="stored"} 2
`
			if err := testutil.GatherAndCompare(n.metrics, strings.NewReader(want), "postrider_schedule_ticks_total"); err != nil {
				t.Error(err)
			}
		})
	}
}

// A tick and its schedule's position are stored together or not at all.
func TestTickSurvivesAFailureOfAnyStatement(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newTickedNode(t, today, "@every 1m")
		advance(time.Minute)
		for failing, done := 0, false; !done; failing++ {
			statements := 0
			n.before = func(string) error {
				if statements++; statements > failing {
					return errors.New("power cut")
				}
				return nil
			}
			_, err := n.ticker.Tick(t.Context())
			n.before, done = nil, err == nil
			if done != (n.Value("SELECT count(*) FROM inbox") == "1") || done != (n.Value("SELECT count(input) FROM schedule") == "1") {
				t.Fatalf("with statement %d failing, the result %v does not match the database", failing, err)
			}
		}
		n.restartAfter(t, 0)
		n.expect("03-01T12:01:00Z")
	})
}

// The last tick that a run gets is the latest one, so it ends in the state that the time of day calls for.
func TestTicksDoNotPileUpBehindAPausedRun(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newTickedNode(t, today, "TZ=UTC 0 22 * * *", "TZ=UTC 0 6 * * *")
		n.reply = func() (agent.Effects, error) { return agent.Effects{}, errors.New("broken") }
		n.runFor(3*24*time.Hour+11*time.Hour, time.Hour)
		if got := n.Value("SELECT status || (SELECT count(*) FROM inbox) FROM run"); got != "paused2" {
			t.Errorf("got %s, want a paused run with one input per schedule", got)
		}
		n.restartAfter(t, 0)
		n.reply = nil
		n.Must(admin.Resume(t.Context(), n.store, record.DefaultTenant, "r", ""))
		n.stopping.Store(true) // one step at a time, so that the first schedule is free before the second
		n.workOn("r")
		n.Must(n.ticker.Tick(t.Context()))
		n.runFor(0, time.Second)
		n.expect("03-01T22:00:00Z", "03-02T06:00:00Z", "03-04T06:00:00Z missed 1", "03-04T22:00:00Z missed 2")
	})
}

func TestScheduleWaitsForAnEndedRun(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newTickedNode(t, today, "@every 1m")
		n.reply = func() (agent.Effects, error) { return agent.Effects{Next: agent.Done}, nil }
		n.runFor(4*time.Minute, 20*time.Second)
		n.expect("03-01T12:01:00Z")
		if logged, inputs := n.log.Count(`reason="the run is done"`), n.Value("SELECT count(*) FROM inbox"); logged != 3 || inputs != "1" {
			t.Errorf("got %d warnings and %s inputs, want 3 and 1", logged, inputs)
		}
		n.Must(admin.Reopen(t.Context(), n.store, record.DefaultTenant, "r", ""))
		n.runFor(0, time.Second)
		n.expect("03-01T12:04:00Z missed 2")
	})
}

func TestScheduleContinuesAfterADeadLetterAndWaitsAtALimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newTickedNode(t, today, "@every 1m")
		n.reply = func() (agent.Effects, error) { return agent.Effects{}, &agent.Error{Code: agent.Terminal} }
		n.runFor(time.Minute, time.Minute)
		n.reply = nil
		n.runFor(time.Minute, time.Minute)
		n.expect("03-01T12:02:00Z")
		n.Exec("UPDATE meta SET max_backlog = 1")
		n.runFor(2*time.Minute, time.Minute)
		n.expect()
		n.Exec("UPDATE meta SET max_backlog = 0")
		n.runFor(0, time.Minute)
		n.expect("03-01T12:04:00Z missed 1")
	})
}

func TestScheduleTicksOnceAcrossDaylightSavingChanges(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		start time.Time
		want  []string
	}{
		"spring": {time.Date(2026, 3, 28, 23, 0, 0, 0, time.UTC), []string{"03-29T03:30:00+02:00", "03-30T02:30:00+02:00"}},
		"autumn": {time.Date(2026, 10, 24, 23, 0, 0, 0, time.UTC), []string{"10-25T02:30:00+02:00", "10-26T02:30:00+01:00"}},
	} {
		runInBubble(t, name, func(t *testing.T) {
			n := newTickedNode(t, c.start, "CRON_TZ=Europe/Berlin 30 2 * * *")
			n.runFor(2*time.Hour, 15*time.Minute)
			n.restartAfter(t, 0) // at the moment of the change
			n.runFor(26*time.Hour, 15*time.Minute)
			n.expect(c.want...)
		})
	}
}

func TestSettingTheClockRepeatsNoTick(t *testing.T) {
	t.Parallel()
	const hourly = "TZ=UTC @hourly"
	runInBubble(t, "back by an hour", func(t *testing.T) {
		n := newTickedNode(t, today, hourly)
		n.runFor(time.Hour, time.Hour)
		n.machine.set(today.Add(-time.Hour))
		n.runFor(3*time.Hour, time.Hour)
		n.expect("03-01T13:00:00Z", "03-01T14:00:00Z")
	})
	runInBubble(t, "back by five hours", func(t *testing.T) {
		n := newTickedNode(t, today, hourly)
		n.restartAfter(t, 5*time.Hour)
		n.machine.set(today)
		n.runFor(0, time.Hour)
		n.restartAfter(t, 4*time.Hour)
		n.runFor(2*time.Hour, time.Hour) // 17:00 comes again, with another number of missed ticks
		n.expect("03-01T17:00:00Z missed 4", "03-01T16:00:00Z missed 3", "03-01T18:00:00Z")
	})
	runInBubble(t, "years ahead and back", func(t *testing.T) {
		n := newTickedNode(t, today, hourly)
		n.runFor(time.Hour, time.Hour)
		n.machine.set(today.AddDate(4, 0, 0))
		n.runFor(0, time.Hour)
		n.machine.set(today)
		n.runFor(2*time.Hour, time.Hour)
		n.expect("03-01T13:00:00Z", "2030-03-01T12:00:00Z missed 35062", "03-01T14:00:00Z")
	})
	runInBubble(t, "not set at first", func(t *testing.T) {
		n := newTickedNode(t, time.Unix(0, 0), hourly)
		n.runFor(time.Hour, time.Hour)
		n.machine.set(today)
		n.runFor(time.Hour, time.Hour)
		n.expect("03-01T13:00:00Z")
		if n.log.Count("the clock is not set") == 0 {
			t.Errorf("log: %s", &n.log)
		}
	})
	runInBubble(t, "an interval keeps its length", func(t *testing.T) {
		n := newTickedNode(t, today, "@every 1h")
		n.machine.set(today.Add(-2 * time.Hour))
		n.runFor(time.Hour, time.Hour)
		n.machine.set(today.Add(24 * time.Hour))
		n.runFor(time.Hour, time.Hour)
		n.expect("03-01T11:00:00Z", "03-02T13:00:00Z")
	})
}

func TestRemovedScheduleForgetsItsPosition(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newTickedNode(t, today, "@every 1h", "@every 90m")
		n.configure(t, "@every 90m")
		advance(3 * time.Hour)
		n.configure(t, "@every 1h", "@every  90m")
		n.expect("03-01T15:00:00Z missed 1")
	})
}

func TestTickForARoutedAgentIsHandedOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newTickedNode(t, today, "@every 1m")
		n.runFor(time.Minute, time.Minute) // a local run has the same name
		n.options.Schedules[0].Agent = "b"
		n.restartAfter(t, 0)
		n.runFor(2*time.Minute, time.Minute)
		if got := n.Value("SELECT count(*) FROM outbox WHERE to_node = 'n2' AND to_run = 'r' AND type = 'schedule.tick'"); got != "2" {
			t.Errorf("%s ticks were handed over, want 2", got)
		}
	})
}
