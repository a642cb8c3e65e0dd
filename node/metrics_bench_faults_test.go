//go:build faults

package node

import (
	"context"
	"fmt"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/query"
	"postrider/internal/sqlite"
	"postrider/internal/test/benchtest"
)

// BenchmarkReportMetrics compares the cost of /metrics and /readyz on a node with 50,000 runs with that at 5,000. Each run has taken
// one step, and all records are shipped. In the case named waiting, each run has a timer; otherwise the runs are idle, done and
// failed in equal parts.
func BenchmarkReportMetrics(b *testing.B) {
	compare := func(path string, large, small *consoleNode) func(*testing.B) {
		return func(b *testing.B) {
			consoleRead{read: func(n *consoleNode) error { return n.get(path) }}.compare(b, large, small)
		}
	}
	large, small := nodeWithRuns(b, 50_000), nodeWithRuns(b, 5_000)
	b.Run("runs", compare("/metrics", large, small))
	b.Run("ready", compare("/readyz", large, small))
	b.Run("waiting", func(b *testing.B) {
		large.giveEachRunATimer()
		small.giveEachRunATimer()
		compare("/metrics", large, small)(b)
	})
}

func nodeWithRuns(b *testing.B, runs int) *consoleNode {
	n := startConsoleNode(b, b.TempDir(), Options{Agents: map[string]agent.Agent{"a": agent.Func(func(_ context.Context, s agent.Step) (agent.Effects, error) {
		return agent.Effects{Next: agent.Next(s.Input.Type), Events: []agent.Event{{Type: "e"}}}, nil
	})}})
	n.sendAll(runs, func(i int) (run, inputType string) {
		return fmt.Sprint("run-", i), []string{"wait", "done", "fail"}[i%3]
	})
	ctx, cancel := context.WithTimeout(b.Context(), 10*time.Minute)
	defer cancel()
	for tick := time.Tick(100 * time.Millisecond); ; <-tick {
		load, err := query.ReadLoad(ctx, n.Store())
		if benchtest.Must(b, err); load == (query.Load{}) {
			break
		}
	}
	n.exec("UPDATE branch SET shipped = exportable, shipped_bytes = export_bytes")
	return n
}

func (n *consoleNode) giveEachRunATimer() {
	n.exec(`INSERT INTO inbox (run, tenant, run_name, agent, input_id, type, source, arrived_us, due_us, data)
		SELECT id, tenant, name, agent, 'timer', 'wait', 'timer', created_us, 1 << 60, x'31' FROM run`)
	n.exec("UPDATE run SET status = 'waiting', wake_us = 1 << 60")
	n.exec("UPDATE meta SET done_runs = 0, failed_runs = 0")
}

func (n *consoleNode) exec(statement string) {
	benchtest.Must(n.b, n.Store().Write(n.b.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, statement)
		return err
	}))
}
