// Package benchtest provides fixtures for the Go benchmarks: nodes with a backlog, a Mosquitto broker, a slow disk,
// a Restate server and paired comparisons.
package benchtest

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"

	"postrider/agent"
	"postrider/internal/cli/bench"
	"postrider/internal/sqlite"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// Must fails the test immediately if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Node creates an empty node that is closed when the test ends.
func Node(t testing.TB, o sqlite.Options) *bench.Node {
	t.Helper()
	n, err := bench.Open(t.Context(), filepath.Join(t.TempDir(), "node.db"), o)
	Must(t, err)
	t.Cleanup(func() { Must(t, n.Store.Close()) })
	return n
}

// Backlog creates a node with the given number of pending events, plus the first record of each run. All runs execute real steps
// concurrently, so the records of each branch are scattered across the database file.
func Backlog(t testing.TB, runs, events int, o sqlite.Options) *bench.Node {
	t.Helper()
	n, each := Node(t, o), events/2/runs
	Must(t, n.Feed(t.Context(), runs, runs))
	_, err := n.Steps(t.Context(), agent.Func(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
		e, err := bench.Step(ctx, s)
		if s.Number < int64(each) {
			e.Next = agent.Continue
		}
		return e, err
	}), runs, runs*each)
	Must(t, err)
	return n
}

// ResetShipped marks all records of a node as pending again.
func ResetShipped(t testing.TB, n *bench.Node) {
	t.Helper()
	Must(t, n.Store.Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, "UPDATE branch SET shipped = fork_lsn, shipped_bytes = 0")
		return err
	}))
}

// StepRate returns the steps per second with the given number of runs, all in flight at once. Each step consumes an input that
// was stored before timing began.
func StepRate(t testing.TB, n *bench.Node, a agent.Agent, runs, steps int) float64 {
	t.Helper()
	Must(t, n.Feed(t.Context(), runs, steps))
	took, err := n.Steps(t.Context(), a, max(runs, 64), steps)
	Must(t, err)
	return float64(steps) / took.Seconds()
}

// Compare alternates between two measurements, and reports them.
func Compare(b *testing.B, rounds int, unit string, what, against func() float64) {
	b.Helper()
	results := Alternate(rounds, what, against)
	Report(b, unit, results[0], results[1])
}

// Alternate takes measurements in turn, so that variations in machine load affect all. It returns the rounds of each.
func Alternate[T any](rounds int, measurements ...func() T) [][]T {
	syscall.Sync() // flush earlier writes so that they do not affect the measurement

	results := make([][]T, len(measurements))
	for range rounds {
		for i, measure := range measurements {
			runtime.GC()
			results[i] = append(results[i], measure())
		}
	}
	return results
}

// Report reports the medians of two measurements in the given unit, and the median, minimum and maximum of the
// per-round ratios as "ratio", "ratio-min" and "ratio-max".
func Report(b *testing.B, unit string, what, against []float64) {
	ratios := make([]float64, len(what))
	for i := range ratios {
		ratios[i] = what[i] / against[i]
	}

	b.ReportMetric(0, "ns/op")
	b.ReportMetric(Median(what), unit)
	b.ReportMetric(Median(against), "against-"+unit)
	b.ReportMetric(Median(ratios), "ratio")
	b.ReportMetric(slices.Min(ratios), "ratio-min")
	b.ReportMetric(slices.Max(ratios), "ratio-max")
}

// Median returns the middle value, or the higher of the two middle values.
func Median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

// Mosquitto starts a Mosquitto process and returns its URL. The lines in more are appended to its configuration. If Mosquitto
// is not installed, a test fails. A benchmark is skipped, and "make bench-report" reports its row as not measured.
func Mosquitto(b testing.TB, more ...string) (url string) {
	b.Helper()
	path, err := exec.LookPath("mosquitto")
	if err != nil {
		if path, err = exec.LookPath("/usr/sbin/mosquitto"); err != nil { // Debian installs it outside a normal user's PATH
			if _, isBenchmark := b.(*testing.B); !isBenchmark {
				b.Fatal("mosquitto is not installed")
			}
			b.Skip("mosquitto is not installed")
		}
	}
	addr, conf := mqtttest.Port(b), filepath.Join(b.TempDir(), "mosquitto.conf")
	host, port, _ := strings.Cut(addr, ":")
	Must(b, os.WriteFile(conf, fmt.Appendf(nil, "listener %s %s\nallow_anonymous true\n%s\n", port, host, strings.Join(more, "\n")), 0o600))
	Start(b, path, "-c", conf)
	testkit.Eventually(b, "mosquitto listens", func() bool {
		c, err := net.Dial("tcp", addr)
		return err == nil && c.Close() == nil
	})
	return "tcp://" + addr
}

// Start starts a program that is killed when the test ends.
func Start(t testing.TB, program string, args ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	Must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the error only reports that the process was killed
	return cmd
}
