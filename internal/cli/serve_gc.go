package cli

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"
)

// A node's live heap is a few megabytes. With Go's default, a busy node would collect dozens of times a second, for a
// sixth of its CPU time. A fixed, higher GOGC would fill an idle node with garbage, and multiply the memory that large
// states need. So the heap goal differs from the default by a few megabytes, which follow the rate of allocation.
const (
	defaultGCPercent = 100

	idleHeadroom = -2 << 20 // bytes beyond the default goal
	busyHeadroom = 10 << 20
	minHeap      = 4 << 20 // Go's smallest goal, which it also multiplies by the percentage

	// allocationWindow is also the usual time between collections, while the headroom is between its limits.
	allocationWindow = time.Second
	maxTuningPause   = 30 * time.Second

	// checkGCPercent applies while a built-in app replays its unfinished runs at the start. That makes much garbage,
	// which would otherwise double the memory of a node that only waits.
	checkGCPercent = 40
)

// tuneGC sets the garbage collector's percentage until stop is called, unless the user has configured the collector.
func (h *appNode) tuneGC(ctx context.Context) (stop func()) {
	if os.Getenv("GOGC") != "" || os.Getenv("GOMEMLIMIT") != "" {
		return func() {}
	}

	ctx, cancel := context.WithCancel(ctx)
	var tuning sync.WaitGroup
	tuning.Go(func() {
		tuner := gcTuner{percent: defaultGCPercent}
		defer tuner.set(defaultGCPercent)

		if h.program != nil {
			tuner.set(checkGCPercent)
			h.set.AwaitCheck(ctx, time.Minute)
		}
		tuner.follow(ctx)
	})
	return func() { cancel(); tuning.Wait() }
}

type gcTuner struct {
	percent int // the GC percentage that the tuner has set last

	sampled   time.Time
	allocated uint64  // the total of allocated bytes at the last sample
	recent    float64 // a moving average of the bytes per allocationWindow
}

// follow adjusts the percentage after each collection, and at least every maxTuningPause, because the runtime does not
// promise to run a cleanup.
func (t *gcTuner) follow(ctx context.Context) {
	for {
		t.set(t.next(time.Now(), readMetric("/gc/heap/allocs:bytes"), readMetric("/gc/heap/live:bytes")))

		// The object holds a pointer, so that the runtime does not put it into one block with others that live on.
		collected := make(chan struct{})
		runtime.AddCleanup(new(*byte), func(c chan struct{}) { close(c) }, collected)
		select {
		case <-collected:
		case <-time.After(maxTuningPause):
		case <-ctx.Done():
			return
		}
	}
}

// next returns the percentage for a process that has allocated so many bytes in total, and has that live heap.
func (t *gcTuner) next(now time.Time, allocated, live uint64) int {
	windows := now.Sub(t.sampled).Seconds() / allocationWindow.Seconds()
	t.recent = (t.recent + float64(allocated-t.allocated)) / (1 + windows)
	t.sampled, t.allocated = now, allocated

	headroom := min(max(t.recent-minHeap, idleHeadroom), busyHeadroom)
	return defaultGCPercent + int(100*headroom/float64(max(live, minHeap)))
}

// set does nothing while a Go program has another percentage from its own call of debug.SetGCPercent.
func (t *gcTuner) set(percent int) {
	if percent != t.percent && readMetric("/gc/gogc:percent") == uint64(t.percent) {
		debug.SetGCPercent(percent)
		t.percent = percent
	}
}

func readMetric(name string) uint64 {
	sample := []metrics.Sample{{Name: name}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}
