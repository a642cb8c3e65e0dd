package executor

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/outbox"
)

const testBudget = 1_000_000

// budgeted is a node with the smallest disk budget, in a bubble.
type budgeted struct {
	*node
	t      *testing.T
	random *rand.ChaCha8
}

func withBudget(t *testing.T, f agent.Func, test func(n *budgeted)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := noBackoff
		o.MaxDisk, o.DedupWindow, o.Unattended = testBudget, 10*time.Hour, []string{"a"}
		n := &budgeted{newNode(t, map[string]agent.Agent{"a": f, "attended": f}, o), t, rand.NewChaCha8([32]byte{})}
		n.clean(0)
		test(n)
	})
}

// noise returns a JSON string of 10 kB that compression cannot remove.
func (n *budgeted) noise() string {
	b := make([]byte, 5000)
	n.random.Read(b)
	return fmt.Sprintf(`"%x"`, b)
}

// padded makes an input of 10 kB from the effects for the scripted agent.
func padded(effects string) string { return "{" + strings.Repeat(" ", 10_000) + effects + "}" }

// clean lets some time pass, and then does what retention has to do.
func (n *budgeted) clean(after time.Duration) {
	n.t.Helper()
	<-time.After(after)
	n.finishPass()
	synctest.Wait()
}

// feed calls send ten times a second, and takes the steps.
func (n *budgeted) feed(count int, uplink bool, send func(i int)) {
	n.t.Helper()
	for i := range count {
		send(i)
		n.settle()
		if uplink {
			n.AckPending(1000, nil)
		}
		n.clean(100 * time.Millisecond)
	}
}

func (n *budgeted) emit(int) {
	n.Send("a", "r", "", `{"events": [{"type": "e", "data": `+n.noise()+`}]}`)
}

func filesSize(path string) (size int64) {
	for _, suffix := range []string{"", "-wal"} {
		if info, err := os.Stat(path + suffix); err == nil {
			size += info.Size()
		}
	}
	return size
}

func (n *budgeted) mustFit() {
	n.t.Helper()
	if size := filesSize(n.store.Path()); size > testBudget || n.OverBudget() != "" {
		n.t.Fatalf("the files have %d bytes, and the warning is %q", size, n.OverBudget())
	}
}

// confirm makes a fold known that has all shipments so far.
func (n *budgeted) confirm(folds *outbox.FoldTracker) {
	n.t.Helper()
	confirmed := control.Confirmed{Node: "n1", Epoch: n.Number("SELECT epoch FROM meta")}
	scope := control.Scope{Tenant: "d"}
	for part := range record.Partitions {
		scope.Parts = append(scope.Parts, part)
		confirmed.Seqs = append(confirmed.Seqs, n.Number("SELECT COALESCE(max(ship_seq), 0) FROM branch"))
	}
	folds.Observe("d", 0, &control.Sync{Fold: "f", Consumes: &scope, Confirmed: []control.Confirmed{confirmed}})
	testkit.Must(n.t, folds.Refresh(n.t.Context()))
}

func TestBudgetDeletesTheOldestHistoryFirst(t *testing.T) {
	withBudget(t, scripted, func(n *budgeted) {
		n.Steps("quiet", 1, 3)
		n.Send("a", "timer", "", `{"commands": [{"id": "close", "type": "t", "data": {}, "in": "24h"}]}`)
		n.feed(300, true, func(i int) {
			n.mustFit()
			n.Send("a", fmt.Sprint("r", i%3), "", padded(`"events": [{"type": "e"}]`))
			if i == 150 {
				n.restart(n.t, n.agents, n.o)
			}
		})

		// Each busy run has about the same steps left, with their records, and they fill most of the room.
		n.wantCount(3, "run WHERE name LIKE 'r_' AND oldest BETWEEN 86 AND 92")
		n.wantCount(3, "branch WHERE gone_lsn BETWEEN 84 AND 93")
		n.wantCount(1, "run WHERE name = 'quiet' AND oldest = 3")
		n.MustBe("quiet", "idle", "3")
		n.MustBe("timer", "waiting", "1")
		if !n.Send("a", "quiet", "in1", `{"events": [{"type": "e1"}]}`).Duplicate {
			n.t.Error("an input ID was forgotten within its window")
		}
		n.Rewind("r0", 95)
		n.MustBe("r0", "ready", "95")

		b, err := query.ReadBounds(n.t.Context(), n.store)
		if err != nil || b.MaxDisk != testBudget || b.History < 2*time.Second || b.History > 5*time.Second {
			n.t.Errorf("the stored bounds are %+v, %v", b, err)
		}
	})
}

func TestBudgetShrinksAnExistingDatabaseOnlyWhenSet(t *testing.T) {
	withBudget(t, scripted, func(n *budgeted) {
		n.o.MaxDisk = 0
		n.resetCleaner()
		n.feed(200, true, n.emit)
		n.clean(time.Hour)
		n.wantCount(200, "inbox")
		if b, err := query.ReadBounds(n.t.Context(), n.store); err != nil || b.MaxDisk != 0 {
			n.t.Errorf("the stored bounds are %+v, %v", b, err)
		}

		n.o.MaxDisk = testBudget
		n.resetCleaner()
		n.clean(0)
		n.mustFit()
		if steps, records := n.Number("SELECT count(*) FROM inbox"), n.Number("SELECT count(*) FROM outbox"); min(steps, records) < 10 {
			n.t.Errorf("only %d steps and %d records are left", steps, records)
		}
	})
}

func TestBudgetDeletesBeforeTheDiskRefusesInputs(t *testing.T) {
	withBudget(t, scripted, func(n *budgeted) {
		var others atomic.Int64
		testkit.Must(n.t, n.store.Close())
		store := testkit.OpenStore(n.t, n.path, "n1", sqlite.Options{Disk: func(string) (float64, float64, error) {
			return float64(8*mib - others.Load() - filesSize(n.path)), 8 * mib, nil
		}})
		n.Executor = New(store, "n1", n.agents, Options{MaxDiskPercent: 50, Limits: Limits{MinFree: mib}})
		testkit.Must(n.t, n.recoverClaims(n.t.Context()))

		n.feed(200, true, n.emit)
		if size := filesSize(n.path); size < 2*mib || size > 4*mib {
			n.t.Errorf("the files have %d bytes, want at most half of the disk", size)
		}

		others.Store(4*mib + mib/4)
		n.clean(time.Second)
		n.feed(50, true, n.emit)
		if _, err := Intake(n.t.Context(), store, ""); err != nil || n.OverBudget() != "" {
			n.t.Errorf("after another program has taken space: %v, %q", err, n.OverBudget())
		}
	})
}

func TestUnsentRecordsExceedTheBudgetAndThenWaitForTheFold(t *testing.T) {
	withBudget(t, scripted, func(n *budgeted) {
		clock := &testkit.Clock{}
		n.clocks = clock.Clocks()
		n.restart(n.t, n.agents, n.o)
		folds := outbox.NewFoldTracker(n.newOutbox(), n.log)
		n.confirm(folds)
		n.feed(1, true, n.emit) // shipped just before the outage, and not confirmed
		n.feed(149, false, n.emit)
		n.clean(time.Minute)
		n.wantCount(151, "outbox")
		n.wantCount(1, "inbox")
		for _, want := range []string{"--max-disk", "at the present rate", "until the disk is full", "unsent records: 149"} {
			if !strings.Contains(n.OverBudget(), want) {
				n.t.Errorf("the warning %q lacks %q", n.OverBudget(), want)
			}
		}

		// The broker may drop a part of the backlog, which the fold then requests again.
		for len(n.AckPending(1000, nil)) > 0 {
			n.resetCleaner()
		}
		clock.ShiftWall(3 * time.Hour) // NTP returns with the uplink
		n.clean(time.Minute)
		n.clean(30 * time.Minute)
		n.wantCount(151, "outbox")

		n.confirm(folds)
		n.clean(time.Minute)
		n.mustFit()
	})
}

func TestBudgetStopsWaitingForAFoldThatStaysAway(t *testing.T) {
	withBudget(t, scripted, func(n *budgeted) {
		n.confirm(outbox.NewFoldTracker(n.newOutbox(), n.log))
		n.feed(70, false, n.emit)
		n.clean(time.Minute)
		for range 130 {
			n.feed(1, true, n.emit)
			n.clean(30 * time.Second)
		}
		n.mustFit()
	})
}

func TestBudgetDeletesConfirmedRecordsBehindAnUnconfirmedOne(t *testing.T) {
	withBudget(t, scripted, func(n *budgeted) {
		n.confirm(outbox.NewFoldTracker(n.newOutbox(), n.log))
		n.Steps("r", 1, 1)
		n.feed(80, true, func(int) {
			data := []byte(`{"events": [{"type": "e", "data": ` + n.noise() + `}]}`)
			n.Must(Submit(n.t.Context(), n.store, Input{Tenant: "other", Agent: "a", Run: "x", Type: "t", Data: data}))
		})
		n.mustFit()
		n.wantCount(1, "outbox WHERE type = 'e1'")
	})
}

// The steps and inputs are small, and the bytes are elsewhere.
func TestBudgetDeletesLittleMoreThanTheExcess(t *testing.T) {
	t.Parallel()
	large := strings.Repeat("x\\n", 3000)
	for name, reply := range map[string]string{
		"calls":      `{"calls": [{"tool": "unknown", "args": "` + large + `"}]}`,
		"events":     `{"events": [{"type": "e", "data": "` + large + `"}]}`,
		"tracebacks": "",
	} {
		heavy := func(_ context.Context, s agent.Step) (agent.Effects, error) {
			switch {
			case string(s.Input.Data) != "1":
				return agent.Effects{}, nil
			case reply == "":
				return agent.Effects{}, &agent.Error{Code: agent.Terminal, Message: "odd", Detail: large}
			}
			return agent.DecodeEffects([]byte(reply))
		}
		t.Run(name, func(t *testing.T) {
			withBudget(t, heavy, func(n *budgeted) {
				n.o.Calls = approvalFirst{}
				n.restart(n.t, n.agents, n.o)
				n.feed(70, true, func(i int) {
					n.Send("a", "heavy", "", "1")
					n.Send("a", "light", "", "0")
					if kept := n.Number("SELECT count(*) FROM inbox WHERE run_name = 'light'"); kept < int64(min(i, 20)) {
						n.t.Fatalf("only %d of %d steps are left", kept, i)
					}
				})
				n.wantCount(1, "run WHERE name = 'light' AND oldest > 0")
			})
		})
	}
}

func TestBudgetWorksAroundADamagedPage(t *testing.T) {
	t.Parallel()
	for _, table := range []string{"inbox", "outbox", "checkpoint"} {
		t.Run(table, func(t *testing.T) {
			withBudget(t, rejecting, func(n *budgeted) {
				for range 40 {
					n.Send("a", "old", "", `"odd"`)
				}
				n.Steps("old", 1, 60)
				n.AckPending(1000, nil)
				n.damagePage(n.t, testkit.Page{Of: table, Type: "leaf"})

				n.feed(60, true, func(i int) {
					n.Send("a", "new", "", odd("odd"))
					n.emit(i)
				})
				n.mustFit()
			})
		})
	}
}

func TestBudgetLeavesTimeToReadTheNewestOutcome(t *testing.T) {
	withBudget(t, scripted, func(n *budgeted) {
		n.feed(80, false, n.emit)
		<-time.After(time.Minute)
		n.Send("a", "job", "", `{"next": "done"}`)
		n.settle()
		for n.runTask(n.t.Context(), "retention failed", n.cleaner.RunBatch) {
			n.wantCount(1, "inbox WHERE run_name = 'job'")
		}

		n.clean(time.Second)
		n.wantCount(0, "inbox WHERE run_name = 'job'")
	})
}

func TestUnconfirmedRecordsGoLastWithAWarning(t *testing.T) {
	withBudget(t, scripted, func(n *budgeted) {
		folds := outbox.NewFoldTracker(n.newOutbox(), n.log)
		n.confirm(folds)
		n.feed(30, true, n.emit)
		testkit.Must(n.t, folds.Refresh(n.t.Context()))
		n.wantCount(31, "outbox")
		n.wantCount(1, "run WHERE oldest > 10")
		if folds.Health() != "" {
			n.t.Errorf("warning without a loss: %s", folds.Health())
		}

		n.feed(100, true, n.emit)
		testkit.Must(n.t, folds.Refresh(n.t.Context()))
		n.mustFit()
		if kept := n.Number("SELECT count(*) FROM outbox"); kept < 30 || !strings.Contains(folds.Health(), "has deleted") {
			n.t.Errorf("%d records are left, and the warning is %q", kept, folds.Health())
		}
	})
}

func TestBudgetKeepsTheNameAndOutcomeOfAFinishedRunForTheWindow(t *testing.T) {
	withBudget(t, scripted, func(n *budgeted) {
		n.feed(100, true, func(i int) {
			run, state := fmt.Sprint("order", i), `"state": {"postrider_journal":3,"journal":[{"data":`+n.noise()+`}]`
			n.Send("a", run, "", "{"+state+`}, "commands": [{"type": "timeout", "data": {}, "in": "1h"}]}`)
			n.Send("a", run, "", "{"+state+`,"outcome":{"result": 1.50}}, "next": "done"}`)
		})
		n.feed(1, true, func(int) { n.Send("a", "plain", "", padded(`"state": "receipt", "next": "done"`)) })
		n.clean(time.Hour)
		n.clean(8 * time.Hour)
		n.feed(40, true, n.emit)

		n.mustFit()
		n.MustBe("order0", "done", `{"postrider_journal":4,"outcome":{"result": 1.50},"journal":[]}`)
		n.MustBe("plain", "done", `"receipt"`)
		n.wantCount(101, "checkpoint WHERE branch <> (SELECT live FROM run WHERE name = 'r')")
		if _, err := n.TrySend("a", "order0", "", "{}"); !errors.Is(err, ErrConflict) {
			n.t.Errorf("a repeated start: %v", err)
		}
		n.Must(admin.RemoveRun(n.t.Context(), n.store, "d", "order1", ""))
		n.Must(admin.Reopen(n.t.Context(), n.store, "d", "plain", ""))

		n.clean(11 * time.Hour)
		n.feed(5, true, n.emit)
		n.wantCount(0, "tombstone")
		n.wantCount(2, "run")
		n.wantCount(0, "checkpoint WHERE branch NOT IN (SELECT id FROM branch)")
	})
}

// rejecting fails for an input that is a string, with the start of that string as the error.
func rejecting(ctx context.Context, s agent.Step) (agent.Effects, error) {
	if text, ok := strings.CutPrefix(string(s.Input.Data), `"`); ok {
		return agent.Effects{}, &agent.Error{Code: agent.Terminal, Message: strings.TrimRight(text, ` "`)}
	}
	return scripted(ctx, s)
}

func odd(message string) string { return `"` + message + strings.Repeat(" ", 10_000) + `"` }

func (n *budgeted) deadTimer(int) {
	n.Send("a", "valve", "", `{"commands": [{"type": "close", "data": `+odd("stuck")+`, "in": "1ms"}]}`)
}

func TestBudgetThinsTheDeadLettersOfUnattendedAgents(t *testing.T) {
	withBudget(t, rejecting, func(n *budgeted) {
		n.feed(3, true, func(i int) {
			n.Send("attended", "desk", "", odd("rare"))
			n.Send("a", "r", fmt.Sprint("rare", i), odd("rare"))
		})
		n.feed(8, true, n.deadTimer)
		n.feed(200, true, func(i int) {
			n.Send("a", fmt.Sprint("message", i), fmt.Sprint("odd", i), odd(fmt.Sprint("no reading ", i)))
			if i == 100 {
				n.resetCleaner()
			}
		})

		n.mustFit()
		n.wantCount(3, "inbox WHERE outcome = 'dead' AND agent = 'attended'")
		n.wantCount(8, "inbox WHERE outcome = 'dead' AND type = 'close'")
		n.wantCount(4, "inbox WHERE input_id IN ('rare0', 'rare2', 'odd0', 'odd199')")
		deleted := 200 - n.Number("SELECT count(*) FROM inbox WHERE input_id LIKE 'odd%'")
		want := fmt.Sprintf("[+%d similar, deleted for --max-disk] agent says terminal: no reading 0", deleted)
		b, err := query.ReadBounds(n.t.Context(), n.store)
		if got := n.Value("SELECT reason FROM inbox WHERE input_id = 'odd0'"); got != want || b.DeletedDeadLetters != deleted+1 {
			n.t.Errorf("the first has the reason %q, want %q; the total is %d, %v", got, want, b.DeletedDeadLetters, err)
		}

		n.feed(100, true, n.deadTimer)
		n.mustFit()
		n.wantCount(2, "inbox WHERE input_id LIKE 'odd%'")
		n.wantCount(2, "run WHERE name LIKE 'message%'")
	})
}

func TestBudgetKeepsDeadQuestionsThatAreOwedAnAnswer(t *testing.T) {
	withBudget(t, rejecting, func(n *budgeted) {
		n.feed(5, true, func(int) { n.Send("a", "asked", "", odd("no")) })
		n.Exec(`UPDATE inbox SET attributes = '{"from":{"id":"ask:1"}}'`)
		n.feed(50, true, n.emit)
		n.wantCount(5, "inbox WHERE outcome = 'dead'")
	})
}

// A period that is set on a full disk must not start counting only then.
func TestLongerRetentionPeriodTakesEffectAtOnce(t *testing.T) {
	withBudget(t, scripted, func(n *budgeted) {
		for i := 1; i <= 40; i++ {
			n.Steps("r", i, i)
			n.clean(12 * time.Hour)
		}
		n.o.KeepFor = 10 * day
		n.runRetention()
		n.wantCount(1, "run WHERE oldest BETWEEN 19 AND 21")
		n.wantCount(1, "(SELECT count(*) n FROM age) WHERE n <= 23")
	})
}
