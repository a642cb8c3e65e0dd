package node

import (
	"context"
	"log/slog"
	"path/filepath"
	"slices"
	"testing"

	"postrider/agent"
	"postrider/internal/test/benchtest"
	"postrider/internal/test/testkit"
)

// BenchmarkReportCallCommits counts the commits that a call adds to the step that makes it and the step that takes its result. The
// baseline is the same two steps for inputs that are sent one by one, without the commits that store those.
func BenchmarkReportCallCommits(b *testing.B) {
	const calls = 500
	stepped := make(chan struct{}, 1)
	n, err := Open(b.Context(), filepath.Join(b.TempDir(), "node.db"), Options{Name: "n1", Logger: slog.New(slog.DiscardHandler),
		Tools: agent.Tools{"pay": &countingTool{}},
		Agents: map[string]agent.Agent{"a": agent.Func(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
			if s.Input.Type == "order" {
				return payer(ctx, s)
			}
			stepped <- struct{}{}
			return agent.Effects{}, nil
		})}})
	benchtest.Must(b, err)
	stopped := make(chan error, 1)
	go func() { stopped <- n.Run(b.Context()) }()
	defer func() { benchtest.Must(b, n.Close()); benchtest.Must(b, <-stopped) }()

	commits := func(inputType string, inputs int) float64 {
		var before, after int
		benchtest.Must(b, n.Store().Get(b.Context(), "SELECT commit_seq FROM meta", nil, &before))
		for range inputs {
			_, err := n.Send(b.Context(), Input{Agent: "a", Run: "r", Type: inputType})
			benchtest.Must(b, err)
			testkit.Receive(b, "the last step", stepped)
			testkit.Eventually(b, "its commit", func() bool {
				var idle bool
				benchtest.Must(b, n.Store().Get(b.Context(), "SELECT status = 'idle', commit_seq FROM run, meta", nil, &idle, &after))
				return idle
			})
		}
		return float64(after - before - inputs)
	}
	added := make([]float64, calls)
	for i := range added {
		added[i] = commits("order", 1) - commits("plain", 2)
	}
	slices.Sort(added)
	b.ReportMetric(added[calls/2], "commits") // the median, because maintenance commits now and then
	b.ReportMetric(0, "ns/op")
}
