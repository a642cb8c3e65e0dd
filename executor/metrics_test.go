package executor

import (
	"context"
	"database/sql"
	"maps"
	"testing"

	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// checkRunCounts compares the counts behind the metric postrider_runs with a scan of all runs. It returns them without zeros.
func (n *node) checkRunCounts(t tester) map[string]int64 {
	t.Helper()
	want := map[string]int64{}
	err := sqlite.EachRow(context.Background(), n.store, "scan runs", "SELECT iif(status = 'running' AND claim_alone IS NULL, 'ready', status) FROM run WHERE name <> ?",
		[]any{record.NodeRun}, func(rows *sql.Rows) error {
			var status string
			err := rows.Scan(&status)
			want[status]++
			return err
		})
	testkit.Must(t, err)
	got, err := query.CountRuns(context.Background(), n.store)
	maps.DeleteFunc(got, func(_ string, n int64) bool { return n == 0 })
	if err != nil || !maps.Equal(got, want) {
		t.Fatalf("runs by status: %v, %v; want %v", got, err, want)
	}
	return got
}

func TestRunCountsFollowEveryChangeOfStatus(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), routed("b=n2"))
	for run, effects := range map[string]string{"idle": "{}", "timer": `{"commands": [{"type": "t", "in": "1h"}]}`, "paused": `{"pause": "why not"}`,
		"done": `{"next": "done"}`, "done-2": `{"next": "done"}`, "failed": `{"next": "fail"}`, "failed-2": `{"next": "fail"}`} {
		n.Send("a", run, "1", effects)
	}
	n.Send("b", "elsewhere", "1", "{}") // creates the run ~node, which is not counted
	n.checkRunCounts(t)
	n.settle()
	if got := n.checkRunCounts(t); !maps.Equal(got, map[string]int64{"idle": 1, "waiting": 1, "paused": 1, "done": 2, "failed": 2}) {
		t.Fatalf("runs by status: %v", got)
	}
	n.AckPending(100, nil)
	for _, kind := range []string{"done", "failed"} {
		n.Must(admin.RemoveRun(t.Context(), n.store, "d", kind+"-2", ""))
		n.checkRunCounts(t)
		n.Send("a", kind+"-2", "2", "{}")
		n.checkRunCounts(t)
		n.Must(admin.Reopen(t.Context(), n.store, "d", kind, ""))
		n.checkRunCounts(t)
		n.Send("a", kind, "2", "{}")
		n.settle()
		n.Rewind(kind, 1) // finishes the run again
		if got := n.checkRunCounts(t); got[kind] != 1 {
			t.Errorf("after the rewind of %s: %v", kind, got)
		}
		n.Rewind(kind, 0)
		n.checkRunCounts(t)
	}
}
