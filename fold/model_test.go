package fold

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"

	"pgregory.net/rapid"

	"postrider/internal/record"
)

// The model is a second, simple implementation of the fold rule over the delivered records. It covers records
// without a database ID, and no reuse of run names; TestEveryHistoryStaysVisible covers the rest.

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
	runs := map[runKey]map[string]*modelBranch{}
	total, conflicts, marks := 0, 0, 0
	for _, r := range delivered {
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
	// Epochs belong to the same database if a fork connects them. Each group is named after its latest epoch.
	latest := map[string]map[int64]int64{}
	for _, r := range delivered {
		if latest[r.Node] == nil {
			latest[r.Node] = map[int64]int64{}
		}
		latest[r.Node][r.Epoch] = r.Epoch
	}
	for k, branches := range runs {
		for _, b := range branches {
			if p := branches[b.parent]; p != nil {
				groups := latest[k.node]
				x, y := groups[b.epoch], groups[p.epoch]
				for epoch, group := range groups {
					if group == x || group == y {
						groups[epoch] = max(x, y)
					}
				}
			}
		}
	}
	var histories, gaps, parked, showing int
	for k, branches := range runs {
		var want []string // each history
		inLineage := map[string]bool{}
		for _, b := range slices.SortedFunc(maps.Values(branches), (*modelBranch).rank) {
			superseded := slices.ContainsFunc(slices.Collect(maps.Values(branches)), func(o *modelBranch) bool {
				return o.known && o.epoch == b.epoch && o.rank(b) > 0
			})
			if superseded || b.epoch != latest[k.node][b.epoch] {
				continue
			}
			var events []record.Record
			cut := int64(1 << 62)
			for p := b; p != nil; p = branches[p.parent] {
				for lsn, list := range p.keys {
					if lsn > p.fork && lsn <= cut {
						events = append(events, shown(list))
						inLineage[keyOf(list[0])] = true
					}
				}
				cut = min(cut, p.fork)
			}
			slices.SortFunc(events, func(a, b record.Record) int { return cmp.Compare(a.LSN, b.LSN) })
			text, last, whole := b.ulid, bit(b.known)-1, true
			for _, e := range events {
				if e.PrevLSN != last {
					gaps++
					whole = false
				}
				if last = e.LSN; whole {
					text += fmt.Sprint(" ", e.Key.Branch, e.LSN, e.Type, string(e.Data))
					showing++
				} else {
					parked++
				}
			}
			if b.known {
				want = append(want, text)
			}
		}
		for _, b := range branches {
			total += len(b.keys)
			for _, list := range b.keys {
				records := 0
				for _, r := range list {
					records += int(1 - bit(r.IsMark()))
				}
				if records > 1 && (inLineage[keyOf(list[0])] || b.epoch == latest[k.node][b.epoch]) {
					conflicts++
				}
				if records == 0 {
					marks++
				}
			}
		}
		histories += max(len(want), 1)
		var got []string
		for _, s := range showAll(t, f, k.run, k.node) {
			text := s.Branch
			for _, r := range s.Records {
				text += fmt.Sprint(" ", r.Branch, r.LSN, r.Type, string(r.Data))
			}
			got = append(got, text)
		}
		slices.Sort(got)
		if slices.Sort(want); !slices.Equal(got, want) {
			t.Fatalf("run %s on node %s shows\n%q, want (from the model)\n%q", k.run, k.node, got, want)
		}
	}
	v := verifyRapid(t, f)
	want := Verification{
		Runs: int64(histories), Records: int64(total), Duplicates: v.Duplicates, Gaps: int64(gaps), Parked: int64(parked),
		Conflicts: int64(conflicts), Abandoned: int64(total - parked - showing), Marks: int64(marks), Findings: v.Findings, Databases: v.Databases,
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
