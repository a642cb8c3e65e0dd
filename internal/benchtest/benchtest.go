// Package benchtest is what the Go benchmarks share: nodes with a backlog, a real broker, and the way to compare.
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
	"postrider/internal/bench"
	"postrider/internal/mqtttest"
	"postrider/internal/sqlite"
	"postrider/internal/testkit"
)

// Must ends the test at an error.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Node makes an empty node.
func Node(t testing.TB, o sqlite.Options) *bench.Node {
	t.Helper()
	n, err := bench.Open(t.Context(), filepath.Join(t.TempDir(), "node.db"), o)
	Must(t, err)
	t.Cleanup(func() { Must(t, n.Store.Close()) })
	return n
}

// Backlog makes a node with so many pending events, and the first record of each run. They are made by real steps of all runs
// side by side, so that those of one branch lie all over the file.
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

// ResetShipped has all records of a node pending again.
func ResetShipped(t testing.TB, n *bench.Node) {
	t.Helper()
	Must(t, n.Store.Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, "UPDATE branch SET shipped = fork_lsn, shipped_bytes = 0")
		return err
	}))
}

// StepRate is the steps a second of so many runs, all in hand at once, each step of which consumes an input that was stored
// before the clock ran.
func StepRate(t testing.TB, n *bench.Node, a agent.Agent, runs, steps int) float64 {
	t.Helper()
	Must(t, n.Feed(t.Context(), runs, steps))
	took, err := n.Steps(t.Context(), a, max(runs, 64), steps)
	Must(t, err)
	return float64(steps) / took.Seconds()
}

// Compare measures two things in turns, so that a machine with moods meets both. It reports the median of each, in its unit, and
// as "ratio" the median of the rounds' ratios.
func Compare(b *testing.B, rounds int, unit string, what, against func() float64) {
	b.Helper()
	syscall.Sync() // what others left to be written is no part of it
	var whats, againsts, ratios []float64
	for range rounds {
		runtime.GC()
		w := what()
		runtime.GC()
		a := against()
		whats, againsts, ratios = append(whats, w), append(againsts, a), append(ratios, w/a)
	}
	b.ReportMetric(0, "ns/op")
	for unit, list := range map[string][]float64{unit: whats, "against-" + unit: againsts, "ratio": ratios} {
		slices.Sort(list)
		b.ReportMetric(list[len(list)/2], unit)
	}
	b.ReportMetric(ratios[0], "ratio-min")
	b.ReportMetric(ratios[rounds-1], "ratio-max")
}

// Mosquitto runs a broker in a process of its own, with more lines of configuration. Without one the benchmark is skipped, and
// make bars says that its row was not measured.
func Mosquitto(b *testing.B, more ...string) (url string) {
	b.Helper()
	path, err := exec.LookPath("mosquitto")
	if err != nil {
		if path, err = exec.LookPath("/usr/sbin/mosquitto"); err != nil { // where Debian puts it, off a user's path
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

// Start starts a program, which the end of the test kills.
func Start(t testing.TB, program string, args ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	Must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // says that it was killed
	return cmd
}
