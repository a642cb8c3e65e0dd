package executor

import (
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/outbox"
)

const (
	cardSize    = 64 * mib
	cardReserve = 4 * mib

	receiverDB = "0123456789ab"

	commandsDeleted    = "commands that a restored receiver may still need"
	unconfirmedDeleted = "records that a fold may still need"
)

// onCard is a node that sends commands to node n2, on a simulated disk that it shares with other programs.
type onCard struct {
	*budgeted
	others atomic.Int64
	clock  testkit.Clock
	logged testkit.Log
	folds  *outbox.FoldTracker
}

func withCard(t *testing.T, budget int64, test func(n *onCard)) {
	withBudget(t, scripted, func(b *budgeted) {
		n := &onCard{budgeted: b}
		testkit.Must(n.t, n.store.Close())
		store := testkit.OpenStore(n.t, n.path, "n1", sqlite.Options{
			Clocks: n.clock.Clocks(),
			Disk:   func(string) (float64, float64, error) { return float64(n.free()), cardSize, nil },
		})
		n.Executor = New(store, "n1", n.agents, Options{
			MaxDisk: budget, MakeRoom: true, Limits: Limits{MinFree: cardReserve},
			KeepShipped: 20 * time.Hour, DedupWindow: time.Hour,
			Routes: map[string]Route{"valve": {Node: "n2"}}, Logger: slog.New(slog.NewTextHandler(&n.logged, nil)),
		})
		testkit.Must(n.t, n.recoverClaims(n.t.Context()))
		n.folds = outbox.NewFoldTracker(n.newOutbox(), n.log)
		test(n)
	})
}

// settlePressure gives retention the time to see that no more space is being taken.
func (n *onCard) settlePressure() {
	n.clean(time.Minute)
	n.clean(5 * time.Second)
	n.clean(5 * time.Second)
}

func (n *onCard) free() int64 { return max(0, cardSize-n.others.Load()-filesSize(n.path)) }

// leave lets another program take all but some bytes, which include those of the WAL.
func (n *onCard) leave(free int64) {
	n.others.Store(cardSize - free - n.Number("SELECT "+sqlite.UsedBytesSQL))
}

func (n *onCard) refuses() bool {
	_, err := Intake(n.t.Context(), n.store, "")
	return errors.Is(err, ErrRefused)
}

// command makes a run send a command, which gets its receipt. more has further members of the reply.
func (n *onCard) command(run, data, more string) {
	n.Send("a", run, "", `{"commands": [{"agent": "valve", "run": "v", "type": "open", "data": `+data+`}]`+more+`}`)
	n.settle()
	for _, it := range n.AckPending(1000, nil) {
		if it.Kind == record.Command {
			n.Exec("INSERT INTO unreceipted VALUES (?, ?, 'n2', 0, 1, 0)", it.Branch, it.LSN)
			n.Must(n.newOutbox().Receipted(n.t.Context(), &record.Receipt{From: "n2", DB: receiverDB, Epoch: 1, Items: []record.ReceiptItem{
				{Tenant: "d", Run: run, Branch: it.Key.Branch, Ranges: [][2]int64{{it.LSN, it.LSN}}, Outcome: "stored"},
			}}))
		}
	}
}

// wantResent restores the receiver, and counts the commands that it would get again.
func (n *onCard) wantResent(want int) {
	n.t.Helper()
	restored := &control.Birth{Node: "n2", DB: receiverDB, Epoch: 2, BackupEpoch: 1, Online: true}
	if _, _, err := n.newOutbox().ReceiverAnnounced(n.t.Context(), restored); err != nil {
		n.t.Fatal(err)
	}
	due, err := n.newOutbox().Unreceipted(n.t.Context(), 1000)
	got := 0
	for _, u := range due {
		if !u.Over && u.Type == "open" {
			got++
		}
	}
	if err != nil || got != want {
		n.t.Errorf("a restored receiver gets %d commands, want %d: %v", got, want, err)
	}
}

func (n *onCard) wantLogged(text string, want bool) {
	n.t.Helper()
	if strings.Contains(n.logged.String(), text) != want {
		n.t.Errorf("the log should have %q: %v\n%s", text, want, &n.logged)
	}
}

// turnOver fills the smallest budget twice with readings that the fold confirms.
func (n *onCard) turnOver() {
	n.feed(60, true, func(i int) {
		n.confirm(n.folds)
		n.emit(i)
	})
	n.mustFit()
}

func TestLowDiskKeepsRecordsThatCannotFreeEnough(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		free      int64
		knowsFold bool
	}{
		"inputs are refused":  {cardReserve / 2, true},
		"the disk is full":    {0, true},
		"inputs are accepted": {cardReserve + cardReserve/32, true},
		"no fold is known":    {cardReserve / 2, false},
	} {
		t.Run(name, func(t *testing.T) {
			withCard(t, cardSize/2, func(n *onCard) {
				if c.knowsFold {
					n.confirm(n.folds)
				}
				n.command("orders", "1", "")
				n.feed(50, true, n.emit)

				n.leave(c.free)
				for range 3 {
					n.clean(5 * time.Minute)
					n.resetCleaner()
				}
				n.wantCount(50, "outbox WHERE type = 'e'")
				n.wantResent(1)
			})
		})
	}
}

func TestUnconfirmedRecordsAreDeletedToEndARefusal(t *testing.T) {
	withAndWithoutBudget(t, func(n *onCard) {
		n.confirm(n.folds)
		n.feed(150, true, n.emit)
		n.leave(cardReserve - 2*mib) // the inputs take 1.5 MB, and so do the events
		n.settlePressure()

		if kept := n.Number("SELECT count(*) FROM outbox"); n.refuses() || kept < 30 || kept > 120 {
			n.t.Errorf("%d records are left, and %d bytes are free", kept, n.free())
		}
		n.wantLogged(unconfirmedDeleted, true)
	})
}

func TestAbsentFoldDoesNotFillTheReserve(t *testing.T) {
	withCard(t, cardSize/2, func(n *onCard) {
		n.confirm(n.folds)
		n.leave(3 * mib / 2)
		taken := n.others.Load()
		n.feed(160, true, func(i int) {
			n.others.Store(0) // the input stands for a tick, which a low disk does not refuse
			n.emit(i)
			n.others.Store(taken)
			n.clean(time.Minute)
		})
		if n.free() < mib/2 {
			n.t.Errorf("only %d bytes are free", n.free())
		}
	})
}

func TestUnconfirmedRecordsGetHalfOfABudgetThatOtherDataExceeds(t *testing.T) {
	withCard(t, testBudget, func(n *onCard) {
		n.confirm(n.folds)
		n.Exec("INSERT INTO audit (at_us, action, subject) VALUES (0, 'padding', hex(zeroblob(?)))", testBudget/2)
		n.feed(20, true, n.emit)
		n.clean(time.Hour)
		n.clean(time.Hour)
		n.wantCount(20, "outbox WHERE type = 'e'")

		n.feed(80, true, n.emit)
		n.clean(time.Hour)
		n.clean(time.Hour)
		n.wantCount(1, "(SELECT count(*) n FROM outbox) WHERE n BETWEEN 20 AND 40")
	})
}

func TestReceiptedCommandsOutlastOtherHistory(t *testing.T) {
	withCard(t, testBudget, func(n *onCard) {
		n.command("r", "1", "") // among the readings
		n.command("idle", "2", "")
		n.command("finished", "3", `, "next": "done"`)
		n.turnOver()

		n.clean(time.Hour) // the finished run's deduplication window starts at this pass
		n.clock.ShiftWall(30 * day)
		n.clean(2 * time.Hour)
		n.resetCleaner()
		n.turnOver()
		n.wantCount(3, "remains WHERE what = 4") // one for each block
		n.wantResent(3)
		n.wantLogged(commandsDeleted, false)
	})
}

func TestKeptCommandsStillExpire(t *testing.T) {
	withCard(t, testBudget, func(n *onCard) {
		n.command("r", "1", "")
		n.turnOver()
		n.o.MaxDisk = 0
		n.resetCleaner()
		n.clean(19 * time.Hour)
		n.wantCount(1, "outbox WHERE type = 'open'")

		n.clean(2 * time.Hour)
		n.wantCount(0, "outbox WHERE type = 'open'")
		n.wantCount(0, "receipt")
	})
}

func TestOldestCommandsGoBeforeUnconfirmedRecords(t *testing.T) {
	withCard(t, testBudget, func(n *onCard) {
		n.feed(24, true, func(int) { n.command("orders", n.noise(), "") })
		n.confirm(n.folds)
		events := 0
		for ; events < 50 && n.logged.Count(commandsDeleted) == 0; events++ {
			n.feed(1, true, n.emit)
		}

		n.mustFit()
		n.wantCount(events, "outbox WHERE type = 'e'")
		n.wantCount(0, "receipt WHERE lsn = 2")
		n.wantCount(1, "receipt WHERE lsn = 25")
		n.wantLogged(commandsDeleted, true)
		n.wantLogged(unconfirmedDeleted, false)
	})
}

func TestReceiptedCommandsOutlastAnOutageThatExceedsTheBudget(t *testing.T) {
	withCard(t, testBudget, func(n *onCard) {
		n.command("orders", "1", "")
		n.confirm(n.folds)
		n.feed(120, false, n.emit)
		n.clean(time.Minute)
		for len(n.AckPending(1000, nil)) > 0 {
			n.clean(time.Minute)
		}

		n.confirm(n.folds)
		n.clean(time.Minute)
		n.mustFit()
		n.wantResent(1)
	})
}

func TestBudgetWaitsForNoFoldWhileTheBrokerIsOff(t *testing.T) {
	withCard(t, testBudget, func(n *onCard) {
		testkit.Must(n.t, n.newOutbox().SetBrokerOff(n.t.Context(), true))
		n.feed(90, false, n.emit) // a burst
		n.AckPending(1000, nil)
		n.clean(20 * time.Second)
		n.mustFit()
		n.wantLogged(unconfirmedDeleted, false)
	})
}
