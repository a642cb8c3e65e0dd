//go:build sdk

package sdktest

import (
	"bufio"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"postrider/internal/test/benchtest"
	"postrider/internal/test/bintest"
	"postrider/internal/test/llmtest"
	"postrider/internal/test/testkit"
)

const modelDelay = 5 * time.Second

// agentCost is that of several agents that ask the model at the same time.
type agentCost struct{ seconds, mib float64 }

// BenchmarkReportOverlapAgents compares 50 runs of a Pydantic AI agent with the same agent on plain asyncio.
//
// In each round, each side starts alone and answers one prompt, so that its imports are not timed. The time runs from
// submitting the first prompt until the benchmark has seen the last answer, which the node must have committed.
// Memory is the PSS of all processes, when all requests are in flight or at the end, whichever is higher.
func BenchmarkReportOverlapAgents(b *testing.B) {
	bintest.Install(b, "frameworks")
	results := benchtest.Alternate(3,
		func() agentCost { return agentsOnTheNode(b) },
		func() agentCost { return agentsOnAsyncio(b) })

	var seconds, mib [2][]float64
	for side, rounds := range results {
		for _, cost := range rounds {
			seconds[side], mib[side] = append(seconds[side], cost.seconds), append(mib[side], cost.mib)
		}
	}
	b.Run("time", func(b *testing.B) { benchtest.Report(b, "s", seconds[0], seconds[1]) })
	b.Run("memory", func(b *testing.B) { benchtest.Report(b, "MiB", mib[0], mib[1]) })
}

func agentsOnTheNode(b *testing.B) agentCost {
	n := pydantic.start(b)
	defer n.stop(syscall.SIGTERM)

	submit := func(name string) { n.prompt("concurrent", name) }
	await := func(names []string) {
		testkit.EventuallyEvery(b, 25*time.Millisecond, "the runs are done", func() bool {
			runs := list[run](n.node, "/runs?limit=1000")
			return len(runs) >= len(names) && !slices.ContainsFunc(runs, func(r run) bool { return r.Status != "done" })
		})
	}
	return n.measureAgents(n.cmd.Process.Pid, submit, await)
}

// agentsOnAsyncio uses the model server and the project of a node that it does not start.
func agentsOnAsyncio(b *testing.B) agentCost {
	n := pydantic.prepare(b)
	cmd := exec.CommandContext(b.Context(), "sh", "-c", "exec "+n.program("pydantic_plain"))
	cmd.Dir, cmd.Env, cmd.Stderr = n.dir, append(n.postrider().Env, n.env...), &n.stderr
	stdin, err := cmd.StdinPipe()
	must(b, err)
	stdout, err := cmd.StdoutPipe()
	must(b, err)
	must(b, cmd.Start())
	defer func() { stdin.Close(); _ = cmd.Wait() }()

	answers := bufio.NewScanner(stdout)
	submit := func(name string) { fmt.Fprintln(stdin, name) }
	await := func(names []string) {
		for range names {
			if !answers.Scan() || !slices.Contains(names, answers.Text()) {
				b.Fatalf("the answer is %q", answers.Text())
			}
		}
	}
	return n.measureAgents(cmd.Process.Pid, submit, await)
}

func (n *agentNode) measureAgents(pid int, submit func(name string), await func(names []string)) agentCost {
	submit("warm")
	await([]string{"warm"})

	var arrived atomic.Int64
	names := make([]string, 50)
	for i := range names {
		names[i] = fmt.Sprint("r", i)
		n.intercept(names[i], 1, func(llmtest.Request) llmtest.Reply {
			arrived.Add(1)
			<-time.After(modelDelay)
			return llmtest.Reply{}
		})
	}

	begin := time.Now()
	for _, name := range names {
		submit(name)
	}
	testkit.Eventually(n.t, "all requests have arrived", func() bool { return int(arrived.Load()) == len(names) })
	waiting := memoryMiB(n.t, "Pss", withDescendants(n.t, pid))
	await(names)
	took := time.Since(begin)

	for _, name := range names {
		n.wantSeen(name, []int{1})
	}
	return agentCost{took.Seconds(), max(waiting, memoryMiB(n.t, "Pss", withDescendants(n.t, pid)))}
}

// BenchmarkReportOverlapProcesses counts the node and its descendants while 500 and 50 runs each wait in a function.
func BenchmarkReportOverlapProcesses(b *testing.B) {
	for _, l := range languages {
		b.Run(l.name, func(b *testing.B) {
			count := func(runs int) func() float64 {
				return func() float64 { return float64(len(newProject(b, l).serveSleepers(runs).processes())) }
			}
			benchtest.Compare(b, 1, "processes", count(500), count(50))
		})
	}
}

// BenchmarkReportOverlapLamp compares a handler's latency beside 500 waiting functions with that in an idle app.
// A round is the median of 101 presses, from the HTTP request to the response that follows the step's commit.
func BenchmarkReportOverlapLamp(b *testing.B) {
	for _, l := range languages {
		b.Run(l.name, func(b *testing.B) {
			busy, idle := newProject(b, l).serveSleepers(500), newProject(b, l).serveSleepers(0)
			benchtest.Alternate(1, busy.lampLatency, idle.lampLatency) // warms up
			benchtest.Compare(b, 9, "ms", busy.lampLatency, idle.lampLatency)
		})
	}
}

// serveSleepers starts a node with runs that each have a function in flight.
func (p *project) serveSleepers(runs int) *node {
	n, c := p.serveOverlap(), newClient(p.t)
	concurrently(p.t, runs, func() error { return n.startWorkflow(c, "sleeper", "null") })
	testkit.Eventually(p.t, "all functions have started", func() bool { return strings.Count(p.read("log"), "start ") >= runs })
	n.settle()
	return n
}

func (n *node) lampLatency() float64 {
	milliseconds := make([]float64, 101)
	for i := range milliseconds {
		begin := time.Now()
		n.pressLamp()
		milliseconds[i] = 1000 * time.Since(begin).Seconds()
	}
	return benchtest.Median(milliseconds)
}
