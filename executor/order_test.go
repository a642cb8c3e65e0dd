package executor

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"postrider/executor/admin"
	"postrider/executor/internal/inbox"
	"postrider/executor/query"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/internal/test/testsize"
	"postrider/outbox"
)

const expiresSoon = `,"expires_in":"5s"`

// onLink runs a subtest, after which no command may be left waiting.
func onLink(t *testing.T, name string, test func(l *commandLink)) {
	runInBubble(t, name, func(t *testing.T) {
		l := newCommandLink(t)
		test(l)
		l.wantRows(l.to, "waiting_command", 0)
	})
}

// send makes run s send one command per step.
func (l *commandLink) send(types ...string) {
	for _, typ := range types {
		l.command("s", typ, "")
	}
}

// deliverEarly delivers commands that must wait.
func (l *commandLink) deliverEarly(list transmissions) {
	l.t.Helper()
	before := l.consumed()
	l.deliver(list)
	l.wantConsumed(before)
}

func (l *commandLink) bury(typ string) {
	id := l.row(l.from, "outbox", typ).Rows[0]
	branch := l.from.Number("SELECT branch FROM outbox WHERE id = ?", id)
	lsn := l.from.Number("SELECT lsn FROM outbox WHERE id = ?", id)
	l.from.Write(func(ctx context.Context, tx *sqlite.Tx) error { return outbox.Bury(ctx, tx, branch, lsn, id, false) })
}

type operatorAction func(context.Context, *sqlite.Store, admin.Selection, string) ([]admin.Handled, error)

func (l *commandLink) operate(action operatorAction, n *node, table, typ string) {
	l.t.Helper()
	_, err := action(l.t.Context(), n.store, l.row(n, table, typ), "")
	testkit.Must(l.t, err)
}

func TestCommandsKeepTheirOrder(t *testing.T) {
	t.Parallel()
	onLink(t, "pipelined, and receipted only on release", func(l *commandLink) {
		l.send("A", "B", "C")
		sent := l.ship()
		l.deliverEarly(sent.only("C", "B", "C"))
		l.wantRows(l.from, "receipt", 0)

		l.crashReceiver()
		l.deliver(sent.only("A"))
		l.wantConsumed("A B C")
		l.wantRows(l.from, "receipt WHERE outcome = 'stored'", 3)
		l.wantRows(l.to, "inbox", 3)
	})

	onLink(t, "resends", func(l *commandLink) {
		l.send("A", "B")
		l.ship()
		<-time.After(time.Minute)
		l.deliver(l.resend().only("B", "A"))
		l.wantConsumed("A B")
	})

	onLink(t, "other senders pass", func(l *commandLink) {
		l.send("A", "B")
		l.command("other", "X", "")
		l.deliver(l.ship().only("B", "X"))
		l.wantConsumed("X")
		l.round()
		l.wantConsumed("X A B")
	})

	onLink(t, "hand-over", func(l *commandLink) {
		l.send("A")
		l.handOver("s", "B")
		l.send("C")
		l.wantRows(l.from, "record_state WHERE run = '~node' AND type = 'B'", 1)
		l.deliver(l.ship().only("C", "B", "A"))
		l.wantConsumed("A B C")
	})

	onLink(t, "rewind", func(l *commandLink) {
		l.send("A", "undone")
		l.from.Rewind("s", 1)
		l.send("B")
		l.deliver(l.ship().only("B", "A"))
		l.wantConsumed("A B")
	})

	onLink(t, "rekey", func(l *commandLink) {
		l.send("A", "B")
		l.deliverEarly(l.inFlight().only("B"))
		if l.rekey() == 0 {
			l.t.Fatal("no record got a new key")
		}
		l.send("C")
		l.deliver(l.ship().only("C", "B", "A"))
		l.wantConsumed("A B C")
	})

	onLink(t, "restored sender has forgotten a waiting command", func(l *commandLink) {
		restore := l.backUp(l.from)
		l.send("A", "B")
		l.deliverEarly(l.ship().only("B"))
		restore()
		l.send("C")
		l.deliver(l.ship())
		l.wantConsumed("B C")
	})

	onLink(t, "restored receiver has lost a receipted command", func(l *commandLink) {
		restore := l.backUp(l.to)
		l.send("A")
		l.deliver(l.ship())
		restore()
		l.send("B")
		l.deliverEarly(l.ship())
		l.round()
		l.wantConsumed("A B")
	})

	onLink(t, "crash during the release of a long chain", func(l *commandLink) {
		var types []string
		for i := range inbox.RouteBatchSize + 5 {
			types = append(types, fmt.Sprint("c", i))
		}
		l.send(types...)
		sent := l.ship()
		l.deliverEarly(sent[1:])
		l.arrive(sent[:1])
		l.wantRows(l.to, "waiting_command WHERE outcome IS NULL", 4)

		l.crashReceiver()
		l.deliver(nil)
		l.wantConsumed(strings.Join(types, " "))
		l.wantRows(l.from, "unreceipted", 0)
	})
}

// In each case B waits for A, which then disappears. One report must be enough.
func TestVanishedPredecessorDoesNotBlock(t *testing.T) {
	t.Parallel()
	for name, vanish := range map[string]func(l *commandLink){
		"expired":         func(*commandLink) { <-time.After(6 * time.Second) },
		"withheld":        func(l *commandLink) { l.from.Rewind("s", 0) },
		"dead-lettered":   func(l *commandLink) { l.bury("A") },
		"sender replaced": (*commandLink).replaceSender,
		"dropped": func(l *commandLink) {
			l.ship()
			l.operate(admin.DropRecords, l.from, "outbox", "A")
		},
	} {
		onLink(t, name, func(l *commandLink) {
			l.command("s", "A", expiresSoon)
			l.send("B")
			l.deliverEarly(l.inFlight().only("B"))
			vanish(l)
			l.report()
			l.deliver(nil)
			l.wantConsumed("B")
		})
	}

	onLink(t, "withheld hand-over", func(l *commandLink) {
		l.handOver("s", "A")
		l.from.Rewind("s", 0)
		l.send("B")
		l.deliver(l.ship())
		l.wantConsumed("B")
	})

	onLink(t, "sender restored", func(l *commandLink) {
		restore := l.backUp(l.from)
		l.send("A", "B")
		l.deliverEarly(l.ship().only("B"))
		restore()
		l.round()
		l.wantConsumed("B")
	})

	onLink(t, "receiver replaced", func(l *commandLink) {
		l.send("A", "B")
		sent := l.ship()
		l.deliver(sent.only("A"))
		l.replaceReceiver()
		l.deliverEarly(sent.only("B"))
		l.round()
		l.wantConsumed("B")
	})

	onLink(t, "pruned before the receiver is restored", func(l *commandLink) {
		restore := l.backUp(l.to)
		l.send("A", "B")
		sent := l.ship()
		l.deliver(sent)

		l.from.o.KeepShipped = time.Hour
		l.from.runRetention()
		<-time.After(3 * time.Hour)
		l.from.runRetention()
		l.wantRows(l.from, "command_order", 0)

		restore()
		l.deliverEarly(sent.only("B"))
		l.round()
		l.wantConsumed("B")
	})

	onLink(t, "a resend also ends the wait", func(l *commandLink) {
		l.command("s", "A", expiresSoon)
		l.send("B")
		l.deliverEarly(l.ship().only("B"))
		<-time.After(time.Minute)
		l.deliver(l.resend())
		l.wantConsumed("B")
	})
}

// B ends at the receiver while it waits for A. C must still wait for A, and for nothing else.
func TestEndedCommandKeepsItsPlace(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"expired", "dropped", "invalid", "unknown agent"} {
		onLink(t, name, func(l *commandLink) {
			l.send("A")
			l.command("s", "B", expiresSoon)
			l.send("C")
			sent := l.ship()
			switch name {
			case "invalid":
				sent[1].InputID = strings.Repeat("x", 1000)
			case "unknown agent":
				sent[1].ToAgent = "nobody"
			}
			l.deliverEarly(sent[1:])

			switch name {
			case "expired":
				<-time.After(l.to.router.Delay())
				l.deliverEarly(nil)
				l.wantRows(l.to, "inbox WHERE outcome = 'dead' AND reason LIKE 'expired while%'", 1)
			case "dropped":
				l.operate(admin.Drop, l.to, "inbox", "B")
			}
			l.deliverEarly(sent[1:])

			l.deliver(sent[:1])
			l.wantConsumed("A C")
			l.wantRows(l.to, "inbox", 3)
			l.wantRows(l.from, "receipt WHERE outcome = 'dead'", 1)
		})
	}
}

func TestRequeuedCommandsAreExemptFromOrder(t *testing.T) {
	t.Parallel()
	onLink(t, "dead letter of the sender", func(l *commandLink) {
		l.send("A", "B")
		l.bury("B")
		l.ship()
		l.operate(admin.RequeueRecords, l.from, "outbox", "B")
		it, err := l.from.newOutbox().Suspect(l.t.Context(), true)
		testkit.Must(l.t, err)
		l.deliver(transmissions{it.Record})
		l.wantConsumed("B")
	})

	for name, delay := range map[string]time.Duration{"waiting": 0, "expired while waiting": time.Minute} {
		onLink(t, name, func(l *commandLink) {
			l.send("A")
			l.command("s", "B", expiresSoon)
			sent := l.ship()
			l.deliverEarly(sent.only("B"))
			<-time.After(delay)
			l.deliverEarly(nil)

			l.operate(admin.Requeue, l.to, "inbox", "B")
			l.deliver(nil)
			l.deliver(sent)
			l.wantConsumed("B A")
		})
	}
}

func TestWaitingCommandIsVisible(t *testing.T) {
	t.Parallel()
	onLink(t, "listing, log and metric", func(l *commandLink) {
		l.send("A", "B")
		l.deliverEarly(l.ship().only("B"))

		filter := query.InputFilter{Run: "v", States: []string{query.InputWaiting}, Limit: 10}
		list, _, err := query.Inputs(l.t.Context(), l.to.store, filter)
		testkit.Must(l.t, err)
		const reason = "waits for an earlier command from run s of node n1"
		if len(list) != 1 || list[0].Reason != reason || list[0].DueUS != list[0].ArrivedUS {
			l.t.Errorf("listed %+v", list)
		}
		if n := l.to.store.Warnings("command waits for an earlier command from the same run"); n != 1 {
			l.t.Errorf("logged %d warnings, want 1", n)
		}

		const metric = `# HELP postrider_commands_waiting Commands from other nodes that wait for an earlier command.
			# TYPE postrider_commands_waiting gauge
			postrider_commands_waiting 1` + "\n"
		testkit.Must(l.t, testutil.CollectAndCompare(l.to.Executor, strings.NewReader(metric), "postrider_commands_waiting"))
		l.round()
	})
}

// A node of 0.6.0 sends a copy on the legacy topic after a command, if it is in doubt about its receiver.
func TestCopyOnTheLegacyTopicIsADeadLetterOnlyWithoutItsCommand(t *testing.T) {
	t.Parallel()
	onLink(t, "copies", func(l *commandLink) {
		l.send("A", "B")
		sent := l.ship()
		expectCopy := func(name string, want record.Outcome) {
			l.t.Helper()
			decoder := ingress.Ingress{Node: "n2"}
			in := decoder.Decode("postrider/v1/d/nodes/n2/inbox", sent.only(name)[0].AppendCloudEvent(nil), false)
			if got := l.to.Deliver(in...); len(got) != 1 || got[0] != want {
				l.t.Errorf("the copy of %s has the outcomes %q, want %s", name, got, want)
			}
		}

		l.deliverEarly(sent.only("B"))
		expectCopy("B", record.Duplicate) // B waits
		expectCopy("A", record.DeadInput)
		l.deliver(sent.only("A")) // the dead letter has not used up the command
		expectCopy("A", record.Duplicate)
		expectCopy("B", record.Duplicate)
	})
}

// No statement about order may scan or sort, so a command's cost does not depend on the backlog.
func TestCommandOrderQueryPlans(t *testing.T) {
	t.Parallel()
	onLink(t, "plans", func(l *commandLink) {
		var all []string
		l.from.before = func(q string) error { all = append(all, q); return nil }
		l.to.before = l.from.before
		l.command("s", "A", expiresSoon)
		l.handOver("s", "B")
		l.deliverEarly(l.ship().only("B"))
		l.report()
		<-time.After(6 * time.Second)
		l.round()

		all = slices.Concat(all, l.from.store.Queries(), l.to.store.Queries())
		for _, q := range slices.Compact(slices.Sorted(slices.Values(all))) {
			if !strings.Contains(q, "command_order") && !strings.Contains(q, "waiting_command") {
				continue
			}

			rows, err := l.to.store.Reader().Query("EXPLAIN QUERY PLAN "+q, slices.Repeat([]any{2}, 30)...)
			testkit.Must(l.t, err)
			for rows.Next() {
				var step string
				testkit.Must(l.t, rows.Scan(new(int), new(int), new(int), &step))
				oneRow := step == "SCAN CONSTANT ROW" || step == "SCAN c" && strings.HasPrefix(q, "WITH c ")
				if strings.HasPrefix(step, "SCAN ") && !oneRow || strings.Contains(step, "TEMP B-TREE") ||
					strings.Contains(step, "command_stream") && !strings.Contains(step, "(epoch,n)<") {
					l.t.Errorf("query plan has %s for:\n%s", step, q)
				}
			}
			testkit.Must(l.t, rows.Err())
		}
	})
}

// Two runs send commands over a link that loses, repeats and reorders them. At any time the receiver has consumed a
// prefix of each run's commands, and in the end all of them.
func TestCommandOrderModel(t *testing.T) {
	t.Parallel()
	for seed := range uint64(testsize.Full(1, 12)) {
		onLink(t, fmt.Sprint("seed ", seed), func(l *commandLink) {
			random := rand.New(rand.NewPCG(seed, 1))
			l.lose = func() bool { return random.IntN(3) == 0 }
			restoreReceiver := l.backUp(l.to)
			sent := map[string][]string{}
			var network transmissions

			for i := range 120 {
				run := []string{"p", "q"}[random.IntN(2)]
				typ := fmt.Sprint(run, i)
				switch n := random.IntN(40); {
				case n < 8:
					l.command(run, typ, "")
					sent[run] = append(sent[run], typ)
				case n < 11:
					l.handOver(run, typ)
					sent[run] = append(sent[run], typ)
				case n < 13:
					network = append(network, l.inFlight()...)
				case n < 20:
					<-time.After(10 * time.Second)
					network = slices.Concat(network, l.ship(), l.resend())
				case n < 32:
					random.Shuffle(len(network), func(a, b int) { network[a], network[b] = network[b], network[a] })
					l.deliver(network[:len(network)/2])
					network = network[random.IntN(len(network)+1):]
				case n < 36:
					l.report()
				case n == 36:
					l.crashReceiver()
				case n == 37:
					restoreReceiver = l.backUp(l.to)
				case n == 38:
					restoreReceiver()
				default:
					l.rekey()
				}
				l.wantPrefixes(sent)
			}

			l.lose = func() bool { return false }
			l.announce()
			<-time.After(2 * time.Hour)
			l.round()
			l.round()
			if missing := l.wantPrefixes(sent); missing > 0 {
				l.t.Errorf("%d commands were not consumed", missing)
			}
			l.wantRows(l.from, "unreceipted", 0)
		})
	}
}

// wantPrefixes checks the consumed commands against those sent by each run, and returns how many are missing.
func (l *commandLink) wantPrefixes(sent map[string][]string) (missing int) {
	l.t.Helper()
	for run, want := range sent {
		got := slices.DeleteFunc(strings.Fields(l.consumed()), func(s string) bool { return !strings.HasPrefix(s, run) })
		if len(got) > len(want) || !slices.Equal(got, want[:len(got)]) {
			l.t.Fatalf("consumed %v, want a prefix of %v", got, want)
		}
		missing += len(want) - len(got)
	}
	return missing
}
