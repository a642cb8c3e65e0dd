package executor

import (
	"context"
	"fmt"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/internal/trait"
)

// growing is an agent whose steps take two seconds, and whose extra slots the test sets.
type growing struct {
	slots           int
	extra, inFlight atomic.Int64
}

func (g *growing) Traits() trait.Set { return trait.Set{Slots: g.slots, Elastic: g} }
func (g *growing) ExtraSlots() int   { return int(g.extra.Load()) }

func (g *growing) Step(ctx context.Context, _ agent.Step) (agent.Effects, error) {
	g.inFlight.Add(1)
	defer g.inFlight.Add(-1)
	select {
	case <-time.After(2 * time.Second):
	case <-ctx.Done():
	}
	return agent.Effects{}, nil
}

// advance lets time pass in a bubble, until all other goroutines are blocked.
func advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// stalling is an agent with one slot. Its first step takes no time, and the others do not end.
type stalling struct{ steps atomic.Int64 }

func (*stalling) Traits() trait.Set { return trait.Set{Slots: 1} }

func (s *stalling) Step(ctx context.Context, _ agent.Step) (agent.Effects, error) {
	if s.steps.Add(1) > 1 {
		<-ctx.Done()
	}
	return agent.Effects{}, nil
}

func TestLargeInputsDoNotWaitForASlotInMemory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, map[string]agent.Agent{"a": &stalling{}}, Options{})
		for i := range 20 {
			n.Send("a", fmt.Sprint("r", i), "1", `"`+strings.Repeat("x", claimedInputBytes/16-2)+`"`)
		}
		n.start(t)

		advance(maxSlotWait - time.Millisecond)
		if got := n.countRuns("running"); got != "16" {
			t.Errorf("%s runs are claimed, want 16", got)
		}
	})
}

// batched is an agent that takes 32 steps at once in one process.
type batched struct{ growing }

func (b *batched) Traits() trait.Set { return trait.Set{Slots: b.slots, Elastic: b, Batcher: b} }
func (*batched) BatchSlots() int     { return 32 }

func TestBatchSlotsYieldToLargeInputsAndTimeouts(t *testing.T) {
	t.Parallel()
	p := newPool(&batched{growing{slots: 2}}, 64, 1)
	want := func(when string, slots int64) {
		t.Helper()
		if p.adapt(false); p.slots.Load() != slots {
			t.Errorf("%s, the pool has %d slots, want %d", when, p.slots.Load(), slots)
		}
	}

	want("at first", 32)
	p.inputSize.Store(claimedInputBytes / 4)
	want("after a large input", 4)
	p.slow.noteTimeout(time.Hour, true)
	want("after a timeout", 2)
}

func TestBatchSlotsYieldToOtherAgentsForAWhile(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := &batched{growing{slots: 2}}
		n := newNode(t, map[string]agent.Agent{"a": a, "lamp": &stalling{}}, Options{})
		n.SendMany(400, 40)
		n.start(t)
		want := func(when string, after time.Duration, steps int64) {
			t.Helper()
			if advance(after); a.inFlight.Load() != steps {
				t.Errorf("%s, %d steps are in flight, want %d", when, a.inFlight.Load(), steps)
			}
		}

		want("at first", time.Second, 32)
		n.Send("lamp", "hall", "1", "null")
		want("after the lamp's step", 4*time.Second, 2)
		want("a minute later", batchPause, 32)
	})
}

func TestPoolFollowsTheAgentsExtraSlots(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := &growing{slots: 2}
		n := newNode(t, map[string]agent.Agent{"a": a}, Options{})
		n.SendMany(50, 50)
		n.start(t)
		for _, c := range []struct {
			extra int64
			after time.Duration
			want  int64
		}{{0, growthPoll, 2}, {14, growthPoll, 16}, {1, growthPoll, 16}, {1, 2 * time.Second, 3}} {
			a.extra.Store(c.extra)
			advance(c.after)
			if got, claimed := a.inFlight.Load(), n.Value("SELECT count(*) FROM run WHERE status = 'running'"); got != c.want || claimed != fmt.Sprint(got) {
				t.Errorf("%v after %d extra slots: %d steps in flight and %s claims, want %d", c.after, c.extra, got, claimed, c.want)
			}
		}
	})
}

// Shrinking also limits the runs that are already claimed, as many are for a fast agent.
func TestShrunkPoolRemovesSlotsThatWereInUse(t *testing.T) {
	t.Parallel()
	p := newPool(&growing{slots: 1}, 8, 1)
	p.resize(3)
	p.withSlot(t.Context(), func(bool) {
		p.withSlot(t.Context(), func(bool) { p.resize(1) })
		if len(p.free) != 0 {
			t.Errorf("%d slots are free while the only one is in use", len(p.free))
		}
	})
	if len(p.free) != 1 {
		t.Errorf("%d slots are free, want 1", len(p.free))
	}
}

func TestGrowingPoolLeavesOtherAgentsTheirWorkers(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		otherSlots      int
		want, wantOther int64
	}{
		"few slots": {3, 9, 3},
		"no limit":  {0, 6, 6},
	} {
		runInBubble(t, name, func(t *testing.T) {
			a, other := &growing{}, &growing{slots: c.otherSlots}
			a.extra.Store(math.MaxInt32)
			n := newNode(t, map[string]agent.Agent{"a": a, "other": other}, Options{Workers: 12})
			n.SendMany(20, 20)
			n.start(t)
			for i := range 10 {
				n.Send("other", fmt.Sprint("o", i), "", "{}")
			}
			advance(time.Second)
			if a.inFlight.Load() != c.want || other.inFlight.Load() != c.wantOther {
				t.Errorf("%d and %d steps are in flight, want %d and %d", a.inFlight.Load(), other.inFlight.Load(), c.want, c.wantOther)
			}
		})
	}
}

// resized is a slow agent whose slots the test sets, as a reload does.
type resized struct {
	agent.Agent
	slots func() int
}

func (r resized) Traits() trait.Set { return trait.Set{Slots: r.slots(), Resizable: true} }

func TestPoolFollowsAChangedLimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := &growing{}
		a.extra.Store(4)
		n := newNode(t, map[string]agent.Agent{"a": resized{a, a.ExtraSlots}}, Options{})
		n.SendMany(50, 50)
		n.start(t)

		for _, slots := range []int64{4, 8, 1} {
			a.extra.Store(slots)
			n.Wake()
			advance(2*time.Second + growthPoll)
			if got := a.inFlight.Load(); got != slots {
				t.Errorf("%d steps in flight, want %d", got, slots)
			}
		}
	})
}

// An app has many agents, of which few are busy. With only its share of the workers, an agent could not group its commits.
func TestFastAgentBorrowsTheWorkersOfIdleAgents(t *testing.T) {
	t.Parallel()
	runInBubble(t, "one of eight", func(t *testing.T) {
		const workers, slots, idle = 32, 2, 7
		e := &Executor{o: Options{Workers: workers}, pools: map[string]*pool{}, active: map[int64]*worker{}}
		for i := range idle + 1 {
			e.pools[fmt.Sprint(i)] = newPool(bounded{slots: slots}, workers, idle+1)
		}

		busy := e.pools["0"]
		busy.withSlot(t.Context(), func(bool) {}) // takes no time
		for e.hasCapacity(busy) {
			busy.active++
			e.active[busy.active] = &worker{}
		}
		if want := int64(workers - idle*slots); busy.active != want {
			t.Errorf("%d runs are in flight, want %d, which leaves a worker for each slot of the other agents", busy.active, want)
		}
	})
}
