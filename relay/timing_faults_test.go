//go:build faults

package relay_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"postrider/executor/query"
	"postrider/internal/test/mqtttest"
	"postrider/relay"
)

// Steps and whole runs take as long with the broker down or silent as with it up. An executor that retried inline would
// complete too, but slowly. The test compares real times, so it is not parallel.
func TestStepsTakeAsLongWithoutBroker(t *testing.T) {
	steps, runs := map[string][]time.Duration{}, map[string][]time.Duration{}
	keys := someRuns(3, 3)
	for round := range 15 {
		for _, condition := range [][]string{{"up", "down", "silent"}, {"silent", "down", "up"}}[round%2] {
			t.Run(fmt.Sprint(condition, round), func(t *testing.T) {
				n, took := completeRuns(t, condition, keys)
				runs[condition] = append(runs[condition], took)
				for _, k := range keys {
					list, err := query.Steps(n.ctx, n.store, k.tenant, k.run, 0, 1000)
					if err != nil {
						t.Fatal(err)
					}
					for _, s := range list[:len(list)-1] { // without step 0
						steps[condition] = append(steps[condition], time.Duration(s.CommittedUS-s.StartedUS)*time.Microsecond)
					}
				}
			})
		}
	}
	if t.Failed() {
		return
	}
	for what, times := range map[string]map[string][]time.Duration{"step": steps, "run": runs} {
		for _, condition := range []string{"down", "silent"} {
			got, base := median(times[condition]), median(times["up"])
			t.Logf("median %s time: %v with the broker %s, %v with it up", what, got, condition, base)
			if got > 2*base {
				t.Errorf("a %s takes more than twice as long with the broker %s", what, condition)
			}
		}
	}
}

// completeRuns completes runs on a new node whose broker is "up", "down" or "silent".
func completeRuns(t *testing.T, condition string, keys []runKey) (n *node, took time.Duration) {
	t.Helper()
	var broker string
	switch condition {
	case "up":
		broker = mqtttest.StartBroker(t).Addr()
	case "down":
		broker = mqtttest.Port(t)
	case "silent":
		broker = mqtttest.Silent(t)
	}
	n = newNode(t)
	n.startRelay(broker, nil, relay.Options{})
	begin := time.Now()
	n.feed(keys, 12, "end")
	n.awaitStatus(keys, "done")
	took = time.Since(begin)
	if s := n.stats(); condition != "up" && (s.Shipped != 0 || s.Pending == 0) {
		t.Errorf("with the broker %s, %d records are shipped and %d pending", condition, s.Shipped, s.Pending)
	}
	return n, took
}

func median(list []time.Duration) time.Duration {
	slices.Sort(list)
	return list[len(list)/2]
}
