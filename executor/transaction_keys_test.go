package executor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/internal/record"
	"postrider/internal/replay"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/outbox"
)

// emitOnKey commits an app's transaction with one event.
func (n *node) emitOnKey(key string, data any) {
	n.T.Helper()
	tx, err := n.Begin(context.Background())
	testkit.Must(n.T, err)
	tx.Append(key, agent.Effects{Events: []agent.Event{{Type: "e", Data: fmt.Append(nil, data)}}})
	testkit.Must(n.T, tx.Commit(context.Background(), nil))
}

// newKeyNode returns a node that keeps runs forever, as by default, and a fold of its keys.
func newKeyNode(t *testing.T) (*expiringNode, *expiryFold) {
	n := newExpiringNode(t)
	n.policy.KeepFinished = 0
	n.policy.KeepIdle = 0
	f := newExpiryFold(t, n)
	f.tenant = record.DefaultTenant
	return n, f
}

func TestRunOfAKeyExpiresWithItsShippedRecords(t *testing.T) {
	t.Parallel()
	n, f := newKeyNode(t)
	n.do("done", "in1", finish)
	n.emitOnKey("a", 1)
	for range 40 {
		n.emitOnKey("b", 2)
	}
	n.age(2)
	n.mustHaveRuns("done tx-a tx-b")

	f.sync()
	n.emitOnKey("b", 3) // it stays pending
	n.age(2)
	n.mustHaveRuns("done tx-b")
	n.WantValue("SELECT group_concat(CAST(data AS TEXT)) FROM outbox", "3")

	n.emitOnKey("a", 4)
	f.sync()
	f.mustShow("tx-a:1 tx-a:4 " + strings.Repeat("tx-b:2 ", 40) + "tx-b:3")
	f.mustHaveRetracted("")

	n.age(2)
	n.mustHaveRuns("done")
	n.WantValue("SELECT count(*) FROM checkpoint WHERE branch NOT IN (SELECT id FROM branch)", "0")
}

func TestRestoreRetractsTheLaterEventsOfKeys(t *testing.T) {
	t.Parallel()
	for _, isRollback := range []bool{false, true} {
		n, f := newKeyNode(t)
		n.emitOnKey("a", 1)
		f.sync()
		n.emitOnKey("a", 2) // pending in the backup, and shipped afterwards
		saved := filepath.Join(t.TempDir(), "backup")
		if isRollback {
			testkit.Must(t, n.store.Close())
			file, err := os.ReadFile(n.path)
			testkit.Must(t, errors.Join(err, os.WriteFile(saved, file, 0o600)))
			n.open(t, singleAgent(scripted), noBackoff)
			n.session()
		} else {
			n.Must(sqlite.Backup(t.Context(), n.path, saved, nil))
		}
		n.emitOnKey("a", 3)
		n.emitOnKey("b", 4)
		f.sync()

		if out := n.node.restore(t, saved, singleAgent(scripted), noBackoff); out.MaybeRolledBack != isRollback {
			t.Fatalf("the restore gives %+v", out)
		}
		n.session()
		n.emitOnKey("a", 5)
		n.emitOnKey("b", 6)
		f.sync()
		f.mustShow("tx-a:1 tx-a:2 tx-a:5 tx-b:6")

		n.age(2)
		n.mustHaveRuns("")
	}
}

func TestKeyContinuesAfterASalvageAndInACopy(t *testing.T) {
	t.Parallel()
	n, f := newKeyNode(t)
	n.emitOnKey("a", 1)
	n.Exec("CREATE TABLE salvage_record (x)")
	if s := n.salvage(t); len(s.Lost)+len(s.Ended)+len(s.DamagedTables) > 0 {
		t.Errorf("the salvage gives %+v", s)
	}
	n.session()
	f.sync()
	f.mustShow("tx-a:1")

	n.emitOnKey("a", 2)
	copied := filepath.Join(t.TempDir(), "copy.db")
	n.Must(sqlite.Backup(t.Context(), n.path, copied, nil))
	n.emitOnKey("a", 3)
	f.sync()

	testkit.Must(t, n.store.Close())
	n.path = copied
	n.open(t, singleAgent(scripted), noBackoff)
	n.session()
	n.emitOnKey("a", 4)
	f.sync()
	if got := f.value("SELECT group_concat(data, ' ' ORDER BY data) FROM events WHERE type = 'e'"); got != "1 2 4" {
		t.Errorf("the fold has the events %s", got)
	}
}

func TestNoOperationBlocksAKey(t *testing.T) {
	t.Parallel()
	n, f := newKeyNode(t)
	ctx, tenant := t.Context(), record.DefaultTenant
	send := func(agentName, run string) error {
		_, err := Submit(ctx, n.store, Input{Tenant: tenant, Agent: agentName, Run: run, Type: "t", Data: []byte(finish), Source: "cli"})
		return err
	}
	failure := func(_ any, err error) error { return err }

	n.emitOnKey("a", 1)
	for name, err := range map[string]error{
		"rewind":     failure(admin.Rewind(ctx, n.store, tenant, "tx-a", 0, "")),
		"pause":      failure(admin.Pause(ctx, n.store, tenant, "tx-a", "")),
		"cancel":     failure(admin.Cancel(ctx, n.store, tenant, "tx-a", "")),
		"force":      failure(admin.ForceCancel(ctx, n.store, tenant, "tx-a", "")),
		"resume":     failure(admin.Resume(ctx, n.store, tenant, "tx-a", "")),
		"reopen":     failure(admin.Reopen(ctx, n.store, tenant, "tx-a", "")),
		"rm, unsent": failure(admin.RemoveRun(ctx, n.store, tenant, "tx-a", "")),
		"send":       send("a", "tx-a"),
	} {
		if !errors.Is(err, ErrConflict) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := send(record.TxAgent, "tx-a"); !errors.Is(err, ErrNotFound) {
		t.Errorf("an input for the agent of the keys: %v", err)
	}

	report, err := Replay(ctx, n.store, replay.Options{})
	if err != nil || report.Runs > 0 || len(report.Gaps) > 0 {
		t.Errorf("the replay gives %+v, %v", report, err)
	}

	f.sync()
	n.Must(admin.RemoveRun(ctx, n.store, tenant, "tx-a", ""))
	n.emitOnKey("a", 2)

	// Another agent has the name first. The key keeps its run when that name becomes free.
	testkit.Must(t, send("a", "tx-b"))
	n.settle()
	n.emitOnKey("b", 3)
	f.sync()
	n.Must(admin.RemoveRun(ctx, n.store, tenant, "tx-b", ""))
	n.emitOnKey("b", 4)
	f.sync()
	f.mustShow(fmt.Sprintf("tx-a:1 tx-a:2 %[1]s:3 %[1]s:4", record.RunName("tx-b~")))
}

func TestBudgetDeletesTheRecordsAndRunsOfKeys(t *testing.T) {
	withBudget(t, scripted, func(n *budgeted) {
		folds := outbox.NewFoldTracker(n.newOutbox(), n.log)
		n.feed(150, true, func(i int) {
			n.confirm(folds)
			n.emitOnKey(fmt.Sprint(i%2*i), n.noise())
		})
		n.mustFit()
		n.WantValue("SELECT group_concat(name) FROM run WHERE name IN ('tx-0', 'tx-1', 'tx-149')", "tx-0,tx-149")
	})
}

func TestBudgetNamesTheTablesOfAnAppAndKeepsTheirRows(t *testing.T) {
	withBudget(t, scripted, func(n *budgeted) {
		ctx, stop := context.WithCancel(n.t.Context())
		var measuring sync.WaitGroup
		measuring.Go(func() { n.cleaner.App.Run(ctx) })
		defer measuring.Wait()
		defer stop()

		n.Exec("CREATE TABLE photo AS SELECT zeroblob(2000000) AS data")
		n.clean(time.Minute)
		if warning := n.OverBudget(); !strings.Contains(warning, "--max-disk") || !strings.Contains(warning, "largest: photo, 1.9") {
			n.t.Errorf("the warning is %q", warning)
		}
		n.WantValue("SELECT length(data) FROM photo", "2000000")

		<-time.After(time.Second)
		if more, err := n.cleaner.RunBatch(ctx); more || err != nil || n.cleaner.Delay() < 10*time.Second {
			n.t.Errorf("retention continues: %v, %v, in %v", more, err, n.cleaner.Delay())
		}

		n.Exec("DELETE FROM photo")
		n.clean(time.Minute)
		n.mustFit()
	})
}

func TestTransactionsAreCountedByOutcome(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := noBackoff
		o.Limits.MaxBacklog = 1
		n := newNode(t, singleAgent(scripted), o)
		n.emitOnKey("a", 1)

		for _, end := range []func(*Tx){
			func(*Tx) {},
			func(*Tx) { <-time.After(2 * time.Second) },
			func(tx *Tx) {
				tx.Append("a", agent.Effects{Events: []agent.Event{{Type: "e", Data: []byte("2")}}})
				_ = tx.Commit(t.Context(), nil)
			},
		} {
			tx, err := n.Begin(t.Context())
			testkit.Must(t, err)
			end(tx)
			_ = tx.Rollback()
		}

		for _, outcome := range []string{"committed", "rolled_back", "too_slow", "refused"} {
			if count := testutil.ToFloat64(n.m.transactions.WithLabelValues(outcome)); count != 1 {
				t.Errorf("%s: %v, want 1", outcome, count)
			}
		}
	})
}
