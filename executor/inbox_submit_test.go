package executor

import (
	"errors"
	"strings"
	"sync"
	"testing"

	"postrider/agent"
	"postrider/internal/sqlite"
)

func TestInputIDCountsOnce(t *testing.T) {
	t.Parallel()
	n := newNode(t, map[string]agent.Agent{"a": agent.Func(scripted), "b": agent.Func(scripted)}, noBackoff)
	if first := n.Send("a", "r", "x", `{"a": 1}`); first.Duplicate {
		t.Error("the first input was reported as a duplicate")
	}
	before := dump(t, n.store, false)
	if again := n.Send("a", "r", "x", `{"a": 1}`); !again.Duplicate || again.ID != "x" || again.Run != "r" || again.Tenant != "d" {
		t.Errorf("repeated input: got %+v, want a duplicate of x", again)
	}
	for name, send := range map[string]func() error{
		"other data": func() error { _, err := n.TrySend("a", "r", "x", `{"a":1}`); return err },
		"other type": func() error {
			_, err := Submit(t.Context(), n.store, Input{Tenant: "d", Agent: "a", Run: "r", ID: "x", Type: "u", Data: []byte(`{"a": 1}`), Source: "cli"})
			return err
		},
		"other agent":                func() error { _, err := n.TrySend("b", "r", "x", `{"a": 1}`); return err },
		"another agent's run":        func() error { _, err := n.TrySend("b", "r", "y", `{"a": 1}`); return err },
		"another agent's run, no ID": func() error { _, err := n.TrySend("b", "r", "", `{"a": 1}`); return err },
	} {
		if err := send(); !errors.Is(err, ErrConflict) {
			t.Errorf("%s: %v, want ErrConflict", name, err)
		}
	}
	mustEqual(t, "after duplicates and conflicts", dump(t, n.store, false), before)

	// The same ID in another run is a different input. Inputs without an ID are always distinct.
	if out := n.Send("a", "r2", "x", `{}`); out.Duplicate {
		t.Error("ID x in another run was reported as a duplicate")
	}
	if one, two := n.Send("a", "", "", "{}"), n.Send("a", "", "", "{}"); one.ID == two.ID || one.Run == two.Run || one.Run == "" {
		t.Errorf("got %+v and %+v, want distinct generated IDs and runs", one, two)
	}
	n.settle()
	if out := n.Send("a", "r", "x", `{"a": 1}`); !out.Duplicate {
		t.Error("the ID of a consumed input was not reported as a duplicate")
	}
}

func TestConcurrentSendsOfOneIDAreOneInput(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	other := n.openSecondStore(t)
	var wg sync.WaitGroup
	results := make(chan Submitted, 20)
	for i := range 20 {
		store := []*sqlite.Store{n.store, other}[i%2]
		wg.Go(func() {
			out, err := Submit(t.Context(), store, Input{Tenant: "d", Agent: "a", Run: "r", ID: "x", Type: "t", Data: []byte("{}")})
			if err != nil {
				t.Error(err)
			}
			results <- out
		})
	}
	wg.Wait()
	close(results)
	first := 0
	for out := range results {
		if !out.Duplicate {
			first++
		}
	}
	if got := n.Value("SELECT count(*) FROM inbox"); first != 1 || got != "1" {
		t.Errorf("%d inputs were reported as new and %s were stored, want 1 and 1", first, got)
	}
}

func TestDoneRunRejectsInputs(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Send("a", "done", "x", `{"next": "done"}`)
	n.Send("a", "failed", "x", `{"next": "fail"}`)
	n.settle()
	before := dump(t, n.store, false)
	for _, run := range []string{"done", "failed"} {
		if _, err := n.TrySend("a", run, "y", `{}`); !errors.Is(err, ErrConflict) || !strings.Contains(err.Error(), run) {
			t.Errorf("run %s: %v, want ErrConflict", run, err)
		}
	}
	mustEqual(t, "after the conflict", dump(t, n.store, false), before)
	n.Rewind("done", 0)
	if out, err := n.TrySend("a", "done", "y", `{}`); err != nil || out.Duplicate {
		t.Errorf("resending a rejected ID after a rewind: got %+v, %v; want it stored", out, err)
	}
}

func TestSubmitNamesTheInvalidField(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	before := dump(t, n.store, false)
	good := Input{Tenant: "d", Agent: "a", Run: "r", ID: "x", Type: "t", Data: []byte("{}"), Source: "cli"}
	for _, c := range []struct {
		change func(in *Input)
		is     error
		want   string
	}{
		{func(in *Input) { in.Tenant = "" }, ErrInvalid, "invalid tenant: is empty"},
		{func(in *Input) { in.Tenant = "a/b" }, ErrInvalid, "invalid tenant: "},
		{func(in *Input) { in.Agent = strings.Repeat("a", 65) }, ErrInvalid, "invalid agent: "},
		{func(in *Input) { in.Agent = "nobody" }, ErrNotFound, "agent nobody was never hosted here"},
		{func(in *Input) { in.Run = "a\nb" }, ErrInvalid, "invalid run: "},
		{func(in *Input) { in.Run = "~node" }, ErrInvalid, "invalid run: "},
		{func(in *Input) { in.ID = "pr:x" }, ErrInvalid, "invalid id: \"pr:x\" starts with pr:"},
		{func(in *Input) { in.ID = "a\x00" }, ErrInvalid, "invalid id: "},
		{func(in *Input) { in.ID = strings.Repeat("x", 513) }, ErrInvalid, "invalid id: has 513 bytes"},
		{func(in *Input) { in.Type = "" }, ErrInvalid, "invalid type: has 0 bytes"},
		{func(in *Input) { in.Type = "a\nb" }, ErrInvalid, "invalid type: "},
		{func(in *Input) { in.Data = nil }, ErrInvalid, "invalid data: is not JSON"},
		{func(in *Input) { in.Data = []byte(`{"a": tru}`) }, ErrInvalid, "at byte 10"},
		{func(in *Input) { in.Data = []byte(`{} {}`) }, ErrInvalid, "at byte 4"},
		{func(in *Input) { in.Data = []byte("\"\xff\"") }, ErrInvalid, "invalid data: is not UTF-8"},
		{func(in *Input) { in.Data = []byte(`"` + strings.Repeat("x", 8<<20) + `"`) }, ErrInvalid, "invalid data: has 8388610 bytes"},
	} {
		in := good
		c.change(&in)
		_, err := Submit(t.Context(), n.store, in)
		if !errors.Is(err, c.is) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v, want %v with %q", err, c.is, c.want)
		}
	}
	mustEqual(t, "after rejected inputs", dump(t, n.store, false), before)
}

func TestInputsComeInOrderOfDueTimeThenArrival(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	for _, id := range []string{"1", "2", "3"} {
		n.Send("a", "r", id, "{}")
	}
	if _, err := Submit(t.Context(), n.store, Input{Tenant: "d", Agent: "a", Run: "r", ID: "early", Type: "t", Data: []byte("{}"), AtUS: 1}); err != nil {
		t.Fatal(err)
	}
	n.settle()
	if got := strings.Join(n.StepInputs("r"), " "); got != "1 2 3 early" { // max(arrival, due)
		t.Errorf("steps consumed %s, want 1 2 3 early", got)
	}
}

// IDs are scoped to a run, so an ID requires a run. With a generated run, no repeat would be deduplicated.
func TestIDWithoutARunIsRefused(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), Options{})
	n.settle()
	_, err := Submit(t.Context(), n.store, Input{Tenant: "d", Agent: "a", ID: "order-17", Type: "t", Data: []byte("{}")})
	if !errors.Is(err, ErrInvalid) {
		t.Errorf("got %v, want ErrInvalid", err)
	}
	n.WantValue("SELECT count(*) FROM run", "0")
}

func TestInputForAnOpenRunQueuesBehindAnUnassignedOne(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), Options{})
	n.Send("a", "r", "first", "{}")
	n.Exec("UPDATE inbox SET run = NULL")
	n.Send("a", "r", "second", "{}")
	n.WantValue("SELECT count(run) FROM inbox", "0")
}
