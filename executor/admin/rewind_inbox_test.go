package admin_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor"
	"postrider/executor/admin"
	"postrider/executor/internal/inbox"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/outbox"
)

// inputOutcomes returns the outcome that a rewind reports for each input, keyed by the last part of the input's ID.
func inputOutcomes(out admin.Rewound) map[string]string {
	all := map[string]string{}
	for _, in := range out.Inputs {
		all[in.ID[strings.LastIndex(in.ID, "/")+1:]] = in.Becomes
	}
	return all
}

// For each row of the table at admin.inboxRewind, both the reported outcome and the resulting inbox must match.
func TestRewindHandlesEachKindOfInput(t *testing.T) {
	t.Parallel()
	want := map[string]string{
		"cancelled": admin.PendingAgain, "done": admin.PendingAgain, "from-peer": admin.LeftConsumed, "from-nobody": admin.LeftConsumed, "late": admin.LeftConsumed,
		"waits": admin.Removed, "taken": admin.Stands, "not-yet": admin.Removed,
	}
	for _, c := range []struct {
		name    string
		how     admin.Rewinding
		given   []string // outside inputs that are redelivered instead of left consumed
		pending string
	}{
		{"none", admin.Rewinding{}, nil, "done untouched cancelled"},
		{"all", admin.Rewinding{AllInputs: true}, []string{"from-peer", "late"}, "done from-peer late untouched cancelled"},
		{"one", admin.Rewinding{Inputs: []string{"late"}}, []string{"late"}, "done late untouched cancelled"},
		{"list", admin.Rewinding{Inputs: []string{"late,pr:n1/d/sender/from-peer"}}, []string{"from-peer", "late"}, "done from-peer late untouched cancelled"},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := newNode(t, map[string]agent.Agent{"a": agent.Func(scripted), "b": agent.Func(scripted)}, noBackoff)
			n.PrepareRewind()
			before := dump(t, n.Store(), false)
			c.how.Run, c.how.To = "r", 1
			dry := c.how
			dry.DryRun = true
			would := n.RewindWith(dry)
			mustEqual(t, "after a dry run", dump(t, n.Store(), false), before)
			want := maps.Clone(want)
			for _, id := range c.given {
				want[id] = admin.GivenAgain
			}
			did := n.RewindWith(c.how)
			if got := inputOutcomes(did); !maps.Equal(got, want) || !maps.Equal(inputOutcomes(would), want) {
				t.Errorf("got input outcomes\n%v\nand in a dry run\n%v\nwant\n%v", got, inputOutcomes(would), want)
			}
			if did.Restored != int64(2+len(c.given)) || did.Removed != 2 || would.Restored != did.Restored || would.Branch != "" || !would.DryRun {
				t.Errorf("unexpected results: rewind %+v, dry run %+v", did, would)
			}
			var ids []string
			for id := range strings.FieldsSeq(n.Value(`SELECT group_concat(input_id, ' ') FROM (SELECT input_id FROM inbox i JOIN run r ON r.id = i.run WHERE r.name = 'r' AND ` + inbox.PendingSQL + ` ORDER BY due_us, i.id)`)) {
				ids = append(ids, id[strings.LastIndex(id, "/")+1:])
			}
			if got := strings.Join(ids, " "); got != c.pending {
				t.Errorf("pending: %s, want %s", got, c.pending)
			}
			n.Settle()
			if d := n.Show("r"); d.Status != "waiting" || d.Attempts != 0 {
				t.Errorf("got run %+v, want it waiting with no failed attempts", d.RunInfo)
			}
		})
	}
}

func TestRejectedRewindChangesNothing(t *testing.T) {
	t.Parallel()
	n := newNode(t, map[string]agent.Agent{"a": agent.Func(scripted), "b": agent.Func(scripted)}, noBackoff)
	n.PrepareRewind()
	n.Send("a", "over", "end", `{"next": "done"}`)
	n.Settle()
	before := dump(t, n.Store(), false)
	three, hint := int64(3), &executor.Input{Type: "t", Data: []byte("{}")}
	for _, c := range []struct {
		how      admin.Rewinding
		want     error
		wantText string
	}{
		{admin.Rewinding{To: 1, Expect: &three}, executor.ErrConflict, "run r is at step 6, not 3"},
		{admin.Rewinding{To: 1, Inputs: []string{"late", "nobody"}}, executor.ErrNotFound, `no step after 1 consumed an input "nobody"`},
		{admin.Rewinding{To: 5, Inputs: []string{"late"}}, executor.ErrNotFound, `no step after 5 consumed an input "late"`},
		{admin.Rewinding{To: 1, Inputs: []string{"pr:n1/d/fickle/from-nobody"}}, executor.ErrConflict, "the step that sent it is abandoned"},
		{admin.Rewinding{To: 1, Inputs: []string{"pr:n1/d/r/chain"}}, executor.ErrConflict, "the step that sent it is abandoned"},
		{admin.Rewinding{To: 1, Inject: &executor.Input{Type: "t", Data: []byte("{")}}, executor.ErrInvalid, "injected data: is not JSON"},
		{admin.Rewinding{To: 1, Inject: &executor.Input{Data: []byte("{}")}}, executor.ErrInvalid, "injected type: has 0 bytes"},
		{admin.Rewinding{Run: "over", To: 1, Inject: hint}, executor.ErrConflict, "run over is done at step 1 and accepts no input there"},
		{admin.Rewinding{Run: record.NodeRun}, executor.ErrNotFound, "has no run ~node"},
	} {
		c.how.Tenant, c.how.Run = "d", cmp.Or(c.how.Run, "r")
		if _, err := c.how.Do(t.Context(), n.Store()); !errors.Is(err, c.want) || !strings.Contains(err.Error(), c.wantText) {
			t.Errorf("%+v: %v, want %q", c.how, err, c.wantText)
		}
	}
	mustEqual(t, "after rejected rewinds", dump(t, n.Store(), false), before)
}

// A rewind to a step that retention has pruned fails with an error that names the oldest step.
func TestRewindNamesTheOldestStep(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Steps("r", 1, 5)
	n.Exec("UPDATE run SET oldest = 3")
	if _, err := admin.Rewind(t.Context(), n.Store(), "d", "r", 2, ""); !errors.Is(err, executor.ErrNotFound) || !strings.Contains(err.Error(), "step 2 of run r is no longer kept; the oldest is 3") {
		t.Errorf("%v", err)
	}
	n.Rewind("r", 3)
	n.Settle()
	n.MustBe("r", "idle", "3")
}

// An injected input precedes all pending inputs, including one that an earlier rewind injected. No pending input is lost.
func TestInjectedInputComesFirst(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Steps("r", 1, 3)
	n.Send("a", "r", "waits", "{}")
	hint := func(to int64) string {
		return n.RewindWith(admin.Rewinding{Run: "r", To: to, Reason: "a hint", AllInputs: true, Inject: &executor.Input{Type: "hint", Data: []byte(`{"events": [{"type": "hinted"}]}`), Source: "cli"}}).Injected
	}
	first := hint(2)
	second := hint(1)
	n.Settle()
	if got, want := n.StepInputs("r"), []string{"in1", second, "in2", first, "in3", "waits"}; !slices.Equal(got, want) {
		t.Errorf("steps consumed %v, want %v", got, want)
	}
	n.WantValue("SELECT group_concat(detail, ', ') FROM audit WHERE action = 'rewind' AND subject = 'd/r'",
		"from step 3 to 2: a hint, from step 2 to 1: a hint")
	n.WantValue("SELECT count(*) FROM outbox WHERE type = 'postrider.branch.opened' AND CAST(data AS TEXT) LIKE '%\"reason\":\"a hint\"}'",
		"2")
}

// A run that is paused at an input continues if the rewind removes that input. If the input stays, it is retried with its
// attempts reset.
func TestRewindPastAPoisonInput(t *testing.T) {
	t.Parallel()
	o := noBackoff
	o.MaxAttempts = 2
	n := newNode(t, singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
		if s.Input.Type == "poison" {
			return agent.Effects{}, errors.New("no")
		}
		return scripted(ctx, s)
	}), o)
	n.Steps("r", 1, 1)
	n.Send("a", "r", "cause", `{"commands": [{"type": "poison", "id": "p"}]}`)
	n.Settle()
	n.Send("a", "r", "behind", "{}")
	n.MustBe("r", "paused", "2")
	n.Rewind("r", 2) // the step at which the run is paused
	n.MustBe("r", "ready", "2")
	n.WantValue("SELECT attempts || COALESCE(last_error, '') FROM inbox WHERE type = 'poison'", "0")
	n.Settle()
	n.MustBe("r", "paused", "2")
	n.Rewind("r", 1)
	n.Settle()
	n.MustBe("r", "idle", "2")
	if got := n.StepInputs("r"); !slices.Equal(got, []string{"in1", "behind"}) {
		t.Errorf("steps consumed %v, want [in1 behind]", got)
	}
}

// Ancestry depends only on the parent reference, because the clock may be years behind after any reboot.
func TestLineageIgnoresTheWallClock(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Steps("r", 1, 4)
	var parents []string
	for i, to := range []int64{3, 3, 2, 4, 0, 1} { // a fork step twice, an ancestor's step, the head, the start
		behind, booted := -time.Duration(i+1)*365*24*time.Hour, time.Now()
		n.Clocks = sqlite.Clocks{Wall: func() time.Time { return time.Now().Add(behind) }, Uptime: func() time.Duration { return time.Since(booted) }, Boot: fmt.Sprint("boot ", i)}
		n.Restart(t, singleAgent(scripted), noBackoff)
		out := n.Rewind("r", to)
		parents = append(parents, n.Value("SELECT gen FROM branch WHERE ulid = ?", out.Parent))
		if out.Gen != int64(i+2) || n.Show("r").Branch != out.Branch {
			t.Errorf("rewind %d: %+v, and branch %s is live", i+1, out, n.Show("r").Branch)
		}
		n.Settle()
		n.Steps("r", 10*(i+1)+1, 10*(i+1)+2)
	}
	if n.Value("SELECT count(*) FROM branch b JOIN branch next ON next.gen = b.gen + 1 WHERE next.opened_us > b.opened_us") != "0" {
		t.Error("the clock did not go back")
	}
	if want := []string{"1", "1", "1", "4", "1", "6"}; !slices.Equal(parents, want) {
		t.Errorf("got parent generations %v, want %v", parents, want)
	}
	if got, want := n.StepInputs("r"), []string{"in51", "in61", "in62"}; !slices.Equal(got, want) {
		t.Errorf("steps consumed %v, want %v", got, want)
	}
	if got, want := strings.Join(n.Exported("r"), ", "), "1 postrider.run.started, 2 postrider.branch.opened, 3 e51, 4 postrider.branch.opened, 5 e61, 6 e62"; got != want {
		t.Errorf("records %s, want %s", got, want)
	}
}

// Sent records cannot be recalled. Acknowledged records were certainly sent. Unacknowledged records within the relay's
// window were possibly sent, if a relay is running or was killed.
func TestRewindListsWhatWasSent(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Steps("r", 1, 1)
	for i := range 3 {
		n.Send("a", "r", fmt.Sprint("m", i), fmt.Sprintf(`{"events": [{"type": "e"}], "messages": [{"topic": "lamp/%d", "data": 1}], "commands": [{"agent": "x@far", "run": "z", "type": "go"}]}`, i))
	}
	n.Settle() // LSNs 3 to 11
	n.MustBe("r", "idle", "4")
	branch := n.Show("r").Branch
	n.Ship(branch, 6)
	sent := func(withheld, possibly, shipped int64, want ...string) {
		t.Helper()
		out := n.RewindWith(admin.Rewinding{Run: "r", To: 1, DryRun: true})
		var got []string
		for _, s := range out.Sent {
			got = append(got, fmt.Sprint(s.LSN, " ", s.Kind, " ", s.Destination, " ", s.Possibly))
		}
		if !slices.Equal(got, want) || out.Withheld != withheld || out.Possibly != possibly || out.Shipped != shipped {
			t.Errorf("%d withheld, %d possibly sent, %d shipped, %q; want %d, %d, %d, %q", out.Withheld, out.Possibly, out.Shipped, got, withheld, possibly, shipped, want)
		}
	}
	certain := []string{"4 command x@far false", "5 message lamp/0 false"}
	all := append(slices.Clone(certain), "7 command x@far true", "8 message lamp/1 true", "10 command x@far true", "11 message lamp/2 true")
	sent(5, 0, 4, certain...) // no relay
	lock, err := outbox.New(n.Store(), "n1").Exclude("a relay")
	testkit.Must(t, err)
	sent(5, 5, 4, all...)
	n.Exec("UPDATE relay_lease SET last_error = 'no broker'")
	sent(5, 0, 4, certain...) // a relay without a connection
	n.Exec("UPDATE branch SET deliveries = 1")
	sent(5, 5, 4, all...) // the connection ended with records in flight
	n.Exec("UPDATE branch SET deliveries = 0")
	n.Exec("UPDATE relay_lease SET last_error = NULL")
	testkit.Must(t, lock.Release())
	sent(5, 0, 4, certain...)
}

// A command without a receipt may have been executed, even if an operator has since dropped it.
func TestRewindListsSentCommandsWithoutAReceipt(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	// The timer leaves through the run ~node, and the other command through the step's own branch.
	n.Send("a", "r", "m", `{"commands": [{"agent": "x@far", "run": "z", "type": "now"}, {"agent": "x@far", "run": "z", "type": "timer", "in": "1us"}]}`)
	box := outbox.New(n.Store(), "n1")
	var commands []outbox.Item
	testkit.Eventually(t, "both commands are in the outbox", func() bool {
		n.Settle()
		items, err := box.Drain(t.Context(), "", new(outbox.Cursor), 10)
		commands = slices.DeleteFunc(items, func(it outbox.Item) bool { return it.Kind != record.Command })
		return err == nil && len(commands) == 2
	})
	for _, c := range commands {
		n.Ship(c.Key.Branch, c.LSN)
	}
	listed := func(state string, want ...string) {
		t.Helper()
		var got []string
		for _, s := range n.RewindWith(admin.Rewinding{Run: "r", To: 0, DryRun: true}).Sent {
			got = append(got, s.Type)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s commands: the rewind lists %q, want %q", state, got, want)
		}
	}
	n.Exec("INSERT INTO unreceipted (branch, lsn, receiver, since_us, sends, next_us) SELECT branch, lsn, to_node, 0, 1, 0 FROM outbox WHERE kind = 2")
	listed("unreceipted", "now", "timer")

	records, _, err := box.List(t.Context(), outbox.Filter{States: []string{"unreceipted"}, Limit: 10})
	if err != nil || len(records) != 2 {
		t.Fatalf("got %d unreceipted records, want 2: %v", len(records), err)
	}
	n.Must(admin.DropRecords(t.Context(), n.Store(), admin.Selection{Rows: []int64{records[0].ID, records[1].ID}}, ""))
	listed("dropped", "now", "timer")

	n.Exec("UPDATE dead SET attempts = 3, first_error = 'connection closed'")
	listed("rejected by the broker") // it never accepted them
}
