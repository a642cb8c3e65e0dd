package executor

import (
	"cmp"
	"errors"
	"fmt"
	"testing"
	"time"

	"postrider/internal/setup"
	"postrider/internal/test/testkit"
)

// withAndWithoutBudget runs a test on a node with default settings, and on one whose budget is not reached.
func withAndWithoutBudget(t *testing.T, test func(n *onCard)) {
	t.Parallel()
	t.Run("default", func(t *testing.T) { withCard(t, 0, test) })
	t.Run("budget", func(t *testing.T) { withCard(t, cardSize/2, test) })
}

// grow adds about 1 MB of history for each unit, in 10 steps.
func (n *onCard) grow(units int) {
	n.feed(10*units, true, func(int) { n.Send("a", "r", "", fmt.Sprintf("{%100000s}", "")) })
}

// fill lets another program take all but some bytes of the disk.
func (n *onCard) fill(free int64) { n.others.Add(max(0, n.free()-free)) }

func (n *onCard) keptSteps() int64 {
	return n.Number("SELECT count(*) FROM inbox WHERE run_name = 'r'")
}

func (n *onCard) deleted() setup.Deleted {
	b, err := setup.ReadBudget(n.t.Context(), n.store)
	testkit.Must(n.t, err)
	return b.Deleted
}

func TestFullDiskDeletesHistoryButFreesNoName(t *testing.T) {
	withCard(t, 0, func(n *onCard) {
		n.others.Store(cardSize - 4*cardReserve)
		n.command("order", "1", `, "state": "paid", "next": "done"`)
		n.Send("a", "valve1", "once", `{"commands": [{"id": "close", "type": "t", "data": {}, "in": "240h"}]}`)
		n.grow(1)
		n.clean(2 * time.Hour)
		n.clean(30 * time.Hour) // beyond the deduplication window
		if d := n.deleted(); d != (setup.Deleted{}) {
			n.t.Fatalf("deleted %+v although the disk has room", d)
		}

		for range 16 {
			n.grow(1)
			if near, err := Intake(n.t.Context(), n.store, ""); near != "" || err != nil {
				n.t.Fatalf("the node's own growth has filled the disk: %q, %v", near, err)
			}
		}

		n.MustBe("order", "done", `"paid"`)
		n.MustBe("valve1", "waiting", "1")
		if _, err := n.TrySend("a", "order", "", "{}"); !errors.Is(err, ErrConflict) {
			n.t.Errorf("a repeated start: %v", err)
		}
		if d := n.deleted(); d.Cause != setup.LowDisk || d.Steps < 170-n.keptSteps() || d.Reduced != 1 {
			n.t.Errorf("the node reports %+v, and has %d steps", d, n.keptSteps())
		}
		n.wantLogged("because the disk is low", true)
	})
}

func TestSmallRoomIsUsedBeforeHistoryIsDeleted(t *testing.T) {
	withCard(t, 0, func(n *onCard) {
		n.leave(2*cardReserve + 2*mib)
		n.grow(3)
		if kept := n.keptSteps(); kept != 30 {
			n.t.Errorf("%d steps are left, and %d bytes are free", kept, n.free())
		}
	})
}

func TestFirstDeletionForALowDiskKeepsReceiptedCommands(t *testing.T) {
	withCard(t, 0, func(n *onCard) {
		n.command("orders", "1", "")
		n.feed(150, true, n.emit)
		n.leave(cardReserve - mib)
		n.settlePressure()
		n.wantLogged("because the disk is low", true)
		n.wantResent(1)
	})
}

func TestFullDiskKeepsEverythingOnRequest(t *testing.T) {
	withCard(t, 0, func(n *onCard) {
		n.o.MakeRoom = false
		n.resetCleaner()
		n.grow(3)
		n.leave(cardReserve - mib)
		n.settlePressure()
		if !n.refuses() || n.keptSteps() != 30 {
			n.t.Errorf("%d steps are left, and %d bytes are free", n.keptSteps(), n.free())
		}
	})
}

func TestPressureDeletesNothingInVain(t *testing.T) {
	withAndWithoutBudget(t, func(n *onCard) {
		n.grow(1)
		for _, free := range []int64{0, cardReserve / 4, cardReserve + cardReserve/2} {
			n.fill(free)
			n.settlePressure()
			n.resetCleaner()
			n.settlePressure()
			n.others.Store(0)
			if kept := n.keptSteps(); kept != 10 {
				n.t.Fatalf("%d steps are left with %d free bytes", kept, free)
			}
		}

		for n.fill(2 * cardReserve); n.free() > 0; n.clean(time.Second) { // each part alone could be made up for
			n.fill(max(0, n.free()-100_000))
		}
		n.settlePressure()
		if kept := n.keptSteps(); kept != 10 {
			n.t.Errorf("%d steps are left", kept)
		}
		n.wantLogged("would not free enough", true)
	})
}

func TestPendingInputsAndStatesAreNotTakenForHistory(t *testing.T) {
	withCard(t, 0, func(n *onCard) {
		n.Steps("r", 1, 5)
		for i := range 20 {
			n.Send("a", fmt.Sprint("idle", i), "", fmt.Sprintf("{%100000s}", ""))
		}
		n.settle()
		for range 20 {
			n.Send("a", "queue", "", fmt.Sprintf("{%100000s}", ""))
		}

		n.leave(cardReserve - mib)
		n.settlePressure()
		if kept := n.keptSteps(); kept != 5 {
			n.t.Errorf("%d steps are left", kept)
		}
	})
}

func TestReturningPressureDeletesOnlyOnce(t *testing.T) {
	withAndWithoutBudget(t, func(n *onCard) {
		n.grow(16)
		var first int64
		for range 4 {
			for range 3 { // the other program takes whatever is freed
				n.fill(0)
				n.settlePressure()
			}
			kept := n.keptSteps()
			first = cmp.Or(first, kept)
			if n.refuses() || kept < 80 || kept < first {
				n.t.Fatalf("%d steps are left, and refusing is %v", kept, n.refuses())
			}

			n.others.Store(0)
			n.resetCleaner()
			n.settlePressure()
		}
	})
}

func TestSlowPressureTakesNoMoreThanTheReserve(t *testing.T) {
	withAndWithoutBudget(t, func(n *onCard) {
		n.grow(16)
		for range 200 {
			n.fill(max(0, n.free()-mib/2))
			n.clean(time.Hour)
			if n.refuses() || n.free() > 3*cardReserve && n.keptSteps() < 160 {
				n.t.Fatalf("%d steps are left, and %d bytes are free", n.keptSteps(), n.free())
			}
		}
		if kept := n.keptSteps(); kept < 80 {
			n.t.Errorf("%d steps are left", kept)
		}
	})
}

func TestAgeWaitsForTheKnownFolds(t *testing.T) {
	t.Parallel()
	for name, release := range map[string]func(n *onCard){
		"confirmed":  func(n *onCard) { n.confirm(n.folds) },
		"forgotten":  func(n *onCard) { testkit.Must(n.t, n.newOutbox().ForgetFold(n.t.Context(), "f")) },
		"broker off": func(n *onCard) { testkit.Must(n.t, n.newOutbox().SetBrokerOff(n.t.Context(), true)) },
	} {
		t.Run(name, func(t *testing.T) {
			withCard(t, 0, func(n *onCard) {
				n.o.KeepFinished = time.Hour
				n.resetCleaner()
				finish := func(run string) {
					n.feed(1, true, func(int) { n.Send("a", run, "", `{"events": [{"type": "e"}], "next": "done"}`) })
				}
				finish("early")
				n.confirm(n.folds)
				finish("late")

				for range 30 {
					n.clean(day)
				}
				n.wantCount(1, "run")
				n.wantCount(1, "outbox WHERE type = 'e'")

				release(n)
				n.clean(day)
				n.wantCount(0, "run")
				n.wantCount(0, "outbox")
			})
		})
	}
}
