package fold

import (
	"fmt"
	"testing"
	"time"

	"postrider/internal/record"
)

// BenchmarkWaiting reads the first page and the counts of 10,000 open waits. The ratios compare a fold that has 20
// further events for each of them with one that has none.
func BenchmarkWaiting(b *testing.B) {
	const runs = 10_000
	var page, count [2]time.Duration
	var folds [2]*Fold
	for i, further := range []int64{0, 20} {
		folds[i] = openNew(b, Options{})
		for lsn := int64(1); lsn <= 2+further; lsn++ {
			events := make([]record.Record, runs)
			for n := range events {
				events[n] = ev("A", lsn, lsn-1, run(fmt.Sprint("r", n)))
				events[n].Node, events[n].Occurred = fmt.Sprint("n", n%1000), int64(n)
				if lsn == 2 {
					callEvent("1", "uncertain")(&events[n])
				}
			}
			apply(b, folds[i], events...)
		}
	}

	for b.Loop() {
		for i, f := range folds {
			start := time.Now()
			if list, err := f.Waiting(b.Context(), WaitFilter{}, nil, 50); len(list) != 50 || err != nil {
				b.Fatal(len(list), err)
			}
			listed := time.Now()
			if counts, err := f.CountWaiting(b.Context()); counts["uncertain"] != runs || err != nil {
				b.Fatal(counts, err)
			}
			page[i], count[i] = page[i]+listed.Sub(start), count[i]+time.Since(listed)
		}
	}

	b.ReportMetric(page[0].Seconds()*1000/float64(b.N), "ms/page")
	b.ReportMetric(count[0].Seconds()*1000/float64(b.N), "ms/count")
	b.ReportMetric(float64(page[1])/float64(page[0]), "page-ratio")
	b.ReportMetric(float64(count[1])/float64(count[0]), "count-ratio")
}
