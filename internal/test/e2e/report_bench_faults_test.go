//go:build faults

package e2e

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"postrider/internal/cli/bench"
	"postrider/internal/sqlite"
	"postrider/internal/test/benchtest"
	"postrider/internal/test/bintest"
	"postrider/internal/test/mqtttest"
	"postrider/outbox"
)

// BenchmarkReportGrowth compares a database with 1,000,000 pending records of 1,000 runs to a database with 50,000.
func BenchmarkReportGrowth(b *testing.B) {
	const runs, few = 1000, 50_000
	groups := sqlite.Options{MaxGroup: 32}
	large, small := benchtest.Backlog(b, runs, 1_000_000, groups), benchtest.Backlog(b, runs, few, groups)
	b.Run("drain", func(b *testing.B) {
		// Drain the same records each round, so that both sets are in the page cache. Otherwise this would compare disk with memory.
		again := func(n *bench.Node) func() float64 {
			return func() float64 { benchtest.ResetShipped(b, n); return drainCost(b, n, few) }
		}
		benchtest.Compare(b, 7, "µs/record", again(large), again(small))
	})
	b.Run("uncached", func(b *testing.B) {
		fromDisk := func(n *bench.Node) func() float64 {
			return func() float64 {
				benchtest.ResetShipped(b, n)
				// Another process evicts the file from the page cache, because closing it here would release SQLite's locks.
				benchtest.Must(b, exec.CommandContext(b.Context(), "dd", "if="+n.Store.Path(), "iflag=nocache", "count=0").Run())
				return drainCost(b, n, few)
			}
		}
		benchtest.Compare(b, 3, "µs/record", fromDisk(large), fromDisk(small))
	})
	b.Run("step", func(b *testing.B) {
		cost := func(n *bench.Node) float64 { return 1e6 / benchtest.StepRate(b, n, bench.Step, runs, 16*runs) }
		benchtest.Compare(b, 5, "µs/step", func() float64 { return cost(large) },
			func() float64 { return cost(benchtest.Backlog(b, runs, few, groups)) })
	})
}

// drainCost drains and acknowledges the given number of records without a broker, and returns the microseconds per record.
func drainCost(b *testing.B, n *bench.Node, records int) float64 {
	fence, err := n.Box.Lease(b.Context(), "bench")
	benchtest.Must(b, err)
	var cursor outbox.Cursor
	begin, done := time.Now(), 0
	for done < records {
		items, err := n.Box.Drain(b.Context(), "", &cursor, 512)
		if err != nil || len(items) == 0 {
			b.Fatalf("after %d records: %v", done, err)
		}
		var marks []outbox.Shipped
		for i, it := range items {
			if i+1 == len(items) || items[i+1].Branch != it.Branch {
				marks = append(marks, outbox.Shipped{Branch: it.Branch, LSN: it.LSN, Bytes: it.Bytes, Recorded: it.Recorded})
			}
		}
		benchtest.Must(b, n.Box.Ack(b.Context(), fence, marks))
		done += len(items)
	}
	return time.Since(begin).Seconds() * 1e6 / float64(done)
}

// BenchmarkReportProgram measures the binary from make build, running serve against mosquitto. It uses an empty database and a
// database with 1,000,000 pending records of 10,000 runs. The cases under "batched" add --batch and --pure.
func BenchmarkReportProgram(b *testing.B) {
	const pending = 1_000_000
	bin := binary(b)
	b.Run("binary", func(b *testing.B) {
		fi, err := os.Stat(bin)
		benchtest.Must(b, err)
		b.ReportMetric(float64(fi.Size())/1e6, "MB")
	})
	closed := func(n *bench.Node) string { benchtest.Must(b, n.Store.Close()); return n.Store.Path() }
	empty, full := closed(benchtest.Node(b, sqlite.Options{})), closed(benchtest.Backlog(b, 10_000, pending, sqlite.Options{}))
	// Each database needs its own broker. A shared broker would make either look like a copy of the other.
	broker := map[string]string{empty: benchtest.Mosquitto(b), full: benchtest.Mosquitto(b)}
	b.Run("boot", func(b *testing.B) { // the time until /readyz returns 200
		boot := func(db string) func() float64 {
			return func() float64 {
				begin := time.Now()
				defer stopProgram(b, startProgram(b, bin, db, broker[db]))
				return time.Since(begin).Seconds() * 1e3
			}
		}
		benchtest.Compare(b, 15, "ms", boot(full), boot(empty))
	})
	b.Run("idle", func(b *testing.B) { reportIdleMemory(b, empty, broker[empty]) })
	b.Run("draining", func(b *testing.B) { reportDrainingMemory(b, full, broker[full], 0) })

	b.Run("batched", func(b *testing.B) {
		flags := []string{"--pure", bench.AgentName, "--batch", "1s"}
		b.Run("idle", func(b *testing.B) { reportIdleMemory(b, empty, broker[empty], flags...) })
		b.Run("draining", func(b *testing.B) { reportDrainingMemory(b, full, broker[full], 20_000, flags...) })
	})
}

func reportIdleMemory(b *testing.B, db, broker string, flags ...string) {
	p := startProgram(b, bintest.Uncached(b, binary(b)), db, broker, flags...)
	defer stopProgram(b, p)

	<-time.After(10 * time.Second)
	b.ReportMetric(peak(b, p), "MiB")
}

// reportDrainingMemory has a node ship all of its records again, while one run consumes the given number of stored inputs.
func reportDrainingMemory(b *testing.B, db, broker string, inputs int, flags ...string) {
	store, err := sqlite.Open(b.Context(), db, sqlite.NodeSchema("", db), sqlite.Options{})
	benchtest.Must(b, err)
	defer store.Close()

	n := &bench.Node{Store: store}
	benchtest.ResetShipped(b, n)
	var records int64
	benchtest.Must(b, store.Get(b.Context(), "SELECT count(*) + ? FROM outbox", []any{inputs}, &records)) // an input adds one
	benchtest.Must(b, n.Feed(b.Context(), 1, inputs))

	p := startProgram(b, bintest.Uncached(b, binary(b)), db, broker, flags...)
	defer stopProgram(b, p)

	for shipped, deadline := int64(0), time.Now().Add(10*time.Minute); shipped < records; time.Sleep(200 * time.Millisecond) {
		if shipped, err = n.Shipped(b.Context()); err != nil || time.Now().After(deadline) {
			b.Fatalf("%d of %d records are shipped: %v", shipped, records, err)
		}
		if shipped < records/2 {
			b.ReportMetric(peak(b, p), "first-half-MiB")
		}
	}
	b.ReportMetric(peak(b, p), "MiB")
}

// startProgram returns when the node is ready.
func startProgram(b *testing.B, bin, db, broker string, flags ...string) *exec.Cmd {
	addr := mqtttest.Port(b)
	args := []string{"serve", "--agent", bench.AgentName + "=go:counter", "--db", db, "--broker", broker, "--listen", addr}
	p := benchtest.Start(b, bin, append(args, flags...)...)
	client := http.Client{Timeout: time.Minute}
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(200 * time.Microsecond) {
		if resp, err := client.Get("http://" + addr + "/readyz"); err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK {
			return p
		}
	}
	b.Fatal("the node did not become ready")
	return nil
}

func stopProgram(b *testing.B, p *exec.Cmd) {
	benchtest.Must(b, p.Process.Signal(syscall.SIGTERM))
	benchtest.Must(b, p.Wait())
}

// peak returns the peak resident memory of a process, in MiB. It works only on Linux.
func peak(b *testing.B, p *exec.Cmd) float64 {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Process.Pid))
	benchtest.Must(b, err)
	_, rest, _ := bytes.Cut(status, []byte("VmHWM:"))
	var kib float64
	_, err = fmt.Sscan(string(rest), &kib)
	benchtest.Must(b, err)
	return kib / 1024
}
