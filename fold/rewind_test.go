package fold

import (
	"fmt"
	"slices"
	"testing"

	"postrider/internal/record"
	"postrider/internal/test/testsize"
)

// permutations permutes list in place, and calls yield for every permutation.
func permutations[T any](list []T, yield func()) {
	var place func(n int)
	place = func(n int) {
		if n == len(list) {
			yield()
			return
		}
		for i := n; i < len(list); i++ {
			list[n], list[i] = list[i], list[n]
			place(n + 1)
			list[n], list[i] = list[i], list[n]
		}
	}
	place(0)
}

// TestRewindInEveryOrder checks that the fold shows the complete live lineage regardless of whether and when the abandoned
// records arrive, and of whether a branch's records arrive before its branch.opened. Each order uses a separate node name.
func TestRewindInEveryOrder(t *testing.T) {
	t.Parallel()
	gen2, gen3, restored := gen(2, 1), gen(3, 1), gen(3, 2)
	for _, c := range []struct {
		name      string
		live      []record.Record
		abandoned []record.Record // either all of these arrive, or none
		show      string
	}{
		{
			"a rewind", []record.Record{ev("A", 1, 0), opened("B", "A", 1, 1, gen2), ev("B", 3, 2, gen2)},
			[]record.Record{ev("A", 2, 1), ev("A", 3, 2)}, "B 3: A.1 B.2 B.3",
		}, {
			"two rewinds during an outage, so the middle branch was never shipped",
			[]record.Record{ev("A", 1, 0), opened("C", "A", 1, 1, gen3), ev("C", 3, 2, gen3)},
			[]record.Record{ev("A", 2, 1)}, "C 3: A.1 C.2 C.3",
		}, {
			"a rewind of a rewind",
			[]record.Record{ev("A", 1, 0), opened("B", "A", 1, 1, gen2), opened("C", "B", 2, 2, gen3), ev("C", 4, 3, gen3)},
			[]record.Record{ev("B", 3, 2, gen2)}, "C 4: A.1 B.2 C.3 C.4",
		}, {
			"a rewind to before the last one",
			[]record.Record{ev("A", 1, 0), opened("C", "A", 1, 1, gen3)},
			[]record.Record{ev("A", 2, 1), opened("B", "A", 2, 2, gen2), ev("B", 4, 3, gen2)}, "C 2: A.1 C.2",
		}, {
			"a restore to before two rewinds",
			[]record.Record{ev("A", 1, 0), opened("C", "A", 1, 1, restored)},
			[]record.Record{opened("B", "A", 1, 1, gen3), opened("D", "B", 2, 2, gen(4, 1)), ev("D", 4, 3, gen(4, 1))}, "C 2: A.1 C.2",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := openNew(t, Options{})
			nodes, abandoned := 0, 0
			var in []record.Record
			for _, undone := range [][]record.Record{nil, c.abandoned} {
				list := slices.Concat(c.live, undone)
				order := -1 // so that the first order is never skipped
				permutations(list, func() {
					if order++; order%testsize.Full(7, 1) != 0 {
						return
					}
					nodes++
					abandoned += len(undone)
					for _, r := range list {
						r.Node = fmt.Sprint("n", nodes)
						in = append(in, r)
					}
				})
			}
			if res := apply(t, f, in...); res.Stored != len(in) {
				t.Fatalf("%+v of %d records", res, len(in))
			}
			wrong := 0
			for node := range nodes {
				s, err := f.Show(t.Context(), "acme", "r1", fmt.Sprint("n", node+1))
				if err != nil {
					t.Fatal(err)
				}
				if got := s.short(); got != c.show && wrong < 10 {
					wrong++
					first := slices.IndexFunc(in, func(r record.Record) bool { return r.Node == s.Node })
					t.Errorf("got %q, want %q, for this order of arrival:", got, c.show)
					for _, r := range in[first:min(first+len(c.live)+len(c.abandoned), len(in))] {
						if r.Node == s.Node {
							t.Errorf("\t%s.%d", short(r.Key.Branch), r.LSN)
						}
					}
				}
			}
			if v := verify(t, f); countsOf(v) != (counts{abandoned: int64(abandoned)}) {
				t.Errorf("%+v, want %d abandoned and nothing else", v, abandoned)
			}
		})
	}
}
