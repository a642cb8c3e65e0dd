package executor

import (
	"context"
	"errors"
	"testing"
	"time"

	"postrider/executor/admin"
	"postrider/executor/internal/inbox"
	"postrider/executor/internal/inputstate"
	"postrider/executor/internal/validate"
	"postrider/internal/sqlite"
)

// nodeWithTimer has consumed input 1, whose step has set timer x as input 2.
func nodeWithTimer(t *testing.T) *node {
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Send("a", "r", "", `{"commands": [{"id": "x", "type": "timer", "in": "1h"}]}`)
	n.settle()
	return n
}

func (n *node) markDead(row int64) {
	n.Write(func(ctx context.Context, tx *sqlite.Tx) error {
		return inbox.MarkDead(ctx, tx, row, errors.New("refused"))
	})
}

func TestOnlyAPendingInputHasANextAttempt(t *testing.T) {
	t.Parallel()
	n := nodeWithTimer(t)
	n.Exec("UPDATE inbox SET next_us = due_us WHERE id = 2")
	n.markDead(2)
	n.wantCount(1, "inbox WHERE outcome = 'dead' AND next_us IS NULL")

	n.Requeue(2)
	n.Exec("UPDATE inbox SET next_us = due_us, run = NULL, run_name = 'far', node = 'n2' WHERE id = 2")
	n.Send("a", "r", "", `{"cancel": ["x"]}`)
	n.settle()
	n.Write(func(ctx context.Context, tx *sqlite.Tx) error {
		return inputstate.RetrySend(ctx, tx, 2, "was in flight")
	})
	n.wantCount(1, "inbox WHERE cancelled_step = 2 AND next_us IS NULL")
}

// The router refuses an input in a later transaction than the one in which it found the input pending.
func TestOnlyAPendingInputBecomesADeadLetter(t *testing.T) {
	t.Parallel()
	n := nodeWithTimer(t)
	n.Must(admin.Drop(t.Context(), n.store, admin.Selection{Rows: []int64{2}}, ""))
	n.markDead(1)
	n.markDead(2)
	n.wantCount(0, "inbox WHERE outcome = 'dead'")
}

func TestConsumedInputCannotBeDroppedAfterItsStepIsPruned(t *testing.T) {
	t.Parallel()
	n := nodeWithTimer(t)
	n.Exec("UPDATE inbox SET ended_us = 1, outcome = 'withdrawn' WHERE id = 1")
	_, err := admin.Drop(t.Context(), n.store, admin.Selection{Rows: []int64{1}}, "")
	if !errors.Is(err, validate.ErrConflict) {
		t.Errorf("got %v, want a conflict", err)
	}
}

func TestRequeuedInputFollowsTheCorrectedClock(t *testing.T) {
	t.Parallel()
	testBatteryless(t, "dead wall-clock timer", func(t *testing.T, n *batteryless) {
		n.add("r", "at30", inbox.Arrival{AtUS: today.Add(30 * time.Hour).UnixMicro()})
		n.markDead(1)
		n.serve()
		n.mustTake(2, "")
		n.correct(threeDays)
		n.mustTake(2, "")
		n.Must(admin.Requeue(t.Context(), n.store, admin.Selection{Rows: []int64{1}}, ""))
		n.mustTake(2, "at30+42")
	})

	testBatteryless(t, "dropped answer", func(t *testing.T, n *batteryless) {
		n.Send("a", "p", "", finish)
		n.settle()
		n.Send("a", "c", "", `{"commands":[{"agent":"a","run":"p","reply_to":"ask:1","type":"reply"}]}`)
		n.settle()
		n.Exec("UPDATE inbox SET attempts = 1, last_error = 'failed' WHERE outcome = 'dropped'")

		n.reboot(0)
		n.correct(threeDays)
		n.Must(admin.Reopen(t.Context(), n.store, "d", "p", ""))
		n.wantCount(1, "inbox, meta WHERE type = 'reply' AND (steady_us - due_us) / 3600000000 = 72")
		n.wantCount(0, "inbox WHERE attempts > 0 OR last_error IS NOT NULL")
	})
}
