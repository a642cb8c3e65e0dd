package executor

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"postrider/executor/admin"
	"postrider/executor/internal/validate"
	"postrider/internal/test/testkit"
)

const finish = `{"next": "done"}`

// expiringNode is a node with a clock that the test moves, and retention periods that outlast a restart.
type expiringNode struct {
	*pipeline
	clock  *testkit.Clock
	policy Options
}

// newExpiringNode returns a node on which finished and idle runs, records and input IDs expire after an hour.
func newExpiringNode(t *testing.T) *expiringNode {
	n := &expiringNode{pipeline: &pipeline{node: emptyDatabase.clone(t), decided: map[string][][]int{}}, clock: &testkit.Clock{},
		policy: Options{KeepFinished: time.Hour, KeepIdle: time.Hour, KeepShipped: time.Hour, DedupWindow: time.Hour}}
	n.clocks = n.clock.Clocks()
	n.open(t, singleAgent(scripted), noBackoff)
	n.session()
	return n
}

// age lets some hours pass, and applies retention before and after. Everything that exists is then at least that old.
func (n *expiringNode) age(hours int) {
	n.T.Helper()
	n.o.KeepFinished, n.o.KeepIdle, n.o.KeepShipped, n.o.DedupWindow = n.policy.KeepFinished, n.policy.KeepIdle, n.policy.KeepShipped, n.policy.DedupWindow
	for _, d := range []time.Duration{time.Minute, time.Duration(hours) * time.Hour} { // the first pass records the watermarks
		n.clock.Advance(d)
		n.runRetention()
	}
}

func (n *expiringNode) do(run, id, effects string) {
	n.T.Helper()
	n.Send("a", run, id, effects)
	n.settle()
}

func (n *expiringNode) mustHaveRuns(want string) {
	n.T.Helper()
	if got := n.Value("SELECT group_concat(name, ' ' ORDER BY name) FROM run WHERE name <> '~node'"); got != want {
		n.T.Fatalf("the node has the runs %q, want %q", got, want)
	}
}

func TestExpiredRunsLeaveNoRows(t *testing.T) {
	t.Parallel()
	n := newExpiringNode(t)
	n.Steps("long", 1, 40)
	n.Rewind("long", 7)
	n.do("long", "end", finish)
	n.do("failed", "in1", `{"next": "fail"}`)
	n.do("removed", "in1", finish)
	n.SendMany(3*16+1, 3*16+1) // several batches of idle runs
	n.settle()
	n.ship()
	n.Must(admin.RemoveRun(t.Context(), n.store, "d", "removed", ""))
	n.age(1)
	for table, rows := range dump(t, n.store, true) {
		if rows != "" && !slices.Contains([]string{"age", "agent", "audit", "relay_lease", "rewinds", "size_sample", "sqlite_sequence"}, table) {
			t.Errorf("table %s still has\n%s", table, rows)
		}
	}
}

func TestRunsExpireAfterTheirOwnPeriod(t *testing.T) {
	t.Parallel()
	const hour = time.Hour
	for _, c := range []struct {
		finished, idle, shipped time.Duration
		want                    [3]string // the runs after 1, 2 and 3 hours
	}{
		{0, 0, hour, [3]string{"done idle", "done idle", "done idle"}},
		{2 * hour, 0, hour, [3]string{"done idle", "idle", "idle"}},
		{0, 2 * hour, hour, [3]string{"done idle", "done", "done"}},
		{hour, 3 * hour, hour, [3]string{"idle", "idle", ""}},
		{hour, hour, 3 * hour, [3]string{"done idle", "done idle", ""}},
		{hour, hour, 0, [3]string{"done idle", "done idle", "done idle"}},
	} {
		t.Run(fmt.Sprint(c.finished, c.idle, c.shipped), func(t *testing.T) {
			n := newExpiringNode(t)
			n.policy.KeepFinished, n.policy.KeepIdle, n.policy.KeepShipped = c.finished, c.idle, c.shipped
			n.do("done", "in1", finish)
			n.do("idle", "in1", "{}")
			n.ship()
			n.clock.ShiftWall(1000 * day) // ages do not follow the wall clock
			for _, want := range c.want {
				n.age(1)
				n.mustHaveRuns(want)
			}
		})
	}
}

func TestExpiredRunsAreCounted(t *testing.T) {
	t.Parallel()
	n := newExpiringNode(t)
	n.do("done", "in1", finish)
	n.do("idle", "in1", "{}")
	n.ship()
	n.do("unshipped", "in1", finish)
	n.age(1)
	if got := testutil.ToFloat64(n.m.expired); got != 2 {
		t.Errorf("postrider_runs_expired_total is %v, want 2", got)
	}
}

func TestNodeSaysWhenShippedRecordsDelayExpiry(t *testing.T) {
	t.Parallel()
	for idle, want := range map[time.Duration]int{0: 0, time.Hour: 1, day: 0} {
		synctest.Test(t, func(t *testing.T) {
			var log testkit.Log
			newIdleNode(t, Options{KeepIdle: idle, KeepShipped: day, Logger: log.Logger()})
			if got := log.Count("runs expire no sooner"); got != want {
				t.Errorf("KeepIdle %s: got %d warnings, want %d:\n%s", idle, got, want, log.String())
			}
		})
	}
}

func TestActivityPostponesExpiry(t *testing.T) {
	t.Parallel()
	n := newExpiringNode(t)
	n.policy.KeepIdle = 2 * time.Hour
	for _, run := range []string{"quiet", "rewound", "stepped"} {
		n.do(run, "in1", "{}")
	}
	n.ship()
	n.age(1)
	n.do("stepped", "in2", "{}") // appends no record
	n.Rewind("rewound", 1)       // takes no step
	n.settle()
	n.ship()
	n.age(1)
	n.mustHaveRuns("rewound stepped")
	n.age(1)
	n.mustHaveRuns("")
}

func TestExpiryLeavesPendingWork(t *testing.T) {
	t.Parallel()
	const (
		branch = "(SELECT live FROM run WHERE name = 'r')"
		input  = `INSERT INTO inbox (run, tenant, run_name, agent, input_id, type, source, arrived_us, due_us, data, created_branch, created_step, ended_us, outcome)
			VALUES (%s, 'd', '%s', 'a', 'x', 't', 'cli', 1, 9e15, x'31', %s, 1, %s)`
		handOver = "UPDATE outbox SET creator_branch = " + branch + ", creator_step = 1 WHERE branch = (SELECT live FROM run WHERE name = 'other');"
		other    = "(SELECT live FROM run WHERE name = 'other')"
		dead     = "INSERT INTO dead (branch, lsn, reason, attempts, first_us, last_us) VALUES (%s, 1, 'poison', 3, 1, 1)"
		awaited  = "INSERT INTO unreceipted VALUES (%s, 1, 'n2', 1, 1, 9e15)"
		run      = "(SELECT id FROM run WHERE name = 'r')"
	)
	for what, statements := range map[string]string{
		"nothing":            "",
		"timer":              fmt.Sprintf(input, run, "r", "NULL", "NULL, NULL"),
		"unassigned input":   fmt.Sprintf(input, "NULL", "r", "NULL", "NULL, NULL"),
		"dead input":         fmt.Sprintf(input, run, "r", "NULL", "1, 'dead'"),
		"pending command":    fmt.Sprintf(input, "NULL", "x", branch, "NULL, NULL"),
		"dead command":       fmt.Sprintf(input, "NULL", "x", branch, "1, 'dead'"),
		"unshipped record":   "UPDATE branch SET shipped = shipped - 1 WHERE id = " + branch,
		"dead record":        fmt.Sprintf(dead, branch),
		"no receipt":         fmt.Sprintf(awaited, branch),
		"unshipped handover": handOver + "UPDATE branch SET shipped = 0 WHERE id = " + other,
		"dead handover":      handOver + fmt.Sprintf(dead, other),
		"awaited handover":   handOver + fmt.Sprintf(awaited, other),
		"paused":             "UPDATE run SET status = 'paused' WHERE name = 'r'",
		"step in flight":     "UPDATE run SET status = 'running' WHERE name = 'r'",
		"retry":              "UPDATE run SET status = 'waiting', wake_us = 9e15 WHERE name = 'r'",
		"unhosted":           "UPDATE run SET status = 'unhosted' WHERE name = 'r'",
		"schedule":           "UPDATE run SET tenant = 'default'; INSERT INTO schedule VALUES ('r', 'a', '@every 720h', 1, NULL)",
		"unfinished call": `INSERT INTO call (ulid, run, branch, step, call_id, tool, status, finished, needs_approval, repeat_risk, next_us, replay_us,
			reported_step, created_us, updated_us, correlation, trace, outcome, error, args)
			VALUES ('c', ` + run + ", " + branch + ", 1, 'c', 't', 'uncertain', 0, 0, 0, 0, 0, 0, 1, 1, '', '', '', '', x'31')",
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			n := newExpiringNode(t)
			n.do("r", "in1", finish)
			n.do("other", "in1", "{}")
			n.ship()
			for statement := range strings.SplitSeq(statements, ";") {
				if statement != "" {
					n.Exec(statement)
				}
			}
			n.age(1)
			if kept := n.Value("SELECT count(*) FROM run WHERE name = 'r'") == "1"; kept != (statements != "") {
				t.Errorf("the run was kept: %v", kept)
			}
		})
	}
}

// An input arrives after retention has chosen the runs, and before its transaction.
func TestExpiryChecksAgainInItsTransaction(t *testing.T) {
	t.Parallel()
	n := newExpiringNode(t)
	n.do("other", "in1", "{}")
	n.do("r", "in1", "{}")
	n.ship()
	n.Exec(`CREATE TRIGGER arrive AFTER DELETE ON run WHEN old.name = 'other' BEGIN
		INSERT INTO inbox (run, tenant, run_name, agent, input_id, type, source, arrived_us, due_us, data)
		SELECT id, tenant, name, agent, 'in2', 't', 'cli', 1, 1, x'31' FROM run WHERE name = 'r'; END`)
	n.age(1)
	n.mustHaveRuns("r")
}

func TestInputIDsOutliveTheirRun(t *testing.T) {
	t.Parallel()
	n := newExpiringNode(t)
	n.policy.DedupWindow = 2 * time.Hour
	n.do("r", "in1", finish)
	n.ship()
	n.age(1)
	if !n.Send("a", "r", "in1", finish).Duplicate {
		t.Error("a repeated input of an expired run was accepted")
	}
	if _, err := n.TrySend("a", "r", "in1", "{}"); !errors.Is(err, validate.ErrConflict) {
		t.Errorf("the same ID with other content: got %v, want a conflict", err)
	}
	n.mustHaveRuns("")
	n.age(1)
	if n.Send("a", "r", "in1", finish).Duplicate {
		t.Error("the ID is still taken after its window")
	}
}

func TestGenerationsContinueAfterExpiry(t *testing.T) {
	t.Parallel()
	n := newExpiringNode(t)
	var last int64
	for i, remove := range []bool{false, true, false} {
		n.do("r", fmt.Sprint("in", i), "{}")
		if d := n.Show("r"); d.Gen <= last || string(d.State) != "1" {
			t.Fatalf("run %d has generation %d after %d, and state %s", i, d.Gen, last, d.State)
		}
		n.Rewind("r", 1)
		n.do("r", fmt.Sprint("end", i), finish)
		n.ship()
		if last = n.Show("r").Gen; remove {
			n.Must(admin.RemoveRun(t.Context(), n.store, "d", "r", ""))
			if n.age(0); n.Value("SELECT count(*) FROM tombstone") != "1" {
				t.Fatal("the tombstone was deleted before its period ended")
			}
		}
		if n.age(1); n.Value("SELECT count(*) FROM tombstone") != "0" {
			t.Fatal("the tombstone outlived its period")
		}
		n.mustHaveRuns("")
	}
}

func TestBranchIDsAscend(t *testing.T) {
	t.Parallel()
	n := newExpiringNode(t)
	n.do("r", "in1", "{}")
	last := "0ZZZZZZZZZZZZZZZZZZZZZZZZZ" // opened while the clock was a thousand years ahead
	n.Exec("UPDATE branch SET ulid = ?", last)
	for i := range 6 {
		run := fmt.Sprint("r", i)
		n.do(run, "in1", "{}")
		id := n.Show(run).Branch
		if id <= last {
			t.Fatalf("branch %s was opened after %s", id, last)
		}
		if last = id; i%2 == 1 {
			n.ship()
			n.age(1)
			n.mustHaveRuns("")
		}
	}
}

func TestUnfinishedWorkflowNeverExpires(t *testing.T) {
	t.Parallel()
	n := newExpiringNode(t)
	for run, state := range map[string]string{
		"v1":       `{"postrider_journal":1,"waiting":["receive paid"]}`,
		"v2":       `{"postrider_journal":2,"waiting":["ask b start"]}`,
		"v9":       `{"postrider_journal":9}`,
		"reopened": `{"postrider_journal":2,"outcome":{"result":null}}`,
		"forced":   `{"postrider_journal":2,"waiting":["receive paid"]}`,
		"other":    `{"waiting":["receive paid"]}`,
	} {
		n.do(run, "in1", `{"cancellable":true,"state":`+state+`}`)
	}
	n.Must(admin.ForceCancel(t.Context(), n.store, "d", "forced", ""))
	n.ship()
	n.age(2)
	n.mustHaveRuns("v1 v2 v9")

	n.do("v1", "in2", finish)
	n.ship()
	n.age(2)
	n.mustHaveRuns("v2 v9")
}

func TestExpiryReadsAWorkflowsStateOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, singleAgent(scripted), Options{KeepIdle: time.Hour, KeepShipped: time.Hour})
		n.Send("a", "r", "", startedChild)
		n.settle()
		(&commandLink{t: t, from: n}).ship()
		search := func() {
			for range 3 {
				advance(2 * time.Hour)
				for n.runTask(t.Context(), "retention failed", n.cleaner.RunBatch) {
				}
			}
		}

		search()
		n.Exec("UPDATE checkpoint SET codec = 1, base_id = NULL, state = CAST('1' AS BLOB)") // which a read would notice
		search()
		n.wantCount(1, "run")

		n.resetCleaner()
		search()
		n.wantCount(0, "run")
	})
}
