package outbox

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/test/sqlsteps"
	"postrider/internal/test/testkit"
	"postrider/internal/test/testsize"
)

func order(topic, value string) record.Record {
	r := message(topic)
	r.Data = []byte(value)
	return r
}

// route adds or removes the device broker, and returns the outbox whose relay sends the messages.
func (b *fixture) route(deviceBroker bool) *Outbox {
	b.t.Helper()
	if _, err := b.Route(context.Background(), Routing{DeviceBroker: deviceBroker}); err != nil {
		b.t.Fatalf("route: %v", err)
	}
	if deviceBroker {
		return b.DeviceQueue()
	}
	return b.Outbox
}

// sender reads and acknowledges records like one session of a relay.
type sender struct {
	t        testkit.T
	box      *Outbox
	cursor   Cursor
	inFlight []Item
}

func (s *sender) read(limit int) []Item {
	s.t.Helper()
	items, err := s.box.Drain(context.Background(), "", &s.cursor, limit)
	if err != nil {
		s.t.Fatalf("drain: %v", err)
	}
	s.inFlight = append(s.inFlight, items...)
	return items
}

// ack acknowledges the first n records in flight.
func (s *sender) ack(n int) {
	s.t.Helper()
	var list []Shipped
	seen := map[int64]bool{}
	for _, it := range slices.Backward(s.inFlight[:n]) {
		if !seen[it.Branch] {
			list, seen[it.Branch] = append(list, shippedUpTo(it)), true
			s.cursor.Settle(it.Branch, it.LSN)
		}
	}
	s.inFlight = s.inFlight[n:]

	fence, err := s.box.Lease(context.Background(), "test")
	if err == nil {
		err = s.box.Ack(context.Background(), fence, list)
	}
	if err != nil {
		s.t.Fatalf("ack: %v", err)
	}
}

// expect reads once, and compares the payloads of the messages and commands.
func (s *sender) expect(when, want string) {
	s.t.Helper()
	var got []string
	for _, it := range s.read(Window) {
		if expired, _ := s.box.CheckExpiry(&it); it.Kind != record.Event && !it.Withheld && !expired {
			got = append(got, string(it.Data))
		}
	}
	if strings.Join(got, " ") != want {
		s.t.Fatalf("%s: got %q, want %q", when, got, want)
	}
}

func withEachBroker(t *testing.T, test func(t *testing.T, deviceBroker bool)) {
	t.Parallel()
	t.Run("one broker", func(t *testing.T) { test(t, false) })
	t.Run("two brokers", func(t *testing.T) { test(t, true) })
}

// Drain always returns the oldest pending message of a topic that is not in flight, and finally all of them.
func TestTopicOrderAgreesWithItsModel(t *testing.T) {
	t.Parallel()
	for seed := range uint64(testsize.Full(12, 60)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			m := &orderModel{fixture: newFixture(t), rand: rand.New(rand.NewPCG(seed, 0))}
			for i := range 5 {
				m.live = append(m.live, m.root(fmt.Sprint("t", i%2)))
				m.fill(m.live[i], 1)
			}

			m.switchBroker()
			for range 120 {
				m.act()
			}
			for m.s.ack(len(m.s.inFlight)); m.read(50) > 0; {
				m.s.ack(len(m.s.inFlight))
			}
			if n := m.queryInt("SELECT count(*) FROM record_state WHERE kind = 'message' AND state = 'pending'"); n > 0 {
				t.Errorf("%d messages stay pending", n)
			}
		})
	}
}

type orderModel struct {
	*fixture
	rand *rand.Rand
	live []int64
	s    *sender
}

func (m *orderModel) act() {
	run := m.rand.IntN(len(m.live))
	switch n := m.rand.IntN(24); {
	case n < 12:
		records := slices.Repeat([]record.Record{event("1")}, []int{0, 0, 0, 1, 2, quantum + 3}[m.rand.IntN(6)])
		for range 1 + m.rand.IntN(3) {
			records = append(records, message(fmt.Sprint("topic/", m.rand.IntN(3))))
		}
		m.add(m.live[run], records...)
	case n < 17:
		m.read(1 + m.rand.IntN(60))
	case n < 20:
		m.s.ack(m.rand.IntN(len(m.s.inFlight) + 1))
	case n == 20:
		sent := m.rand.IntN(len(m.s.inFlight) + 1)
		m.s.cursor.Return(m.s.inFlight[sent:])
		m.s.inFlight = m.s.inFlight[:sent]
	case n == 21:
		m.reconnect()
	case n == 22:
		first := m.queryInt("SELECT fork_lsn + 1 FROM branch WHERE id = ?", m.live[run])
		m.live[run] = m.rewind(m.live[run], max(first, m.heads[m.live[run]].LSN-m.rand.Int64N(4)))
		m.exec("UPDATE device_queue SET exportable = min(exportable, (SELECT exportable FROM branch WHERE id = device_queue.id))")
	default:
		m.switchBroker()
	}
}

func (m *orderModel) switchBroker() {
	if m.s != nil && m.s.box != m.Outbox { // the uplink passes some messages, which makes them leftovers
		uplink := &sender{t: m.t, box: m.Outbox}
		uplink.ack(len(uplink.read(1 + m.rand.IntN(300))))
	}
	m.s = &sender{t: m.t, box: m.route(m.rand.IntN(2) == 0)}
	m.reconnect()
}

func (m *orderModel) reconnect() {
	m.s.inFlight = nil
	if m.s.cursor.Restart(); m.s.box == m.Outbox && m.rand.IntN(2) == 0 {
		m.s.cursor.Batch(time.Hour)
	}
}

func (m *orderModel) read(limit int) int {
	pending, err := sqlite.All(context.Background(), m.store, "",
		"SELECT id, destination FROM record_state WHERE kind = 'message' AND state = 'pending' ORDER BY id", nil,
		func(p *PendingMessage) []any { return []any{&p.ID, &p.Topic} })
	if err != nil {
		m.t.Fatalf("list pending messages: %v", err)
	}

	unread := map[string][]int64{}
	for _, p := range pending {
		if !slices.ContainsFunc(m.s.inFlight, func(it Item) bool { return it.ID == p.ID }) {
			unread[p.Topic] = append(unread[p.Topic], p.ID)
		}
	}

	items := m.s.read(limit)
	for _, it := range items {
		if it.Kind != record.Message || it.Withheld {
			continue
		}
		if slices.Index(unread[it.Topic], it.ID) != 0 {
			m.t.Fatalf("got message %d on %s, whose unread messages are %v", it.ID, it.Topic, unread[it.Topic])
		}
		unread[it.Topic] = unread[it.Topic][1:]
	}
	return len(items)
}

func TestStuckBranchHoldsItsTopicForALimitedTime(t *testing.T) {
	const hold = "UPDATE %s SET hold_us = 1 << 62 WHERE id = 1"
	withEachBroker(t, func(t *testing.T, deviceBroker bool) {
		for cause, wait := range map[string]time.Duration{"probation": suspectWait, "rejected": rejectedWait, "damaged": rejectedWait} {
			synctest.Test(t, func(t *testing.T) {
				b := newFixture(t)
				s := &sender{t: t, box: b.route(deviceBroker)}
				stuck, waiting, other := b.root("t"), b.root("u"), b.root("t")
				b.add(stuck, order("log", "stuck"), order("valve", "on"))
				b.add(waiting, order("valve", "off"))
				b.add(other, order("lamp", "other"))
				if cause == "damaged" {
					b.exec("UPDATE outbox SET data = x'00' WHERE id = 1")
				} else {
					b.exec(fmt.Sprintf(hold, s.box.queue.table))
				}
				if cause == "rejected" {
					s.cursor.Rejected(&Item{Branch: stuck, LSN: 1})
				}

				s.expect(cause, "other")
				s.ack(1)
				<-time.After(time.Hour) // an outage
				s.cursor.Restart()
				for end := time.Now().Add(wait - maxWaitStep); time.Now().Before(end); <-time.After(s.box.UntilRetry(&s.cursor)) {
					s.expect(cause+", during the wait", "")
				}
				s.expect(cause+", after the wait", "off")

				b.add(stuck, order("valve", "on"))
				b.add(waiting, order("valve", "again"))
				s.expect(cause+", the next time", "again")
			})
		}
	})
}

// addTo appends the records to each of the branches, in one transaction.
func (b *fixture) addTo(branches []int64, records ...record.Record) {
	b.write(func(ctx context.Context, tx *sqlite.Tx) (err error) {
		for _, branch := range branches {
			if b.heads[branch], err = b.append(ctx, tx, branch, slices.Clone(records)); err != nil {
				return err
			}
		}
		return nil
	})
}

// The runs write the topic in the reverse order of their turns. No read waits for an acknowledgement.
func TestSharedTopicHasLinearCost(t *testing.T) {
	withEachBroker(t, func(t *testing.T, deviceBroker bool) {
		cost := func(runs int) (steps int) {
			counter, path := sqlsteps.New(t)
			b := newFixtureOn(t, testkit.OpenStore(t, path, "n1", sqlite.Options{}))
			s := &sender{t: t, box: b.route(deviceBroker)}
			var branches []int64
			for range runs {
				branches = append(branches, b.root("t"))
			}
			for range 4 {
				b.addTo(branches, message("valve"))
				slices.Reverse(branches)
			}

			counter.Take()
			for len(s.inFlight) < 4*runs {
				if n := len(s.read(20)); n != 20 {
					t.Fatalf("a read returned %d of 20 messages", n)
				}
			}
			for _, n := range counter.Take() {
				steps += n
			}

			if s.ack(4 * runs); s.cursor.order.count+len(s.cursor.order.topics)+len(s.cursor.order.branches) > 0 {
				t.Errorf("the index keeps %d series", s.cursor.order.count)
			}
			return steps
		}
		if few, many := cost(40), cost(320); many > 10*few {
			t.Errorf("8 times the runs take %d steps instead of %d", many, few)
		}
	})
}

func TestOrderHoldsBeyondAFullIndex(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	s := &sender{t: t, box: b.Outbox}
	first, second, filler, last := b.root("t"), b.root("t"), b.root("t"), b.root("u")
	b.add(first, order("valve", "1"))
	b.add(second, order("valve", "2"))
	b.bulk(filler, scanPage)
	b.exec("UPDATE branch SET shipped = head_lsn WHERE id = ?", filler)
	b.add(last, order("valve", "3"))
	b.add(first, order("valve", "4"))

	s.cursor.order.count = maxSeries - 1
	s.expect("while the index is full", "1 2")
	s.ack(2)
	s.expect("when it has room again", "3 4")
}

func TestDamagedPageDoesNotStopTheOrder(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	first, damaged, last := b.root("u"), b.root("t"), b.root("t")
	b.add(first, order("valve", "on"))
	b.fill(damaged, 500)
	b.add(last, order("valve", "off"))
	if err := b.store.Close(); err != nil {
		t.Fatal(err)
	}
	if err := testkit.DamagePage(b.store.Path(), testkit.Page{Of: "outbox", Type: "leaf", Percent: 50}); err != nil {
		t.Fatal(err)
	}

	s := &sender{t: t, box: New(testkit.OpenStore(t, b.store.Path(), "n1", sqlite.Options{}), "n1")}
	s.expect("around the page", "on off")
}

// rebootedNode has a clock without a battery, and runs in a synctest bubble.
type rebootedNode struct {
	*fixture
	wall time.Time // at the start of the bubble
}

// boot opens the database in a new boot, with an unsynchronized clock.
func (n *rebootedNode) boot(t *testing.T, id string) {
	path := filepath.Join(t.TempDir(), "node.db")
	if n.fixture != nil {
		if path = n.store.Path(); n.store.Close() != nil {
			t.Fatal("the store did not close")
		}
	}

	start := time.Now()
	store := testkit.OpenStore(t, path, "n1", sqlite.Options{Clocks: sqlite.Clocks{
		Boot:   id,
		Wall:   func() time.Time { return n.wall.Add(time.Since(start)) },
		Uptime: func() time.Duration { return time.Second + time.Since(start) },
		Status: func() sqlite.ClockStatus { return sqlite.ClockUnsynchronized },
	}})
	if n.fixture == nil {
		n.fixture = newFixtureOn(t, store)
	}
	n.Outbox, n.store = New(store, "n1"), store
}

func (n *rebootedNode) expiring(r record.Record) record.Record {
	r.Expires = n.store.SteadyUS() + (30 * time.Minute).Microseconds()
	return r
}

func (n *rebootedNode) correctClock() {
	n.wall = n.wall.Add(72 * time.Hour)
	n.lease() // commits the revision
}

func newRebootedNode(t *testing.T) *rebootedNode {
	n := &rebootedNode{wall: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)}
	n.boot(t, "first")
	return n
}

func TestExpiringMessageOfAnEarlierBootWaitsForTheClock(t *testing.T) {
	withEachBroker(t, func(t *testing.T, deviceBroker bool) {
		for _, corrected := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				n := newRebootedNode(t)
				old, waiting, other := n.root("t"), n.root("t"), n.root("t")
				n.add(old, order("lamp", "lasting"), n.expiring(order("valve", "on")))
				n.boot(t, "second")
				n.add(waiting, n.expiring(order("valve", "off")))
				n.add(other, n.expiring(order("lamp", "new")))

				s := &sender{t: t, box: n.route(deviceBroker)}
				s.expect("at the start", "lasting new")
				if corrected {
					n.correctClock()
					s.expect("after the correction", "off")
					return
				}

				for end := time.Now().Add(sqlite.MaxClockWait); time.Now().Before(end); <-time.After(s.box.UntilRetry(&s.cursor)) {
					s.expect("during the wait", "")
				}
				s.expect("after the wait", "on off")

				n.correctClock()
				if expired, known := s.box.CheckExpiry(&s.inFlight[2]); known && !expired {
					t.Error("a message that was read before the correction may still be sent")
				}
			})
		}
	})
}

func TestRetriesOfAnEarlierBootWaitForTheClock(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newRebootedNode(t)
		held, sent := n.root("t"), n.root("t")
		n.add(held, n.expiring(message("valve")))
		n.add(sent, n.expiring(command("r")))
		n.write(func(ctx context.Context, tx *sqlite.Tx) error {
			return awaitReceipts(ctx, tx, sent, []Awaited{{LSN: 1, Receiver: "n2"}})
		})
		n.exec("UPDATE unreceipted SET next_us = 1")
		n.exec("UPDATE branch SET hold_us = 1 WHERE id = ?", held)
		n.boot(t, "second")

		due := func() (*Item, []Unreceipted) {
			it, err := n.Suspect(t.Context(), true)
			commands, listErr := n.Unreceipted(t.Context(), 10)
			if err != nil || listErr != nil {
				t.Fatal(err, listErr)
			}
			return it, commands
		}
		if it, commands := due(); it != nil || len(commands) > 0 {
			t.Fatalf("%v and %v do not wait", it, commands)
		}

		n.correctClock()
		<-time.After(clockRetry)
		if it, commands := due(); it == nil || !n.Expired(&it.Record) || len(commands) != 1 || !commands[0].Over {
			t.Errorf("%v and %v have not expired", it, commands)
		}
	})
}
