//go:build faults

package node

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/query"
	"postrider/internal/cli/bench"
	"postrider/internal/test/benchtest"
	"postrider/outbox"
)

// consoleRead is one page of the console, or the reads behind it.
type consoleRead struct {
	name string
	read func(n *consoleNode) error
}

func consoleReads() []consoleRead {
	page := func(name, path string) consoleRead {
		return consoleRead{name, func(n *consoleNode) error { return n.get(path) }}
	}
	return []consoleRead{
		page("overview", "/"),
		{"counts", readCounts},
		page("runs", "/runs"),
		page("paused", "/runs?status=paused"),
		page("search", "/runs?q=42"),
		page("search-without-match", "/runs?q=nothing"),
		page("run", "/runs/default/long"),
		{"earlier-steps", func(n *consoleNode) error { return n.get(fmt.Sprint("/runs/default/long?before=", n.size/2)) }},
		page("workflow", "/runs/default/workflow"),
		page("chart-of-inputs", "/runs/default/long?field=input:n"),
		page("dead", "/dead"),
		page("approvals", "/approvals"),
		page("setup", "/setup"),
		page("audit", "/audit"),
		page("fleet", "/fleet"),
		page("node", "/fleet/n1"),
		page("waiting", "/waiting"),
		page("events", "/events"),
		page("events-of-node", "/events?node=n1"),
		page("events-of-run", "/events?run=long"),
		page("fleet-search", "/events?run=nothing"),
		page("chart-of-events", "/events?run=long&field=event:n"),
	}
}

// readCounts repeats the reads whose results the console caches between pages.
func readCounts(n *consoleNode) error {
	_, loadErr := query.ReadLoad(n.b.Context(), n.Store())
	_, stuckErr := query.CountStuck(n.b.Context(), n.Store())
	_, summaryErr := outbox.New(n.Store(), n.Name()).Summary(n.b.Context())
	return errors.Join(loadErr, stuckErr, summaryErr)
}

// BenchmarkReportConsolePages compares each page on a node with 50,000 runs and a run of 50,000 steps with the same page at 5,000.
// The case named worst measures the page with the highest ratio again.
//
// The second measurement is needed because the highest of many noisy ratios is too high. At both sizes, all records are
// shipped, and there are 20 each of paused runs, dead inputs, dead records and approvals.
func BenchmarkReportConsolePages(b *testing.B) {
	small, large := startConsoleNode(b, b.TempDir(), historyOptions()), startConsoleNode(b, b.TempDir(), historyOptions())
	small.fill(5_000)
	large.fill(50_000)
	var worst consoleRead
	var worstRatio float64
	for _, r := range consoleReads() {
		b.Run(r.name, func(b *testing.B) {
			if ratio := r.compare(b, large, small); ratio > worstRatio {
				worst, worstRatio = r, ratio
			}
		})
	}
	b.Run("worst", func(b *testing.B) {
		if worst.read == nil {
			b.Skip("no page was measured")
		}
		b.Log(worst.name)
		worst.compare(b, large, small)
	})
}

// compare reports the cost of a read on two nodes, and returns the median ratio.
func (r consoleRead) compare(b *testing.B, large, small *consoleNode) float64 {
	cost := func(n *consoleNode) float64 {
		took := make([]float64, 21)
		for i := range took {
			start := time.Now()
			benchtest.Must(b, r.read(n))
			took[i] = float64(time.Since(start).Microseconds())
		}
		return median(took)
	}
	var largeCost float64
	var ratios []float64
	benchtest.Compare(b, 11, "µs/page", func() float64 {
		largeCost = cost(large)
		return largeCost
	}, func() float64 {
		smallCost := cost(small)
		ratios = append(ratios, largeCost/smallCost)
		return smallCost
	})
	return median(ratios)
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

// BenchmarkReportConsoleOpen compares the rate of steps while the overview and a busy run's page are each fetched every two seconds
// with the rate while no page is open. Each step of 64 runs sends its run the next input, so the node is always saturated.
func BenchmarkReportConsoleOpen(b *testing.B) {
	const runs = 64
	n := startConsoleNode(b, b.TempDir(), Options{Agents: map[string]agent.Agent{"a": agent.Func(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
		effects, err := bench.Step(ctx, s)
		effects.Commands = []agent.Command{{Agent: "a", Run: s.Run, Type: "tick"}}
		return effects, err
	})}})
	n.sendAll(runs, func(i int) (run, inputType string) { return fmt.Sprint("run-", i), "tick" })
	steps := func() (total float64) {
		benchtest.Must(b, n.Store().Get(b.Context(), "SELECT sum(head_step) FROM branch", nil, &total))
		return total
	}
	// A round lasts four seconds. At the start of each second it fetches the next of the pages, if there are any.
	rate := func(pages ...string) float64 {
		tick := time.NewTicker(time.Second)
		defer tick.Stop()
		before, start := steps(), time.Now()
		for second := range 4 {
			if len(pages) > 0 {
				benchtest.Must(b, n.get(pages[second%len(pages)]))
			}
			<-tick.C
		}
		return math.Round((steps() - before) / time.Since(start).Seconds())
	}
	open := func() float64 { return rate("/", "/runs/default/run-1") }
	open() // warms up the caches
	benchtest.Compare(b, 7, "steps/s", open, func() float64 { return rate() })
}
