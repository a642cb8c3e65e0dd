package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/record"
	"postrider/internal/testkit"
	"postrider/outbox"
)

// States are stored upon those of earlier steps, in chains. What a step that stays needs stays, and nothing else.
func TestRetentionKeepsWhatAStateIsStoredUpon(t *testing.T) {
	t.Parallel()
	n := newNode(t, one(scripted), quick)
	n.stopping.Store(true)
	const runs, last = 12, 40
	random := rand.New(rand.NewPCG(1, 2))
	n.sendMany(runs*last, runs)
	n.settle()
	for r := range runs {
		if r%3 == 0 {
			n.rewind(fmt.Sprint("r", r), random.Int64N(last))
		}
	}
	n.shipped(10_000, nil)
	row := func(s query.StepInfo) string {
		return n.value("SELECT c.id FROM checkpoint c JOIN branch b ON b.id = c.branch WHERE b.ulid = ? AND c.step = ?", s.Branch, s.Step)
	}
	for r := range runs {
		steps := n.stepsFrom(fmt.Sprint("r", r))
		chain := []string{row(steps[0])}
		for _, s := range steps[1:] { // each upon the one before, or upon one that this is stored upon
			chain = chain[:1+random.IntN(len(chain))]
			n.exec("UPDATE checkpoint SET codec = 2, base_id = ?, state = x'78' WHERE id = ?", chain[len(chain)-1], row(s))
			chain = append(chain, row(s))
		}
	}
	for keep := int64(last); keep > 0; keep -= 1 + random.Int64N(5) {
		n.o.KeepSteps = keep
		n.tidied()
		if rows := n.value("SELECT group_concat(id) FROM checkpoint c WHERE base_id IS NOT NULL AND NOT EXISTS (SELECT 1 FROM checkpoint WHERE id = c.base_id)"); rows != "" {
			t.Fatalf("%d steps are kept, and what the states of rows %s are stored upon is gone", keep, rows)
		}
		for r := range runs {
			run := fmt.Sprint("r", r)
			if r%3 == 0 {
				continue
			}
			const needed = `WITH RECURSIVE need (id, base_id) AS (SELECT c.id, c.base_id FROM run r JOIN checkpoint c ON c.branch = r.live AND c.step >= r.oldest WHERE r.name = ?1
				UNION SELECT c.id, c.base_id FROM need n JOIN checkpoint c ON c.id = n.base_id) SELECT count(*) FROM need`
			has, needs, kept := n.value("SELECT count(*) FROM checkpoint WHERE branch = (SELECT live FROM run WHERE name = ?)", run), n.value(needed, run), len(n.stepsFrom(run))
			if has != needs || kept != int(min(keep, last+1)) {
				t.Fatalf("run %s has %s checkpoints and needs %s; %d steps are kept, not %d", run, has, needs, kept, keep)
			}
		}
	}
}

// A consumer that a process owns gets again what it lacks, as far as it is kept.
func TestReshipAfterRetention(t *testing.T) {
	t.Parallel()
	n := newNode(t, one(scripted), quick)
	m := &testkit.Clock{}
	n.clocks = m.Clocks()
	o := quick
	o.KeepShipped = day
	n.restart(t, one(scripted), o)
	n.steps("r", 1, 20)
	n.shipped(10, nil)
	n.tidied()
	m.Advance(day)
	n.tidied()
	first := n.shipped(5, nil)[0]
	records, err := outbox.New(n.store, "n1").Reship(t.Context(), func(context.Context, record.BranchKey) (int64, error) { return 3, nil })
	if items := n.pending(); err != nil || records != 5 || len(items) != 11 || items[0].LSN != 11 || items[0].Bytes != first.Bytes {
		t.Errorf("%d records are shipped again, %d pending from %+v: %v", records, len(items), items[0], err)
	}
	var bytes int64
	for _, it := range n.pending() {
		bytes += int64(len(it.Data) + len(it.Type))
	}
	if stats, err := outbox.New(n.store, "n1").Stats(t.Context(), "d"); err != nil || stats.PendingBytes != bytes {
		t.Errorf("%d bytes are pending, want %d: %v", stats.PendingBytes, bytes, err)
	}
}

// What is removed leaves the file, in small portions, and a started node does all of it by itself.
func TestANodeForgetsByItself(t *testing.T) {
	t.Parallel()
	n := newNode(t, one(scripted), quick)
	for i := range 60 {
		n.send("a", "r", fmt.Sprint("in", i), `{"state": "`+strings.Repeat("x", 200_000)+`"}`)
	}
	n.settle()
	n.shipped(1000, nil)
	pages := func() (p int) {
		fmt.Sscan(n.value("SELECT page_count FROM pragma_page_count"), &p)
		return p
	}
	had := pages()
	n.o.KeepSteps = 2
	n.newPass()
	n.start(t)
	testkit.Eventually(t, "the file is small", func() bool { return pages() < had/4 })
	testkit.Eventually(t, "the oldest step is 59", func() bool { return n.value("SELECT oldest FROM run") == "59" })
	n.mustBe("r", "idle", "")
}

// shippedOff has run r, which is over, and nobody who needs its records.
func (n *node) shippedOff() {
	n.t.Helper()
	n.send("a", "r", "in1", `{"events": [{"type": "e"}], "commands": [{"type": "t", "id": "c1", "in": "1h", "data": {}}]}`)
	n.send("a", "r", "in2", `{"commands": [{"run": "other", "type": "t", "id": "c1", "data": {}}]}`)
	n.send("a", "r", "end", `{"next": "done"}`)
	n.settle()
	n.shipped(1000, nil)
}

func TestRemovedRunIsGone(t *testing.T) {
	t.Parallel()
	n := newNode(t, one(scripted), quick)
	n.steps("r", 11, 30)
	n.rewind("r", 7)
	n.shippedOff()
	n.o.KeepSteps = 2
	n.tidied()
	gens, other := n.show("r").Gen, n.show("other").RunInfo
	out, err := admin.RemoveRun(t.Context(), n.store, "d", "r", "test")
	if want := (admin.RemovedRun{Tenant: "d", Run: "r", Status: "done", Steps: 10, Inputs: 1}); err != nil || out != want {
		t.Fatalf("%+v, %v; want %+v", out, err, want)
	}
	for _, q := range []string{"SELECT count(*) FROM checkpoint WHERE branch NOT IN (SELECT id FROM branch)", "SELECT count(*) FROM outbox WHERE branch NOT IN (SELECT id FROM branch)",
		"SELECT count(*) FROM inbox WHERE run_name = 'r'", "SELECT count(*) FROM seen WHERE run_name = 'r'", "SELECT count(*) FROM remains", "SELECT count(*) FROM run WHERE name = 'r'"} {
		if rows := n.value(q); rows != "0" {
			t.Errorf("%s rows: %s", rows, q)
		}
	}
	if now := n.show("other").RunInfo; now != other {
		t.Errorf("another run is %+v, was %+v", now, other)
	}
	if in := n.send("a", "r", "in1", "{}"); in.Duplicate { // with other content
		t.Error("the id of an input is still taken")
	}
	n.settle()
	if d := n.show("r"); d.Gen != gens+1 || d.Step != 1 {
		t.Errorf("the new run is %+v, after gen %d", d.RunInfo, gens)
	}
}

// The rows of a removed run go one after the other. Until then, a new run of its name is not touched by that.
func TestNewRunBesideTheRemainsOfTheOld(t *testing.T) {
	t.Parallel()
	n := newNode(t, one(scripted), quick)
	n.shippedOff()
	if err := n.removeWithoutSweep("r"); err != nil {
		n.t.Fatalf("%v", err)
	}
	n.send("a", "r", "in1", `{"events": [{"type": "new"}]}`)
	n.send("a", "r", "later", `{}`)
	n.settle()
	want := n.show("r")
	n.tidied()
	if got := n.show("r"); fmt.Sprint(got) != fmt.Sprint(want) || got.Step != 2 {
		t.Errorf("run %+v, was %+v", got, want)
	}
	if in := n.send("a", "r", "in1", `{"events": [{"type": "new"}]}`); !in.Duplicate {
		t.Error("an id of the new run was freed")
	}
	if ids := n.value("SELECT group_concat(input_id) FROM (SELECT input_id FROM seen WHERE run_name = 'r' ORDER BY input_id)"); ids != "in1,later" {
		t.Errorf("ids %s are taken", ids)
	}
}

func TestRunIsNotRemovedWhileItIsNeeded(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ do, state string }{
		"pending":      {"UPDATE branch SET shipped = shipped - 1", "pending"},
		"dead":         {"INSERT INTO dead (branch, lsn, reason, attempts, first_us, last_us) VALUES (1, 2, 'poison', 3, 1, 1)", "dead"},
		"unreceipted":  {"INSERT INTO unreceipted (branch, lsn, receiver, since_us, sends, next_us) VALUES (1, 2, 'n2', 1, 1, 1)", ""},
		"still paused": {"UPDATE run SET status = 'paused'", "-"},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, one(scripted), quick)
			n.shippedOff()
			n.exec(c.do)
			before := dump(t, n.store, false)
			_, err := admin.RemoveRun(t.Context(), n.store, "d", "r", "")
			kept, ok := errors.AsType[*admin.Kept](err)
			if !errors.Is(err, ErrConflict) || ok != (c.state != "-") || ok && kept.State != c.state {
				t.Errorf("error %v", err)
			}
			mustEqual(t, name, dump(t, n.store, false), before)
		})
	}
}

// A rewind of the run that sent a command frees its id, also when the step that consumed it was taken back and forgotten since.
func TestIDIsFreedAfterItsConsumerIsForgotten(t *testing.T) {
	t.Parallel()
	n := newNode(t, one(scripted), quick)
	const command = `{"commands": [{"run": "to", "type": "t", "id": "c1", "data": {}}]}`
	n.send("a", "from", "in1", command)
	n.settle()
	n.rewind("to", 0)
	n.steps("to", 1, 4)
	n.shipped(1000, nil)
	n.o.KeepSteps = 2
	n.tidied()
	if left := n.value("SELECT count(*) FROM checkpoint c JOIN branch b ON b.id = c.branch JOIN run r ON r.id = b.run WHERE r.name = 'to'"); left != "2" {
		t.Fatalf("%s steps are left", left)
	}
	n.rewind("from", 0)
	n.send("a", "from", "in2", command)
	n.settle()
	n.mustBe("to", "idle", "5")
}

// removeWithoutSweep interrupts admin.RemoveRun after its first transaction, which ends with the audit row. The run is
// then gone, and its rows are queued for deletion.
func (n *node) removeWithoutSweep(run string) error {
	interrupted, audited, hook := errors.New("interrupted"), false, n.before
	defer func() { n.before = hook }()
	n.before = func(statement string) error {
		if audited {
			return interrupted
		}
		audited = strings.Contains(statement, "INTO audit")
		if hook != nil {
			return hook(statement)
		}
		return nil
	}
	out, err := admin.RemoveRun(context.Background(), n.store, "d", run, "")
	if out.Run == run && errors.Is(err, interrupted) {
		return nil
	}
	return cmp.Or(err, errors.New("the removal was not interrupted"))
}
