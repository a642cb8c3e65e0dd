package executor

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/internal/inbox"
	"postrider/internal/schedule"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

const threeDays = 72 * time.Hour

// batteryless is a node on a machine whose clock is unsynchronized after each boot.
type batteryless struct {
	*node
	test         *testing.T
	machine      *fakeMachine
	options      Options
	log          testkit.Log
	synchronized atomic.Bool
	stop         func()

	mu    sync.Mutex
	steps []string // the type of each input, and how many hours it was late
}

func testBatteryless(t *testing.T, name string, body func(t *testing.T, n *batteryless)) {
	runInBubble(t, name, func(t *testing.T) {
		n := &batteryless{test: t, machine: newFakeMachine(today), stop: func() {}}
		n.options.Logger = n.log.Logger()
		n.node = newNodeOn(t, n.machine, t.TempDir(), singleAgent(n.consume), n.options)
		body(t, n)
	})
}

func (n *batteryless) consume(ctx context.Context, s agent.Step) (agent.Effects, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.steps = append(n.steps, fmt.Sprintf("%s+%.0f", s.Input.Type, s.Late.Hours()))
	if s.Input.Source == "schedule" {
		return agent.Effects{}, nil
	}
	return scripted(ctx, s)
}

// reboot opens the database in a new boot, whose clock differs by the given time.
func (n *batteryless) reboot(by time.Duration) {
	advance(time.Second)
	n.stop()
	n.Exec("SELECT 1")
	n.machine.reboot()
	n.machine.set(n.machine.now().Add(by))
	n.synchronized.Store(false)
	n.clocks = n.machine.clocks()
	n.clocks.Status = func() sqlite.ClockStatus {
		if n.synchronized.Load() {
			return sqlite.ClockSynchronized
		}
		return sqlite.ClockUnsynchronized
	}
	n.restart(n.test, singleAgent(n.consume), n.options)
}

func (n *batteryless) serve() {
	n.stop()
	n.restart(n.test, singleAgent(n.consume), n.options)
	n.stop = n.start(n.test)
}

func (n *batteryless) correct(by time.Duration) {
	n.machine.set(n.machine.now().Add(by))
	n.synchronized.Store(true)
}

// add stores an input. a.Expires is relative.
func (n *batteryless) add(run, typ string, a inbox.Arrival) {
	a.Tenant, a.Agent, a.Run, a.ID, a.Type, a.Source, a.Data = "default", "a", run, typ, typ, "cli", []byte("{}")
	if a.Expires != 0 {
		a.Expires += n.store.SteadyUS()
	}
	n.Write(func(ctx context.Context, tx *sqlite.Tx) error { return inbox.DeliverLocal(ctx, tx, a) })
}

func (n *batteryless) tickOn(text string) {
	spec, err := schedule.Parse(text)
	testkit.Must(n.test, err)
	n.options.Schedules = append(n.options.Schedules, Schedule{Spec: spec, Agent: "a", Run: "r"})
}

// mustTake lets some seconds pass, and checks the steps since its last call.
func (n *batteryless) mustTake(seconds int, want string) {
	n.test.Helper()
	advance(time.Duration(seconds) * time.Second)
	n.mu.Lock()
	defer n.mu.Unlock()
	if got := strings.Join(n.steps, " "); got != want {
		n.test.Fatalf("got the steps %q, want %q", got, want)
	}
	n.steps = nil
}

func TestCorrectedClockRevisesEarlierWork(t *testing.T) {
	t.Parallel()
	for _, running := range []bool{true, false} {
		testBatteryless(t, fmt.Sprint("running ", running), func(t *testing.T, n *batteryless) {
			n.tickOn("CRON_TZ=UTC 0 0 3 3 *") // in 36 hours
			n.tickOn("@every 40h")
			n.serve()
			n.add("r", "in48", inbox.Arrival{In: 48 * time.Hour})
			n.add("r", "at30", inbox.Arrival{AtUS: today.Add(30 * time.Hour).UnixMicro()})
			n.add("r", "in24", inbox.Arrival{In: 24 * time.Hour})
			n.add("later", "in72", inbox.Arrival{In: threeDays + 30*time.Second})

			n.reboot(-240 * 24 * time.Hour)
			n.serve()
			n.add("r", "new", inbox.Arrival{In: 20 * time.Second})
			n.mustTake(2, "")
			if !running {
				n.stop()
			}
			n.correct(240*24*time.Hour + threeDays)
			if !running {
				n.add("x", "first writer", inbox.Arrival{In: time.Hour})
				n.serve()
			}

			n.mustTake(2, "in24+48 at30+42 schedule.tick+36 schedule.tick+32 in48+24")
			n.mustTake(18, "new+0")
			n.mustTake(10, "in72+0")
		})
	}

	testBatteryless(t, "pending inputs keep their order", func(t *testing.T, n *batteryless) {
		n.add("r", "timeout", inbox.Arrival{In: time.Hour})
		n.add("r", "old", inbox.Arrival{})
		n.reboot(0)
		n.add("r", "answer", inbox.Arrival{})
		n.correct(threeDays)
		n.serve()
		n.mustTake(1, "old+72 answer+0 timeout+71")
	})

	testBatteryless(t, "whole intervals", func(t *testing.T, n *batteryless) {
		n.tickOn("@every 20s")
		n.serve()
		n.mustTake(21, "schedule.tick+0")
		n.reboot(0)
		n.serve()
		n.correct(threeDays)
		n.mustTake(2, "schedule.tick+0")
	})

	testBatteryless(t, "rewind", func(t *testing.T, n *batteryless) {
		n.Send("a", "r", "set", `{"commands": [{"id": "x", "type": "timer", "in": "100h"}]}`)
		n.Send("a", "r", "cancel", `{"cancel": ["x"]}`)
		for range 2 { // the timer is pending in neither revision
			n.settle()
			n.reboot(0)
			n.correct(threeDays)
		}
		n.RewindWith(admin.Rewinding{Tenant: "d", Run: "r", To: 1})
		const lateHours = "SELECT (steady_us - due_us) / 3600000000 FROM inbox, meta WHERE type = 'timer'"
		if got := n.Value(lateHours); got != "44" {
			t.Errorf("the timer is %s hours late, want 44", got)
		}
	})

	testBatteryless(t, "years ahead", func(t *testing.T, n *batteryless) {
		const years = 3650 * 24 * time.Hour
		n.options.MaxAge = map[string]time.Duration{"door": 2 * time.Hour}
		n.tickOn("@every 24h")
		n.serve()
		n.stop()
		n.add("r", "expiring", inbox.Arrival{Expires: (2 * time.Hour).Microseconds()})
		n.add("r", "press", inbox.Arrival{Topic: "door"})
		n.add("s", "timer", inbox.Arrival{In: time.Hour + 20*time.Second})
		n.reboot(years)
		n.serve()
		n.mustTake(5, "")
		n.correct(time.Hour - years)
		n.mustTake(2, "expiring+1 press+1")
		n.mustTake(15, "timer+0")
	})

	testBatteryless(t, "expiry report", func(t *testing.T, n *batteryless) {
		n.Send("a", "r", "1", "{"+expiringOff+"}")
		n.settle()
		n.reboot(0)
		n.serve()
		advance(10 * time.Second)
		n.correct(threeDays)
		for range 2 {
			advance(10 * time.Second)
			if got := n.Value(reportsQuery); got != valveReport {
				t.Fatalf("the reports are %s, want %s", got, valveReport)
			}
			n.serve()
		}
	})
}

func TestExpiringInputsWaitForTheClock(t *testing.T) {
	t.Parallel()
	for kind, old := range map[string]inbox.Arrival{"expiry": {Expires: time.Hour.Microseconds()}, "max age": {Topic: "door"}} {
		for name, then := range map[string]func(n *batteryless){
			"corrected": func(n *batteryless) { n.correct(threeDays); n.mustTake(2, "behind+0") },
			"confirmed": func(n *batteryless) { n.correct(0); n.mustTake(2, "old+0 behind+0") },
			"confirmed while stopped": func(n *batteryless) {
				n.stop()
				n.correct(0)
				n.serve()
				n.mustTake(2, "old+0 behind+0")
			},
			"never set": func(n *batteryless) { n.serve(); n.mustTake(34, ""); n.mustTake(2, "old+0 behind+0") },
		} {
			testBatteryless(t, kind+", "+name, func(t *testing.T, n *batteryless) {
				n.options.MaxAge = map[string]time.Duration{"door": time.Hour}
				n.add("r", "old", old)
				n.reboot(0)
				n.serve()
				n.add("r", "behind", inbox.Arrival{})
				n.add("other", "new", old)
				n.mustTake(10, "new+0")
				then(n)
				if !strings.Contains(n.log.String(), "the clock is not synchronized") {
					t.Error("the wait was not logged")
				}
			})
		}
	}
}

func TestClockJumpKeepsTimersAndTicksInOrder(t *testing.T) {
	t.Parallel()
	testBatteryless(t, "first boot", func(t *testing.T, n *batteryless) {
		n.tickOn("CRON_TZ=UTC 0 0 3 3 *")
		n.serve()
		n.add("r", "at40", inbox.Arrival{AtUS: today.Add(40 * time.Hour).UnixMicro()})
		n.add("r", "at30", inbox.Arrival{AtUS: today.Add(30 * time.Hour).UnixMicro()})
		n.mustTake(1, "")
		n.correct(threeDays)
		n.wakeMaintenance.Signal() // the ticker notices first
		n.mustTake(2, "at30+42 schedule.tick+36 at40+32")
	})
}
