package admin_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/record"
	"postrider/internal/test/testkit"
	"postrider/outbox"
)

func TestRewindOpensABranchAtAStep(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Steps("r", 1, 20)
	root := n.Show("r").Branch
	n.Ship(root, 13)

	out := n.Rewind("r", 10)
	want := admin.Rewound{Tenant: "d", Run: "r", Branch: out.Branch, Gen: 2, PreviousBranch: root, Parent: root, ForkStep: 10, ForkLSN: 11, Abandoned: 10, Withheld: 8, Shipped: 2,
		Sent: []outbox.Sent{}, Inputs: out.Inputs, Calls: []admin.PerformedCall{}}
	if !reflect.DeepEqual(out, want) || out.Branch == root || record.CheckBranch(out.Branch) != nil {
		t.Errorf("rewound %+v, want %+v", out, want)
	}
	n.Settle()
	n.MustBe("r", "idle", "10")
	d := n.Show("r")
	if d.Branch != out.Branch || d.Step != 10 || d.LSN != 12 || d.Gen != 2 || d.Pending != 0 {
		t.Errorf("run %+v", d.RunInfo)
	}
	wantBranches := []query.BranchInfo{
		{Branch: root, Gen: 1, Step: 20, LSN: 21, Shipped: 13},
		{Branch: out.Branch, Gen: 2, Parent: root, ForkStep: 10, ForkLSN: 11, Step: 10, LSN: 12, Shipped: 11, Live: true},
	}
	if !slices.Equal(d.Branches, wantBranches) {
		t.Errorf("branches\n%+v\nwant\n%+v", d.Branches, wantBranches)
	}
	if got := n.Value("SELECT CAST(data AS TEXT) || prevlsn FROM outbox WHERE type = 'postrider.branch.opened'"); got != `{"parent":"`+root+`","fork_step":10,"fork_lsn":11,"reason":"rewind"}11` {
		t.Errorf("branch.opened %s", got)
	}
	// Outside inputs that abandoned steps consumed are not redelivered, and their IDs stay in use.
	if out := n.Send("a", "r", "in15", `{"events": [{"type": "e15"}]}`); !out.Duplicate {
		t.Error("the rewind freed the ID of an outside input")
	}
	n.Steps("r", 101, 102)
	n.MustBe("r", "idle", "12")
	if got := n.Exported("r"); len(got) != 14 || !slices.Equal(got[10:], []string{"11 e10", "12 postrider.branch.opened", "13 e101", "14 e102"}) {
		t.Errorf("exported lineage %v", got)
	}
	stats, err := outbox.New(n.Store(), "n1").Stats(t.Context(), "")
	testkit.Must(t, err)
	if stats.Pending != 3 || stats.Shipped != 13 || stats.Withheld != 8 {
		t.Errorf("stats %+v", stats)
	}
}

func TestRewindFindsTheBranchThatHoldsTheStep(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Steps("r", 1, 40)
	a := n.Show("r").Branch
	b := n.Rewind("r", 20).Branch
	n.Settle()
	n.Steps("r", 41, 60) // b: steps 21 to 40
	c := n.Rewind("r", 30).Branch
	n.Settle()
	for _, s := range []struct {
		to     int64
		parent string
	}{
		{30, b}, // the fork step itself; a branch without steps is never the parent
		{25, b}, // an earlier step of b
		{20, a}, // b's own fork step
		{5, a},
		{16, ""}, // beyond the head by now
	} {
		if s.parent == "" {
			if _, err := admin.Rewind(t.Context(), n.Store(), "d", "r", s.to, ""); !errors.Is(err, executor.ErrNotFound) {
				t.Errorf("rewind to %d: %v, want ErrNotFound", s.to, err)
			}
			continue
		}
		out := n.Rewind("r", s.to)
		if out.Parent != s.parent || out.ForkStep != s.to {
			t.Errorf("rewind to %d: %+v, want parent %s", s.to, out, s.parent)
		}
		n.Settle()
		n.MustBe("r", "idle", fmt.Sprint(s.to))
	}
	_ = c
}

func TestRewindToStepZeroHeadAndInvalidTargets(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Steps("r", 1, 3)
	before := dump(t, n.Store(), false)
	for _, c := range []struct {
		run    string
		to     int64
		reason string
		want   error
	}{{"r", 4, "", executor.ErrNotFound}, {"r", -1, "", executor.ErrNotFound}, {"nobody", 0, "", executor.ErrNotFound}, {"r", 1, "a\nb", executor.ErrInvalid}, {"r", 1, strings.Repeat("x", 1025), executor.ErrInvalid}} {
		if _, err := admin.Rewind(t.Context(), n.Store(), "d", c.run, c.to, c.reason); !errors.Is(err, c.want) {
			t.Errorf("run %s to %d for %.10q: %v, want %v", c.run, c.to, c.reason, err, c.want)
		}
	}
	mustEqual(t, "after rejected rewinds", dump(t, n.Store(), false), before)

	if out := n.Rewind("r", 3); out.Withheld != 0 || out.ForkLSN != 4 {
		t.Errorf("rewind to the head: %+v", out)
	}
	n.Settle()
	n.MustBe("r", "idle", "3")
	if out := n.Rewind("r", 0); out.ForkLSN != 1 || out.Withheld != 4 {
		t.Errorf("rewind to step 0: %+v", out)
	}
	n.Settle()
	n.MustBe("r", "idle", "null")
	n.Steps("r", 4, 4)
	n.MustBe("r", "idle", "1")
	if got := strings.Join(n.Exported("r"), ", "); got != "1 postrider.run.started, 2 postrider.branch.opened, 3 e4" {
		t.Errorf("records %s", got)
	}
}

// Each rewind counts only the records that it abandons, not those of earlier rewinds.
func TestRewindOfARewindOfARewind(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Steps("r", 1, 10) // LSN 11
	n.Ship(n.Show("r").Branch, 9)
	first := n.Rewind("r", 7) // keeps 8; 9 is shipped, 10 and 11 withheld
	n.Settle()
	n.Steps("r", 11, 13) // LSNs 9 (opened) to 12
	second := n.Rewind("r", 9)
	n.Settle()
	n.Steps("r", 14, 14)
	third := n.Rewind("r", 5)
	n.Settle()
	for i, c := range []struct {
		out               admin.Rewound
		withheld, shipped int64
	}{
		{first, 2, 1},
		{second, 1, 0},
		{third, 0 + 3 + 2, 2}, // shipped: 7 and 8 of the root; withheld: 9 to 11 of gen 2, 12 and 13 of gen 3
	} {
		if c.out.Withheld != c.withheld || c.out.Shipped != c.shipped || c.out.Gen != int64(i+2) {
			t.Errorf("rewind %d: %+v, want %d withheld, %d shipped", i+1, c.out, c.withheld, c.shipped)
		}
	}
	n.MustBe("r", "idle", "5")
	if got := n.Exported("r"); len(got) != 7 || got[6] != "7 postrider.branch.opened" {
		t.Errorf("records %v", got)
	}
	stats, err := outbox.New(n.Store(), "n1").Stats(t.Context(), "")
	testkit.Must(t, err)
	if stats.Pending != 1 || stats.Withheld != 2+4+2 {
		t.Errorf("stats %+v", stats)
	}
}

func TestRewindToAContinueStepResumesImmediately(t *testing.T) {
	t.Parallel()
	var inputs []bool
	n := newNode(t, singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
		inputs = append(inputs, s.Input != nil)
		if s.Input == nil {
			return agent.Effects{State: []byte(fmt.Sprint(s.Number * 10))}, nil
		}
		return scripted(ctx, s)
	}), noBackoff)
	n.Send("a", "r", "x", `{"next": "continue"}`)
	n.Settle()
	n.MustBe("r", "idle", "20")
	n.Rewind("r", 1)
	n.Settle()
	n.MustBe("r", "idle", "20")
	if !slices.Equal(inputs, []bool{true, false, false}) {
		t.Errorf("steps with an input: got %v, want [true false false]", inputs)
	}
}

func TestRewindOfADoneRun(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Steps("r", 1, 2)
	n.Send("a", "r", "end", `{"next": "done"}`)
	n.Send("a", "r", "behind", `{}`)
	n.Settle()
	n.MustBe("r", "done", "3")
	n.Rewind("r", 3) // to its last step, so the run stays done
	n.Settle()
	n.MustBe("r", "done", "3")
	n.Rewind("r", 2)
	n.Settle()
	n.MustBe("r", "idle", "3") // step 3 consumed the input that was left pending
	if got := n.StepInputs("r"); !slices.Equal(got, []string{"in1", "in2", "behind"}) {
		t.Errorf("steps consumed %v, want [in1 in2 behind]", got)
	}
	if got := n.Exported("r"); !slices.Contains(got, "4 postrider.branch.opened") || slices.Contains(got, "4 postrider.run.done") {
		t.Errorf("records %v", got)
	}
}

func TestRewindResumesAPausedRun(t *testing.T) {
	t.Parallel()
	o := noBackoff
	o.MaxAttempts = 1
	broken := true
	n := newNode(t, singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
		if s.Input.ID == "bad" && broken {
			return agent.Effects{}, errors.New("broken")
		}
		return scripted(ctx, s)
	}), o)
	n.Steps("r", 1, 2)
	n.Send("a", "r", "bad", "{}")
	n.Settle()
	n.MustBe("r", "paused", "2")
	broken = false
	if out := n.Rewind("r", 2); out.Withheld != 1 { // run.paused came after the step
		t.Errorf("%+v", out)
	}
	n.Settle()
	n.MustBe("r", "idle", "3")
	if got := strings.Join(n.Exported("r"), ", "); got != "1 postrider.run.started, 2 e1, 3 e2, 4 postrider.branch.opened" {
		t.Errorf("records %s", got)
	}
}

// Inputs that were pending at the target step are pending again. Inputs that abandoned steps created are removed.
func TestRewindRestoresTheInbox(t *testing.T) {
	t.Parallel()
	n := newNode(t, map[string]agent.Agent{"a": agent.Func(scripted), "b": agent.Func(scripted)}, noBackoff)
	// Step 1 leaves a command for later, a timer, and one for another run.
	n.Send("a", "r", "1", `{"commands": [{"type": "t", "id": "kept", "in": "1h", "data": {}}, {"type": "t", "id": "timer", "in": "2h", "data": {}},
		{"agent": "b", "run": "peer", "type": "t", "id": "standing", "data": {}}, {"agent": "b", "run": "peer", "type": "t", "id": "peer-timer", "in": "1h", "data": {}}]}`)
	n.Settle()
	// Step 2 creates more commands and cancels two. Step 3 consumes the first command of step 1, and step 4 one of step 2.
	n.Send("a", "r", "2", `{"cancel": ["timer", "peer-timer"], "commands": [{"type": "t", "id": "gone", "in": "1h", "data": {}}, {"type": "t", "id": "used", "in": "1m", "data": {}},
		{"agent": "b", "run": "peer", "type": "t", "id": "consumed", "data": {}}, {"agent": "b", "run": "peer", "type": "t", "id": "unread", "in": "1h", "data": {}},
		{"agent": "b", "run": "peer", "type": "t", "id": "standing", "data": {"state": 9}}]}`)
	n.Settle()
	for _, id := range []string{"kept", "used"} {
		n.Exec("UPDATE inbox SET due_us = arrived_us WHERE command_id = ?", id)
		n.Exec("UPDATE run SET wake_us = 1 WHERE name = 'r'")
		n.Settle()
	}
	n.MustBe("r", "waiting", "4")
	n.MustBe("peer", "waiting", "2")
	if got := n.Value("SELECT count(*) FROM inbox WHERE outcome = 'dead'"); got != "1" {
		t.Fatalf("got %s dead letters, want 1 for the ID that was reused with other content", got)
	}

	out := n.Rewind("r", 1)
	if out.Restored != 3 || out.Removed != 3 { // restored: kept, timer, peer-timer; removed: gone, unread, the dead letter
		t.Errorf("restored %d, removed %d, want 3 and 3", out.Restored, out.Removed)
	}
	if got := n.Value("SELECT count(*) FROM inbox WHERE outcome = 'dead'"); got != "0" {
		t.Error("the dead letter of an abandoned step is still there")
	}
	peer := n.Show("peer")
	if peer.Pending != 1 || peer.WakeUS == 0 || peer.Status != "waiting" {
		t.Errorf("got peer %+v, want it waiting for one pending timer", peer.RunInfo)
	}
	n.Settle()
	n.MustBe("r", "waiting", "2") // the command "kept" is due and is consumed again
	if got := n.StepInputs("r"); !slices.Equal(got, []string{"1", "pr:n1/d/r/kept"}) {
		t.Errorf("steps consumed %v, want input 1 and the kept command", got)
	}
	if d := n.Show("r"); d.Pending != 1 {
		t.Errorf("got %d pending inputs, want 1 (the timer)", d.Pending)
	}

	// The ID of an abandoned command can be reused, unless a live step consumed the command. The ID of a kept command
	// cannot.
	n.Send("a", "r", "3", `{"commands": [{"type": "t", "id": "gone", "data": {"state": "again"}}, {"agent": "b", "run": "peer", "type": "t", "id": "consumed", "data": {}},
		{"agent": "b", "run": "peer", "type": "t", "id": "standing", "data": {}}, {"agent": "b", "run": "peer", "type": "t", "id": "unread", "data": {"state": "read"}}]}`)
	n.Settle()
	n.MustBe("r", "waiting", `"again"`)
	n.MustBe("peer", "waiting", `"read"`)
	if d := n.Show("peer"); d.Step != 3 {
		t.Errorf("peer took %d steps, want 3: consumed and standing are duplicates", d.Step)
	}
}

// A step that an earlier rewind abandoned no longer counts as a consumer. Rewinding the sender then removes the command.
func TestRewindFreesCommandIDWhenItsConsumerIsAbandoned(t *testing.T) {
	t.Parallel()
	n := newNode(t, map[string]agent.Agent{"a": agent.Func(scripted), "b": agent.Func(scripted)}, noBackoff)
	const send = `{"commands": [{"agent": "b", "run": "peer", "type": "t", "id": "c", "data": {}}]}`
	n.Send("a", "r", "1", send)
	n.Settle()
	n.MustBe("peer", "idle", "1")
	n.Rewind("peer", 0)
	n.Settle()
	n.MustBe("peer", "idle", "null") // the command came from another run, so it is not redelivered
	n.Rewind("r", 0)
	n.Send("a", "r", "2", send)
	n.Settle()
	n.MustBe("peer", "idle", "1")
}

// Each abandoned step is undone only once. If a command's consumer was live at that time, the command keeps its ID through
// later rewinds.
func TestLaterRewindsDoNotUndoAStepAgain(t *testing.T) {
	t.Parallel()
	n := newNode(t, map[string]agent.Agent{"a": agent.Func(scripted), "b": agent.Func(scripted)}, noBackoff)
	const send = `{"commands": [{"agent": "b", "run": "peer", "type": "t", "id": "c", "data": {}}]}`
	n.Send("a", "r", "1", "{}")
	n.Send("a", "r", "2", send)
	n.Settle()
	n.Rewind("r", 1) // while the peer's step is live
	n.Rewind("peer", 0)
	n.Rewind("r", 0)
	n.Send("a", "r", "3", send)
	n.Settle()
	n.MustBe("peer", "idle", "null")
}

// An input restored by one rewind and consumed on the new branch is restored once more by the next.
func TestRewindRestoresAnInputOnce(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Send("a", "r", "1", `{"commands": [{"type": "t", "data": {}}]}`)
	n.Settle()
	for range 3 {
		if out := n.Rewind("r", 1); out.Restored != 1 {
			t.Errorf("restored %d, want 1", out.Restored)
		}
		n.Settle()
		n.MustBe("r", "idle", "2")
	}
	if out := n.Rewind("r", 0); out.Restored != 0 || out.Removed != 0 {
		t.Errorf("got %+v, want nothing restored or removed: the step that created the command is abandoned", out)
	}
	n.Settle()
	n.MustBe("r", "idle", "null")
}

// The run of a restored input may have become idle in the meantime.
func TestRewindWakesTheRunOfARestoredInput(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Send("a", "r", "1", `{"commands": [{"run": "peer", "type": "t", "in": "1h", "id": "timer", "data": {}}]}`)
	n.Settle()
	n.Send("a", "r", "2", `{"cancel": ["timer"]}`)
	n.Settle()
	n.Exec("UPDATE run SET wake_us = 1 WHERE name = 'peer'")
	n.Settle()
	n.MustBe("peer", "idle", "null")
	n.Rewind("r", 1)
	n.MustBe("peer", "waiting", "null")
	if got := n.Value("SELECT wake_us = due_us FROM run JOIN inbox ON inbox.run = run.id WHERE name = 'peer'"); got != "1" {
		t.Error("the run does not wake when its input is due")
	}
}

// When a rewind removes another run's input, that run may be processing it, waiting to retry it, or paused at it.
func TestRewindFreesRunsFromRemovedInputs(t *testing.T) {
	t.Parallel()
	o := executor.Options{BackoffMin: time.Hour, BackoffMax: time.Hour, MaxAttempts: 1}
	n := newNode(t, map[string]agent.Agent{"a": agent.Func(scripted), "b": agent.Func(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
		if s.Input.Type == "poison" {
			return agent.Effects{}, errors.New("no")
		}
		return scripted(ctx, s)
	})}, o)
	n.Send("a", "r", "x", `{"commands": [{"agent": "b", "run": "peer", "type": "poison", "data": {}}]}`)
	n.Settle()
	n.Send("b", "peer", "next", `{}`)
	n.MustBe("peer", "paused", "null")
	n.Rewind("r", 0)
	n.Settle()
	n.MustBe("peer", "idle", "1")
	if got := strings.Join(n.Exported("peer"), ", "); got != "1 postrider.run.started, 2 postrider.run.paused, 3 postrider.run.resumed" {
		t.Errorf("records %s", got)
	}
}

// A timer can be cancelled and set again under the same ID, even in one step. A rewind restores the timer that was set at
// the target step.
func TestCancelledCommandFreesItsID(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	timers := func(want string) {
		t.Helper()
		n.Settle()
		got := n.Value("SELECT group_concat(CAST(data AS TEXT) || iif(cancelled_step IS NULL, '', ' cancelled') || COALESCE(' ' || outcome, ''), ', ') FROM (SELECT * FROM inbox WHERE command_id = 'k' ORDER BY id)")
		if got != want {
			t.Errorf("timers: %s, want %s", got, want)
		}
	}
	n.Send("a", "r", "1", `{"commands": [{"type": "t", "in": "1h", "id": "k", "data": 1}]}`)
	timers("1")
	n.Send("a", "r", "2", `{"cancel": ["k"], "commands": [{"type": "t", "in": "2h", "id": "k", "data": 2}]}`)
	timers("1 cancelled, 2")
	n.Send("a", "r", "3", `{"cancel": ["k"]}`)
	timers("1 cancelled, 2 cancelled")
	n.Send("a", "r", "4", `{"commands": [{"type": "t", "in": "3h", "id": "k", "data": 3}]}`)
	timers("1 cancelled, 2 cancelled, 3")
	n.Rewind("r", 2)
	timers("1 cancelled, 2")
	n.Send("a", "r", "5", `{"commands": [{"type": "t", "in": "3h", "id": "k", "data": 2}]}`) // a duplicate
	timers("1 cancelled, 2")
	n.Rewind("r", 1)
	timers("1")
	n.Send("a", "r", "6", `{"commands": [{"type": "t", "in": "3h", "id": "k", "data": 9}]}`)
	timers("1, 9 dead")
}
