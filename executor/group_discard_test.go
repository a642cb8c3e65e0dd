package executor

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"postrider/agent"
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

	n.send("a", "r", "arm", `{"commands": [`+strings.Join(timers, ",")+`]}`)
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

		n.mustBe("r", "idle", "101")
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

		if d := n.show("r"); d.Status != "ready" || d.Step > maxGroupSteps {
			t.Errorf("the run is %s after %d steps, although others wait for its worker", d.Status, d.Step)
		}
	})
}
