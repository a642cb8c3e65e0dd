package executor

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

var (
	wholeInbox = testkit.Page{Of: "inbox", Type: "leaf"} // of a database with few inputs

	// large fills one overflow page.
	large = strings.Repeat("x", 1200)
)

func TestSalvageSurvivesTheLossOfConsumedInputs(t *testing.T) {
	t.Parallel()
	n := emptyDatabase.clone(t).openGateway(t)
	n.Steps("r", 1, 30)

	s := n.loseRows(t, testkit.Page{Of: "inbox", Type: "leaf", Percent: 50})
	if s.Lost != nil || s.LostWork != nil || !slices.Equal(s.DamagedTables, []string{"inbox"}) {
		t.Errorf("%+v", s)
	}
	left := n.Number("SELECT count(*) FROM inbox")
	if left < 15 || left == 30 {
		t.Errorf("%d of 30 inputs are left", left)
	}
	if report := n.replay("r", room); len(report.Differences) > 0 || report.Steps == 0 || report.Steps == 30 {
		t.Errorf("replay: %+v", report)
	}

	n.MustBe("r", "idle", "30")
	if out := n.RewindWith(admin.Rewinding{Run: "r", To: 0, AllInputs: true}); out.Restored != left {
		t.Errorf("the rewind has restored %d inputs, want %d", out.Restored, left)
	}
}

func TestSalvageNamesLostPendingInputs(t *testing.T) {
	t.Parallel()
	n := emptyDatabase.clone(t).openGateway(t)
	n.Send("a", "lamp", "", "{"+offTimer+"}")
	n.settle()
	n.markDead(n.Row("dead", n.Send("a", "dead", "1", "{}").ID))
	n.Send("a", "due", "1", `{"state": 7}`)
	n.Send("a@n2", "remote", "1", "{}")

	s := n.loseRows(t, wholeInbox)
	wantLostWork(t, s, "dead dead letters 1, due inputs 1, lamp timers 1, remote inputs 1")
	n.WantValue("SELECT detail FROM audit WHERE subject = 'd/lamp'", "lost pending work: timers (1)")

	if n.Send("a", "due", "1", `{"state": 7}`).Duplicate {
		t.Error("the lost input cannot be sent again")
	}
	n.settle()
	n.MustBe("due", "idle", "7")
}

func TestSalvageFailsIfThePendingWorkIsUnknown(t *testing.T) {
	t.Parallel()
	for table, index := range map[string]string{"inbox": "inbox_pending", "call": "call_unfinished"} {
		n := emptyDatabase.clone(t).openGateway(t)
		n.Send("a", "r", "", "{"+offTimer+", "+logCall+"}")
		n.settle()
		testkit.Must(t, errors.Join(n.store.Close(),
			testkit.DamagePage(n.path, testkit.Page{Of: index, Type: "leaf"}),
			testkit.DamagePage(n.path, testkit.Page{Of: table, Type: "leaf"})))

		_, err := admin.Salvage(t.Context(), n.path, n.path+".salvaged", nil)
		if !sqlite.IsDamage(err) || !strings.Contains(err.Error(), "table "+table+" has lost rows") {
			t.Errorf("%s: got %v", table, err)
		}
	}
}

func TestSalvagePausesARunThatLostItsCancellation(t *testing.T) {
	t.Parallel()
	n := emptyDatabase.clone(t).openGateway(t)
	n.Steps("r", 1, 1)
	n.stop(admin.Cancel, "r")

	wantLostWork(t, n.loseRows(t, wholeInbox), "r cancellation 1")
	n.Steps("r", 2, 2)
	n.MustBe("r", "paused", "1")
	n.WantValue("SELECT count(cancel_input) FROM run", "0")

	n.Must(admin.Resume(t.Context(), n.store, "d", "r", ""))
	n.settle()
	n.MustBe("r", "idle", "2")
}

func TestSalvageEndsTheRetryOfALostInput(t *testing.T) {
	t.Parallel()
	n := newFailingNode(t, failByID{"bad": agent.Retryable}, hourlyRetries)
	n.Send("a", "r", "bad", "{}")
	n.settle()

	wantLostWork(t, n.loseRows(t, wholeInbox), "r inputs 1")
	n.Send("a", "r", "good", "{}")
	n.settle()
	if d := n.Show("r"); d.Step != 1 || d.Attempts != 0 {
		t.Errorf("the run is at step %d, with %d attempts", d.Step, d.Attempts)
	}
}

// SQLite reads a zeroed last overflow page without an error.
func TestSalvageDeliversNoZeroedInput(t *testing.T) {
	t.Parallel()
	n := emptyDatabase.clone(t).openGateway(t)
	n.Send("a", "r", "", `{"state": "`+large+`"}`)

	wantLostWork(t, n.loseRows(t, testkit.Page{Of: "inbox", Type: "overflow"}), "r inputs 1")
	n.settle()
	n.MustBe("r", "idle", "null")
	n.WantValue("SELECT count(*) FROM inbox", "0")
}

func TestSalvageKeepsABinaryDeadLetter(t *testing.T) {
	t.Parallel()
	n := emptyDatabase.clone(t).openGateway(t)
	if out := n.Deliver(mqttInput("a", "r", "1", "\x00\x00")); out[0] != record.DeadInput {
		t.Fatalf("the input is %s", out[0])
	}
	n.salvage(t)
	n.WantValue("SELECT count(*) FROM inbox", "1")
}

func TestSalvagePerformsNoZeroedCall(t *testing.T) {
	t.Parallel()
	n := emptyDatabase.clone(t).openGateway(t)
	n.Send("a", "r", "", `{"calls": [{"tool": "log", "args": "`+large+`"}, {"tool": "log", "id": "second"}]}`)
	n.settle()

	wantLostWork(t, n.loseRows(t, testkit.Page{Of: "call", Type: "overflow"}), "r calls 1")
	n.WantValue("SELECT group_concat(call_id || ' ' || status || ' ' || first) FROM call", "second uncertain 1")
}

func TestSalvageNamesARunWithAZeroedState(t *testing.T) {
	t.Parallel()
	n := emptyDatabase.clone(t).openGateway(t)
	n.Steps("r", 1, 2)
	n.Exec("UPDATE checkpoint SET codec = 1, base_id = NULL, state = ? WHERE step = 2", []byte(`"`+large+`"`))

	lost := n.loseRows(t, testkit.Page{Of: "checkpoint", Type: "overflow"}).Lost
	if len(lost) != 1 || lost[0].What != "steps" || lost[0].From != 2 || lost[0].To != 2 {
		t.Errorf("lost %+v, want step 2", lost)
	}
}

func TestSalvageRebuildsTheIDsOfStoredInputs(t *testing.T) {
	t.Parallel()
	const inputs = 200
	n := emptyDatabase.clone(t).openGateway(t)
	n.SendMany(inputs, 1)
	n.settle()
	n.Exec("DELETE FROM inbox WHERE id % 2 = 0") // as retention does

	s := n.loseRows(t, testkit.Page{Of: "seen", Type: "leaf", Percent: 80})
	if !slices.Equal(s.DamagedTables, []string{"seen"}) {
		t.Errorf("%+v", s)
	}

	var forgotten []int
	for i := range inputs {
		if n.Deliver(mqttInput("a", "r0", fmt.Sprint(i), "{}"))[0] != record.Duplicate {
			forgotten = append(forgotten, i)
		}
	}
	isStored := func(i int) bool { return i%2 == 0 }
	if len(forgotten) == 0 || len(forgotten) > 15 || slices.ContainsFunc(forgotten, isStored) {
		t.Errorf("the IDs %v are forgotten, want those of one page whose inputs are deleted", forgotten)
	}
}

func TestRetentionDeletesRecordsAfterTheShipLogIsLost(t *testing.T) {
	t.Parallel()
	var clock testkit.Clock
	n := emptyDatabase.clone(t)
	n.clocks = clock.Clocks()
	n.openGateway(t)
	n.mixedSteps(t, 2, 1, 3)
	shipped := len(n.AckPending(100, nil))

	n.loseRows(t, testkit.Page{Of: "ship_log", Type: "leaf"})
	n.o.KeepShipped = day
	n.runRetention()
	clock.Advance(day)
	n.runRetention()
	n.WantValue(fmt.Sprint("SELECT count(*) FROM outbox WHERE id <= ", shipped), "0")
}

func TestLostDeviceMessageDoesNotBlockItsQueue(t *testing.T) {
	t.Parallel()
	m := newQueueModel(t, t, true)
	m.step("r", queuedStep{Messages: make([]agent.Message, 1)})
	m.shipAll(0) // or the restore would move the queue
	m.Exec("DELETE FROM outbox WHERE kind = 3")
	m.Exec("UPDATE checkpoint SET event_lsn = lsn") // nothing tells that it was a message
	m.Exec("UPDATE branch SET event_lsn = head_lsn")

	m.damagePage(t, testkit.Page{Of: "device_message", Type: "leaf"})
	if lost := m.salvage(t).Lost; len(lost) != 1 {
		t.Errorf("lost %+v, want one record", lost)
	}
	m.messages[0].state = "dropped"
	m.route(true)
	m.step("r", queuedStep{Messages: make([]agent.Message, 1)})
	m.shipAll(1)
}

func TestSalvageFailsIfThePendingDeviceMessagesAreUnknown(t *testing.T) {
	t.Parallel()
	m := newQueueModel(t, t, true)
	m.step("r", queuedStep{Events: 20, Messages: make([]agent.Message, 1)})
	m.shipAll(0)
	m.age()
	testkit.Must(t, errors.Join(m.store.Close(),
		testkit.DamagePage(m.path, testkit.Page{Of: "device_message", Type: "leaf"}),
		testkit.DamagePage(m.path, testkit.Page{Of: "outbox", Type: "leaf", Percent: 100})))

	if _, err := admin.Salvage(t.Context(), m.path, m.path+".salvaged", nil); !sqlite.IsDamage(err) {
		t.Errorf("got %v", err)
	}
}
