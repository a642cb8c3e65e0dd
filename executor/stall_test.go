package executor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/internal/errcode"
	"postrider/internal/record/ingress"
	"postrider/internal/trait"
)

const stepTimeout = time.Minute

// driver is scripted, except that it times out on data that starts with "hang", and notes its other steps.
type driver struct {
	slots    int
	workflow bool
	failure  error // of a hanging step; nil: a timeout

	mu            sync.Mutex
	fixed         bool
	hanging, peak int
	done          map[string]time.Time // by run and data
	order         []string
}

func (d *driver) Traits() trait.Set {
	return trait.Set{Slots: d.slots, Workflow: d.workflow, SharedPool: d}
}

func (d *driver) Step(ctx context.Context, s agent.Step) (agent.Effects, error) {
	data := strings.Trim(string(s.Input.Data), `"`)
	d.mu.Lock()
	defer d.mu.Unlock()

	if strings.HasPrefix(data, "hang") && !d.fixed {
		d.hanging++
		d.peak = max(d.peak, d.hanging)
		d.mu.Unlock()
		select {
		case <-time.After(stepTimeout):
		case <-ctx.Done():
		}
		d.mu.Lock()
		d.hanging--
		if d.failure != nil {
			return agent.Effects{}, d.failure
		}
		return agent.Effects{}, fmt.Errorf("%w for a minute", errcode.ErrNoReply)
	}

	if strings.HasPrefix(data, "{") && !s.Cancelled {
		return scripted(ctx, s)
	}
	if d.done == nil {
		d.done = map[string]time.Time{}
	}
	d.done[s.Run+" "+data], d.order = time.Now(), append(d.order, data)
	return agent.Effects{}, nil
}

func (d *driver) locked(f func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f()
}

// mustFinish fails unless a step was taken within a number of timeouts.
func (d *driver) mustFinish(t *testing.T, step string, since time.Time, timeouts int) {
	t.Helper()
	d.locked(func() {
		if at, ok := d.done[step]; !ok || at.Sub(since) > time.Duration(timeouts)*stepTimeout+5*time.Second {
			t.Errorf("%s: taken %v, after %s; want at most %d timeouts", step, ok, at.Sub(since), timeouts)
		}
	})
}

func (d *driver) mustHaveTaken(t *testing.T, want string) {
	t.Helper()
	d.locked(func() {
		if got := strings.Join(d.order, " "); got != want {
			t.Errorf("took %q, want %q", got, want)
		}
	})
}

func startDriver(t *testing.T, d *driver, o Options) (n *node, stop func()) {
	o.Poll = 2 * time.Second
	n = newNode(t, map[string]agent.Agent{"a": d, "b": d}, o)
	return n, n.start(t)
}

func unattendedDrivers() Options { return Options{Unattended: []string{"a", "b"}} }

func (n *node) openValve(agentName, run, duration string) {
	n.Send(agentName, run, "open", `{"commands":[{"type":"close","in":"`+duration+`","data":"close"}]}`)
	n.Wake()
	synctest.Wait()
}

// report delivers messages, which are given as TOPIC=DATA.
func (n *node) report(agentName, run string, messages ...string) {
	var batch []ingress.Inbound
	for _, m := range messages {
		topic, data, _ := strings.Cut(m, "=")
		in := reading(run+"/"+topic, data)
		in.Agent, in.Run = agentName, run
		batch = append(batch, in)
	}
	n.Must(n.Receive(context.Background(), batch))
}

func hangingReports(count int) []string { return slices.Repeat([]string{"flow=hang"}, count) }

const deadCount = "SELECT count(*) FROM inbox WHERE outcome = 'dead'"

func TestHangingReportsDoNotHoldUpATimer(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		reports int
		pure    []string
		failure error
	}{
		"timeouts":                 {reports: 12},
		"a pure agent":             {reports: 12, pure: []string{"a"}},
		"more than a batch":        {reports: 450},
		"the driver's own timeout": {reports: 12, failure: errors.New("the read timed out")},
	} {
		runInBubble(t, name, func(t *testing.T) {
			d, o := &driver{slots: 2, failure: c.failure}, unattendedDrivers()
			o.Pure = c.pure
			n, _ := startDriver(t, d, o)
			begin := time.Now()
			n.openValve("a", "r", "30s")
			n.report("a", "r", slices.Concat(hangingReports(3), []string{"level=1"}, hangingReports(c.reports-3),
				[]string{"level=2"})...)
			advance(40 * time.Second)
			n.report("a", "r", "flow=later")
			advance(3 * stepTimeout)

			d.mustFinish(t, "r close", begin, 3) // two attempts of the first report, and one of the second
			d.mustHaveTaken(t, "1 2 close later")
			n.WantValue(deadCount, fmt.Sprint(c.reports))
			if got := strings.Join(n.Failures(), "; "); !strings.Contains(got, stalledCause) {
				t.Errorf("health: %q", got)
			}
			n.WantValue("SELECT count(*) FROM outbox WHERE CAST(data AS TEXT) LIKE '%"+stalledCause+"%'", "1")

			d.locked(func() { d.fixed, d.order = true, nil })
			n.Must(admin.Requeue(t.Context(), n.store, admin.Selection{All: true}, ""))
			advance(5 * time.Second)
			d.mustHaveTaken(t, strings.TrimSpace(strings.Repeat("hang ", c.reports)))
		})
	}
}

func TestOneHangingReportTakesNoOtherWithIt(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		pure    []string
		timeout time.Duration
	}{
		"two attempts":                         {timeout: stepTimeout},
		"a pure agent":                         {timeout: stepTimeout, pure: []string{"a"}},
		"a short timeout, which leaves others": {timeout: 4 * time.Second},
	} {
		runInBubble(t, name, func(t *testing.T) {
			d, o := &driver{slots: 2}, unattendedDrivers()
			o.Pure, o.StepDeadline = c.pure, c.timeout
			n, _ := startDriver(t, d, o)
			n.openValve("a", "r", "1s")
			n.report("a", "r", "flow=hang", "flow=1", "flow=2", "flow=3", "flow=4", "flow=5")
			advance(2*c.timeout + 3500*time.Millisecond) // with the delays of two retries

			d.mustHaveTaken(t, "1 2 3 4 5 close")
			n.WantValue(deadCount, "1")
		})
	}
}

func TestTimeoutsOfAnEarlierBacklogTakeNoLaterReport(t *testing.T) {
	t.Parallel()
	for _, earlier := range []int{1, 3} {
		runInBubble(t, fmt.Sprint(earlier), func(t *testing.T) {
			d := &driver{slots: 2}
			n, _ := startDriver(t, d, unattendedDrivers())
			n.openValve("a", "r", "1s")
			n.report("a", "r", hangingReports(earlier)...)
			advance(4 * stepTimeout)

			n.Send("a", "r", "again", `{"commands":[{"type":"close","in":"1s","data":"close"}]}`)
			n.Wake()
			synctest.Wait()
			n.report("a", "r", "flow=hang", "flow=1", "flow=2")
			advance(3 * stepTimeout)
			d.mustHaveTaken(t, "close 1 2 close")
		})
	}
}

func TestStalledTopicKeepsItsMessagesUntilATimerIsDue(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := &driver{slots: 2}
		n, _ := startDriver(t, d, unattendedDrivers())
		due := time.Now().Add(330 * time.Second)
		n.openValve("a", "r", "330s")
		n.report("a", "r", hangingReports(12)...)

		advance(320 * time.Second)
		n.WantValue(deadCount, "4") // the first had two attempts
		advance(stepTimeout)
		d.mustFinish(t, "r close", due, 1)
		n.WantValue(deadCount, "12")
	})
}

func TestOnlyTimeoutsInARowStallATopic(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d, o := &driver{slots: 2}, unattendedDrivers()
		o.MaxAttempts = 1
		n, _ := startDriver(t, d, o)
		n.openValve("a", "r", "30s")
		n.report("a", "r", "flow=hang", "flow=1", "flow=hang", "level=hang", "flow=2", "level=3")
		advance(4 * stepTimeout)
		d.mustHaveTaken(t, "1 2 3 close")
	})
}

func TestSharedCommitEndsASeriesOfTimeouts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d, o := &driver{slots: 2}, unattendedDrivers()
		o.Pure = o.Unattended
		n, _ := startDriver(t, d, o)
		n.report("a", "r", "flow=hang", "flow=1", "flow=2", "flow=3")
		advance(3 * stepTimeout)

		n.openValve("a", "r", "30s")
		n.report("a", "r", "level=hang", "flow=4")
		advance(2 * stepTimeout)
		d.mustHaveTaken(t, "1 2 3 4 close")
	})
}

func TestOnlyUnattendedHandlersLoseMessagesToATimer(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		workflow bool
		o        Options
	}{"a workflow": {true, unattendedDrivers()}, "an attended agent": {}} {
		runInBubble(t, name, func(t *testing.T) {
			d := &driver{slots: 2, workflow: c.workflow}
			n, _ := startDriver(t, d, c.o)
			n.openValve("a", "r", "30s")
			n.report("a", "r", hangingReports(3)...)
			advance(3 * stepTimeout)
			d.locked(func() { d.fixed = true })
			advance(2 * stepTimeout)
			d.mustHaveTaken(t, "hang hang hang close")
		})
	}
}

func TestStalledTopicIsFoundAgainAfterARestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := &driver{slots: 2}
		n, stop := startDriver(t, d, unattendedDrivers())
		n.openValve("a", "r", "150s")
		n.report("a", "r", hangingReports(12)...)
		advance(140 * time.Second)
		stop()

		n.restart(t, n.agents, n.o)
		begin := time.Now()
		n.start(t)
		advance(4 * stepTimeout)
		d.mustFinish(t, "r close", begin, 3)
	})
}

func TestHangingRunsLeaveAProcessForOthers(t *testing.T) {
	t.Parallel()
	const runs = 8
	for name, c := range map[string]struct {
		slots, workers int
		agents         string
		peak, wait     int // hanging steps at once; timeouts that a healthy run may wait
	}{
		"two processes":    {slots: 2, agents: "a", peak: 1},
		"four processes":   {slots: 4, agents: "a", peak: 3},
		"agents of an app": {slots: 2, agents: "ab", peak: 1},
		"few workers":      {slots: 8, workers: 4, agents: "a", peak: 2},
		"a single process": {slots: 1, agents: "a", peak: 1, wait: 1},
	} {
		runInBubble(t, name, func(t *testing.T) {
			d, o := &driver{slots: c.slots}, unattendedDrivers()
			o.Workers = c.workers
			n, _ := startDriver(t, d, o)
			for i := range runs {
				n.report(string(c.agents[i%len(c.agents)]), fmt.Sprint("r", i), hangingReports(12)...)
			}
			advance(stepTimeout + 10*time.Second)
			if got := n.Stalls(); !strings.HasPrefix(got, "agent a: steps are timing out") {
				t.Errorf("health after the first timeouts: %q", got)
			}

			advance(runs * stepTimeout) // every run has now timed out
			d.locked(func() { d.peak = 0 })
			for i := range 3 {
				begin := time.Now()
				n.report("a", "healthy", fmt.Sprint("lamp=", i))
				advance(stepTimeout + 7*time.Second)
				d.mustFinish(t, fmt.Sprint("healthy ", i), begin, c.wait)
			}
			d.locked(func() {
				if d.fixed = true; d.peak != c.peak {
					t.Errorf("%d steps were hanging at once, want %d", d.peak, c.peak)
				}
			})

			advance(stepTimeout + 10*time.Second)
			n.WantValue("SELECT count(*) FROM run WHERE status <> 'idle'", "0")
			if got := n.Stalls(); got != "" {
				t.Errorf("health after the fix: %q", got)
			}
		})
	}
}

func TestTimersAndCancellationsOfHangingRunsDoNotWaitForEachOther(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const runs = 6
		d := &driver{slots: 2}
		n, _ := startDriver(t, d, unattendedDrivers())
		n.Send("a", "cancelled", "1", `{"cancellable":true}`)
		due := time.Now().Add(22 * time.Minute) // each run has then had three timeouts
		for i := range runs {
			n.openValve("a", fmt.Sprint("r", i), "22m")
		}
		n.report("a", "cancelled", hangingReports(12)...)
		for i := range runs {
			n.report("a", fmt.Sprint("r", i), hangingReports(12)...)
		}

		advance(23*time.Minute + 5*time.Second)
		for i := range runs {
			d.mustFinish(t, fmt.Sprint("r", i, " close"), due, 1)
		}

		for i := range runs {
			n.report("a", fmt.Sprint("r", i), hangingReports(12)...)
		}
		advance(stepTimeout + 5*time.Second)
		n.Must(admin.Cancel(t.Context(), n.store, "d", "cancelled", ""))
		advance(5 * time.Second)
		n.WantValue("SELECT count(*) FROM inbox WHERE source = 'cancel' AND consumed_step IS NOT NULL", "1")
	})
}

// The result of the call that has opened a valve arrives behind the reports, and ahead of the timer.
func TestInputBetweenStalledMessagesAndATimerDoesNotWaitForAllHangingRuns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const runs = 8
		d := &driver{slots: 2}
		n, _ := startDriver(t, d, unattendedDrivers())
		due := time.Now().Add(20 * time.Minute)
		n.openValve("a", "r", "20m")
		n.report("a", "r", append(hangingReports(12), "level=1")...)
		for i := range runs {
			n.report("a", fmt.Sprint("other", i), hangingReports(12)...)
		}

		advance(23 * time.Minute)
		d.mustFinish(t, "r close", due, 2)
	})
}

func TestLaterRunsDoNotWaitForTheFirstTimeoutOfEveryHangingRun(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := &driver{slots: 2}
		n, _ := startDriver(t, d, unattendedDrivers())
		first := time.Now()
		for i := range 20 {
			n.report("a", fmt.Sprint("r", i), hangingReports(2)...)
			if advance(10 * time.Millisecond); i == 3 {
				n.report("a", "early", "lamp=on")
			}
		}

		for round := range 3 {
			begin := time.Now()
			n.report("a", "hall", fmt.Sprint("lamp=", round))
			n.report("a", "porch", fmt.Sprint("lamp=", round))
			advance(stepTimeout + 7*time.Second)
			d.mustFinish(t, fmt.Sprint("hall ", round), begin, 1)
			d.mustFinish(t, fmt.Sprint("porch ", round), begin, 1)
		}
		advance(stepTimeout)
		d.mustFinish(t, "early on", first, 3)
	})
}
