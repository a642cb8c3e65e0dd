package query_test

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor"
	"postrider/executor/admin"
	"postrider/executor/internal/test/executortest"
	"postrider/executor/query"
	"postrider/internal/retry"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

var tailSeed = flag.Uint64("seed", 1, "the seed of the tailed history; 0 picks a random one")

func formatEvent(e query.Event) string {
	switch e.Kind {
	case "rewind":
		return fmt.Sprintf("rewind %s to %d", e.Branch, e.Step)
	case "dead":
		return "dead " + e.Input
	}
	return fmt.Sprintf("step %s %d", e.Branch, e.Step)
}

// tailAll calls query.Tail until there are no more events.
func tailAll(n *executortest.Node, store *sqlite.Store, run string, at *query.TailCursor, limit int) (list []string) {
	n.T.Helper()
	for {
		t, err := query.Tail(context.Background(), store, "d", run, at, limit, false)
		if err != nil {
			n.T.Fatalf("tail: %v", err)
		}
		if len(t.Events) > 2*limit {
			n.T.Fatalf("%d events with limit %d", len(t.Events), limit)
		}
		for _, e := range t.Events {
			list = append(list, formatEvent(e))
		}
		if !t.More {
			return list
		}
	}
}

// Tails that poll at different times and with different limits all see the same history, in order and with each event once.
// Dead letters have no fixed position among the steps.
func TestTailReturnsEachEventOnceAcrossRewinds(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	seed := cmp.Or(*tailSeed, rand.Uint64())
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewPCG(seed, 1))
	n.Send("a", "r", "", "{}")
	n.Settle()
	type tail struct {
		query.TailCursor
		limit int
		seen  []string
	}
	tails := []*tail{{limit: 1}, {limit: 3}, {limit: 16}, {limit: 1000}, {limit: 2}}
	var history []string
	step := func() { d := n.Show("r"); history = append(history, fmt.Sprintf("step %s %d", d.Branch, d.Step)) }
	step()
	dead := 0
	for range 40 {
		switch k := r.IntN(10); {
		case k < 2:
			to := r.Int64N(n.Show("r").Step + 1)
			out := n.Rewind("r", to)
			history = append(history, fmt.Sprintf("rewind %s to %d", out.Branch, to))
		case k < 3:
			n.Send("a", "r", "", `{"unknown": 1}`) // terminal
			n.Settle()
			dead++
		default:
			for range 1 + r.IntN(10) {
				n.Send("a", "r", "", "{}")
				n.Settle()
				step()
			}
		}
		for _, tl := range tails[:4] { // the last tail polls only once, at the end
			if r.IntN(2) == 0 {
				tl.seen = append(tl.seen, tailAll(n, n.Store(), "r", &tl.TailCursor, tl.limit)...)
			}
		}
	}
	for _, tl := range tails {
		tl.seen = append(tl.seen, tailAll(n, n.Store(), "r", &tl.TailCursor, tl.limit)...)
		var live, set []string
		for _, e := range tl.seen {
			if strings.HasPrefix(e, "dead") {
				set = append(set, e)
			} else {
				live = append(live, e)
			}
		}
		if !slices.Equal(live, history) {
			t.Errorf("limit %d saw\n\t%q, want\n\t%q", tl.limit, live, history)
		}
		slices.Sort(set)
		if len(set) != dead || len(slices.Compact(set)) != dead {
			t.Errorf("limit %d: got %d dead-letter events, want %d distinct ones: %q", tl.limit, len(set), dead, set)
		}
	}
	for last := range len(history) + 3 {
		at, err := query.TailFrom(t.Context(), n.Store(), "d", "r", last)
		testkit.Must(t, err)
		got := slices.DeleteFunc(tailAll(n, n.Store(), "r", &at, 50), func(e string) bool { return strings.HasPrefix(e, "dead") })
		if want := history[max(0, len(history)-last):]; !slices.Equal(got, want) {
			t.Errorf("last %d events: got %q, want %q", last, got, want)
		}
	}
}

// A second process tails a running node while a third process rewinds.
func TestTailFollowsARunningNode(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	reader, err := sqlite.Open(t.Context(), n.Store().Path(), sqlite.NodeSchema("", n.Store().Path()), sqlite.Options{ReadOnly: true})
	testkit.Must(t, err)
	t.Cleanup(func() { reader.Close() })
	other := n.OpenSecondStore(t)
	n.Send("a", "r", "first", "{}")
	n.Start(t)
	ended, submitted := make(chan error, 1), retry.NewWake()
	go func() {
		for i := range 160 {
			if _, err := executor.Submit(t.Context(), other, executor.Input{Tenant: "d", Agent: "a", Run: "r", ID: fmt.Sprint(i), Type: "t", Data: []byte("{}")}); err != nil {
				ended <- err
				return
			}
			n.Wake()
			submitted.Signal()
			if i%20 == 19 {
				d, err := query.Show(t.Context(), other, "d", "r")
				if err == nil {
					_, err = admin.Rewind(t.Context(), other, "d", "r", min(d.Step, int64(i/40)), "")
				}
				if err != nil {
					ended <- err
					return
				}
			}
		}
		ended <- nil
	}()
	var at query.TailCursor
	var seen []string
	for done := false; !done; {
		select {
		case err := <-ended:
			testkit.Must(t, err)
			testkit.Eventually(t, "the run is idle", func() bool { return n.Show("r").Status == "idle" })
			done = true
		case <-submitted:
		}
		seen = append(seen, tailAll(n, reader, "r", &at, 7)...)
	}
	var want []string
	d := n.Show("r")
	for _, b := range d.Branches {
		if b.Parent != "" {
			want = append(want, fmt.Sprintf("rewind %s to %d", b.Branch, b.ForkStep))
		}
		for s := b.ForkStep + 1; s <= b.Step; s++ {
			want = append(want, fmt.Sprintf("step %s %d", b.Branch, s))
		}
	}
	if len(d.Branches) != 9 || !slices.Equal(seen, want) {
		t.Errorf("saw %d events\n\t%q, want %d\n\t%q", len(seen), seen, len(want), want)
	}
}

func TestTailReportsRunStatus(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), executor.Options{BackoffMin: time.Hour, BackoffMax: time.Hour, MaxAttempts: 2})
	n.Send("a", "r", "in1", `{"state": {"a": "<1>" }, "commands": [{"type": "tick", "in": "1h"}]}`)
	n.Settle()
	var at query.TailCursor
	got, err := query.Tail(t.Context(), n.Store(), "d", "r", &at, 10, true)
	testkit.Must(t, err)
	e := got.Events[0]
	if len(got.Events) != 1 || e.Input != "in1" || e.InputType != "t" || e.Next != "wait" || e.LSN != 1 && e.LSN != 2 || e.AtUS < e.StartedUS ||
		string(e.State) != `{"a": "<1>" }` || !strings.HasPrefix(string(e.Data), `{"state"`) {
		t.Errorf("%+v, state %s, data %s", e, e.State, e.Data)
	}
	if got.Status != "waiting" || got.WakeUS == 0 || got.LastError != "" || got.Step != 1 || got.More {
		t.Errorf("%+v", got)
	}
	for _, err := range []error{func() error { _, err := query.Tail(t.Context(), n.Store(), "d", "s", &at, 1, false); return err }(),
		func() error { _, err := query.TailFrom(t.Context(), n.Store(), "e", "r", 1); return err }()} {
		if !errors.Is(err, executor.ErrNotFound) {
			t.Errorf("unknown run: got %v, want ErrNotFound", err)
		}
	}
}

func TestNamesForCompletion(t *testing.T) {
	t.Parallel()
	n := newNode(t, map[string]agent.Agent{"a": agent.Func(scripted), "b": agent.Func(scripted)}, noBackoff)
	for _, run := range []string{"r-1", "r-2", "s", "R"} {
		n.Send("a", run, "", "{}")
	}
	n.Send("b", "r-9", "", "{}")
	for _, c := range []struct {
		agent, prefix string
		limit         int
		want          string
	}{
		{"", "", 100, "[R r-1 r-2 r-9 s]"}, {"", "r", 100, "[r-1 r-2 r-9]"}, {"b", "r", 100, "[r-9]"}, {"", "r-1", 100, "[r-1]"}, {"", "", 2, "[R r-1]"}, {"c", "", 9, "[]"},
	} {
		if got, err := query.RunNames(t.Context(), n.Store(), "d", c.agent, c.prefix, c.limit); err != nil || fmt.Sprint(got) != c.want {
			t.Errorf("%+v: %v, %v", c, got, err)
		}
	}
	if got, err := query.AgentNames(t.Context(), n.Store(), "", 10); err != nil || fmt.Sprint(got) != "[a b]" {
		t.Errorf("agents %v, %v", got, err)
	}
}
