package outbox

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"postrider/internal/record"
	"postrider/internal/record/control"
)

// An answer contains the range's shipped events in order, exactly as first sent, and a hole for deleted records.
func TestAnswer(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	root := b.root("a")
	for i := range 100 {
		b.add(root, event(fmt.Sprint(i)), message("x")) // events have odd LSNs
	}
	first := map[int64]string{}
	for _, it := range b.drainAll(&Cursor{}, 1000) {
		if it.Kind == record.Event {
			first[it.LSN] = string(it.AppendCloudEvent(nil))
		}
	}
	b.ship()
	child := b.rewind(root, 150)
	ulid := func(branch int64) (s string) {
		if err := b.store.Get(t.Context(), "SELECT ulid FROM branch WHERE id = ?", []any{branch}, &s); err != nil {
			t.Fatal(err)
		}
		return s
	}
	ask := func(g control.Range) (lsns []int64, holes []string, complete bool) {
		t.Helper()
		for g.Node, g.Run = "n1", "r0"; g.From <= g.To; {
			a, err := b.Answer(t.Context(), "a", g)
			if err != nil {
				t.Fatal(err)
			}
			if a.Hole != nil {
				holes = append(holes, fmt.Sprint(a.Hole.Gen, " ", a.Hole.From, "-", a.Hole.To))
				if _, err := control.ParseHole(a.Hole.Append(nil)); err != nil {
					t.Error(err)
				}
			}
			for i := range a.Events {
				e := &a.Events[i]
				if got := string(e.AppendCloudEvent(nil)); g.Branch == ulid(root) && !g.Mark && got != first[e.LSN] {
					t.Errorf("event %d is\n%s\nwas\n%s", e.LSN, got, first[e.LSN])
				}
				if e.IsMark() != g.Mark || g.Mark && !bytes.Contains(e.Data, []byte(record.Undelivered)) {
					t.Errorf("event %d: %s", e.LSN, e.Data)
				}
				lsns = append(lsns, e.LSN)
			}
			if complete = a.Complete; a.Upto < g.From {
				t.Fatalf("requested from LSN %d, but the answer ends at %d", g.From, a.Upto)
			}
			g.From = a.Upto + 1
		}
		return lsns, holes, complete
	}
	odd := func(from, to int64) (list []int64) {
		for n := from | 1; n <= to; n += 2 {
			list = append(list, n)
		}
		return list
	}
	for _, c := range []struct {
		what     string
		branch   int64
		from, to int64
		want     []int64
		complete bool
	}{
		{"one event", root, 7, 7, []int64{7}, true},
		{"a message", root, 8, 8, nil, true},
		{"the whole kept prefix", root, 1, 150, odd(1, 150), true},
		{"past the fork", root, 100, 199, odd(100, 150), false},
		{"past the head", root, 1000, 5000, nil, false},
		{"unshipped records", child, 1, 151, nil, false},
	} {
		got, holes, complete := ask(control.Range{Branch: ulid(c.branch), From: c.from, To: c.to})
		if !slices.Equal(got, c.want) || complete != c.complete || len(holes) != 0 {
			t.Errorf("%s: %v, complete %v, holes %q", c.what, got, complete, holes)
		}
	}
	if got, _, _ := ask(control.Range{Branch: ulid(root), From: 3, To: 6, Mark: true}); !slices.Equal(got, []int64{3, 5}) {
		t.Errorf("marks: %v", got)
	}
	b.exec("DELETE FROM outbox WHERE branch = ? AND lsn <= 40", root)
	b.exec("UPDATE branch SET gone_lsn = 40 WHERE id = ?", root)
	if got, holes, complete := ask(control.Range{Branch: ulid(root), From: 31, To: 140}); !slices.Equal(got, odd(41, 140)) || !slices.Equal(holes, []string{"1 1-40"}) || !complete {
		t.Errorf("partly deleted: %v, %q, complete %v", got, holes, complete)
	}
	if got, holes, complete := ask(control.Range{Branch: ulid(root), From: 3, To: 5}); len(got) != 0 || !slices.Equal(holes, []string{"1 1-40"}) || !complete {
		t.Errorf("all deleted: %v, %q, complete %v", got, holes, complete)
	}
	if got, holes, complete := ask(control.Range{Branch: strings.Repeat("7", 26), From: 3, To: 5}); len(got) != 0 || !slices.Equal(holes, []string{"1 3-5"}) || !complete {
		t.Errorf("removed run: %v, %q, complete %v", got, holes, complete)
	}
}
