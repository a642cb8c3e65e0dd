//go:build sdk

package sdktest

import (
	"crypto/rand"
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"postrider/internal/test/benchtest"
	"postrider/internal/test/released"
	"postrider/internal/test/testkit"
)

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

func (n *node) loop(tool string, calls int) float64 {
	return n.cpuOfWorkflows(1, "loop", object{"tool": tool, "calls": calls, "total": 0}, calls)
}

// BenchmarkReportJournal compares the CPU time per operation of a long workflow with that of a short one.
//
// A round has at least 240 operations. In "chat", each turn passes all earlier messages to a function that returns
// another. In "pages", each function returns 2 kB. In "gather", all calls are open at once. The cost grows because each
// request and reply carries the whole journal, which is copied and compared, but not parsed. The metrics that begin
// with "app" leave out the node's process.
func BenchmarkReportJournal(b *testing.B) {
	for _, l := range languages {
		for _, c := range []struct {
			workflow, unit      string
			long, short, rounds int
		}{
			{"calls", "CPU-ms/call", 400, 20, 5},
			{"calls", "CPU-ms/call", 4000, 20, 1},
			{"chat", "CPU-ms/turn", 80, 10, 5},
			{"pages", "CPU-ms/run", 1000, 100, 1},
			{"gather", "CPU-ms/call", 1000, 100, 1},
			{"gather", "CPU-ms/call", 4000, 100, 1},
		} {
			b.Run(fmt.Sprint(l.name, "/", c.workflow, "/", c.long), func(b *testing.B) {
				p := newProject(b, l)
				n := p.serve("--app", p.program("bench"))
				n.cpuOfWorkflows(min(50, 1000/c.short), c.workflow, c.short, c.short) // lets Node.js compile the code

				ofApp := map[int][]float64{}
				cost := func(length int) func() float64 {
					workflows := max(1, 240/length)
					return func() float64 {
						before := cpuSeconds(b, n.processes()[1:])
						total := n.cpuOfWorkflows(workflows, c.workflow, length, length)
						app := cpuSeconds(b, n.processes()[1:]) - before

						ofApp[length] = append(ofApp[length], 1000*app/float64(workflows*length))
						return 1000 * total / float64(workflows*length)
					}
				}
				benchtest.Compare(b, c.rounds, c.unit, cost(c.long), cost(c.short))
				b.ReportMetric(benchtest.Median(ofApp[c.long]), "app-"+c.unit)
				b.ReportMetric(benchtest.Median(ofApp[c.short]), "app-against-"+c.unit)
			})
		}
	}
}

// BenchmarkReportLargeRuns compares the memory after one input for each of 40 runs of 1.2 MB with that after the first ten.
//
// It measures the anonymous resident memory of a restarted node and its app. "app-MiB" and "node-MiB" are their growth
// since the first input.
func BenchmarkReportLargeRuns(b *testing.B) {
	for _, l := range languages {
		for _, kind := range []struct{ name, env string }{{"default", "CONCURRENT="}, {"concurrent", "CONCURRENT=1"}} {
			b.Run(l.name+"/"+kind.name, func(b *testing.B) {
				p := newProject(b, l)
				n := p.newNode("serve", "--no-relay", "--app", p.program("bench"))
				n.env = []string{kind.env}
				n.start()
				n.sendToLargeRuns("start", 0, 40)
				n.stop(syscall.SIGTERM)
				n.start()

				memoryAfter := func(from, to int) (node, app float64) {
					n.sendToLargeRuns("go", from, to)
					return memoryMiB(b, "Anonymous", n.processes()[:1]), memoryMiB(b, "Anonymous", n.processes()[1:])
				}
				nodeFirst, appFirst := memoryAfter(0, 1)
				nodeTen, appTen := memoryAfter(1, 10)
				nodeAll, appAll := memoryAfter(10, 40)

				benchtest.Report(b, "MiB", []float64{nodeAll + appAll}, []float64{nodeTen + appTen})
				b.ReportMetric(appAll-appFirst, "app-MiB")
				b.ReportMetric(nodeAll-nodeFirst, "node-MiB")
			})
		}
	}
}

// sendToLargeRuns sends an input to a range of runs, one after another, and returns when all of them wait.
func (n *node) sendToLargeRuns(typ string, from, to int) {
	for i := from; i < to; i++ {
		n.send("large", fmt.Sprint("large-", i), typ, nil)
		n.settle()
	}
}

// BenchmarkReportUndeclared compares the time of four simultaneous runs of 400 calls with that of concurrent ones.
// Undeclared runs that take turns in a process replay their journals.
func BenchmarkReportUndeclared(b *testing.B) {
	duration := func(p *project, procs string, env ...string) func() float64 {
		n := p.newNode("serve", "--no-relay", "--app", p.program("bench"))
		if procs != "default" {
			n.args = append(n.args, "--agent-procs", procs)
		}
		n.env = env
		n.start()
		n.timeOfFourRuns(50) // starts the processes

		return func() float64 { return n.timeOfFourRuns(400) }
	}

	for _, l := range languages {
		for _, procs := range []string{"1", "default"} {
			b.Run(l.name+"/"+procs, func(b *testing.B) {
				undeclared, concurrent := duration(newProject(b, l), procs), duration(newProject(b, l), procs, "CONCURRENT=1")
				benchtest.Compare(b, 3, "s", undeclared, concurrent)
			})
		}
	}
}

func (n *node) timeOfFourRuns(calls int) (seconds float64) {
	db := released.Open(n.t, n.db())
	defer db.Close()

	begin := time.Now()
	for range 4 {
		n.send("calls", rand.Text(), "start", calls)
	}
	testkit.Eventually(n.t, "all workflows are done", func() bool {
		return len(db.Column(`SELECT id FROM run WHERE status != 'done' LIMIT 1`)) == 0
	})
	return time.Since(begin).Seconds()
}

// cpuOfWorkflows runs workflows one after another, and returns the seconds of CPU time of the node and its descendants.
// It polls the database, because requests would add to that time.
func (n *node) cpuOfWorkflows(count int, workflow string, data any, result int) float64 {
	db := released.Open(n.t, n.db())
	defer db.Close()

	var name string
	before := cpuSeconds(n.t, n.processes())
	for range count {
		name = rand.Text()
		n.send(workflow, name, "start", data)
		testkit.Eventually(n.t, "the workflow ends", func() bool {
			return len(db.Column(`SELECT id FROM run
				WHERE tenant = 'default' AND name = ? AND status IN ('done', 'failed', 'paused')`, name)) > 0
		})
	}
	used := cpuSeconds(n.t, n.processes()) - before

	n.wantResult(name, strconv.Itoa(result))
	return used
}

// BenchmarkReportWaiting measures the memory that the cache adds to an agent process with 10,000 waiting workflows.
//
// Each is concurrent, and keeps 400 words from 2 kB. Then 4,900 wait for an input and 4,900 for an approval, and 200 first
// take 18 turns of "chat", which fills the cache. The result is a difference in anonymous resident memory, and the
// target is the cache's default limit. Discarded workflows stay resident until V8 collects them, and its timing can
// even make the result negative.
func BenchmarkReportWaiting(b *testing.B) {
	for _, l := range languages {
		b.Run(l.name, func(b *testing.B) {
			cached, uncached := newProject(b, l).serveWithCache(""), newProject(b, l).serveWithCache("0")
			startWaiting(b, 4900, "input", cached, uncached)
			startWaiting(b, 4900, "approval", cached, uncached)
			startWaiting(b, 200, "chat", cached, uncached) // these fill the cache, which declines many short journals

			without := memoryMiB(b, "Anonymous", uncached.processes()[1:])
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(memoryMiB(b, "Anonymous", cached.processes()[1:])-without, "MiB")
			b.ReportMetric(without, "uncached-MiB")
		})
	}
}

func (p *project) serveWithCache(mib string) *node {
	n := p.newNode("serve", "--no-relay", "--app", p.program("bench"), "--agent-procs", "1")
	n.env = []string{cacheSetting + "=" + mib, "CONCURRENT=1"}
	n.start()
	return n
}

// startWaiting starts workflows of one kind on each node, and returns when all of them wait.
func startWaiting(b *testing.B, workflows int, kind string, nodes ...*node) {
	client, text := newClient(b), strconv.Quote(kind+strings.Repeat(" some words", 200))
	for _, n := range nodes {
		concurrently(b, workflows, func() error { return n.startWorkflow(client, "waiting", text) })
	}

	for _, n := range nodes {
		db := released.Open(b, n.db())
		defer db.Close()
		testkit.EventuallyEvery(b, 200*time.Millisecond, "all workflows wait", func() bool {
			return len(db.Column(`SELECT id FROM run WHERE status NOT IN ('idle', 'waiting', 'done') LIMIT 1`)) == 0
		})
	}
}
