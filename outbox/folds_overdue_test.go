package outbox

import (
	"fmt"
	"testing"
	"time"

	"postrider/internal/record"
	"postrider/internal/record/control"
)

// runFor lets time pass while the tracker, and any others, are running.
func (b *foldsFixture) runFor(d time.Duration, others ...*FoldTracker) {
	const step = 30 * time.Second
	for ; d >= 0; d -= step {
		for _, tracker := range append(others, b.tracker) {
			b.must(tracker.Refresh(b.test.Context()))
		}
		b.clock.Advance(min(d, step))
	}
}

// expectOverdue runs the tracker for d, and then checks it and what another process reads.
func (b *foldsFixture) expectOverdue(d time.Duration, want bool) {
	b.test.Helper()
	b.runFor(d)
	for _, tracker := range []*FoldTracker{b.tracker, NewFoldTracker(b.Outbox, b.logged.Logger())} {
		if got := tracker.Overdue(b.test.Context()); (got != "") != want {
			b.test.Fatalf("the warning is %q, want one: %t", got, want)
		}
	}
}

func TestUnconfirmedEventsStayOverdueUntilAFoldConfirms(t *testing.T) {
	b := newFoldsFixture(t)
	b.confirm("wall", "t2", "t2", 1)
	b.expectOverdue(3*time.Minute, false)

	b.exec("DELETE FROM ship_log")
	b.exec("UPDATE branch SET event_seq = 0") // as if the run had expired
	b.clock.Advance(time.Hour)                // switched off
	b.restart()
	b.expectOverdue(time.Minute, false)
	b.expectOverdue(time.Minute, true)

	b.restart()
	for range 9 { // longer than a silent fold is otherwise known
		b.clock.Advance(24 * time.Hour)
		b.exec("UPDATE meta SET rewinds = rewinds")
		b.expectOverdue(0, true)
	}

	b.ask("wall", record.ReadsNamed, "t2", 2) // only the link to the node works
	b.expectOverdue(0, true)
	b.confirm("wall", "t2", "t2", 2)
	b.expectOverdue(0, false)
	if b.logged.Count("no fold confirms") == 0 || b.logged.Count("overdue any more") != 1 {
		t.Errorf("log:\n%s", b.logged.String())
	}
}

func TestWhichShipmentsBecomeOverdue(t *testing.T) {
	t.Parallel()
	ship := func(records ...record.Record) func(*foldsFixture) {
		return func(b *foldsFixture) {
			b.confirm("wall", "t1", "t1", 2)
			b.add(1, records...)
			b.ship()
		}
	}

	for _, c := range []struct {
		name    string
		overdue bool
		prepare func(*foldsFixture)
	}{
		{"no known fold", false, func(*foldsFixture) {}},
		{"one of two folds confirms", false, func(b *foldsFixture) {
			b.confirm("a", "t1", "t1", 0)
			b.confirm("b", "t1", "t1", 2)
		}},
		{"only the fold of another tenant confirms", true, func(b *foldsFixture) {
			b.confirm("a", "t1", "t1", 0)
			b.confirm("b", "t2", "t2", 2)
		}},
		{"other tenant", false, func(b *foldsFixture) { b.confirm("wall", "t3", "t3", 0) }},
		{"other partition", false, func(b *foldsFixture) {
			scope := &control.Scope{Tenant: "t1", Parts: []int{b.parts["t1"] ^ 1}}
			b.tracker.Observe("t1", 0, &control.Sync{Fold: "wall", Consumes: scope})
		}},
		{"widened scope", true, func(b *foldsFixture) {
			b.confirm("wall", "t3", "t3", 0)
			b.runFor(0)
			b.confirm("wall", "", "t3", 0)
		}},
		{"commands and messages", false, ship(command("r"), message("lamp"))},
		{"event before a message", true, ship(event("1"), message("lamp"))},
		{"consumer without polls has the heads", false, func(b *foldsFixture) { b.ask("simple", "", "t1", 2) }},
		{"consumer without polls lacks them", true, func(b *foldsFixture) { b.ask("simple", "", "t1", 0) }},
		{"suspended", true, func(b *foldsFixture) {
			b.confirm("wall", "", "t1", 0)
			b.runFor(0)
			b.clock.Advance(time.Hour)
		}},
		{"retired fold", false, func(b *foldsFixture) {
			b.confirm("wall", "", "t1", 0)
			b.expectOverdue(5*time.Minute, true)
			b.must(b.ForgetFold(b.test.Context(), "wall"))
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := newFoldsFixture(t)
			c.prepare(b)
			b.expectOverdue(4*time.Minute, false)
			b.expectOverdue(time.Minute, c.overdue)
		})
	}
}

func TestEachEventHasItsOwnTimeout(t *testing.T) {
	b := newFoldsFixture(t)
	for minute := range int64(10) { // the fold is always three minutes behind
		b.confirm("wall", "t1", "t1", max(minute, 1))
		b.fill(1, 1)
		b.ship()
		b.expectOverdue(time.Minute, false)
	}
	b.expectOverdue(2*time.Minute, true)
}

func TestTimeoutIsThreePollRoundsOfASlowFold(t *testing.T) {
	t.Parallel()
	for timeout, pauses := range map[int][]int{12: {0, 4, 4}, 5: {0, 1, 60, 1, 60, 60}} { // minutes
		t.Run(fmt.Sprint(timeout), func(t *testing.T) {
			b := newFoldsFixture(t)
			for _, pause := range pauses {
				b.clock.Advance(time.Duration(pause) * time.Minute)
				b.ask("simple", "", "t1", 2)
				b.runFor(0)
			}

			b.restart()
			b.fill(1, 1)
			b.ship()
			b.expectOverdue(time.Duration(timeout-1)*time.Minute, false)
			b.expectOverdue(time.Minute, true)
		})
	}
}

func TestNodeAndSeparateRelayAgreeOnOverdueEvents(t *testing.T) {
	b := newFoldsFixture(t)
	node := NewFoldTracker(b.Outbox, b.logged.Logger())
	b.confirm("wall", "t1", "t1", 0)
	b.runFor(4*time.Minute, node)
	b.expectOverdue(0, false)
	b.runFor(2*time.Minute, node)

	before := b.queryInt("SELECT commit_seq FROM meta")
	b.runFor(5*time.Minute, node)
	if writes := b.queryInt("SELECT commit_seq FROM meta") - before; writes != 0 || node.Overdue(t.Context()) == "" {
		t.Errorf("%d writes, warning %q", writes, node.Overdue(t.Context()))
	}

	b.confirm("wall", "t1", "t1", 2)
	b.runFor(time.Minute, node)
	if got := node.Overdue(t.Context()); got != "" {
		t.Error(got)
	}
}

// The first poll is enough, and the requests between polls do not shorten the round.
func TestTimeoutIsThreeOfTheRoundsThatAPollStates(t *testing.T) {
	b := newFoldsFixture(t)
	b.poll("wall", b.Node(), 0, 360)
	for range 17 {
		b.ask("wall", record.ReadsNamed, "t1", 0)
		b.expectOverdue(time.Minute, false)
	}
	b.expectOverdue(time.Minute, true)
}
