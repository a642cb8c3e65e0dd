package adminapi_test

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"postrider/internal/sqlite"
	"postrider/node"
)

func TestPagesHaveEachItemOnce(t *testing.T) {
	t.Parallel()
	s := newSample(t)
	api := serveIdle(t, s.dir)
	for path := range s.reads() {
		whole := api.get(path)
		if !bytes.HasPrefix(whole, []byte(`{"items":`)) {
			continue
		}
		if n := len(items(t, api.get(withParameter(path, "limit", "1")))); n > 1 {
			t.Errorf("%s has %d items with limit 1", path, n)
		}
		for _, limit := range []string{"1", "3"} {
			if got, want := lines(api.all(withParameter(path, "limit", limit))), lines(items(t, whole)); got != want {
				t.Errorf("%s with limit %s:\n%s\nwant\n%s", path, limit, got, want)
			}
		}
	}
	for filter, want := range map[string]int{"status=paused": 6, "agent=b&search=-X": 2, "search=" + device: 1} {
		if got := api.all("/v1/runs?limit=1&" + filter); len(got) != want {
			t.Errorf("%s selects %d runs, want %d", filter, len(got), want)
		}
	}
}

func TestCursorOutlivesItsRow(t *testing.T) {
	t.Parallel()
	d := startDev(t, t.TempDir())
	for i := range 3 { // due in the reverse order of their rows
		d.do(202, "POST", fmt.Sprintf("%sr/inputs?in=%dh", runs, 9-i), "1")
	}
	first := d.get("/v1/inbox?limit=1")
	must(t, d.node.Store().Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, "DELETE FROM inbox WHERE id = ?", field[int](t, items(t, first)[0], "n"))
		return err
	}))
	rest := items(t, d.get("/v1/inbox?cursor="+field[string](t, first, "next_cursor")))
	if len(rest) != 2 || field[int](t, rest[0], "n") != 2 || field[int](t, rest[1], "n") != 1 {
		t.Errorf("the list continues with %s", lines(rest))
	}
}

func TestPagesSpanQueriesAndAreBoundedInBytes(t *testing.T) {
	t.Parallel()
	d := startDev(t, t.TempDir())
	for i := range 30 {
		d.send(node.Input{Run: fmt.Sprint("r", i), Type: "pay"})
	}
	for range 10 {
		_, err := d.node.Send(t.Context(), node.Input{Agent: "a", Run: "big", In: time.Hour, Data: []byte(`"` + strings.Repeat("x", 450<<10) + `"`)})
		must(t, err)
		_, err = d.node.Send(t.Context(), node.Input{Agent: "a", Run: "big", In: time.Hour})
		must(t, err)
	}
	if n := len(items(t, d.get("/v1/calls"))); n != 30 {
		t.Errorf("%d calls, want 30", n)
	}
	const big = "/v1/inbox?run=big&data=true"
	if first, all := len(items(t, d.get(big))), len(d.all(big)); first != 19 || all != 20 {
		t.Errorf("%d inputs on the first page and %d in all, want 19 and 20", first, all)
	}
}
