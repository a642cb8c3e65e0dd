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

// BenchmarkReportLowLoad measures what an input costs a node that receives four a second.
//
// The load lasts a minute. Commits count until all records are acknowledged, and bytes until the node exits, so that
// they include the checkpoint of every page. The temporary directory must be on a disk.
func BenchmarkReportLowLoad(b *testing.B) {
	const inputs, interval = 240, 250 * time.Millisecond
	s := startSystem(b, systemOptions{runs: 1})
	s.awaitShipped()
	commitsBefore, writtenBefore := s.node.commits(), s.node.written()

	tick := time.NewTicker(interval)
	defer tick.Stop()
	for range inputs {
		<-tick.C
		s.send(1)
	}
	s.awaitEvents()
	s.awaitShipped()

	commits := s.node.commits() - commitsBefore
	s.node.stop() // checkpoints the rest of the WAL, so that no write is left uncounted
	written := s.node.writtenInTotal() - writtenBefore
	if written <= 0 {
		b.Fatalf("the kernel counted no writes to %s; the temporary directory must be on a disk", s.dir)
	}

	b.Run("commits", func(b *testing.B) { b.ReportMetric(commits/inputs, "commits") })
	b.Run("bytes", func(b *testing.B) { b.ReportMetric(written/inputs/1e3, "kB/input") })
}

// BenchmarkReportIdle measures the CPU time and the MQTT traffic of an idle node that a fold watches.
//
// Most of the CPU time goes to waking up with cold caches, so it depends on the number of wake-ups and goroutines more
// than on the queries. The window misses a probe every ten minutes, and a request for the node's state every hour.
func BenchmarkReportIdle(b *testing.B) {
	// A fold sends more requests during the first 135 s. After that, the traffic repeats every minute.
	const settle, window = 140 * time.Second, 2 * time.Minute
	s := startSystem(b, systemOptions{runs: 1, metered: true})
	<-time.After(settle)

	cpuBefore, bytesBefore := s.node.cpuTime(), s.nodeBytes.Load()
	<-time.After(window)
	cpu, bytes := s.node.cpuTime()-cpuBefore, s.nodeBytes.Load()-bytesBefore

	// A node that had lost its connections would be cheap too.
	s.send(1)
	s.awaitEvents()

	b.Run("cpu", func(b *testing.B) { b.ReportMetric(100*cpu.Seconds()/window.Seconds(), "%core") })
	b.Run("network", func(b *testing.B) { b.ReportMetric(float64(bytes)/1e3/window.Hours(), "kB/h") })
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
