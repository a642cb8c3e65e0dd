package executor

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
)

// armTimers gives run r timers that are due. Every period-th one cancels the next, which a lookahead does not foresee.
func (n *slowNode) armTimers(count, period int) {
	timers := make([]string, count)
	for i := range timers {
		data := "{}"
		if i%period == 0 {
			data = fmt.Sprintf(`{"cancel": ["t%d"]}`, i+1)
		}
		timers[i] = fmt.Sprintf(`{"type": "t", "id": "t%d", "in": "1s", "data": %s}`, i, data)
	}

	n.Send("a", "r", "arm", `{"commands": [`+strings.Join(timers, ",")+`]}`)
	n.settle()
	n.elapsed.Add(int64(time.Minute))
}

// With --latest, too, a slow agent's next input is nearly always another than the one that is first in the queue.
func TestRunWhoseStepsAreAlwaysDiscardedRarelyComputesAhead(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		var invocations atomic.Int64
		n := newSlowNode(t, singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
			invocations.Add(1)
			<-time.After(time.Millisecond)
			return scripted(ctx, s)
		}), pureA)
		n.armTimers(200, 2)
		n.settle()

		n.MustBe("r", "idle", "101")
		if invocations.Load() > 110 {
			t.Errorf("%d invocations for 101 steps", invocations.Load())
		}
	})
}

func TestRunWhoseStepsAreDiscardedGivesUpItsWorker(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		n := newSlowNode(t, singleAgent(scripted), pureA)
		n.armTimers(200, 5)

		w := &worker{pool: newPool(nil, 1, 1)}
		w.pool.saturated.Store(true)
		n.work(t.Context(), 1, w)

		if d := n.Show("r"); d.Status != "ready" || d.Step > maxGroupSteps {
			t.Errorf("the run is %s after %d steps, although others wait for its worker", d.Status, d.Step)
		}
	})
}

func TestDroppedInputThatWasComputedAheadLeavesNoTrace(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		var n *slowNode
		drop := sync.OnceFunc(func() {
			<-time.After(time.Nanosecond) // the drop waits for the first group's transaction
			if _, err := admin.Drop(t.Context(), n.store, admin.Selection{Tenant: "d", Rows: []int64{70}}, ""); err != nil {
				t.Error(err)
			}
		})
		n = newSlowNode(t, singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
			if s.Number == 75 {
				drop()
			}
			return adder(ctx, s)
		}), pureA)
		n.queue(times(80, "{}")...)
		n.settle()

		n.MustBe("r", "idle", "79")
		if inputs := n.StepInputs("r"); slices.Contains(inputs, "70") || n.discarded() == 0 {
			t.Errorf("steps consumed %v, and %d were discarded", inputs, n.discarded())
		}
	})
}

// A write unit that fails is rolled back, and the steps before the failure are then committed again.
func TestFailingStatementsInAGroupUseNoAttempt(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		constant := strings.Repeat("x", 10_000)
		agents := singleAgent(func(_ context.Context, s agent.Step) (agent.Effects, error) {
			state := fmt.Appendf(nil, `[%d,"%s"]`, crc32.ChecksumIEEE(s.State), constant)
			return agent.Effects{State: state, Events: []agent.Event{{Type: "e"}}}, nil
		})
		const steps = `SELECT group_concat(concat_ws(' ', id, step, input, lsn, codec, base_id, hex(state)), char(10))
			FROM checkpoint`

		ordinary := newSlowNode(t, agents, noBackoff)
		ordinary.queue(times(40, "{}")...)
		ordinary.settle()

		n := newSlowNode(t, agents, pureA)
		n.queue(times(40, "{}")...)
		statements, gap := 0, 5
		n.before = func(query string) error {
			if statements++; statements == gap {
				statements, gap = 0, gap+3
				return errors.New("injected")
			}
			return n.beforeStatement(query)
		}
		n.settle()

		mustEqual(t, "pure", map[string]string{"checkpoint": n.Value(steps)}, map[string]string{"checkpoint": ordinary.Value(steps)})
		n.WantValue("SELECT sum(attempts) FROM inbox", "0")
	})
}
