package cli

import (
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"postrider/internal/test/testkit"
)

func TestHeapHeadroomFollowsTheLoad(t *testing.T) {
	const mib = 1 << 20
	var tuner gcTuner
	var allocated uint64
	now := time.Now()

	for _, phase := range []struct {
		name        string
		collections int
		interval    time.Duration
		bytes, live uint64
		percent     int
	}{
		{"start", 1, 0, 6 * mib, 3 * mib, 50},
		{"light traffic", 10, 4 * time.Second, 2 * mib, 3 * mib, 50},
		{"burst", 10, 20 * time.Millisecond, 2 * mib, 3 * mib, 350},
		{"large states", 3, time.Second, 500 * mib, 500 * mib, 102},
		{"large states at rest", 2, 2 * time.Minute, mib, 500 * mib, 100},
		{"load", 100, 100 * time.Millisecond, 10 * mib, 3 * mib, 350},
		{"idle again", 2, 2 * time.Minute, mib, 3 * mib, 50},
	} {
		var percent int
		for range phase.collections {
			now, allocated = now.Add(phase.interval), allocated+phase.bytes
			percent = tuner.next(now, allocated, phase.live)
		}
		if percent != phase.percent {
			t.Errorf("%s: the percentage is %d, want %d", phase.name, percent, phase.percent)
		}
	}
}

// inOwnProcess reports whether the test runs alone in its process. If not, it runs the test in a new one.
func inOwnProcess(t *testing.T) bool {
	t.Helper()
	const variable = "CLI_TEST_ALONE"
	if os.Getenv(variable) != "" {
		return true
	}

	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run", "^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), variable+"=1")
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()) {
		t.Errorf("in its own process: %v\n%s", err, out)
	}
	return false
}

// The collector belongs to the process, so this test cannot be parallel.
func TestTuningTheGarbageCollector(t *testing.T) {
	percent := func() uint64 { return readMetric("/gc/gogc:percent") }
	t.Setenv("GOGC", "")
	t.Setenv("GOMEMLIMIT", "")
	defer debug.SetGCPercent(debug.SetGCPercent(defaultGCPercent))
	node := &appNode{app: &app{}}

	t.Run("load raises the percentage", func(t *testing.T) {
		// Cobra never frees a command tree, so the other tests can leave a live heap of more than a gigabyte. The headroom
		// is then less than one percent of it.
		if !inOwnProcess(t) {
			return
		}

		stop := node.tuneGC(t.Context())
		testkit.Eventually(t, "the percentage rises", func() bool {
			runtime.KeepAlive(make([]byte, 10*busyHeadroom)) // a high rate, even on a slow machine
			runtime.GC()
			return percent() > defaultGCPercent
		})

		stop()
		if percent() != defaultGCPercent {
			t.Errorf("the percentage is %d after the stop", percent())
		}
	})

	t.Run("a program's own percentage stays", func(t *testing.T) {
		defer debug.SetGCPercent(debug.SetGCPercent(77))
		node.tuneGC(t.Context())()
		if percent() != 77 {
			t.Errorf("the percentage is %d, want 77", percent())
		}
	})
}
