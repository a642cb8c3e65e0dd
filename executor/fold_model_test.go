package executor

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"postrider/agent"
	"postrider/fold"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/outbox"
)

// pipeline simulates a node, a relay session as the outbox sees it, and the records that reached the broker. It also tracks
// the expected history: the numbers in the agent's events, by run and step.
type pipeline struct {
	*node
	serial  int
	decided map[string][][]int
	backup  map[string][][]int // decided at the time of the last backup; nil: no backup
	saved   int                // number of backups

	epoch      int64 // highest epoch of any restore
	rolledBack bool  // the relay has detected a rollback, and ships nothing until a restore

	fence   int64
	cursor  *outbox.Cursor
	out     []outbox.Item // drained but not acknowledged, in order
	arrived []fold.Arrived
}

func newPipeline(t *testing.T) *pipeline {
	j := &pipeline{node: withFixture(t, &node{path: filepath.Join(t.TempDir(), "node.db")}), decided: map[string][][]int{}}
	j.open(t, singleAgent(agent.Func(scripted)), noBackoff)
	j.session()
	return j
}

// session starts a relay session and forgets the previous session's records in flight.
func (j *pipeline) session() {
	j.T.Helper()
	var err error
	if j.fence, err = outbox.New(j.store, "n1").Lease(context.Background(), "test"); err != nil {
		j.T.Fatalf("lease: %v", err)
	}
	j.cursor, j.out = new(outbox.Cursor), nil
}

func (j *pipeline) drain(limit int) (n int) {
	j.T.Helper()
	items, err := outbox.New(j.store, "n1").Drain(context.Background(), "", j.cursor, limit)
	if err != nil {
		j.T.Fatalf("drain: %v", err)
	}
	j.out = append(j.out, items...)
	return len(items)
}

// arrive encodes and decodes records as on the wire. Only events reach the fold.
func (j *pipeline) arrive(items ...outbox.Item) {
	for _, it := range items {
		if it.Kind == record.Event {
			var topics record.Topics
			j.arrived = append(j.arrived, fold.Arrive(topics, topics.Of(&it.Record), it.AppendCloudEvent(nil)))
		}
	}
}

// ack delivers the first n records in flight and acknowledges them.
func (j *pipeline) ack(n int) {
	j.T.Helper()
	marks := map[int64]outbox.Shipped{}
	for _, it := range j.out[:n] {
		marks[it.Branch] = outbox.Shipped{Branch: it.Branch, LSN: it.LSN, Bytes: it.Bytes, Recorded: it.Recorded}
	}
	j.arrive(j.out[:n]...)
	j.out = j.out[n:]
	if err := outbox.New(j.store, "n1").Ack(context.Background(), j.fence, slices.Collect(maps.Values(marks))); err != nil {
		j.T.Fatalf("ack: %v", err)
	}
	for branch, s := range marks {
		j.cursor.Settle(branch, s.LSN)
	}
}

// ship delivers and acknowledges all pending records.
func (j *pipeline) ship() {
	j.T.Helper()
	for j.session(); j.drain(100) > 0; {
		j.ack(len(j.out))
	}
}

// step takes a step that emits the given number of events. others adds messages or commands, which also use LSNs.
func (j *pipeline) step(run string, events int, others ...string) {
	j.T.Helper()
	var numbers []int
	var list []string
	for range events {
		j.serial++
		numbers = append(numbers, j.serial)
		list = append(list, fmt.Sprintf(`{"type": "e", "data": %d}`, j.serial))
	}
	j.serial++
	j.Send("a", run, fmt.Sprint("in", j.serial), `{"events": [`+strings.Join(list, ", ")+`]`+strings.Join(others, "")+`}`)
	j.settle()
	j.decided[run] = append(slices.Clip(j.decided[run]), numbers)
}

const (
	aMessage = `, "messages": [{"topic": "lamp", "text": "on"}]`
	aCommand = `, "commands": [{"agent": "b@n2", "run": "x", "type": "t"}]`
	aTimer   = `, "cancel": ["t"], "commands": [{"id": "t", "type": "t", "in": "1h"}]`
)

// rewindTo rewinds a run.
func (j *pipeline) rewindTo(run string, to int) {
	j.T.Helper()
	j.Rewind(run, int64(to))
	j.decided[run] = j.decided[run][:to]
}

// crash stops the process and starts a new one. between runs while the database is closed.
func (j *pipeline) crash(t *testing.T, between func() error) {
	t.Helper()
	testkit.Must(t, j.store.Close())
	testkit.Must(t, between())
	j.open(t, singleAgent(agent.Func(scripted)), noBackoff)
	j.session()
}

func (j *pipeline) takeBackup(t *testing.T) {
	t.Helper()
	j.saved++
	j.Must(sqlite.Backup(t.Context(), j.path, fmt.Sprint(j.path, j.saved), nil))
	j.backup = maps.Clone(j.decided)
}

// restore replaces the database with the last backup.
func (j *pipeline) restore(t *testing.T) {
	t.Helper()
	j.restoreFrom(t, fmt.Sprint(j.path, j.saved))
	j.decided = maps.Clone(j.backup)
}

// lineage returns a run's live lineage from the node's database, formatted as a fold shows it.
func (j *pipeline) lineage(run string) string {
	j.T.Helper()
	rows, err := j.store.Reader().Query(`WITH RECURSIVE line (branch, ulid, parent, fork, upto) AS (
		SELECT b.id, b.ulid, b.parent, b.fork_lsn, b.head_lsn FROM run r JOIN branch b ON b.id = r.live WHERE r.name = ?
		UNION ALL SELECT b.id, b.ulid, b.parent, b.fork_lsn, l.fork FROM line l JOIN branch b ON b.id = l.parent)
		SELECT l.ulid, o.lsn, o.type, o.data, coalesce(o.subject, ''), o.occurred_us FROM line l JOIN outbox o ON o.branch = l.branch AND o.lsn <= l.upto AND o.kind = 1 ORDER BY o.lsn`, run)
	testkit.Must(j.T, err)
	defer rows.Close()
	s := fold.Shown{Tenant: "d", Node: "n1", Run: run}
	for rows.Next() {
		var r fold.ShownRecord
		var occurred int64
		testkit.Must(j.T, rows.Scan(&r.Branch, &r.LSN, &r.Type, &r.Data, &r.Subject, &occurred))
		r.Time = time.UnixMicro(occurred)
		s.Records = append(s.Records, r)
		s.Branch, s.LSN = r.Branch, r.LSN
	}
	return string(s.AppendJSON(nil))
}

// openFold opens a fold on a new file. The caller must close it.
func (j *pipeline) openFold(t *testing.T) *fold.Fold {
	t.Helper()
	f, err := fold.Open(t.Context(), filepath.Join(t.TempDir(), "fold.db"), fold.Options{Name: "f", Store: sqlite.Options{Create: true}})
	testkit.Must(t, err)
	return f
}

func (j *pipeline) apply(f *fold.Fold, arrived []fold.Arrived) {
	j.T.Helper()
	res, err := f.Apply(context.Background(), arrived)
	if err != nil || res.Stored+res.Duplicates != len(arrived) {
		j.T.Fatalf("apply %d records: %+v, %v", len(arrived), res, err)
	}
}

func (j *pipeline) compare(f *fold.Fold) *fold.Comparison {
	j.T.Helper()
	_, c, err := f.VerifyAgainst(context.Background(), func(string, string) bool { return true }, func(c *fold.Comparer) error {
		return outbox.History(context.Background(), j.store, c)
	})
	testkit.Must(j.T, err)
	return c
}

// mustAgree checks, after all records have arrived, that the fold shows each run's live lineage byte for byte as the node
// has it. The lineage must match the expected history, and the fold must report nothing missing.
func (j *pipeline) mustAgree(f *fold.Fold) {
	j.T.Helper()
	for run, steps := range j.decided {
		s, err := f.Show(context.Background(), "d", run, "n1")
		testkit.Must(j.T, err)
		if got, want := string(s.AppendJSON(nil)), j.lineage(run); got != want {
			j.T.Fatalf("the fold shows\n%s\nthe node has\n%s", got, want)
		}
		var has []string
		for _, r := range s.Records {
			if r.Type == "e" {
				has = append(has, string(r.Data))
			}
		}
		if got, want := fmt.Sprint(has), fmt.Sprint(slices.Concat(steps...)); got != want {
			j.T.Fatalf("the fold shows events %s for run %s, want %s", got, run, want)
		}
	}
	if v, err := f.Verify(context.Background()); err != nil || !v.OK() {
		j.T.Fatalf("verify: %+v, %v", v, err)
	}
	if c := j.compare(f); c.Faults > 0 || c.Pending > 0 {
		j.T.Fatalf("the fold differs from the node: %+v", c)
	}
}

// dumpFold returns everything that a fold reports about the runs, except the number of duplicates.
func (j *pipeline) dumpFold(f *fold.Fold) string {
	j.T.Helper()
	v, err := f.Verify(context.Background())
	testkit.Must(j.T, err)
	v.Duplicates = 0
	text := fmt.Sprintf("%+v", v)
	names, err := f.RunNames(context.Background(), "d", "", 1000)
	for _, run := range names {
		all, other := f.Branches(context.Background(), "d", run, "n1")
		if other != nil {
			j.T.Fatalf("%v", other)
		}
		text += "\n" + string(all.AppendJSON(nil))
	}
	testkit.Must(j.T, err)
	return text
}

// After any mix of steps, rewinds, pruning, resends, lost sessions, detected rollbacks and restores, and with any order
// and duplication of records, the fold matches the node once all records have arrived.
func TestNodeAndFoldAgree(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t1 *rapid.T) {
		j := newPipeline(t)
		j.node.T = t1
		f := j.openFold(t) // receives records as they arrive
		defer func() {
			if err := f.Close(); err != nil {
				t.Error(err)
			}
			if err := j.store.Close(); err != nil {
				t.Error(err)
			}
		}()
		taken := 0
		var snapshot *folder
		repair := func() {
			if j.rolledBack {
				j.restoreFrom(t, j.path)
			}
		}
		some := func(t *rapid.T, what string, least, most int) int { return rapid.IntRange(least, most).Draw(t, what) }
		run := func(t *rapid.T) string { return rapid.SampledFrom([]string{"r1", "r2"}).Draw(t, "run") }
		step := func(t *rapid.T) {
			j.step(run(t), some(t, "events", 0, 3), rapid.SampledFrom([]string{"", aMessage, aCommand, aTimer}).Draw(t, "other"))
		}
		t1.Repeat(map[string]func(*rapid.T){
			"step":       step,
			"other step": step,
			"rewind": func(t *rapid.T) {
				name := run(t)
				if steps, ok := j.decided[name]; ok {
					oldest, _ := strconv.Atoi(j.Value("SELECT oldest FROM run WHERE name = ?", name))
					j.rewindTo(name, some(t, "to", oldest, len(steps)))
				}
			},
			"snapshot": func(*rapid.T) { snapshot = j.takeSnapshot(t) },
			"roll back": func(t2 *rapid.T) {
				if snapshot != nil {
					j.rollBack(t, snapshot, rapid.Bool().Draw(t2, "new files"))
					j.Exec("UPDATE meta SET outdated = 'the broker is ahead'")
					step(t2)
				}
			},
			"restore in place": func(*rapid.T) { j.restoreFrom(t, j.path) },
			"drain": func(t *rapid.T) {
				if !j.rolledBack {
					j.drain(some(t, "records", 1, 10))
				}
			},
			"ack": func(t *rapid.T) { j.ack(some(t, "acknowledged", 0, len(j.out))) },
			"lose acks": func(t *rapid.T) {
				j.arrive(j.out[:some(t, "arrived", 0, len(j.out))]...)
				j.session()
			},
			"expire steps": func(t *rapid.T) {
				j.o.KeepSteps = int64(some(t, "kept steps", 1, 4))
				j.runRetention()
			},
			"interrupt retention": func(t *rapid.T) {
				j.o.KeepSteps = 1
				j.runBatches(some(t, "batches", 3, 14))
			},
			"crash":  func(*rapid.T) { j.crash(t, func() error { return nil }) },
			"backup": func(*rapid.T) { j.takeBackup(t) },
			"restore": func(*rapid.T) {
				if j.backup != nil {
					j.restore(t)
				}
			},
			"sync fold partly": func(t *rapid.T) {
				j.apply(f, j.arrived[taken:])
				taken = len(j.arrived)
				if c := j.compare(f); c.Faults > 0 && !j.rolledBack {
					t.Fatalf("the fold differs from the node: %+v", c)
				}
			},
			"sync fold fully": func(*rapid.T) {
				repair()
				j.ship()
				j.apply(f, j.arrived[taken:])
				taken = len(j.arrived)
				j.mustAgree(f)
			},
		})
		repair()
		j.ship()
		j.apply(f, j.arrived[taken:])
		j.mustAgree(f)
		j.runRetention()
		j.checkStructure()

		again := j.openFold(t)
		defer again.Close()
		more := rapid.SliceOfN(rapid.IntRange(0, max(0, len(j.arrived)-1)), 0, len(j.arrived)).Draw(t1, "duplicates")
		for _, i := range more {
			j.arrived = append(j.arrived, j.arrived[i])
		}
		for rest := rapid.Permutation(j.arrived).Draw(t1, "order"); len(rest) > 0; {
			n := some(t1, "batch", 1, len(rest))
			j.apply(again, rest[:n])
			rest = rest[n:]
		}
		if got, want := j.dumpFold(again), j.dumpFold(f); got != want {
			t1.Fatalf("with the records reordered, the fold has\n%s\nwant\n%s", got, want)
		}
	})
}
