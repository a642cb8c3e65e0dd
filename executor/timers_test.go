package executor

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/executor/internal/inbox"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/internal/test/testsize"
)

// fakeMachine is a machine in a synctest bubble. Its uptime follows the bubble's clock, and the test sets its wall clock.
type fakeMachine struct {
	ahead  atomic.Int64 // offset of the wall clock from the bubble's clock
	booted time.Time
	boot   string
}

var today = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

func newFakeMachine(wall time.Time) *fakeMachine {
	w := &fakeMachine{booted: time.Now().Add(-time.Hour), boot: "boot 1"}
	w.set(wall)
	return w
}

func (w *fakeMachine) set(wall time.Time) { w.ahead.Store(int64(time.Until(wall))) }

func (w *fakeMachine) now() time.Time { return time.Now().Add(time.Duration(w.ahead.Load())) }

func (w *fakeMachine) clocks() sqlite.Clocks {
	return sqlite.Clocks{Wall: w.now, Uptime: func() time.Duration { return time.Since(w.booted) }, Boot: w.boot}
}

// reboot restarts the machine. Only the wall clock shows how long it was off.
func (w *fakeMachine) reboot() {
	w.booted, w.boot = time.Now(), w.boot+"+"
}

// stepTimes records when steps were taken, by the type of their input.
type stepTimes struct {
	mu    sync.Mutex
	start time.Time
	lines []string
}

func (d *stepTimes) record(typ string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lines = append(d.lines, fmt.Sprintf("%s %v", typ, time.Since(d.start).Truncate(time.Minute)))
}

func (d *stepTimes) want(t *testing.T, want ...string) {
	t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	got := slices.Sorted(slices.Values(d.lines))
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("steps were taken at\n%q\nwant\n%q", got, want)
	}
}

// newNodeOn opens a node on the machine, with its database in dir, which was created outside the bubble.
func newNodeOn(t *testing.T, w *fakeMachine, dir string, agents map[string]agent.Agent, o Options) *node {
	t.Helper()
	n := withFixture(t, &node{path: filepath.Join(dir, "node.db"), clocks: w.clocks()})
	n.open(t, agents, o)
	return n
}

// Across any clock change or restart, duration timers, retry delays and expiry keep their durations, wall-clock timers
// follow the wall clock, and the step in flight continues.
func TestClockChangeNeitherFiresNorDelaysTimers(t *testing.T) {
	t.Parallel()
	const back = "at 2h0m0s"
	n := 0
	for _, c := range []struct {
		name  string
		wall  time.Time // at start
		set   func(w *fakeMachine)
		again func(w *fakeMachine) // a second change, 15 minutes later
		at    string               // when the wall-clock timer for today plus one hour fires
	}{
		{name: "clock unchanged", wall: today, at: "at 1h0m0s"},
		{name: "1970, then now", wall: time.Unix(100, 0), set: func(w *fakeMachine) { w.set(today.Add(10 * time.Minute)) }, at: "at 1h0m0s"},
		{name: "an hour back", wall: today, set: func(w *fakeMachine) { w.set(w.now().Add(-time.Hour)) }, at: back},
		{name: "years ahead", wall: today, set: func(w *fakeMachine) { w.set(w.now().AddDate(30, 0, 0)) }, at: "at 10m0s"},
		{name: "years ahead and back", wall: today, set: func(w *fakeMachine) { w.set(w.now().AddDate(30, 0, 0)) },
			again: func(w *fakeMachine) { w.set(w.now().AddDate(-30, 0, 0)) }, at: "at 10m0s"},
		{name: "years back and ahead", wall: today, set: func(w *fakeMachine) { w.set(w.now().AddDate(-30, 0, 0)) },
			again: func(w *fakeMachine) { w.set(w.now().AddDate(30, 0, 0)) }, at: "at 1h0m0s"},
	} {
		for _, mode := range []string{"running", "restarted later", "machine restarted later", "set while stopped", "set while off"} {
			if mode == "set while off" && strings.HasPrefix(c.name, "years ahead") {
				continue // indistinguishable from a machine that was off for years
			}
			if n++; n%testsize.Full(4, 1) != 0 { // still includes every change and every mode
				continue
			}
			t.Run(c.name+", "+mode, func(t *testing.T) {
				dir := t.TempDir()
				synctest.Test(t, func(t *testing.T) { clockIsSet(t, dir, mode, c.wall, c.set, c.again, c.at) })
			})
		}
	}
}

func clockIsSet(t *testing.T, dir, mode string, wall time.Time, set, again func(w *fakeMachine), at string) {
	w, d := newFakeMachine(wall), &stepTimes{start: time.Now()}
	var busy, busyAgain atomic.Bool
	agents := map[string]agent.Agent{"a": agent.Func(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
		switch s.Input.Type {
		case "busy":
			if !busy.Swap(true) {
				return agent.Effects{}, &agent.Error{Code: agent.Busy, RetryAfter: 30 * time.Minute}
			}
		case "busy again":
			if !busyAgain.Swap(true) {
				return agent.Effects{}, &agent.Error{Code: agent.Busy, RetryAfter: 30 * time.Minute}
			}
		case "long":
			select {
			case <-time.After(20 * time.Minute):
			case <-ctx.Done():
				return agent.Effects{}, context.Cause(ctx)
			}
		}
		if s.Input.Type != "t" {
			d.record(s.Input.Type)
		}
		return scripted(ctx, s)
	})}
	o := Options{Poll: 5 * time.Minute, StepDeadline: 25 * time.Minute}
	n := newNodeOn(t, w, dir, agents, o)
	for run, data := range map[string]string{
		"in":      `{"commands": [{"type": "in", "in": "1h", "data": {}}]}`,
		"at":      `{"commands": [{"type": "at", "at": "` + today.Add(time.Hour).Format(time.RFC3339) + `", "data": {}}]}`,
		"expires": `{"commands": [{"type": "kept", "in": "90m", "expires_in": "100m", "data": {}}, {"type": "late", "in": "90m", "expires_in": "80m", "data": {}}]}`,
		"record":  `{"messages": [{"topic": "lamp/set", "data": 1, "expires_in": "150m"}]}`,
	} {
		n.Send("a", run, "1", data)
	}
	for _, typ := range []string{"busy", "long"} {
		if typ == "long" && mode != "running" {
			continue
		}
		n.Must(Submit(t.Context(), n.store, Input{Tenant: "d", Agent: "a", Run: typ, Type: typ, Data: []byte("{}"), Source: "cli"}))
	}
	stop := n.start(t)
	start := func() { n.clocks = w.clocks(); n.restart(t, agents, o); stop = n.start(t) }
	change := func(f func(w *fakeMachine)) {
		switch {
		case mode == "running" || f == nil:
			if f != nil {
				f(w)
				n.Wake() // stands in for the 200 ms poll, which this test lengthens to simulate two hours
			}
		case strings.HasPrefix(mode, "set while"):
			stop()
			f(w)
			if mode == "set while off" {
				w.reboot()
			}
			start()
		default:
			f(w)
			n.Wake()
			advance(time.Minute)
			stop()
			if mode == "machine restarted later" {
				w.reboot()
			}
			start()
		}
	}
	advance(10 * time.Minute)
	d.want(t)
	change(set)
	advance(time.Until(d.start.Add(25 * time.Minute)))
	change(again)
	advance(time.Until(d.start.Add(27 * time.Minute)))
	for typ, in := range map[string]time.Duration{"busy again": 0, "after": 50 * time.Minute} {
		n.Must(Submit(t.Context(), n.store, Input{Tenant: "d", Agent: "a", Run: strings.ReplaceAll(typ, " ", "-"), Type: typ, Data: []byte("{}"), Source: "cli", In: in}))
	}
	n.Wake()
	advance(time.Until(d.start.Add(100*time.Minute + 30*time.Second)))
	want := []string{"busy 30m0s", "in 1h0m0s", "kept 1h30m0s", "busy again 57m0s", "after 1h17m0s"}
	if mode == "running" {
		want = append(want, "long 20m0s")
	}
	if at != "at 2h0m0s" {
		want = append(want, at)
	}
	d.want(t, want...)
	advance(30 * time.Minute)
	if at == "at 2h0m0s" {
		want = append(want, at)
	}
	d.want(t, want...)
	n.WantValue("SELECT group_concat(type || ': ' || reason) FROM inbox WHERE outcome = 'dead'",
		"late: expired before its step")
	if got := n.Value("SELECT expires_us - ? FROM outbox WHERE topic = 'lamp/set'", n.store.SteadyUS()); !strings.HasPrefix(got, "11") || len(got) != len("1180000000") {
		t.Errorf("the message expires in %s µs, want about 19m30s", got)
	}
	if mode == "running" || mode == "restarted later" {
		if got := n.Value("SELECT count(*) FROM checkpoint a JOIN checkpoint b ON b.id = a.id + 1 WHERE a.committed_us - b.committed_us BETWEEN 1 AND 7200e6"); got != "0" {
			t.Errorf("recorded time followed a small backward step %s times within one boot", got)
		}
	}
	n.Send("a", "dated", "", "{}")
	if got := n.Value("SELECT min(occurred_us, recorded_us) >= ?1 - 1e6 AND max(occurred_us, recorded_us) <= ?1 + 7200e6 FROM outbox ORDER BY id DESC LIMIT 1", w.now().UnixMicro()); got != "1" {
		t.Error("a new event does not have the time of the wall clock")
	}
}

// Downtime counts toward timers, and an overdue timer fires immediately.
func TestTimersSurviveRestart(t *testing.T) {
	t.Parallel()
	for _, off := range []time.Duration{0, 30 * time.Minute, 5 * time.Hour, 400 * 24 * time.Hour} {
		t.Run(off.String(), func(t *testing.T) {
			dir := t.TempDir()
			synctest.Test(t, func(t *testing.T) {
				w, d := newFakeMachine(today), &stepTimes{start: time.Now()}
				agents := singleAgent(func(_ context.Context, s agent.Step) (agent.Effects, error) {
					d.record(s.Input.Type)
					return agent.Effects{}, nil
				})
				o := Options{Poll: 10 * time.Second}
				n := newNodeOn(t, w, dir, agents, o)
				submit := func(run, typ string, in time.Duration, at time.Time) {
					t.Helper()
					input := Input{Tenant: "d", Agent: "a", Run: run, Type: typ, Data: []byte("{}"), Source: "cli", In: in}
					if !at.IsZero() {
						input.AtUS = at.UnixMicro()
					}
					n.Must(Submit(t.Context(), n.store, input))
				}
				submit("r1", "in", time.Hour, time.Time{})
				submit("r2", "at", 0, today.Add(time.Hour))
				submit("r3", "past", 0, today.Add(-time.Hour))
				submit("r4", "very past", 0, time.Unix(1, 0))
				stop := n.start(t)
				advance(time.Minute)
				stop()
				w.set(w.now().Add(off))
				w.reboot()
				n.clocks = w.clocks()
				n.restart(t, agents, o)
				n.start(t)
				advance(time.Minute)
				comes := max(time.Hour-off, time.Minute).String()
				want := []string{"past 0s", "very past 0s"}
				if off >= time.Hour {
					want = append(want, "in 1m0s", "at 1m0s")
				}
				d.want(t, want...)
				if off < time.Hour {
					advance(time.Hour - off)
					want = append(want, "in "+comes, "at "+comes)
				}
				d.want(t, want...)
			})
		})
	}
}

// A wall-clock timer whose time passed while no process ran is not due if the clock has been set back since.
func TestTimerIsNotDueAtStartWhenTheClockWasSetBack(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		w, d := newFakeMachine(today), &stepTimes{start: time.Now()}
		agents := singleAgent(func(_ context.Context, s agent.Step) (agent.Effects, error) {
			d.record(s.Input.Type)
			return agent.Effects{}, nil
		})
		o := Options{Poll: 10 * time.Second}
		n := newNodeOn(t, w, dir, agents, o)
		n.Must(Submit(t.Context(), n.store, Input{Tenant: "d", Agent: "a", Run: "r", Type: "at", Data: []byte("{}"), Source: "cli", AtUS: today.Add(time.Hour).UnixMicro()}))
		stop := n.start(t)
		advance(time.Minute)
		stop()
		advance(2 * time.Hour)
		w.set(today.Add(30 * time.Minute))
		n.restart(t, agents, o)
		n.start(t)
		advance(29 * time.Minute)
		d.want(t)
		advance(2 * time.Minute)
		d.want(t, "at 2h31m0s")
	})
}

// Many timers are rescheduled over several transactions. An input that is in flight or awaits a retry does not move.
func TestTimersFollowTheClockInBatches(t *testing.T) {
	t.Parallel()
	n := newNode(t, map[string]agent.Agent{"a": agent.Func(scripted), "broken": agent.Func(func(context.Context, agent.Step) (agent.Effects, error) {
		return agent.Effects{}, &agent.Error{Code: agent.Busy, RetryAfter: time.Hour}
	})}, Options{})
	var ahead atomic.Int64
	n.clocks.Wall = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	n.restart(t, map[string]agent.Agent{"a": agent.Func(scripted), "broken": n.agents["broken"]}, Options{})
	at := func(agentName, run string, due time.Time) {
		t.Helper()
		n.Must(Submit(t.Context(), n.store, Input{Tenant: "d", Agent: agentName, Run: run, Type: "t", Data: []byte("{}"), Source: "cli", AtUS: due.UnixMicro()}))
	}
	hour := time.Now().Truncate(time.Millisecond).Add(time.Hour)
	const many = 2*inbox.TimerBatchSize + 7
	n.Write(func(ctx context.Context, tx *sqlite.Tx) (err error) {
		for i := 0; i < many && err == nil; i++ {
			err = inbox.DeliverLocal(ctx, tx, inbox.Arrival{Tenant: "d", Agent: "a", Run: fmt.Sprint("r", i%20), ID: fmt.Sprint(i), Type: "t", Source: "cli",
				Data: []byte("{}"), AtUS: hour.Add(time.Duration(i%3) * time.Second).UnixMicro()})
		}
		return err
	})
	at("broken", "paused", time.Now().Add(-time.Minute)) // due, and fails
	at("broken", "paused", hour)
	n.settle()
	const inFlight = "SELECT wake_us || ' ' || due_us FROM run r JOIN inbox i ON i.id = r.claim_input WHERE r.name = 'paused'"
	pausedBefore := n.Value(inFlight)
	if pausedBefore == "" {
		t.Fatal("no run waits for its next attempt")
	}
	testkit.Must(t, n.watchClocks(t.Context())) // as at start-up
	seqBefore := n.Value("SELECT commit_seq FROM meta")
	look := func() {
		t.Helper()
		testkit.Must(t, n.watchClocks(t.Context()))
	}
	look()
	if seq := n.Value("SELECT commit_seq FROM meta"); seq != seqBefore {
		t.Errorf("commit_seq is %s, want %s: the clock did not change", seq, seqBefore)
	}
	for _, set := range []time.Duration{-3 * time.Hour, 30 * time.Minute, 0} {
		ahead.Store(int64(set))
		before := n.Value("SELECT commit_seq FROM meta")
		look()
		if n.Value("SELECT commit_seq - ? FROM meta", before) != "3" {
			t.Errorf("clock offset %v: commit_seq is %s, want 3 more than %s", set, n.Value("SELECT commit_seq FROM meta"), before)
		}
		if got := n.Value("SELECT count(*) FROM inbox WHERE agent = 'a' AND abs(due_us - at_us + ?) < 100000", set.Microseconds()); got != fmt.Sprint(many) {
			t.Errorf("clock offset %v: %s of %d timers were rescheduled", set, got, many)
		}
		if got := n.Value(`SELECT count(*) FROM run r WHERE agent = 'a' AND status = 'waiting' AND wake_us = (SELECT min(due_us) FROM inbox i WHERE i.run = r.id)`); got != "20" {
			t.Errorf("clock offset %v: %s of 20 runs wait for their first timer", set, got)
		}
		if got := n.Value(inFlight); got != pausedBefore {
			t.Errorf("clock offset %v: got retry time and input due time %s, want them unchanged at %s", set, got, pausedBefore)
		}
	}
	ahead.Store(int64(3 * time.Hour)) // all timers are due
	look()
	n.consumeAll(t)
}

// Inputs of a run are ordered by max(arrival, due) and then by arrival, including timers that were rescheduled.
func TestOrderOfRescheduledTimers(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), Options{})
	var ahead atomic.Int64
	n.clocks.Wall = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	n.restart(t, singleAgent(scripted), Options{})
	now := time.Now().Truncate(time.Millisecond)
	submit := func(id string, in time.Duration, at time.Time) {
		t.Helper()
		input := Input{Tenant: "d", Agent: "a", Run: "r", ID: id, Type: "t", Data: []byte("{}"), Source: "cli", In: in}
		if !at.IsZero() {
			input.AtUS = at.UnixMicro()
		}
		n.Must(Submit(t.Context(), n.store, input))
	}
	submit("at 20m", 0, now.Add(20*time.Minute))
	submit("at 2h", 0, now.Add(2*time.Hour))
	submit("at 10m", 0, now.Add(10*time.Minute))
	submit("past", 0, now.Add(-time.Hour))
	submit("plain", 0, time.Time{})
	submit("in 2h", 2*time.Hour, time.Time{})
	testkit.Must(t, n.watchClocks(t.Context())) // as at start-up
	ahead.Store(int64(time.Hour))
	testkit.Must(t, n.watchClocks(t.Context()))
	n.settle()
	// Timers that the clock jumped past follow the inputs that were due, in the order of their times.
	if got, want := n.StepInputs("r"), []string{"past", "plain", "at 10m", "at 20m"}; !slices.Equal(got, want) {
		t.Errorf("steps consumed %q, want %q", got, want)
	}
}

// Retention and deduplication windows count all of a node's uptime, even while it is idle, but at most one day of each downtime.
func TestDowntimeCountsAsAtMostOneDay(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		w := newFakeMachine(today)
		agents := singleAgent(func(context.Context, agent.Step) (agent.Effects, error) { return agent.Effects{}, nil })
		o := Options{Poll: 40 * time.Minute}
		n := newNodeOn(t, w, dir, agents, o)
		const day = 24 * time.Hour
		skipped := func() time.Duration {
			t.Helper()
			us := n.Value("SELECT skip_us FROM meta")
			d, err := time.ParseDuration(us + "us")
			testkit.Must(t, err)
			return d.Round(time.Hour)
		}
		stop := n.start(t)
		advance(5 * day)
		stop()
		n.restart(t, agents, o)
		if got := skipped(); got != 0 {
			t.Errorf("after five days of uptime: skipped %v, want 0", got)
		}
		stop = n.start(t)
		advance(day)
		stop()
		advance(20 * time.Hour)
		n.restart(t, agents, o)
		if got := skipped(); got != 0 {
			t.Errorf("after 20 hours of downtime: skipped %v, want 0", got)
		}
		advance(5 * day)
		n.restart(t, agents, o)
		if got := skipped(); got != 4*day {
			t.Errorf("after five days of downtime: skipped %v, want four days", got)
		}
		w.set(w.now().Add(3 * day))
		w.reboot()
		n.clocks = w.clocks()
		n.restart(t, agents, o)
		if got := skipped(); got != 6*day {
			t.Errorf("after the machine was off for three more days: skipped %v, want six days", got)
		}
		w.set(w.now().AddDate(50, 0, 0)) // the uptime does not change
		n.restart(t, agents, o)
		if got := skipped(); got != 6*day {
			t.Errorf("after the clock was set ahead: skipped %v, want still six days", got)
		}
	})
}

// An out-of-range time is rejected with an error that names the field, and nothing is stored.
func TestOutOfRangeTimesAreRejected(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	before := dump(t, n.store, false)
	for _, c := range []struct {
		in   time.Duration
		at   int64
		want string
	}{
		{-time.Second, 0, "invalid in: -1s is negative"},
		{time.Second, 1, "invalid at: cannot be combined with in"},
		{0, -1, "invalid at: -1 microseconds is not a time from 1970 to 9999"},
		{0, time.Date(10_000, 1, 1, 0, 0, 0, 0, time.UTC).UnixMicro(), "invalid at: 253402300800000000 microseconds is not a time from 1970 to 9999"},
	} {
		_, err := Submit(t.Context(), n.store, Input{Tenant: "d", Agent: "a", Run: "r", Type: "t", Data: []byte("1"), Source: "cli", In: c.in, AtUS: c.at})
		var field *FieldError
		if !errors.As(err, &field) || err.Error() != c.want {
			t.Errorf("in %v, at %d: %v, want %s", c.in, c.at, err, c.want)
		}
	}
	mustEqual(t, "after rejected inputs", dump(t, n.store, false), before)
	for _, at := range []int64{1, time.Date(9999, 12, 31, 23, 59, 59, 999_999_000, time.UTC).UnixMicro()} {
		if _, err := Submit(t.Context(), n.store, Input{Tenant: "d", Agent: "a", Run: "r", Type: "t", Data: []byte("1"), Source: "cli", AtUS: at}); err != nil {
			t.Errorf("at %d: %v", at, err)
		}
	}

	late := time.Date(9900, 1, 1, 0, 0, 0, 0, time.UTC)
	for want, cmd := range map[string]agent.Command{
		"in: 2400000h0m0s from now is after the year 9999":         {In: 2_400_000 * time.Hour},
		"expires_in: 2400000h0m0s from now is after the year 9999": {ExpiresIn: 2_400_000 * time.Hour},
		"at: 10000 is not a year from 1970 to 9999":                {At: time.Date(9999, 12, 31, 23, 59, 59, 0, time.FixedZone("", -3600))},
		"at: 1969 is not a year from 1970 to 9999":                 {At: time.Date(1970, 1, 1, 0, 30, 0, 0, time.FixedZone("", 3600))},
	} {
		cmd.Type = "t"
		_, err := planner{node: "n1", maxRecord: 1000, hosted: n.hosted}.plan(&claim{agent: "a", name: "r", tenant: "d"}, agent.Effects{Commands: []agent.Command{cmd}},
			late.UnixMicro(), late.UnixMicro())
		if err == nil || err.Error() != "commands[0]."+want {
			t.Errorf("%v, want %s", err, want)
		}
	}
	if us, err := ParseTime("2026-01-31T13:00:00.000001+01:00"); err != nil || us != time.Date(2026, 1, 31, 12, 0, 0, 1000, time.UTC).UnixMicro() {
		t.Errorf("parsed %d, %v", us, err)
	}
}
