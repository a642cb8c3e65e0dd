package executor

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// watchdog is an agent whose steps create every kind of effect that a rewind examines. Each step resets its timer, sends a
// command to another run and sends a message to a device.
func watchdog(context.Context, agent.Step) (agent.Effects, error) {
	return agent.Effects{
		Events:   []agent.Event{{Type: "fed"}},
		Cancel:   []string{"bite"},
		Commands: []agent.Command{{Type: "bite", ID: "bite", In: time.Hour}, {Agent: "idle", Run: "log", Type: "fed", In: time.Hour}},
		Messages: []agent.Message{{Topic: "plant/led/set"}},
	}, nil
}

// BenchmarkRewind rewinds runs of 100, 1,000 and 10,000 steps by ten steps, and once by all their steps. It then rewinds
// 1,000 times in a row, with one step in between. The cost of a rewind must depend only on what it abandons. The reported
// ratio is the time for the shortest run, or for the first rewinds, divided by the time for the others; the lowest value is
// reported.
func BenchmarkRewind(b *testing.B) {
	n := withFixture(b, &node{path: filepath.Join(b.TempDir(), "node.db")})
	n.Executor = New(testkit.OpenStore(b, n.path, "n1", sqlite.Options{}), "n1", map[string]agent.Agent{"a": agent.Func(watchdog), "idle": agent.Func(scripted)}, noBackoff)
	defer n.store.Close()
	testkit.Must(b, n.recoverClaims(b.Context()))
	rewind := func(by int64, dry bool) time.Duration {
		r := admin.Rewinding{Run: "r0", To: n.Show("r0").Step - by, DryRun: dry}
		began := time.Now()
		n.RewindWith(r)
		return time.Since(began)
	}
	median := func(list []time.Duration) time.Duration {
		slices.Sort(list)
		return list[len(list)/2]
	}
	for b.Loop() { // runs once, regardless of -benchtime
		if n.Value("SELECT count(*) FROM run") != "0" {
			continue
		}
		var first time.Duration
		ratio := 1e9
		report := func(name string, d time.Duration) {
			if first == 0 {
				first = d
			}
			ratio = min(ratio, first.Seconds()/d.Seconds())
			b.ReportMetric(float64(d.Microseconds()), name)
		}
		steps := 0
		for _, c := range []struct {
			steps int
			name  string
		}{{100, "µs-at-100"}, {1000, "µs-at-1000"}, {10000, "µs-at-10000"}} {
			feed(b, n.store, 1, c.steps-steps)
			steps = c.steps
			n.settle()
			var took []time.Duration
			for range 50 {
				took = append(took, rewind(10, true))
			}
			report(c.name, median(took))
		}
		b.ReportMetric(float64(rewind(int64(steps), true).Milliseconds()), "ms-to-0")
		first = 0
		var took []time.Duration
		for range 1000 {
			feed(b, n.store, 1, 2)
			n.settle()
			took = append(took, rewind(1, false))
		}
		report("µs-first", median(took[:100]))
		report("µs-thousandth", median(took[900:]))
		b.ReportMetric(ratio, "ratio")
		b.ReportMetric(0.5, "bar")
	}
}

// feed submits the given number of inputs concurrently, spread over the runs.
func feed(b *testing.B, s *sqlite.Store, runs, inputs int) {
	b.Helper()
	var next atomic.Int64
	var wg sync.WaitGroup
	for range 128 {
		wg.Go(func() {
			for i := next.Add(1); i <= int64(inputs); i = next.Add(1) {
				in := Input{Tenant: "d", Agent: "a", Run: fmt.Sprint("r", i%int64(runs)), Type: "t", Data: []byte(`{"go":1}`), Source: "cli"}
				if _, err := Submit(context.Background(), s, in); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	if wg.Wait(); b.Failed() {
		b.FailNow()
	}
}
