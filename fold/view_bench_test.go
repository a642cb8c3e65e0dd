package fold_test

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"postrider/fold"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/test/benchtest"
)

// Sizes of the folds that BenchmarkReportView compares.
const (
	viewRunLength  = 100  // events of each run
	viewActiveRuns = 1000 // runs whose events are interleaved
	viewHourEvents = 1000 // events in the last hour
)

// BenchmarkReportView compares queries on the view events of a fold with 1,000,000 events and of one with 100,000. The results have
// the same number of rows.
func BenchmarkReportView(b *testing.B) {
	end := time.Now()
	large, small := filledFold(b, 1_000_000, end), filledFold(b, 100_000, end)
	compare := func(b *testing.B, condition string, rows int, arg func(i int) string) {
		cost := func(f *fold.Fold) func() float64 {
			return func() float64 {
				const queries = 200
				begin := time.Now()
				for i := range queries {
					var count, sum int
					err := f.Reader().QueryRow("SELECT count(*), sum(data ->> '$.n') FROM events WHERE "+condition, arg(i)).Scan(&count, &sum)
					if err != nil || count != rows {
						b.Fatalf("%d rows, want %d: %v", count, rows, err)
					}
				}
				return time.Since(begin).Seconds() * 1e6 / queries
			}
		}
		benchtest.Compare(b, 9, "µs/query", cost(large), cost(small))
	}
	b.Run("run", func(b *testing.B) {
		compare(b, "run = ?", viewRunLength, func(i int) string { return fmt.Sprint("r", i*5) })
	})
	b.Run("hour", func(b *testing.B) {
		compare(b, "time > ?", viewHourEvents, func(int) string { return string(record.AppendTime(nil, end.Add(-time.Hour).UnixMicro())) })
	})
	var bytes float64
	benchtest.Must(b, small.Reader().QueryRow("SELECT page_count * page_size FROM pragma_page_count, pragma_page_size").Scan(&bytes))
	b.Logf("%.0f bytes per event", bytes/100_000)
}

// BenchmarkPrune measures retention on a fold whose 1,000 runs are interleaved.
func BenchmarkPrune(b *testing.B) {
	f := filledFold(b, 200_000*b.N, time.Now())
	b.ResetTimer()
	n, err := f.Prune(b.Context(), 0)
	benchtest.Must(b, err)
	b.ReportMetric(float64(n)/b.Elapsed().Seconds(), "records/s")
}

// filledFold returns a fold with events of about 100 bytes from 100 nodes, evenly spaced in time up to end.
func filledFold(b *testing.B, events int, end time.Time) *fold.Fold {
	f, err := fold.Open(b.Context(), filepath.Join(b.TempDir(), "fold.db"), fold.Options{Store: sqlite.Options{Create: true}})
	benchtest.Must(b, err)
	b.Cleanup(func() { benchtest.Must(b, f.Close()) })
	batch := make([]fold.Arrived, 0, 10_000)
	for i := range events {
		n := i/(viewRunLength*viewActiveRuns)*viewActiveRuns + i%viewActiveRuns
		lsn, at := int64(i/viewActiveRuns%viewRunLength+1), end.Add(-time.Duration(events-1-i)*(time.Hour/viewHourEvents)).UnixMicro()
		batch = append(batch, fold.Arrived{Record: record.Record{
			Node: fmt.Sprint("n", n%100), Key: record.BranchKey{Tenant: "acme", Run: fmt.Sprint("r", n), Branch: fmt.Sprintf("%026d", n)},
			LSN: lsn, PrevLSN: lsn - 1, Gen: 1, Epoch: 1, Step: lsn, Kind: record.Event, Type: "reading", Occurred: at, Recorded: at,
			Data: fmt.Appendf(nil, `{"n":%d,"text":"%080d"}`, i, i),
		}})
		if len(batch) == cap(batch) || i == events-1 {
			_, err := f.Apply(b.Context(), batch)
			benchtest.Must(b, err)
			batch = batch[:0]
		}
	}
	return f
}
