package executor

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"

	"postrider/executor/query"
	"postrider/internal/record"
	"postrider/internal/test/testkit"
	"postrider/internal/test/testsize"
	"postrider/outbox"
)

// States are stored as chains of deltas. Retention keeps exactly the bases that the kept steps need.
func TestRetentionKeepsDeltaBases(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	const last = 40
	runs := testsize.Full(3, 12)
	random := rand.New(rand.NewPCG(1, 2))
	n.SendMany(runs*last, runs)
	n.consumeAll(t) // interleaves the checkpoints of the runs
	for r := range runs {
		if r%3 == 0 {
			n.Rewind(fmt.Sprint("r", r), random.Int64N(last))
		}
	}
	n.AckPending(10_000, nil)
	row := func(s query.StepInfo) string {
		return n.Value("SELECT c.id FROM checkpoint c JOIN branch b ON b.id = c.branch WHERE b.ulid = ? AND c.step = ?", s.Branch, s.Step)
	}
	for r := range runs {
		steps := n.stepsFrom(fmt.Sprint("r", r))
		chain := []string{row(steps[0])}
		for _, s := range steps[1:] { // each step builds on the previous step or on one of its bases
			chain = chain[:1+random.IntN(len(chain))]
			n.Exec("UPDATE checkpoint SET codec = 2, base_id = ?, state = x'78' WHERE id = ?", chain[len(chain)-1], row(s))
			chain = append(chain, row(s))
		}
	}
	for keep := int64(last); keep > 0; keep -= 1 + random.Int64N(5) {
		n.o.KeepSteps = keep
		n.runRetention()
		if rows := n.Value("SELECT group_concat(id) FROM checkpoint c WHERE base_id IS NOT NULL AND NOT EXISTS (SELECT 1 FROM checkpoint WHERE id = c.base_id)"); rows != "" {
			t.Fatalf("with KeepSteps %d, retention deleted the delta bases of checkpoints %s", keep, rows)
		}
		for r := range runs {
			run := fmt.Sprint("r", r)
			if r%3 == 0 {
				continue
			}
			const needed = `WITH RECURSIVE need (id, base_id) AS (SELECT c.id, c.base_id FROM run r JOIN checkpoint c ON c.branch = r.live AND c.step >= r.oldest WHERE r.name = ?1
				UNION SELECT c.id, c.base_id FROM need n JOIN checkpoint c ON c.id = n.base_id) SELECT count(*) FROM need`
			has, needs, kept := n.Value("SELECT count(*) FROM checkpoint WHERE branch = (SELECT live FROM run WHERE name = ?)", run), n.Value(needed, run), len(n.stepsFrom(run))
			if has != needs || kept != int(min(keep, last+1)) {
				t.Fatalf("run %s has %s checkpoints, want %s; %d steps are kept, want %d", run, has, needs, kept, keep)
			}
		}
	}
}

// Reship resends the records that an in-process consumer lacks, as far as retention has kept them.
func TestReshipAfterRetention(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	m := &testkit.Clock{}
	n.clocks = m.Clocks()
	o := noBackoff
	o.KeepShipped = day
	n.restart(t, singleAgent(scripted), o)
	n.Steps("r", 1, 20)
	n.AckPending(10, nil)
	n.runRetention()
	m.Advance(day)
	n.runRetention()
	first := n.AckPending(5, nil)[0]
	records, err := outbox.New(n.store, "n1").Reship(t.Context(), func(context.Context, record.BranchKey) (int64, error) { return 3, nil })
	if items := n.Pending(); err != nil || records != 5 || len(items) != 11 || items[0].LSN != 11 || items[0].Bytes != first.Bytes {
		t.Errorf("Reship returned %d records and left %d pending from %+v, error %v; want 5, and 11 from LSN 11", records, len(items), items[0], err)
	}
	var bytes int64
	for _, it := range n.Pending() {
		bytes += int64(len(it.Data) + len(it.Type))
	}
	if stats, err := outbox.New(n.store, "n1").Stats(t.Context(), "d"); err != nil || stats.PendingBytes != bytes {
		t.Errorf("%d bytes are pending, want %d: %v", stats.PendingBytes, bytes, err)
	}
}

// A running node applies retention by itself, and shrinks the file in small batches.
func TestRunningExecutorAppliesRetention(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { // the hundreds of paced batches take minutes of real time on an overloaded machine
		n := newNode(t, singleAgent(scripted), noBackoff)
		for i := range 60 {
			n.Send("a", "r", fmt.Sprint("in", i), `{"state": "`+strings.Repeat("x", 200_000)+`"}`)
		}
		n.settle()
		n.AckPending(1000, nil)
		pages := func() (p int) {
			fmt.Sscan(n.Value("SELECT page_count FROM pragma_page_count"), &p)
			return p
		}
		had := pages()
		n.o.KeepSteps = 2
		n.resetCleaner()
		n.start(t)
		testkit.Eventually(t, "the file shrinks", func() bool { return pages() < had/4 })
		testkit.Eventually(t, "the oldest step is 59", func() bool { return n.Value("SELECT oldest FROM run") == "59" })
		n.MustBe("r", "idle", "")
	})
}

// Rewinding the sender of a command frees the command's ID, even if the consuming step was abandoned and pruned since.
func TestIDIsFreedAfterItsConsumerIsPruned(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	const command = `{"commands": [{"run": "to", "type": "t", "id": "c1", "data": {}}]}`
	n.Send("a", "from", "in1", command)
	n.settle()
	n.Rewind("to", 0)
	n.Steps("to", 1, 4)
	n.AckPending(1000, nil)
	n.o.KeepSteps = 2
	n.runRetention()
	if left := n.Value("SELECT count(*) FROM checkpoint c JOIN branch b ON b.id = c.branch JOIN run r ON r.id = b.run WHERE r.name = 'to'"); left != "2" {
		t.Fatalf("%s steps are left, want 2", left)
	}
	n.Rewind("from", 0)
	n.Send("a", "from", "in2", command)
	n.settle()
	n.MustBe("to", "idle", "5")
}

// A separate relay, doctor and outbox folds read the period from the database to warn about folds that are behind.
func TestRetentionPeriodIsStored(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), Options{KeepShipped: day})
	n.WantValue("SELECT keep_shipped_us FROM meta", "86400000000")
}
