//go:build linux

package peerbench

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"postrider/internal/test/benchtest"
	"postrider/internal/test/testkit"
)

// BenchmarkReportTransaction compares a transaction that stores a row and publishes a message with the same on an outbox
// table and on River. An engine's figures are named DISK/CLIENTS/ENGINE, such as fast/32/onekey, and a ratio adds the peer,
// as in fast/32/onekey/river. docs/internals/benchmarks.md has the method.
func BenchmarkReportTransaction(b *testing.B) {
	if name := os.Getenv(engineVariable); name != "" {
		serveOrders(b, name)
		return
	}

	requireDisk(b)

	b.Run("fast", func(b *testing.B) {
		b.Run("1", orderLoad{clients: 1, rounds: 7, duration: time.Second}.compare)
		b.Run("32", orderLoad{clients: 32, rounds: 7, duration: time.Second}.compare)
		b.Run("320", orderLoad{clients: 320, rounds: 7, duration: time.Second}.compare)
	})
	b.Run("slow", func(b *testing.B) {
		b.Run("1", orderLoad{slowDisk: true, clients: 1, rounds: 3, duration: 2 * time.Second}.compare)
		b.Run("32", orderLoad{slowDisk: true, clients: 32, rounds: 3, duration: 2 * time.Second}.compare)
	})
}

// orderLoad is a group of rows. In each round, every client commits one transaction after another for the duration.
type orderLoad struct {
	slowDisk bool
	clients  int
	rounds   int
	duration time.Duration
}

// orderRound has the transactions per second, their latency, and the costs of one. Fsyncs are counted only on the slow disk.
type orderRound struct{ rate, p50MS, p99MS, cpuMS, commits, fsyncs float64 }

// compare measures the engines that -bench selects in turns, and reports each, and then each of ours against each peer.
func (l orderLoad) compare(b *testing.B) {
	ours, peers := selected(b, 1, "onekey", "rowkey"), selected(b, 1, "outbox", "river")
	names := slices.Concat(ours, peers)

	var measurements []func() orderRound
	for _, name := range names {
		e := startOrderEngine(b, name, l.slowDisk)
		measurements = append(measurements, func() orderRound { return l.measure(b, e) })
	}
	benchtest.Alternate(1, measurements...) // to warm up
	results := benchtest.Alternate(l.rounds, measurements...)

	rates := map[string][]float64{}
	for i, name := range names {
		for _, r := range results[i] {
			rates[name] = append(rates[name], r.rate)
		}
		b.Run(name, func(b *testing.B) { l.report(b, results[i]) })
	}

	for _, name := range ours {
		for _, peer := range peers {
			b.Run(name+"/"+peer, func(b *testing.B) { benchtest.Report(b, "tx/s", rates[name], rates[peer]) })
		}
	}
}

func (l orderLoad) measure(b *testing.B, e orderEngine) orderRound {
	cpu, commits, fsyncs := benchtest.CPUSeconds(b, e.pids), e.commits(b), e.fsyncs()
	d := e.deliver(b, l.clients, l.duration)
	e.waitUntilIdle(b)

	n := float64(d.Messages)
	r := orderRound{
		rate:    n / d.Took.Seconds(),
		p50MS:   1000 * d.P50.Seconds(),
		p99MS:   1000 * d.P99.Seconds(),
		cpuMS:   1000 * (benchtest.CPUSeconds(b, e.pids) - cpu) / n,
		commits: (e.commits(b) - commits) / n,
		fsyncs:  (e.fsyncs() - fsyncs) / n,
	}

	// Clients may share an fsync, but each of them must wait for one in every transaction.
	if l.slowDisk && r.fsyncs < 1/float64(l.clients) {
		b.Fatalf("%s does not wait for an fsync in each transaction: %.3f fsyncs/tx", e.name, r.fsyncs)
	}
	return r
}

// report reports the medians of an engine's rounds.
func (l orderLoad) report(b *testing.B, rounds []orderRound) {
	reportMedian := func(unit string, field func(orderRound) float64) {
		var values []float64
		for _, r := range rounds {
			values = append(values, field(r))
		}
		b.ReportMetric(benchtest.Median(values), unit)
	}

	b.ReportMetric(0, "ns/op")
	reportMedian("tx/s", func(r orderRound) float64 { return r.rate })
	reportMedian("p50-ms", func(r orderRound) float64 { return r.p50MS })
	reportMedian("p99-ms", func(r orderRound) float64 { return r.p99MS })
	reportMedian("CPU-ms", func(r orderRound) float64 { return r.cpuMS })
	reportMedian("commits/tx", func(r orderRound) float64 { return r.commits })
	if l.slowDisk {
		reportMedian("fsyncs/tx", func(r orderRound) float64 { return r.fsyncs })
	}
}

// orderEngine is a process that runs serveOrders.
type orderEngine struct {
	*engine
	cmd *exec.Cmd
}

func startOrderEngine(b *testing.B, name string, slowDisk bool) orderEngine {
	cmd := appCommand(b, name)
	cmd.Args = append(cmd.Args, "-test.bench=^BenchmarkReportTransaction$") // the last such flag counts

	e := &engine{name: name, fsyncs: func() float64 { return 0 }}
	if slowDisk {
		benchtest.OnSlowDisk(cmd)
		e.fsyncs = func() float64 { return benchtest.Fsyncs(b, cmd) }
	}
	e.startApp(b, cmd)

	started := orderEngine{engine: e, cmd: cmd}
	started.deliver(b, 1, 0) // afterwards the database exists, and the engine is connected
	return started
}

// deliver has the engine's process run a round.
func (e orderEngine) deliver(b *testing.B, clients int, duration time.Duration) delivery {
	benchtest.Must(b, e.results.SetReadDeadline(time.Now().Add(duration+2*testkit.Timeout)))
	_, err := fmt.Fprintln(e.requests, clients, int64(duration))
	benchtest.Must(b, err)

	var d delivery
	if err := json.NewDecoder(e.results).Decode(&d); err != nil {
		b.Fatalf("read a round of %s: %v", e.name, err)
	}
	return d
}

// waitUntilIdle lets the work after a round's last message count as this engine's cost, and keeps it out of the next round.
func (e orderEngine) waitUntilIdle(b *testing.B) {
	const window, idleShare = 100 * time.Millisecond, 0.05

	testkit.Eventually(b, e.name+" is idle", func() bool {
		cpu, commits := benchtest.CPUSeconds(b, e.pids), e.commits(b)
		time.Sleep(window) //nolint:forbidigo // the interval between two samples

		share := (benchtest.CPUSeconds(b, e.pids) - cpu) / window.Seconds()
		return share < idleShare && e.commits(b) == commits
	})
}

// commits returns SQLite's own count of write transactions, the field iChange in the header of the WAL index. The engine's
// process must not read it: closing the file would release SQLite's locks.
func (e orderEngine) commits(b *testing.B) float64 {
	const iChangeOffset = 8

	index, err := os.Open(filepath.Join(e.cmd.Dir, orderFile+"-shm"))
	benchtest.Must(b, err)
	defer index.Close()

	var counter [4]byte
	_, err = index.ReadAt(counter[:], iChangeOffset)
	benchtest.Must(b, err)
	return float64(binary.NativeEndian.Uint32(counter[:]))
}
