//go:build sdk

package sdktest

import (
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"postrider/internal/test/benchtest"
	"postrider/internal/test/testkit"
)

const dbosRequirement = "dbos==3.9.0"

// BenchmarkReportHandler compares a handler's steps per second with those of an agent that speaks the protocol itself.
func BenchmarkReportHandler(b *testing.B) {
	for _, l := range languages {
		for _, c := range []struct{ runs, steps int }{{1, 1000}, {50, 5000}} {
			b.Run(fmt.Sprint(l.name, "/", c.runs), func(b *testing.B) {
				p, q := newProject(b, l), newProject(b, l)
				handler := p.serve("--app", p.program("bench")).counting(c.runs, c.steps)
				raw := q.serve("--agent", "counter=exec:"+q.program("bench_agent")).counting(c.runs, c.steps)
				benchtest.Compare(b, 9, "steps/s", handler, raw)
			})
		}
	}
}

// counting warms the agent counter up, and returns a function that measures its steps per second on stored inputs.
func (n *node) counting(runs, steps int) func() float64 {
	reading := object{"celsius": 21.5}
	each := func(f func(path string)) {
		for i := range runs {
			f(runPath("counter", fmt.Sprint("r", i)))
		}
	}

	count := 0
	awaitAll := func() {
		count++
		each(func(path string) {
			step := fetch[struct{ State struct{ Count int } }](n, path+"/inputs?type=reading&wait=2m", reading)
			if step.State.Count != count {
				n.t.Fatalf("%s has counted %d readings, want %d", path, step.State.Count, count)
			}
		})
	}
	awaitAll()

	measure := func() float64 {
		each(func(path string) {
			n.post(path+"/pause", nil)
			n.store(path, steps/runs, reading)
		})
		count += steps / runs

		begin := time.Now()
		each(func(path string) { n.post(path+"/resume", nil) })
		testkit.EventuallyEvery(n.t, 100*time.Millisecond, "the inputs are consumed", func() bool {
			return len(fetch[struct{ Items []input }](n, "/inbox?limit=1", nil).Items) == 0
		})
		took := n.lastCommit().Sub(begin)

		awaitAll()
		return float64(steps) / took.Seconds()
	}
	measure()
	return measure
}

// store gives a run several inputs of the type reading, in batches.
func (n *node) store(path string, inputs int, data any) {
	events := make([]object, inputs)
	for i := range events {
		events[i] = object{"specversion": "1.0", "id": rand.Text(), "source": "/bench", "type": "reading", "data": data}
	}
	for batch := range slices.Chunk(events, 1000) {
		fetch[any](n, path+"/inputs", batch, "Content-Type: application/cloudevents-batch+json")
	}
}

// lastCommit returns the time of the newest step, which does not depend on when the benchmark has polled.
func (n *node) lastCommit() (last time.Time) {
	for _, r := range list[run](n, "/runs?limit=1000") {
		if r.UpdatedAt.After(last) {
			last = r.UpdatedAt
		}
	}
	return last
}

// BenchmarkReportFunction compares the CPU time of a workflow's call of a function with that of a call of a program.
func BenchmarkReportFunction(b *testing.B) {
	p := newProject(b, python)
	n := p.serve("--app", p.program("bench"), "--tool", "program=exec:"+p.program("bench_tool"))
	n.loop("increment", 50)

	cost := func(tool string, calls int) func() float64 {
		return func() float64 { return 1000 * n.loop(tool, calls) / float64(calls) }
	}
	benchtest.Compare(b, 7, "CPU-ms/call", cost("increment", 500), cost("program", 100))
}

// BenchmarkReportRestart compares the CPU time of 10,000 calls with that of 1,000, in a workflow that restarts.
func BenchmarkReportRestart(b *testing.B) {
	for _, l := range languages {
		b.Run(l.name, func(b *testing.B) {
			p := newProject(b, l)
			n := p.serve("--app", p.program("bench"))
			n.loop("increment", 1000) // lets Node.js compile the code

			cost := func(calls int) func() float64 { return func() float64 { return n.loop("increment", calls) } }
			benchtest.Compare(b, 3, "CPU-s", cost(10_000), cost(1000))
		})
	}
}

// loop runs the workflow loop, and returns the seconds of CPU time that the node and its children have used for it.
func (n *node) loop(tool string, calls int) float64 {
	name, before := rand.Text(), n.cpuSeconds()
	n.send("loop", name, "start", object{"tool": tool, "calls": calls, "total": 0})
	n.awaitDone(name, 100*time.Millisecond)
	used := n.cpuSeconds() - before

	n.wantResult(name, strconv.Itoa(calls))
	return used
}

// awaitDone waits for as long as the run takes steps.
func (n *node) awaitDone(name string, interval time.Duration) (r run) {
	for r.Status != "done" {
		next := r.Step + 500
		testkit.EventuallyEvery(n.t, interval, "the workflow makes progress", func() bool {
			r = n.run(name)
			if r.Status == "paused" {
				n.t.Fatalf("run %s is paused: %s", name, r.LastError)
			}
			return r.Status == "done" || r.Step >= next
		})
	}
	return r
}

// cpuSeconds returns the CPU time of the node and all its descendants, including those that have ended.
func (n *node) cpuSeconds() float64 {
	files, err := filepath.Glob("/proc/[0-9]*/stat")
	must(n.t, err)

	children, seconds := map[string][]string{}, map[string]float64{}
	for _, file := range files {
		stat, err := os.ReadFile(file)
		if err != nil {
			continue // the process has ended
		}

		pid := filepath.Base(filepath.Dir(file))
		fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
		children[fields[1]] = append(children[fields[1]], pid)
		for _, field := range fields[11:15] { // utime, stime, cutime and cstime
			ticks, err := strconv.ParseFloat(field, 64)
			must(n.t, err)
			seconds[pid] += ticks / 100
		}
	}

	var total float64
	for tree := []string{strconv.Itoa(n.cmd.Process.Pid)}; len(tree) > 0; tree = append(tree[1:], children[tree[0]]...) {
		total += seconds[tree[0]]
	}
	return total
}

// BenchmarkReportPythonPeer compares a workflow of ten operations with ten steps of DBOS for Python. The operations are
// either ctx.call, which is performed at most once, or ctx.run, which may be repeated after a crash as a DBOS step may.
func BenchmarkReportPythonPeer(b *testing.B) {
	const one, many, threads = 30, 128, 2
	environment := b.TempDir()
	for _, args := range [][]string{
		{"python3", "-m", "venv", environment},
		{filepath.Join(environment, "bin", "pip"), "install", dbosRequirement},
	} {
		if out, err := exec.CommandContext(b.Context(), args[0], args[1:]...).CombinedOutput(); err != nil {
			b.Fatalf("%s: %v\n%s", args, err, out)
		}
	}

	dbos := startDBOS(b, filepath.Join(environment, "bin", "python"))
	dbos(one, 1)
	for _, operation := range []string{"call", "run"} {
		start := func(b *testing.B) *node {
			p := newProject(b, python)
			n := p.serve("--app", p.program("bench"))
			n.workflowRate(operation, one)
			return n
		}

		b.Run(operation+"/latency", func(b *testing.B) {
			n := start(b)
			benchtest.Compare(b, 7, "ms", func() float64 { return n.workflowLatency(operation, one) },
				func() float64 { _, median := dbos(one, 1); return 1000 * median })
		})
		b.Run(operation+"/rate", func(b *testing.B) {
			n := start(b)
			benchtest.Compare(b, 7, "workflows/s", func() float64 { return n.workflowRate(operation, many) },
				func() float64 { all, _ := dbos(many, threads); return many / all })
		})
	}
}

// startDBOS returns a function that runs workflows, and returns the seconds for all of them and the median for one.
func startDBOS(b *testing.B, interpreter string) func(workflows, threads int) (all, median float64) {
	cmd := exec.CommandContext(b.Context(), interpreter, filepath.Join(repository, "internal/test/peerbench/ten_steps.py"))
	cmd.Dir, cmd.Stderr = b.TempDir(), os.Stderr
	requests, err := cmd.StdinPipe()
	must(b, err)
	results, err := cmd.StdoutPipe()
	must(b, err)
	must(b, cmd.Start())
	b.Cleanup(func() { _ = cmd.Wait() }) // the error only reports that the process was killed

	return func(workflows, threads int) (all, median float64) {
		fmt.Fprintln(requests, workflows, threads)
		_, err := fmt.Fscanln(results, &all, &median)
		must(b, err)
		return all, median
	}
}

// workflowLatency returns the median milliseconds from sending a workflow's start to its last commit, one at a time.
func (n *node) workflowLatency(operation string, workflows int) float64 {
	var latencies []float64
	for range workflows {
		name, begin := rand.Text(), time.Now()
		n.send("ten", name, "start", operation)
		latencies = append(latencies, 1000*n.awaitDone(name, 20*time.Millisecond).UpdatedAt.Sub(begin).Seconds())
		n.wantResult(name, "10")
	}
	slices.Sort(latencies)
	return latencies[workflows/2]
}

// workflowRate starts workflows without waiting for them, and returns how many end per second.
func (n *node) workflowRate(operation string, workflows int) float64 {
	var names []string
	begin := time.Now()
	for range workflows {
		names = append(names, rand.Text())
		n.send("ten", names[len(names)-1], "start", operation)
	}

	for _, name := range slices.Backward(names) {
		n.awaitDone(name, 100*time.Millisecond)
	}
	return float64(workflows) / n.lastCommit().Sub(begin).Seconds()
}
