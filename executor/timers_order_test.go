package executor

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"postrider/executor/internal/inbox"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// Timers with the same time fire in arrival order, although no two readings of the clocks agree to the microsecond. That
// holds across processes, reboots and changes of the wall clock.
func TestTimersWithTheSameTimeFireInArrivalOrder(t *testing.T) {
	t.Parallel()
	for name, disturb := range map[string]func(t *testing.T, n *node, w *fakeMachine){
		"one process": func(*testing.T, *node, *fakeMachine) {},
		"restart":     func(t *testing.T, n *node, _ *fakeMachine) { n.restart(t, singleAgent(scripted), noBackoff) },
		"reboot": func(t *testing.T, n *node, w *fakeMachine) {
			w.reboot()
			n.clocks.Boot = w.boot
			n.restart(t, singleAgent(scripted), noBackoff)
		},
		"clock set by 5 ms":   func(_ *testing.T, _ *node, w *fakeMachine) { w.set(w.now().Add(5 * time.Millisecond)) },
		"clock set by 200 ms": func(_ *testing.T, _ *node, w *fakeMachine) { w.set(w.now().Add(200 * time.Millisecond)) },
		"clock set by 10 min": func(_ *testing.T, _ *node, w *fakeMachine) { w.set(w.now().Add(10 * time.Minute)) },
	} {
		runInBubble(t, name, func(t *testing.T) {
			w := newFakeMachine(today)
			var mu sync.Mutex
			jitter := rand.New(rand.NewPCG(1, 2))
			n := withFixture(t, &node{path: t.TempDir() + "/node.db", clocks: w.clocks()})
			n.clocks.Wall = func() time.Time {
				mu.Lock()
				defer mu.Unlock()
				return w.now().Add(time.Duration(jitter.IntN(900)) * time.Microsecond)
			}
			n.open(t, singleAgent(scripted), noBackoff)
			var want []string
			for i := range 60 {
				if i%20 == 10 {
					disturb(t, n, w)
				}
				want = append(want, strconv.Itoa(i))
				in := Input{Tenant: "d", Agent: "a", Run: "r", ID: want[i], Type: "t", Data: []byte("{}"), AtUS: today.Add(time.Hour).UnixMicro()}
				n.Must(Submit(t.Context(), n.store, in))
				testkit.Must(t, n.watchClocks(t.Context()))
			}
			advance(time.Hour + time.Second)
			n.settle()
			if got := n.StepInputs("r"); !slices.Equal(got, want) {
				t.Errorf("timers fired in the order %v", got)
			}
		})
	}
}

// No executor has to reschedule the timers of other processes, such as postrider send.
func TestProcessesAgreeOnATimersDueTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFakeMachine(today)
		n := newNodeOn(t, w, t.TempDir(), singleAgent(scripted), noBackoff)
		for range 3 {
			w.set(w.now().Add(time.Millisecond))
			store := testkit.OpenStore(t, n.path, "n1", sqlite.Options{Clocks: w.clocks()})
			if _, err := Submit(t.Context(), store, Input{Tenant: "d", Agent: "a", Run: "r", Type: "t", Data: []byte("{}"), AtUS: today.Add(time.Hour).UnixMicro()}); err != nil {
				t.Fatal(err)
			}
		}
		n.WantValue("SELECT count(DISTINCT due_us) FROM inbox", "1")
	})
}

// When the clock is set, timers move in several transactions. Those with the same time must still get the same due time.
func TestRescheduledTimersKeepTheirOrder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFakeMachine(today)
		n := withFixture(t, &node{path: t.TempDir() + "/node.db", clocks: w.clocks()})
		var mu sync.Mutex
		drift := time.Duration(0)
		n.clocks.Wall = func() time.Time {
			mu.Lock()
			defer mu.Unlock()
			drift += time.Microsecond
			return w.now().Add(drift)
		}
		n.open(t, singleAgent(scripted), noBackoff)
		timer := fmt.Sprintf(`{"type": "t", "at": %q}`, today.Add(time.Hour).Format(time.RFC3339))
		commands := timer
		for range inbox.TimerBatchSize {
			commands += "," + timer
		}
		n.Send("a", "r", "set", `{"commands": [`+commands+`]}`)
		n.settle()
		w.set(w.now().Add(time.Minute))
		testkit.Must(t, n.watchClocks(t.Context()))
		n.WantValue("SELECT count(DISTINCT due_us) FROM inbox WHERE at_us IS NOT NULL", "1")
	})
}
