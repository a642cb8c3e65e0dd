package executor

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// BenchmarkBesideRetention measures the latency of a small transaction while retention deletes, at full speed, steps with 1
// KiB or 64 KiB of state and their records. quiet is the latency without retention.
func BenchmarkBesideRetention(b *testing.B) {
	for _, size := range []int{1 << 10, 64 << 10} {
		b.Run(fmt.Sprintf("state=%d", size), func(b *testing.B) {
			var beside, quiet []time.Duration
			for b.Loop() {
				n := withFixture(b, &node{path: b.TempDir() + "/node.db"})
				m := &testkit.Clock{}
				store, err := sqlite.Open(b.Context(), n.path, sqlite.NodeSchema("n1", n.path), sqlite.Options{Create: true, Clocks: m.Clocks()})
				testkit.Must(b, err)
				o := noBackoff
				o.KeepSteps, o.KeepShipped = 1, day
				n.Executor = New(store, "n1", singleAgent(scripted), o)
				testkit.Must(b, n.recoverClaims(b.Context()))
				data := `{"events": [{"type": "e"}, {"type": "e"}], "state": "` + strings.Repeat("x", size) + `"}`
				for i := range 4000 * 1024 / max(4096, size) * 2 {
					n.Send("a", fmt.Sprint("r", i%10), fmt.Sprint("in", i), data)
				}
				n.settle()
				for len(n.AckPending(1000, nil)) > 0 {
				}
				if _, err := n.cleaner.RunBatch(b.Context()); err != nil { // the first batch of a pass records the age of rows
					b.Fatal(err)
				}
				m.Advance(day)
				write := func() time.Duration {
					begin := time.Now()
					n.Exec("UPDATE meta SET rewinds = rewinds")
					return time.Since(begin)
				}
				for range 300 {
					quiet = append(quiet, write())
				}
				done := make(chan struct{})
				go func() {
					defer close(done)
					for more := true; more; {
						if more, err = n.cleaner.RunBatch(context.Background()); err != nil {
							b.Error(err)
						}
					}
				}()
				for going := true; going; {
					beside = append(beside, write())
					select {
					case <-done:
						going = false
					default:
					}
				}
				testkit.Must(b, store.Close())
			}
			for name, list := range map[string][]time.Duration{"quiet": quiet, "beside": beside} {
				slices.Sort(list)
				b.ReportMetric(list[len(list)/2].Seconds()*1e3, name+"-p50-ms")
				b.ReportMetric(list[len(list)*99/100].Seconds()*1e3, name+"-p99-ms")
				b.ReportMetric(list[len(list)-1].Seconds()*1e3, name+"-max-ms")
			}
		})
	}
}
