package executor

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/outbox"
)

// folder is a snapshot of the pipeline's files, with the history that they hold.
type folder struct {
	files   map[string][]byte
	decided map[string][][]int
}

func (j *pipeline) takeSnapshot(t *testing.T) *folder {
	t.Helper()
	f := &folder{map[string][]byte{}, cloneHistory(j.decided)}
	j.crash(t, func() (err error) {
		for _, name := range []string{j.path, j.path + ".epoch"} {
			if f.files[name], err = os.ReadFile(name); err != nil {
				return err
			}
		}
		return nil
	})
	return f
}

func cloneHistory(decided map[string][][]int) map[string][][]int {
	clone := map[string][][]int{}
	for run, steps := range decided {
		clone[run] = slices.Clone(steps)
	}
	return clone
}

// rollBack overwrites the files with a snapshot, or replaces them by new files as rsync does.
func (j *pipeline) rollBack(t *testing.T, f *folder, newFiles bool) {
	t.Helper()
	j.crash(t, func() (err error) {
		for name, content := range f.files {
			if newFiles {
				err = errors.Join(err, os.WriteFile(name+"~", content, 0o600), os.Rename(name+"~", name))
			} else {
				err = errors.Join(err, os.WriteFile(name, content, 0o600))
			}
		}
		return err
	})
	j.decided, j.rolledBack = cloneHistory(f.decided), true
}

// restoreFrom restores a file, which may be the database itself, with the highest epoch so far as the broker's.
func (j *pipeline) restoreFrom(t *testing.T, file string) (out sqlite.Restored) {
	t.Helper()
	j.crash(t, func() (err error) {
		out, err = sqlite.Restore(t.Context(), file, j.path, RenewRestored, sqlite.RestoreOptions{
			LookUpEpoch: func(context.Context, string) (int64, error) { return j.epoch, nil }})
		return err
	})
	j.epoch, j.rolledBack = out.Epoch, false
	if out.NewKeys > 0 {
		j.checkStructure()
	}
	return out
}

const keptSteps = "checkpoint c JOIN branch b ON b.id = c.branch JOIN run r ON r.id = b.run AND c.step BETWEEN r.oldest AND b.head_step"

// structureFaults select the rows that break an invariant of tables branch, checkpoint and outbox, or refer to a step that
// does not exist. They allow for what retention deletes.
var structureFaults = map[string]string{
	"record chain": `SELECT o.id FROM outbox o JOIN branch b ON b.id = o.branch LEFT JOIN outbox p ON p.id = o.prev_id
		WHERE o.lsn <= b.fork_lsn OR (o.prev_id IS NULL) <> (o.lsn = b.fork_lsn + 1) OR p.id >= o.id OR p.branch <> o.branch OR p.lsn <> o.lsn - 1
		OR o.prevlsn <> iif(p.kind = 1, p.lsn, p.prevlsn)
		OR o.bytes - iif(o.prev_id IS NULL, 0, p.bytes) <> COALESCE((SELECT size FROM device_message WHERE record = o.id),
			length(o.data) + octet_length(o.type) + COALESCE(octet_length(o.topic), 0)
			+ COALESCE(octet_length(o.attributes), 0) + COALESCE(octet_length(o.subject), 0))`,
	"orphaned record": "SELECT id FROM outbox WHERE branch NOT IN (SELECT id FROM branch) AND NOT EXISTS (SELECT 1 FROM remains WHERE what = 3)",
	"branch tail": `SELECT b.id FROM branch b JOIN outbox o ON o.id = b.tail_id
		WHERE o.branch <> b.id OR o.lsn <> b.head_lsn OR o.bytes <> b.head_bytes OR b.event_lsn <> iif(o.kind = 1, o.lsn, o.prevlsn)`,
	"backlog": `SELECT b.id FROM branch b WHERE b.shipped < b.exportable AND (b.exportable - b.shipped, b.export_bytes) IS NOT
		(SELECT count(*), max(bytes) FROM outbox WHERE branch = b.id AND lsn > b.shipped AND lsn <= b.exportable AND id >= b.backlog_id)`,
	"fork": `SELECT b.id FROM branch b JOIN branch p ON p.id = b.parent JOIN outbox o ON o.branch = b.id AND o.lsn = b.fork_lsn + 1
		WHERE p.gen >= b.gen OR p.id >= b.id OR CAST(o.data AS TEXT) IS NOT json_object('parent', p.ulid, 'fork_step', b.fork_step, 'fork_lsn', b.fork_lsn, 'reason', b.reason)
		OR o.prevlsn <> (SELECT iif(kind = 1, lsn, prevlsn) FROM outbox WHERE branch = p.id AND lsn = b.fork_lsn)
		OR b.exportable > b.fork_lsn AND p.exportable <> b.fork_lsn`,
	"step chain": `SELECT c.id FROM ` + keptSteps + ` LEFT JOIN checkpoint p ON p.id = c.prev_id
		WHERE (c.step > r.oldest OR c.prev_id IS NOT NULL) AND (c.prev_id IS NULL) <> (c.step = b.fork_step + (b.parent IS NOT NULL))
		OR p.branch <> c.branch OR p.step <> c.step - 1`,
	"step position": `SELECT c.id FROM ` + keptSteps + ` JOIN outbox o ON o.branch = c.branch AND o.lsn = c.lsn
		WHERE c.bytes <> o.bytes OR c.event_lsn <> iif(o.kind = 1, o.lsn, o.prevlsn) OR o.step > c.step`,
	"leaked step": `SELECT id FROM checkpoint WHERE id NOT IN (SELECT c.id FROM ` + keptSteps + `)
		AND id NOT IN (SELECT base_id FROM checkpoint WHERE base_id IS NOT NULL) AND NOT EXISTS (SELECT 1 FROM remains WHERE what < 3)`,
	"step of a record": "SELECT o.id FROM outbox o JOIN branch b ON b.id = o.branch WHERE o.step < b.fork_step",
	"live head": `SELECT b.id FROM run r JOIN branch b ON b.id = r.live LEFT JOIN checkpoint c ON c.id = b.head_id
		WHERE b.gen <> r.gens OR b.exportable <> b.head_lsn OR r.name <> '~node' AND c.step IS NOT b.head_step`,
	"creating step": "SELECT i.id FROM inbox i JOIN run r ON r.oldest = 0 JOIN branch b ON b.run = r.id AND b.id = i.created_branch WHERE i.created_step > b.head_step",
	"timer": `SELECT i.id FROM inbox i JOIN branch b ON b.id = i.created_branch
		WHERE COALESCE(consumed_branch, cancelled_branch, ended_us) IS NULL AND i.created_step NOT BETWEEN b.fork_step + 1 AND b.head_step`,
	"creating branch": "SELECT id FROM inbox WHERE created_branch NOT IN (SELECT id FROM branch) UNION ALL SELECT id FROM outbox WHERE creator_branch NOT IN (SELECT id FROM branch)",
	"consuming step": `SELECT id FROM inbox i WHERE consumed_branch IS NOT NULL AND outcome IS NULL
		AND NOT EXISTS (SELECT 1 FROM checkpoint c WHERE c.branch = consumed_branch AND c.step = consumed_step AND c.input = i.id)`,
	"cancelling step": "SELECT id FROM inbox WHERE cancelled_branch IS NOT NULL AND (cancelled_branch, cancelled_step) NOT IN (SELECT branch, step FROM checkpoint)",
	"dead letter":     "SELECT lsn FROM dead WHERE record IS NOT NULL AND (record, branch, lsn) NOT IN (SELECT id, branch, lsn FROM outbox)",
}

func (n *node) checkStructure() {
	n.T.Helper()
	for name, query := range structureFaults {
		if row := n.Value(query); row != "" {
			n.T.Fatalf("%s: row %s is wrong", name, row)
		}
	}
}

// renewAfterRollback changes the runs as a restore in place does. Unlike sqlite.Restore, it uses the node's simulated clock.
func (n *node) renewAfterRollback() {
	n.T.Helper()
	n.Write(func(ctx context.Context, tx *sqlite.Tx) error {
		return RenewRestored(ctx, tx, &sqlite.Restored{Epoch: 2, BackupEpoch: 1, MaybeRolledBack: true})
	})
	n.checkStructure()
}

// The node takes 25 steps after a rollback, under the keys of the 10 steps that were lost.
func TestRestoreAfterARollbackReusesNoKey(t *testing.T) {
	t.Parallel()
	restoreBackup := func(t *testing.T, j *pipeline) { j.takeBackup(t); j.restore(t) }
	inPlace := func(t *testing.T, j *pipeline) { j.restoreFrom(t, j.path) }
	for name, c := range map[string]struct {
		newFiles bool
		restore  func(t *testing.T, j *pipeline)
	}{
		"in place":            {restore: inPlace},
		"new files":           {newFiles: true, restore: inPlace},
		"twice":               {restore: func(t *testing.T, j *pipeline) { inPlace(t, j); inPlace(t, j) }},
		"rewound into it":     {restore: func(t *testing.T, j *pipeline) { j.rewindTo("r", 12); j.step("r", 1); inPlace(t, j) }},
		"rewound before it":   {restore: func(t *testing.T, j *pipeline) { j.rewindTo("r", 3); j.step("r", 1); inPlace(t, j) }},
		"backup, not noticed": {restore: restoreBackup},
		"backup, noticed, on a new disk": {restore: func(t *testing.T, j *pipeline) {
			j.Exec("UPDATE meta SET outdated = 'the broker is ahead'")
			j.takeBackup(t)
			j.path = filepath.Join(t.TempDir(), "new.db")
			j.restoreFrom(t, fmt.Sprint(j.store.Path(), j.saved))
		}},
		"file copy": {restore: func(t *testing.T, j *pipeline) {
			file := filepath.Join(t.TempDir(), "copy.db")
			testkit.Must(t, os.WriteFile(file, j.takeSnapshot(t).files[j.path], 0o600))
			j.path = filepath.Join(t.TempDir(), "new.db")
			j.restoreFrom(t, file)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			j := newPipeline(t)
			steps := func(count int) {
				for range count {
					j.step("r", 1)
				}
				if !j.rolledBack {
					j.ship()
				}
			}
			steps(5)
			saved := j.takeSnapshot(t)
			steps(10)
			j.rollBack(t, saved, c.newFiles)
			steps(25)
			c.restore(t, j)
			j.ship()
			f := j.openFold(t)
			defer f.Close()
			j.apply(f, j.arrived)
			j.mustAgree(f)
			if c := j.compare(f); c.Undone != 10 {
				t.Errorf("%d events are undone, want the 10 lost ones", c.Undone)
			}
		})
	}
}

// The backlog of an ordinary backup was shipped after the backup was made, and is shipped again as duplicates.
func TestOrdinaryBackupKeepsItsKeysAndIDs(t *testing.T) {
	t.Parallel()
	for _, newDisk := range []bool{false, true} {
		j := newPipeline(t)
		j.step("r", 2, aCommand)
		j.step("r", 1, aCommand)
		j.takeBackup(t)
		saved, before := fmt.Sprint(j.path, j.saved), j.Pending()
		j.ship()
		if newDisk {
			j.path = filepath.Join(t.TempDir(), "new.db")
		}
		out := j.restoreFrom(t, saved)
		if after := j.Pending(); out.NewKeys+out.NewIDs != 0 || !reflect.DeepEqual(after[:len(before)], before) {
			t.Errorf("new disk %v: %+v; pending records are\n%v\nwant first\n%v", newDisk, out, after, before)
		}
	}
}

func TestRestoreKeepsTheKeysOfAPartlyShippedStep(t *testing.T) {
	t.Parallel()
	j := newPipeline(t)
	j.step("r", 3, aCommand)
	j.step("r", 1)
	j.drain(2)
	j.ack(2)
	if out := j.restoreFrom(t, j.path); out.NewKeys != 1 || out.NewIDs != 0 {
		t.Errorf("%+v, want one new key and no new ID", out)
	}
	j.Want("records", j.Exported("r"), []string{"1 " + record.TypeRunStarted, "2 e", "3 e", "4 e", "5 b@n2", "6 " + record.TypeBranchOpened, "7 " + record.TypeNodeRestored, "8 e"})
}

func TestRestoreForksInsideAStepWhoseStartIsDeleted(t *testing.T) {
	t.Parallel()
	for _, to := range []int{0, 1, 2} {
		j := newPipeline(t)
		j.step("r", 3)
		j.step("r", 1)
		j.drain(2)
		j.ack(2)
		j.Exec("DELETE FROM outbox WHERE lsn <= 2") // as retention does
		j.Exec("UPDATE branch SET gone_lsn = 2")
		if out := j.restoreFrom(t, j.path); out.NewKeys != 3 {
			t.Errorf("%d records have a new key, want 3", out.NewKeys)
		}
		j.rewindTo("r", to)
		j.step("r", 1)
		j.checkStructure()
		j.ship()
		f := j.openFold(t)
		j.apply(f, j.arrived)
		shown, err := f.Show(t.Context(), "d", "r", "n1")
		testkit.Must(t, err)
		var events []string
		for _, r := range shown.Records {
			if r.Type == "e" {
				events = append(events, string(r.Data))
			}
		}
		if got, want := fmt.Sprint(events), fmt.Sprint(slices.Concat(j.decided["r"]...)); got != want || j.compare(f).Faults > 0 {
			t.Errorf("rewound to %d: the fold shows %s, want %s; %+v", to, got, want, j.compare(f))
		}
		if err := f.Close(); err != nil {
			t.Error(err)
		}
	}
}

// deliverCommands ships all pending records, and passes the commands to a receiver in their wire format.
func (j *pipeline) deliverCommands(to *node) (outcomes []string) {
	j.T.Helper()
	var topics record.Topics
	decoder := ingress.Ingress{Topics: topics, Node: "n2"}
	waiting := map[string]string{} // types by record.CommandRef
	for _, it := range j.AckPending(1000, nil) {
		if it.Kind != record.Command || it.Withheld {
			continue
		}
		for _, outcome := range to.Deliver(decoder.Decode(topics.Of(&it.Record), it.AppendCloudEvent(nil), false)...) {
			if outcome == record.Waiting {
				waiting[record.CommandRef(it.Key, it.LSN)] = it.Type
				continue
			}
			outcomes = append(outcomes, fmt.Sprint(it.Type, " ", outcome))
		}
	}
	to.settle()

	released, results, err := to.newOutbox().TakeReleased(context.Background())
	testkit.Must(j.T, err)
	for i, in := range released {
		outcomes = append(outcomes, fmt.Sprint(waiting[record.CommandRef(in.From, in.LSN)], " ", results[i]))
	}
	slices.Sort(outcomes)
	return outcomes
}

// The commands of the lost history and of the steps after the rollback have the same keys, automatic IDs and content.
func TestCommandsRunOnceAcrossARollback(t *testing.T) {
	t.Parallel()
	j, receiver := newPipeline(t), newNode(t, singleAgent(scripted), noBackoff)
	send := func(name string) {
		j.step("r", 0, fmt.Sprintf(`, "commands": [{"agent": "a@n2", "run": "x", "type": %q, "data": {}}]`, name))
		j.step("r", 0, fmt.Sprintf(`, "commands": [{"agent": "a@n2", "run": "x", "type": "%s-timer", "in": "1h", "data": {}}]`, name))
	}
	fireTimers := func() { j.Exec("UPDATE inbox SET due_us = 1 WHERE run IS NULL"); j.settle() }
	send("old")
	saved := j.takeSnapshot(t)
	send("new")
	send("newer")
	fireTimers()
	if got := j.deliverCommands(receiver); len(got) != 6 {
		t.Fatalf("the lost history delivered %q", got)
	}

	j.rollBack(t, saved, false)
	send("new")
	fireTimers() // these two are handed over before the restore, and the next one after it
	send("newer")
	if out := j.restoreFrom(t, j.path); out.NewIDs != 6 {
		t.Errorf("%d commands have a new ID, want 6", out.NewIDs)
	}
	if out := j.restoreFrom(t, j.path); out.NewIDs != 0 {
		t.Errorf("the second restore changed %d IDs", out.NewIDs)
	}
	fireTimers()
	j.Want("outcomes", j.deliverCommands(receiver),
		[]string{"new stored", "new-timer stored", "newer stored", "newer-timer stored", "old duplicate", "old-timer duplicate"})
	receiver.MustBe("x", "idle", "10")
}

// The receiver gets the qualified ID first, and the automatic one after an ordinary backup is restored.
func TestReceiverMatchesBothFormsOfAnID(t *testing.T) {
	t.Parallel()
	j, receiver := newPipeline(t), newNode(t, singleAgent(scripted), noBackoff)
	j.step("r", 0, `, "commands": [{"agent": "a@n2", "run": "x", "type": "t", "data": {}}]`)
	j.takeBackup(t)
	j.restoreFrom(t, j.path)
	j.Want("after the restore in place", j.deliverCommands(receiver), []string{"t stored"})
	j.restore(t)
	j.Want("after the restore of the backup", j.deliverCommands(receiver), []string{"t duplicate"})
}

// A receiver of an earlier version knows only equal IDs, so IDs change only if they may have been used for another command.
func TestRestoreKeepsIDsThatAreSafe(t *testing.T) {
	t.Parallel()
	j := newPipeline(t)
	j.step("r", 1, `, "commands": [{"agent": "b@n2", "run": "x", "type": "t", "in": "1h"}, {"agent": "b@n2", "run": "y", "type": "t", "in": "2h"}]`)
	j.ship() // so the step is older than any rollback
	j.Exec("UPDATE inbox SET due_us = 1 WHERE run_name = 'x'")
	j.step("r", 1, `, "commands": [{"agent": "b@n2", "run": "x", "type": "t", "id": "named"}, {"type": "local", "in": "1h"}]`)
	j.Send("b@n2", "x", "outside", "{}")
	j.settle()
	if out := j.restoreFrom(t, j.path); out.NewIDs != 0 || out.NewKeys == 0 {
		t.Errorf("%+v, want new keys and no new IDs", out)
	}
}

// A dropped record stays dropped, a hand-over can still be withheld, and a damaged record does not become valid.
func TestMovedRecordsKeepTheirState(t *testing.T) {
	t.Parallel()
	j := newPipeline(t)
	j.step("r", 1)
	j.ship()
	timer := `, "commands": [{"agent": "b@n2", "run": "x", "type": "t", "in": "1h"}]`
	j.step("r", 1, timer)
	j.step("r", 1, timer)
	j.Exec("UPDATE inbox SET due_us = 1 WHERE run IS NULL")
	j.settle()
	first := j.Pending()[0]
	j.Write(func(ctx context.Context, tx *sqlite.Tx) error {
		return outbox.Bury(ctx, tx, first.Branch, first.LSN, first.ID, true)
	})
	j.restoreFrom(t, j.path)
	if got := j.Rewind("r", 2); got.Withheld != 2 {
		t.Errorf("the rewind withheld %d records, want an event and a hand-over", got.Withheld)
	}
	j.ship()
	j.Want("dropped", []string{j.Value("SELECT group_concat(run || ' ' || lsn) FROM record_state WHERE state = 'dropped'")}, []string{"r 5"})

	j.step("r", 2)
	j.Exec("UPDATE outbox SET occurred_us = 7 WHERE id = (SELECT max(id) FROM outbox)")
	j.restoreFrom(t, j.path)
	var valid []bool
	err := sqlite.EachRow(t.Context(), j.store, "read", "SELECT branch, lsn, step, prevlsn, occurred_us, recorded_us, type, correlation, causation, data, checksum FROM outbox WHERE type = 'e' ORDER BY id DESC LIMIT 2",
		nil, func(rows *sql.Rows) error {
			r := record.Record{Kind: record.Event}
			var branch, checksum int64
			err := rows.Scan(&branch, &r.LSN, &r.Step, &r.PrevLSN, &r.Occurred, &r.Recorded, &r.Type, &r.Correlation, &r.Causation, &r.Data, &checksum)
			valid = append(valid, checksum == outbox.Checksum(branch, &r))
			return err
		})
	if err != nil || !slices.Equal(valid, []bool{false, true}) {
		t.Errorf("the checksums of the damaged and the intact record are valid: %v, %v", valid, err)
	}
}

// prev_id is not covered by the checksum. Following it in a loop would hang the restore.
func TestRestoreInPlaceFailsAtARecordChainThatLoops(t *testing.T) {
	t.Parallel()
	j := newPipeline(t)
	j.step("r", 3)
	j.Exec("UPDATE outbox SET prev_id = id WHERE lsn = 3")
	err := j.store.Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
		return RenewRestored(ctx, tx, &sqlite.Restored{Epoch: 2, BackupEpoch: 1, MaybeRolledBack: true})
	})
	if !sqlite.IsDamage(err) {
		t.Errorf("got %v, want damage", err)
	}
}

func TestRetentionPassesBranchesWithoutSteps(t *testing.T) {
	t.Parallel()
	j := newPipeline(t)
	for range 2 {
		j.step("r", 1)
		j.ship()
		j.restoreFrom(t, j.path)
		j.restoreFrom(t, j.path)
	}
	j.step("r", 1)
	j.ship()
	j.o.KeepSteps = 1
	j.runRetention()
	j.WantValue("SELECT oldest FROM run", "3")
}

func TestInterruptedRestoreMovesNothing(t *testing.T) {
	t.Parallel()
	j := newPipeline(t)
	j.step("r", 2, aCommand)
	before := dump(t, j.store, false)
	j.crash(t, func() error {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		_, err := sqlite.Restore(ctx, j.path, j.path, func(ctx context.Context, tx *sqlite.Tx, r *sqlite.Restored) error {
			cancel()
			return RenewRestored(ctx, tx, r)
		}, sqlite.RestoreOptions{})
		if !errors.Is(err, context.Canceled) {
			t.Errorf("got %v, want context.Canceled", err)
		}
		return nil
	})
	after := dump(t, j.store, false)
	mustEqual(t, "after the restore", after, map[string]string{"outbox": before["outbox"], "branch": before["branch"]})
}

// generatedIDs matches the parts of input IDs that differ between two nodes with the same history.
var generatedIDs = regexp.MustCompile(`\b[0-9A-Z]{26}\b|/\d{15,}`)

// visibleHistory describes a run as the operator's commands show it, without branches, LSNs and the events of restores.
func (n *node) visibleHistory(run string) string {
	n.T.Helper()
	d := n.Show(run)
	text := fmt.Sprintln(d.Status, d.Step, string(d.State), d.Pending, d.Dead)
	chain, err := query.Chain(context.Background(), n.store, "d", run, 10_000)
	testkit.Must(n.T, err)
	for _, l := range chain {
		text += fmt.Sprint("\nstep ", l.Step, " ", l.Input)
		for _, r := range l.Records {
			text += fmt.Sprint(", record ", r.Type, r.InputID)
		}
		for _, c := range l.Commands {
			text += fmt.Sprint(", command ", c.ID, c.State)
		}
	}
	for _, e := range n.tailEvents(run, 10_000) {
		if strings.HasPrefix(e, "step") {
			text += "\ntail " + e[strings.Index(e, ":"):]
		}
	}
	return generatedIDs.ReplaceAllString(text, "")
}

// Restores in place change nothing but keys and IDs: the node behaves like one that is never restored.
func TestRestoredNodeAgreesWithAnUnrestoredOne(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t1 *rapid.T) {
		var clock testkit.Clock
		o := noBackoff
		o.MaxAttempts = 1
		nodes := make([]*node, 2)
		for i := range nodes {
			nodes[i] = emptyDatabase.clone(t)
			nodes[i].T, nodes[i].clocks = t1, clock.Clocks()
			nodes[i].open(t, singleAgent(scripted), o)
			defer func() { nodes[i].store.Close() }()
		}
		plain, restored := nodes[0], nodes[1]
		inputs := 0
		send := func(run, data string) {
			inputs++
			for _, n := range nodes {
				n.Send("a", run, fmt.Sprint("i", inputs), data)
				n.settle()
			}
		}
		for _, run := range retentionRuns {
			send(run, "{}")
		}
		run := func(t *rapid.T) string { return rapid.SampledFrom(retentionRuns).Draw(t, "run") }
		steps := func(t *rapid.T) {
			for range rapid.IntRange(1, 8).Draw(t, "steps") {
				events := strings.Repeat(`, {"type": "e"}`, rapid.IntRange(0, 4).Draw(t, "events"))
				send(run(t), `{"events": [`+strings.TrimPrefix(events, ",")+"]"+rapid.SampledFrom([]string{"", aMessage, aCommand, `, "cancel": ["c"]`,
					`, "commands": [{"run": "r0", "type": "t", "data": {}}]`, `, "commands": [{"type": "t", "id": "c", "in": "10h", "data": {}}]`,
					`, "commands": [{"agent": "b@n2", "run": "x", "type": "t", "in": "1ns"}]`}).Draw(t, "effects")+"}")
			}
		}
		t1.Repeat(map[string]func(*rapid.T){
			"steps":      steps,
			"more steps": steps,
			"ship":       func(t *rapid.T) { restored.AckPending(rapid.IntRange(1, 30).Draw(t, "records"), nil) },
			"restore":    func(*rapid.T) { restored.renewAfterRollback() },
			"time passes": func(*rapid.T) {
				clock.Advance(time.Minute)
				plain.settle()
				restored.settle()
			},
			"rewind": func(t *rapid.T) {
				r := admin.Rewinding{Run: run(t)}
				r.To = plain.Show(r.Run).Step - rapid.Int64Range(0, plain.Show(r.Run).Step).Draw(t, "back")
				var results []string
				for _, n := range nodes {
					out := n.RewindWith(r)
					results = append(results, fmt.Sprint(out.Abandoned, out.Restored, out.Removed, len(out.Inputs)))
					n.settle()
				}
				if results[0] != results[1] {
					t.Fatalf("the rewind returned %s, want %s", results[1], results[0])
				}
			},
			"": func(t *rapid.T) {
				restored.checkStructure()
				for _, run := range retentionRuns {
					if got, want := restored.visibleHistory(run), plain.visibleHistory(run); got != want {
						t.Fatalf("run %s is\n%s\nwant\n%s", run, got, want)
					}
				}
			},
		})
		for _, run := range retentionRuns {
			send(run, `{"next": "done"}`)
		}
		restored.renewAfterRollback()
		for len(restored.AckPending(1000, nil)) > 0 {
		}
		for _, run := range retentionRuns {
			restored.Must(admin.RemoveRun(t.Context(), restored.store, "d", run, ""))
		}
		if left := restored.Value(`SELECT (SELECT count(*) FROM checkpoint) + (SELECT count(*) FROM inbox WHERE run IS NOT NULL)
			+ (SELECT count(*) FROM outbox WHERE branch NOT IN (SELECT id FROM branch))`); left != "0" {
			t1.Fatalf("%s rows of the removed runs are left", left)
		}
	})
}
