package executor

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"pgregory.net/rapid"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/internal/salvage"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/outbox"
)

// queuedStep is the input of messenger.
type queuedStep struct {
	Events   int
	Messages []agent.Message
	Next     agent.Next
}

func messenger(_ context.Context, s agent.Step) (agent.Effects, error) {
	var in queuedStep
	err := json.Unmarshal(s.Input.Data, &in)
	events := slices.Repeat([]agent.Event{{Type: "e", Data: []byte("1")}}, in.Events)
	return agent.Effects{Events: events, Messages: in.Messages, Next: in.Next}, err
}

// queuedMessage is a message of the model. Its topic is its index.
type queuedMessage struct {
	run                 string
	step                int64
	size                int
	uplink, expires     bool
	state               string
	abandoned, requeued bool
}

// queueModel plays the relays of both brokers, and predicts the state of every message.
type queueModel struct {
	*node
	machine  *testkit.Clock
	boxes    []*outbox.Outbox // the uplink's, and the device broker's if there is one
	messages []*queuedMessage
	switched bool // the device broker was added or removed
}

func newQueueModel(t *testing.T, failures tester, deviceBroker bool) *queueModel {
	m := &queueModel{machine: &testkit.Clock{}}
	m.node = withFixture(failures, &node{path: filepath.Join(t.TempDir(), "node.db"), clocks: m.machine.Clocks()})
	o := noBackoff
	o.KeepShipped, o.KeepSteps, o.KeepFinished = time.Hour, 3, time.Hour
	m.open(t, singleAgent(agent.Func(messenger)), o)
	m.route(deviceBroker)
	return m
}

func (m *queueModel) route(deviceBroker bool) {
	box := outbox.New(m.store, "n1")
	_, err := box.Route(context.Background(), outbox.Routing{DeviceBroker: deviceBroker})
	testkit.Must(m.T, err)

	m.boxes = []*outbox.Outbox{box}
	if deviceBroker {
		m.boxes = append(m.boxes, box.DeviceQueue())
	}
}

func (m *queueModel) step(run string, in queuedStep) {
	for i := range in.Messages {
		in.Messages[i].Topic = strconv.Itoa(len(m.messages) + i)
	}
	data, err := json.Marshal(in)
	testkit.Must(m.T, err)
	m.Send("a", run, "", string(data))
	m.settle()

	step := m.Show(run).Step
	for _, msg := range in.Messages {
		m.messages = append(m.messages,
			&queuedMessage{run: run, step: step, size: len(msg.Payload), uplink: msg.Uplink, expires: msg.ExpiresIn > 0, state: "pending"})
	}
}

func (m *queueModel) brokerOf(msg *queuedMessage) int {
	if msg.uplink {
		return 0
	}
	return len(m.boxes) - 1
}

// published checks a message that is about to be sent to a broker.
func (m *queueModel) published(broker int, it *outbox.Item) *queuedMessage {
	i, _ := strconv.Atoi(it.Topic)
	msg := m.messages[i]
	if m.brokerOf(msg) != broker || len(it.Data) != msg.size || msg.abandoned ||
		msg.state != "pending" && !(it.Requeued && msg.requeued) {
		m.T.Fatalf("broker %d got message %d: %+v", broker, i, msg)
	}

	for j, earlier := range m.messages[:i] {
		if !it.Requeued && earlier.run == msg.run && earlier.state == "pending" && m.brokerOf(earlier) == broker {
			m.T.Fatalf("message %d passed message %d", i, j)
		}
	}
	return msg
}

// ship is one session at a broker, in which up to limit records are acknowledged. With reject, the broker rejects the
// first message. It returns the number of records.
func (m *queueModel) ship(broker, limit int, reject bool) (n int) {
	ctx, box := context.Background(), m.boxes[broker]
	fence, err := box.Lease(ctx, "test")
	testkit.Must(m.T, err)

	for cursor := new(outbox.Cursor); n < limit; {
		items, err := box.Drain(ctx, "", cursor, 20)
		testkit.Must(m.T, err)
		if len(items) == 0 {
			return n + m.shipRequeued(broker, fence)
		}

		var marks []outbox.Shipped
		for _, it := range items[:min(len(items), limit-n)] { // the PUBACKs of the others are lost
			mark := outbox.Shipped{Branch: it.Branch, LSN: it.LSN, Bytes: it.Bytes, Recorded: it.Recorded}
			switch {
			case it.Kind != record.Message && broker == 1:
				m.T.Fatalf("the device broker got %+v", it)
			case it.Kind != record.Message, it.Withheld:
			case box.Expired(&it.Record):
				m.published(broker, &it).state = "expired"
				mark.Expired = []int64{it.LSN}
			case reject:
				testkit.Must(m.T, box.Ack(ctx, fence, marks))
				m.bury(broker, fence, &it)
				reject = false
				marks = nil
			default:
				m.published(broker, &it).state = "shipped"
			}
			marks = append(marks, mark)
			n++
		}
		testkit.Must(m.T, box.Ack(ctx, fence, marks))
	}
	return n
}

// bury takes a message through probation.
func (m *queueModel) bury(broker int, fence int64, it *outbox.Item) {
	ctx, box := context.Background(), m.boxes[broker]
	testkit.Must(m.T, box.Hold(ctx, fence, it.Branch, it.LSN))

	held, err := box.Held(ctx, 10)
	testkit.Must(m.T, err)
	suspect, err := box.Suspect(ctx, false)
	if err != nil || suspect == nil || suspect.ID != it.ID || len(held) != 1 || held[0].ID != it.ID {
		m.T.Fatalf("record %d is on probation, but got %+v, %+v, %v", it.ID, suspect, held, err)
	}

	if dead, err := box.Tried(ctx, fence, suspect, outbox.Trial{Cause: "rejected", Strike: true, Limit: 1}); !dead {
		m.T.Fatalf("record %d is not dead: %v", it.ID, err)
	}
	m.published(broker, it).state = "dead"
}

func (m *queueModel) shipRequeued(broker int, fence int64) int {
	it, err := m.boxes[broker].Suspect(context.Background(), true)
	testkit.Must(m.T, err)
	if it == nil {
		return 0
	}

	msg := m.published(broker, it)
	msg.state, msg.requeued = "shipped", false
	testkit.Must(m.T, m.boxes[broker].Requeued(context.Background(), fence, it, false))
	return 1
}

// shipAll checks that a broker gets all its messages, whatever the other queue holds.
func (m *queueModel) shipAll(broker int) {
	for m.ship(broker, 1000, false) > 0 {
	}
	for i, msg := range m.messages {
		if m.brokerOf(msg) == broker && (msg.state == "pending" || msg.requeued && !msg.abandoned) {
			m.T.Fatalf("broker %d did not get message %d: %+v", broker, i, msg)
		}
	}
}

func (m *queueModel) list(states ...string) []outbox.Listed {
	list, _, err := m.boxes[0].List(context.Background(), outbox.Filter{States: states, Limit: 10_000})
	testkit.Must(m.T, err)
	return list
}

func (m *queueModel) rewindTo(run string, to int64) {
	withheld := len(m.list("withheld"))
	var want, got []string
	for _, l := range m.list("shipped") {
		if i, err := strconv.Atoi(l.Destination); err == nil && l.Run == run && l.Step > to && !m.messages[i].abandoned {
			want = append(want, l.Destination)
		}
	}

	out := m.Rewind(run, to)
	for _, s := range out.Sent {
		got = append(got, s.Destination)
	}
	slices.Sort(want)
	slices.Sort(got)
	// A record that retention keeps only for its neighbor may be left out.
	complete := m.Value("SELECT 1 FROM remains WHERE what = 4") == ""
	if withheld = len(m.list("withheld")) - withheld; out.Withheld != int64(withheld) || out.Possibly != 0 ||
		complete && !slices.Equal(got, want) {
		m.T.Fatalf("rewind reports %+v, want %d withheld and the messages %v", out, withheld, want)
	}

	for _, msg := range m.messages {
		if msg.run == run && msg.step > to {
			msg.abandoned = true
			if msg.state == "pending" {
				msg.state = "withheld"
			}
		}
	}
	m.settle()
}

// rebuildDeviceMessages does what a salvage does with a damaged table device_message.
func (m *queueModel) rebuildDeviceMessages() {
	m.Exec("DELETE FROM device_message")
	m.Write(func(ctx context.Context, tx *sqlite.Tx) error {
		_, err := salvage.Repair(ctx, tx, &sqlite.LeftOut{Tables: map[string]bool{"device_message": true}})
		return err
	})

	// The salvage clears the links to deleted records, which checkStructure expects to dangle.
	m.Exec("UPDATE outbox SET prev_id = -1 WHERE prev_id IS NULL AND lsn > (SELECT fork_lsn + 1 FROM branch WHERE id = branch)")
	m.Exec("UPDATE branch SET tail_id = -1 WHERE tail_id = 0 AND head_lsn > fork_lsn")

	// Nothing else tells which broker an abandoned message was for. It is not sent in either case.
	for _, l := range m.list(outbox.States...) {
		if i, err := strconv.Atoi(l.Destination); err == nil && m.messages[i].abandoned && m.switched {
			m.messages[i].state = l.State
		}
	}
}

func (m *queueModel) age() {
	for range 3 {
		m.machine.Advance(2 * time.Hour)
		m.runRetention()
	}
}

// check compares the messages with the model, and every way to count or list records with view record_state.
func (m *queueModel) check() {
	ctx, box := context.Background(), m.boxes[0]
	byState, stored := map[string][]outbox.Listed{}, map[string]string{}
	for _, l := range m.list(outbox.States...) {
		byState[l.State] = append(byState[l.State], l)
		stored[l.Destination] = l.State
	}

	for i, msg := range m.messages {
		state, kept := stored[strconv.Itoa(i)]
		needed := msg.state == "pending" || msg.state == "dead" && !msg.abandoned
		if (kept || needed) && state != msg.state || state == "expired" && !msg.expires {
			m.T.Fatalf("message %d is %q, want %+v", i, state, msg)
		}
	}
	for _, state := range []string{"pending", "withheld", "dead", "expired"} {
		if got := m.list(state); !slices.Equal(got, byState[state]) {
			m.T.Fatalf("the %s records are listed as\n%v, want\n%v", state, got, byState[state])
		}
	}

	count := func(state string) int64 { return int64(len(byState[state])) }
	want := outbox.Stats{Pending: count("pending"), Shipped: count("shipped"), Withheld: count("withheld"),
		Dead: count("dead"), Expired: count("expired")}
	for _, l := range byState["pending"] {
		want.PendingBytes += l.Bytes + int64(len(l.Type)+len(l.Destination))
		if i, err := strconv.Atoi(l.Destination); err == nil {
			want.DevicePending += int64(m.brokerOf(m.messages[i]))
		}
	}

	got, err := box.Stats(ctx, "")
	testkit.Must(m.T, err)
	if slices.ContainsFunc(byState["pending"], func(l outbox.Listed) bool { return l.RecordedUS == got.OldestUS }) {
		want.OldestUS = got.OldestUS // after a restore, a branch's first record is not its oldest
	} else if want.Pending > 0 {
		want.OldestUS = -1
	}
	if len(m.boxes) == 1 {
		want.DevicePending = got.DevicePending // leftovers
	}
	if got != want {
		m.T.Fatalf("stats are\n%+v, want\n%+v", got, want)
	}

	summary, err := box.Summary(ctx)
	testkit.Must(m.T, err)
	backlog, err := outbox.Backlog(ctx, m.store)
	if err != nil || summary.Pending != want.Pending || summary.Dead != want.Dead || backlog["d"] != want.Pending {
		m.T.Fatalf("summary %+v and backlog %v, %v; want %+v", summary, backlog, err, want)
	}
}

// Each message reaches the right broker once and in its run's order, whichever queue is ahead, and whenever the device
// broker is added or removed.
func TestBothQueuesAgreeWithTheirModel(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		m := newQueueModel(t, rt, rapid.IntRange(0, 3).Draw(rt, "brokers") < 3)
		defer m.store.Close()
		for _, run := range retentionRuns {
			m.step(run, queuedStep{})
		}

		run := func(t *rapid.T) string { return rapid.SampledFrom(retentionRuns).Draw(t, "run") }
		broker := func(t *rapid.T) int { return rapid.IntRange(0, len(m.boxes)-1).Draw(t, "broker") }
		steps := func(t *rapid.T) {
			kinds := rapid.SampledFrom([]agent.Message{{}, {Payload: make([]byte, 300)}, {Uplink: true}, {ExpiresIn: time.Hour}})
			for range rapid.IntRange(1, 4).Draw(t, "steps") {
				m.step(run(t), queuedStep{
					Events:   rapid.SampledFrom([]int{0, 1, 17}).Draw(t, "events"),
					Messages: rapid.SliceOfN(kinds, 1, 3).Draw(t, "messages"),
				})
			}
		}

		actions := map[string]func(*rapid.T){
			"ship": func(t *rapid.T) {
				m.ship(broker(t), rapid.IntRange(1, 40).Draw(t, "records"), rapid.Bool().Draw(t, "reject"))
			},
			"ship all": func(t *rapid.T) { m.shipAll(broker(t)) },
			"rewind": func(t *rapid.T) {
				name := run(t)
				oldest, _ := strconv.ParseInt(m.Value("SELECT oldest FROM run WHERE name = ?", name), 10, 64)
				m.rewindTo(name, max(oldest, m.Show(name).Step-rapid.Int64Range(1, 5).Draw(t, "steps")))
			},
			"requeue": func(*rapid.T) {
				for _, l := range m.list("dead") {
					i, _ := strconv.Atoi(l.Destination)
					if msg := m.messages[i]; !msg.abandoned && !msg.expires {
						_, err := admin.RequeueRecords(t.Context(), m.store, admin.Selection{Rows: []int64{l.ID}}, "")
						testkit.Must(m.T, err)
						msg.requeued = true
					}
				}
			},
			"restore":       func(*rapid.T) { m.renewAfterRollback() },
			"salvage":       func(*rapid.T) { m.rebuildDeviceMessages() },
			"retention":     func(*rapid.T) { m.age() },
			"switch broker": func(*rapid.T) { m.switched = true; m.route(len(m.boxes) == 1) },
		}

		// Each round does every action once, so that few cases cover their combinations.
		for range 3 {
			for _, name := range rapid.Permutation(slices.Sorted(maps.Keys(actions))).Draw(rt, "actions") {
				if rapid.Bool().Draw(rt, "step first") {
					steps(rt)
				}
				actions[name](rt)
				m.check()
			}
		}

		for broker := range slices.Backward(m.boxes) {
			m.shipAll(broker)
		}
		m.check()
		if row := m.Value("SELECT lsn FROM device_message WHERE record NOT IN (SELECT id FROM outbox)"); row != "" {
			rt.Fatalf("message %s was deleted, but is still in its device queue", row)
		}
	})
}

func TestRunStaysUntilItsDeviceMessagesAreSent(t *testing.T) {
	t.Parallel()
	m := newQueueModel(t, t, true)
	m.step("r", queuedStep{Events: 40, Messages: make([]agent.Message, 2)})
	for range 5 {
		m.step("r", queuedStep{Events: 10})
	}
	m.step("r", queuedStep{Next: agent.Done})
	m.shipAll(0)
	m.age()

	m.check()
	if oldest := m.Value("SELECT oldest FROM run"); oldest != "5" {
		t.Errorf("the oldest step is %q, want 5: pending messages keep no step", oldest)
	}
	_, err := admin.RemoveRun(t.Context(), m.store, "d", "r", "")
	if want := "conflict: run r cannot be removed: 2 of its records are not shipped yet"; fmt.Sprint(err) != want {
		t.Errorf("removing the run: %v, want %s", err, want)
	}

	m.shipAll(1)
	m.age()
	for _, table := range []string{"run", "outbox", "device_message", "device_queue"} {
		if rows := m.Value("SELECT count(*) FROM " + table); rows != "0" {
			t.Errorf("%s rows of %s are left", rows, table)
		}
	}
}

func TestDeviceBrokerAdoptsALongBacklog(t *testing.T) {
	t.Parallel()
	m := newQueueModel(t, t, false)
	for i := range 6 {
		m.step(retentionRuns[i%2], queuedStep{Events: 400, Messages: []agent.Message{{}, {Uplink: true}}})
	}

	m.route(true)
	m.shipAll(1)
	m.check()
}

// A damaged message holds its own run, even after the branch queue has passed it, until a salvage drops it.
func TestDamagedDeviceMessage(t *testing.T) {
	t.Parallel()
	m := newQueueModel(t, t, true)
	m.step("r0", queuedStep{Messages: make([]agent.Message, 3)})
	m.step("r1", queuedStep{Messages: make([]agent.Message, 1)})
	m.shipAll(0)
	m.Exec("UPDATE outbox SET data = x'00' WHERE topic = '1'")

	sent := m.ship(1, 100, false)
	damage, err := m.boxes[0].Damaged(t.Context())
	if sent != 2 || err != nil || len(damage) != 1 || !damage[0].Held || damage[0].LSN != 3 {
		t.Fatalf("%d messages were sent, and the damage is %v, %v", sent, damage, err)
	}

	if lost := m.salvage(t).Lost; len(lost) != 1 || lost[0].Unshipped != 1 {
		t.Errorf("the salvage reports %+v", lost)
	}
	m.messages[1].state = "dropped"
	m.route(true)
	m.shipAll(1)
}

// postrider dev makes records pending again for its fold. The devices must not get the messages among them.
func TestReshippedMessagesDoNotReachTheDeviceBroker(t *testing.T) {
	t.Parallel()
	m := newQueueModel(t, t, false)
	for range 2 { // before and after the device broker is added
		m.step("r", queuedStep{Events: 1, Messages: make([]agent.Message, 2)})
		m.shipAll(len(m.boxes) - 1)
		m.step("r", queuedStep{Messages: make([]agent.Message, 1)})

		_, err := m.boxes[0].Reship(t.Context(), func(context.Context, record.BranchKey) (int64, error) { return 0, nil })
		testkit.Must(m.T, err)
		m.route(true)
		m.shipAll(1)
		m.AckPending(100, nil)
	}
}

// The first branch has more messages than fit into its turn, and the second has none.
func TestDeviceMessagesKeepTheirOrderAcrossRewinds(t *testing.T) {
	t.Parallel()
	m := newQueueModel(t, t, true)
	m.step("r", queuedStep{Messages: make([]agent.Message, 70)})
	for step := range int64(2) {
		m.step("r", queuedStep{})
		m.step("r", queuedStep{})
		m.rewindTo("r", 2+step)
	}

	m.step("r", queuedStep{Messages: make([]agent.Message, 1)})
	m.shipAll(1)
}
