package fold

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"

	"pgregory.net/rapid"

	"postrider/internal/record"
)

// The model is a second, simple implementation of the fold rule over the delivered records.

type modelBranch struct {
	ulid       string
	epoch, gen int64
	known      bool
	parent     string
	fork       int64
	opening    string // sort key of the winning branch.opened event
	keys       map[int64][]record.Record
}

func (b *modelBranch) rank(o *modelBranch) int {
	return cmp.Or(cmp.Compare(b.epoch, o.epoch), cmp.Compare(b.gen, o.gen), cmp.Compare(b.ulid, o.ulid))
}

// shown returns the version that is shown among those stored under one key.
func shown(list []record.Record) record.Record {
	return slices.MinFunc(list, func(a, b record.Record) int {
		ha, hb := record.ContentHash(&a), record.ContentHash(&b)
		return cmp.Or(cmp.Compare(bit(a.IsMark()), bit(b.IsMark())), bytes.Compare(ha[:], hb[:]), cmp.Compare(a.PrevLSN, b.PrevLSN))
	})
}

func checkModel(t *rapid.T, f *Fold, delivered []record.Record) {
	type runKey struct{ node, run string }
	epochs := map[string]int64{}
	runs := map[runKey]map[string]*modelBranch{}
	total, conflicts, marks := 0, 0, 0
	for _, r := range delivered {
		epochs[r.Node] = max(epochs[r.Node], r.Epoch)
		k := runKey{r.Node, r.Key.Run}
		if runs[k] == nil {
			runs[k] = map[string]*modelBranch{}
		}
		b := runs[k][r.Key.Branch]
		if b == nil {
			b = &modelBranch{ulid: r.Key.Branch, keys: map[int64][]record.Record{}}
			runs[k][r.Key.Branch] = b
		}
		b.epoch, b.gen = max(b.epoch, r.Epoch), max(b.gen, r.Gen)
		b.known = b.known || r.LSN == 1
		if r.Type == record.TypeBranchOpened {
			o, err := record.ParseBranchOpened(r.Data)
			if err != nil {
				t.Fatal(err)
			}
			hash := record.ContentHash(&r)
			if order := fmt.Sprintf("%020d%x", r.LSN, hash); b.opening == "" || order < b.opening {
				b.known, b.parent, b.fork, b.opening = true, o.Parent, o.ForkLSN, order
			}
		}
		if !slices.ContainsFunc(b.keys[r.LSN], func(o record.Record) bool { return bytes.Equal(o.Data, r.Data) && o.Type == r.Type }) {
			b.keys[r.LSN] = append(b.keys[r.LSN], r)
		}
	}
	var gaps, parked, showing int
	for k, branches := range runs {
		var live *modelBranch
		for _, b := range branches {
			if b.known && b.epoch == epochs[k.node] && (live == nil || b.rank(live) > 0) {
				live = b
			}
			total += len(b.keys)
			for _, list := range b.keys {
				records := 0
				for _, r := range list {
					records += int(1 - bit(r.IsMark()))
				}
				if records > 1 {
					conflicts++
				}
				if records == 0 {
					marks++
				}
			}
		}
		var want []string // branch and LSN of each shown event
		if live != nil {
			var events []record.Record
			cut := int64(1 << 62)
			for b := live; b != nil; b = branches[b.parent] {
				for lsn, list := range b.keys {
					if lsn > b.fork && lsn <= cut {
						events = append(events, shown(list))
					}
				}
				cut = min(cut, b.fork)
			}
			slices.SortFunc(events, func(a, b record.Record) int { return cmp.Compare(a.LSN, b.LSN) })
			last, whole := int64(0), true
			for _, e := range events {
				if e.PrevLSN != last {
					gaps++
					whole = false
				}
				if last = e.LSN; whole {
					want = append(want, fmt.Sprint(e.Key.Branch, e.LSN, e.Type, string(e.Data)))
				} else {
					parked++
				}
			}
		}
		for _, b := range branches {
			if !b.known && b.epoch == epochs[k.node] && (live == nil || b.rank(live) > 0) {
				last := int64(-1)
				for _, lsn := range slices.Sorted(func(yield func(int64) bool) {
					for lsn := range b.keys {
						if !yield(lsn) {
							return
						}
					}
				}) {
					if shown(b.keys[lsn]).PrevLSN != last {
						gaps++
					}
					last = lsn
					parked++
				}
			}
		}
		showing += len(want)
		s, err := f.Show(context.Background(), "acme", k.run, k.node)
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, r := range s.Records {
			got = append(got, fmt.Sprint(r.Branch, r.LSN, r.Type, string(r.Data)))
		}
		if !slices.Equal(got, want) {
			t.Fatalf("run %s on node %s shows\n%q, want (from the model)\n%q", k.run, k.node, got, want)
		}
	}
	v := verifyRapid(t, f)
	want := Verification{
		Runs: int64(len(runs)), Records: int64(total), Duplicates: v.Duplicates, Gaps: int64(gaps), Parked: int64(parked),
		Conflicts: int64(conflicts), Abandoned: int64(total - parked - showing), Marks: int64(marks), Findings: v.Findings,
	}
	if fmt.Sprint(v) != fmt.Sprint(want) {
		t.Fatalf("Verify returned\n%+v, want (from the model)\n%+v", v, want)
	}
	// The views must agree with Verify, which computes its counts with cheaper queries.
	var inParked, inAbandoned int64
	err := f.store.Reader().QueryRow("SELECT (SELECT count(*) FROM parked), (SELECT count(*) FROM abandoned)").Scan(&inParked, &inAbandoned)
	if err != nil || inParked != v.Parked || inAbandoned != v.Abandoned {
		t.Fatalf("the views have %d parked and %d abandoned (%v), but Verify returned %+v", inParked, inAbandoned, err, v)
	}
}
