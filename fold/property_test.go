package fold

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"postrider/internal/record"
)

// TestOrderNeverMatters delivers a history in any order, with duplicates, in batches of any size, and reopens the database
// in between. The result must equal a single in-order delivery byte for byte, and must match the true history. The
// intermediate states must match a simple model.
func TestOrderNeverMatters(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		nodes := []*history{newHistory(t, "n1")}
		if rapid.Bool().Draw(t, "second node") {
			nodes = append(nodes, newHistory(t, "n2"))
		}
		var sent []record.Record
		for _, h := range nodes {
			sent = append(sent, h.sent()...)
		}
		list, conflicting := addMarksAndConflicts(t, sent)
		var conflicts int64 // those on keys that no restore has undone
		for _, h := range nodes {
			for _, r := range h.visible() {
				for _, e := range r.events() {
					conflicts += bit(conflicting[keyOf(e)] && e.Epoch < h.epoch)
				}
			}
			for _, e := range sent {
				conflicts += bit(conflicting[keyOf(e)] && e.Node == h.node && e.Epoch == h.epoch)
			}
		}

		inOrder := tempFold(t, dir)
		defer inOrder.remove()
		for _, r := range list {
			inOrder.apply(t, []record.Record{r})
		}
		for _, h := range nodes {
			inOrder.checkTruth(t, h)
		}
		v := verifyRapid(t, inOrder.Fold)
		if v.Gaps != 0 || v.Parked != 0 || v.Conflicts != conflicts || v.Duplicates != 0 {
			t.Fatalf("in order: %+v, want %d conflicts", v, conflicts)
		}

		shuffled := rapid.Permutation(withDuplicates(t, list)).Draw(t, "order")
		f := tempFold(t, dir)
		defer func() { f.remove() }()
		for i := 0; i < len(shuffled); {
			n := rapid.IntRange(1, 12).Draw(t, "batch")
			f.apply(t, shuffled[i:min(i+n, len(shuffled))])
			i += n
			if i < len(shuffled) && rapid.IntRange(0, 9).Draw(t, "check") == 0 {
				checkModel(t, f.Fold, shuffled[:i])
				f.dump(t) // checks Branches against Verify
				f.checkGapQueue(t)
				f.checkGaps(t)
				f.reopen(t)
			}
		}
		checkModel(t, f.Fold, shuffled)
		if got, want := f.dump(t), inOrder.dump(t); got != want {
			t.Fatalf("in order:\n%s\nshuffled:\n%s", want, got)
		}
		if got := verifyRapid(t, f.Fold); got.Duplicates != int64(len(shuffled)-len(list)) {
			t.Fatalf("%d duplicates, want %d", got.Duplicates, len(shuffled)-len(list))
		}
	})
}

// rapidFold is a Fold in its own file.
type rapidFold struct {
	*Fold
	path string
}

func tempFold(t *rapid.T, dir string) *rapidFold {
	file, err := os.CreateTemp(dir, "fold")
	if err != nil {
		t.Fatal(err)
	}
	_, err = file.Write(emptyDatabase)
	if err := errors.Join(err, file.Close()); err != nil {
		t.Fatal(err)
	}

	f := &rapidFold{path: file.Name()}
	f.open(t)
	return f
}

func (f *rapidFold) open(t *rapid.T) {
	var err error
	if f.Fold, err = Open(context.Background(), f.path, Options{}); err != nil {
		t.Fatal(err)
	}
}

func (f *rapidFold) reopen(t *rapid.T) {
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	f.open(t)
}

func (f *rapidFold) remove() {
	f.Close()
	for _, suffix := range []string{"", "-wal", "-shm"} {
		os.Remove(f.path + suffix)
	}
}

func (f *rapidFold) apply(t *rapid.T, list []record.Record) {
	if _, err := f.Apply(context.Background(), arrived(list)); err != nil {
		t.Fatal(err)
	}
}

// dump returns the database dump, followed by the Show output of every run and the Verification.
func (f *rapidFold) dump(t *rapid.T) string {
	var b strings.Builder
	var records, parked, abandoned int64
	for _, node := range []string{"n1", "n2"} {
		for _, run := range []string{"r1", "r2"} {
			all, err := f.Branches(context.Background(), "acme", run, node)
			if errors.Is(err, ErrNotFound) {
				continue // no event of this run has arrived
			}
			if err != nil {
				t.Fatal(err)
			}
			var inLineages int64
			for _, s := range showAll(t, f.Fold, run, node) {
				b.Write(s.AppendJSON(nil))
				inLineages += int64(len(s.Records))
			}
			b.Write(all.AppendJSON(nil))
			var shown int64
			for _, l := range all.Branches {
				shown += l.Shown
				parked += l.Parked
				abandoned += l.Abandoned
				records += int64(len(l.Records))
			}
			if shown != inLineages {
				t.Fatalf("run %s on node %s: the branches show %d records, but the lineages have %d", run, node, shown, inLineages)
			}
		}
	}
	v := verifyRapid(t, f.Fold)
	v.Duplicates = 0
	if records != v.Records || parked != v.Parked || abandoned != v.Abandoned {
		t.Fatalf("the branches have %d records, %d parked and %d abandoned, but Verify returned %+v", records, parked, abandoned, v)
	}
	fmt.Fprintf(&b, "%+v\n", v)
	return b.String() + dumpOf(t, f.Fold)
}

// checkGapQueue verifies that each run with a gap is queued, that a scan finds its missing events, and that the scan
// dequeues only complete runs.
func (f *rapidFold) checkGapQueue(t *rapid.T) {
	ctx := context.Background()
	found := map[string]bool{}
	for range 2 {
		list, err := f.scanGaps(ctx)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range list {
			found[m.Node+"/"+m.Run] = true
		}
	}
	rows, err := f.store.Query(ctx, `SELECT DISTINCT n.name || '/' || r.name, g.run IN (SELECT run FROM doubt)
		FROM gap g JOIN run r ON r.id = g.run JOIN node n ON n.id = r.node
		WHERE NOT EXISTS (SELECT 1 FROM lineage c JOIN record e ON e.branch = c.branch AND e.lsn > c.lo AND e.lsn <= c.hi AND e.shown = 1
			WHERE c.head = g.head AND e.lsn = g.missing)`)
	if err != nil {
		t.Fatal(err)
	}
	defer rows.Close()
	for rows.Next() {
		var run string
		var queued bool
		if err := rows.Scan(&run, &queued); err != nil {
			t.Fatal(err)
		}
		if !queued || !found[run] {
			t.Fatalf("%s has a gap; queued: %v, found: %v", run, queued, found[run])
		}
	}
	if err := rows.Err(); err != nil {
		t.Fatal(err)
	}
}

func verifyRapid(t *rapid.T, f *Fold) Verification {
	v, err := f.Verify(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	return *v
}

// checkTruth verifies that the fold shows the history's live lineages, and shows nothing of a run that a restore discarded.
func (f *rapidFold) checkTruth(t *rapid.T, h *history) {
	for _, name := range []string{"r1", "r2"} {
		s, err := f.Show(context.Background(), "acme", name, h.node)
		r, ok := h.runs[name]
		if !ok {
			if err == nil && s.LSN != 0 {
				t.Fatalf("run %s on node %s was discarded by a restore, but is shown up to LSN %d", name, h.node, s.LSN)
			}
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		want := r.events()
		if s.Branch != r.live.key.Branch || len(s.Records) != len(want) {
			t.Fatalf("%s of %s: branch %s, %d records; want %s, %d", name, h.node, s.Branch, len(s.Records), r.live.key.Branch, len(want))
		}
		for i, e := range want {
			got := s.Records[i]
			if got.Branch != e.Key.Branch || got.LSN != e.LSN {
				t.Fatalf("%s record %d: %s %d, want %s %d", name, i, got.Branch, got.LSN, e.Key.Branch, e.LSN)
			}
		}
	}
}
