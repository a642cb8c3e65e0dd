//go:build faults && linux

package compat

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"postrider/internal/test/benchtest"
)

// BenchmarkReportLowLoad measures what an input costs a node that receives four a second. Three nodes run side by side: the current
// version, 0.1.0, and the current version on a database that 0.1.0 created.
//
// The load lasts a minute. Commits count until all records are acknowledged, and bytes until the node exits, so that
// they include the checkpoint of every page. The temporary directory must be on a disk. The third node differs because
// a database keeps its page size until it is converted.
func BenchmarkReportLowLoad(b *testing.B) {
	const inputs, interval = 240, 250 * time.Millisecond
	oldDir := b.TempDir()
	v010.in(b, oldDir).start("serve --node n1 --agent a=go:counter --no-relay").stop()
	type cost struct {
		*system
		commits, written float64
	}
	start := func(bin binary) *cost { return &cost{system: startSystem(b, bin, systemOptions{runs: 1})} }
	now, released, upgraded := start(current(b, b.TempDir())), start(v010.in(b, b.TempDir())), start(current(b, oldDir))
	all := []*cost{now, released, upgraded}
	for _, c := range all {
		c.awaitShipped()
		c.commits, c.written = -c.node.commits(), -c.node.written()
	}
	tick := time.NewTicker(interval / time.Duration(len(all))) // the nodes take turns
	defer tick.Stop()
	for i := range inputs * len(all) {
		<-tick.C
		all[i%len(all)].send(1)
	}
	for _, c := range all {
		c.awaitEvents()
		c.awaitShipped()
		c.commits += c.node.commits()
		c.node.stop() // checkpoints the rest of the WAL, so that no write is left uncounted
		if c.written += c.node.writtenInTotal(); c.written <= 0 {
			b.Fatalf("the kernel counted no writes to %s; the temporary directory must be on a disk", c.dir)
		}
	}
	b.Run("commits", func(b *testing.B) {
		b.ReportMetric(now.commits/inputs, "commits")
		b.ReportMetric(released.commits/inputs, "against-commits")
	})
	b.Run("bytes", func(b *testing.B) { reportRatio(b, "kB/input", now.written/inputs/1e3, released.written/inputs/1e3) })
	b.Run("upgraded", func(b *testing.B) {
		reportRatio(b, "kB/input", upgraded.written/inputs/1e3, released.written/inputs/1e3)
	})
}

// BenchmarkReportIdle measures the CPU time and the MQTT traffic of an idle node that a fold watches, and the same for 0.1.0.
// The case "alone" is the CPU time of a node without a relay.
//
// The window misses two exchanges that 0.1.0 does not have: a probe every ten minutes, and a request for the node's
// state every hour.
func BenchmarkReportIdle(b *testing.B) {
	// A fold sends more requests during the first 135 s. After that, the traffic of both versions repeats every minute.
	const settle, window = 140 * time.Second, 2 * time.Minute
	type cost struct {
		*system
		cpu   time.Duration
		bytes int64
	}
	start := func(bin binary) *cost {
		return &cost{system: startSystem(b, bin, systemOptions{runs: 1, metered: true})}
	}
	nowBin, releasedBin := current(b, b.TempDir()), v010.in(b, b.TempDir())
	now, released := start(nowBin), start(releasedBin)
	all := []*cost{now, released}
	const alone = "serve --db alone.db --no-relay --node n2 --agent a=go:counter"
	nowAlone, releasedAlone := &cost{system: &system{node: nowBin.start(alone)}}, &cost{system: &system{node: releasedBin.start(alone)}}
	measured := []*cost{now, released, nowAlone, releasedAlone}
	<-time.After(settle)
	for _, c := range measured {
		c.cpu, c.bytes = -c.node.cpuTime(), -c.nodeBytes.Load()
	}
	<-time.After(window)
	for _, c := range measured {
		c.cpu += c.node.cpuTime()
		c.bytes += c.nodeBytes.Load()
	}
	for _, c := range all { // a node that had lost its connections would be cheap too
		c.send(1)
		c.awaitEvents()
	}
	percent := func(c *cost) float64 { return 100 * c.cpu.Seconds() / window.Seconds() }
	perHour := func(c *cost) float64 { return float64(c.bytes) / 1e3 / window.Hours() }
	b.Run("cpu", func(b *testing.B) { reportRatio(b, "%core", percent(now), percent(released)) })
	b.Run("alone", func(b *testing.B) { reportRatio(b, "%core", percent(nowAlone), percent(releasedAlone)) })
	b.Run("network", func(b *testing.B) { reportRatio(b, "kB/h", perHour(now), perHour(released)) })
}

// BenchmarkReportQuiet compares the CPU time of a node with that of 0.3.0, when it is idle and at one input a second. The
// four nodes run side by side, each with its own broker and fold. A round lasts a minute.
//
// Most of that time goes to waking up with cold caches, so it depends on the number of wake-ups and goroutines more than
// on the queries.
func BenchmarkReportQuiet(b *testing.B) {
	const rounds, inputs = 3, 60
	var systems []*system
	for range 2 {
		for _, bin := range []binary{current(b, b.TempDir()), v030.in(b, b.TempDir())} {
			systems = append(systems, startSystem(b, bin, systemOptions{runs: 1}))
		}
	}
	loaded := systems[2:]

	// The nodes take turns. Their inputs drift through the second, in which the periodic work has a fixed place.
	tick := time.NewTicker((time.Second + time.Second/inputs) / 2)
	defer tick.Stop()

	percent := make([][]float64, len(systems))
	for range 1 + rounds { // the first one warms up
		var before []time.Duration
		for _, s := range systems {
			before = append(before, s.node.cpuTime())
		}

		begin := time.Now()
		for i := range 2 * inputs {
			<-tick.C
			loaded[i%2].send(1)
		}
		for i, s := range systems {
			percent[i] = append(percent[i], 100*float64(s.node.cpuTime()-before[i])/float64(time.Since(begin)))
		}
	}

	for _, s := range systems { // as in BenchmarkReportIdle
		s.send(1)
		s.awaitEvents()
	}
	b.Run("idle", func(b *testing.B) { benchtest.Report(b, "%core", percent[0][1:], percent[1][1:]) })
	b.Run("input", func(b *testing.B) { benchtest.Report(b, "%core", percent[2][1:], percent[3][1:]) })
}

// reportRatio reports two values that were measured at the same time.
func reportRatio(b *testing.B, unit string, what, against float64) {
	benchtest.Compare(b, 1, unit, func() float64 { return what }, func() float64 { return against })
}

// commits returns the number of transactions that the process has committed.
func (p *process) commits() float64 {
	_, metrics := p.request("GET /metrics", "")
	return p.numberAfter("\npostrider_commit_duration_seconds_count ", metrics)
}

// written returns the bytes that the process has caused to be written to disk.
func (p *process) written() float64 {
	return p.numberAfter("\nwrite_bytes: ", readFile(p.t, fmt.Sprintf("/proc/%d/io", p.cmd.Process.Pid)))
}

// writtenInTotal is written for a process that has exited. Linux reports the same counter in blocks of 512 bytes.
func (p *process) writtenInTotal() float64 {
	return 512 * float64(p.cmd.ProcessState.SysUsage().(*syscall.Rusage).Oublock)
}

func (p *process) numberAfter(label, text string) (n float64) {
	_, rest, _ := strings.Cut(text, label)
	if _, err := fmt.Sscan(rest, &n); err != nil {
		p.t.Fatalf("read the number after %q: %v", label, err)
	}
	return n
}

// cpuTime returns the CPU time of all threads of the process. The 10 ms ticks of /proc/PID/stat are too coarse for an idle node.
func (p *process) cpuTime() time.Duration {
	var t unix.Timespec
	must(p.t, unix.ClockGettime(int32(^p.cmd.Process.Pid<<3|2), &t)) // the clock ID that clock_getcpuclockid(3) returns
	return time.Duration(t.Nano())
}
