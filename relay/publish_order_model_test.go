package relay_test

import (
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"postrider/agent"
	"postrider/internal/sqlite"
	"postrider/internal/test/mqtttest"
	"postrider/relay"
)

// modelMessage is a message of the model. Its payload is its index, so payloads ascend in commit order.
type modelMessage struct {
	Topic                   string
	Retain, Poison, Expires bool

	run      string
	arrived  bool // the broker has stored it
	requeued bool // it may arrive after later records of its run
}

// modelAction is one random action. Each kind uses only some of the fields.
type modelAction struct {
	Kind, Run  string
	Padding, N int
	Messages   []modelMessage
}

var modelActions = rapid.SliceOfN(rapid.Custom(func(t *rapid.T) modelAction {
	a := modelAction{Run: rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "run"), N: rapid.IntRange(1, 6).Draw(t, "n"),
		Kind: rapid.SampledFrom([]string{"step", "step", "step", "start", "wait", "cut", "stop", "step", "kill", "rewind", "requeue", "prune", "rekey", "upgrade",
			"switch broker", "switch broker"}).Draw(t, "kind")}
	if a.Kind == "step" {
		a.Padding = rapid.SampledFrom([]int{0, behindOneBatch, 70}).Draw(t, "padding")
		a.Messages = rapid.SliceOfN(rapid.Custom(func(t *rapid.T) modelMessage {
			fate := rapid.IntRange(0, 7).Draw(t, "fate")
			return modelMessage{
				Topic:  rapid.SampledFrom([]string{pump, "valve/set"}).Draw(t, "topic"),
				Retain: fate < 2, Poison: fate == 5, Expires: fate == 6,
			}
		}), 1, 3).Draw(t, "messages")
	}
	return a
}), 12, 30)

// messageModel is a node and what its broker has stored. The broker's lock guards the fields that receive uses.
type messageModel struct {
	*deviceNode
	messages []*modelMessage
	value    map[string]int // by topic: the last message
	newest   map[string]int // by run and by topic: the newest message that has arrived
	cutIn    int            // the broker disconnects after storing that many more messages; 0: never
	mended   bool           // the broker accepts poison messages
	problem  error
}

// Whatever happens to a backlog, each topic gets its messages in commit order, and ends with the last that could be delivered.
func TestMessagesAgreeWithTheirModel(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		actions := modelActions.Draw(rt, "actions")
		gateway := rapid.Bool().Draw(rt, "device broker")
		var problem error
		synctest.Test(t, func(t *testing.T) {
			m := &messageModel{deviceNode: newDeviceNode(t), value: map[string]int{}, newest: map[string]int{}}
			m.sim.OnPublish(m.receive)
			if gateway {
				m.uplink = &simBroker{}
			}
			for _, a := range actions {
				m.apply(a)
			}
			m.stopRelay()
			m.sim.locked(func() { m.cutIn = 0 })
			m.step("z", 1) // poison becomes a dead letter only after a message was acknowledged
			m.drain()
			problem = m.check()
			m.apply(modelAction{Kind: "prune"})
			m.apply(modelAction{Kind: "requeue"})
			m.drain()
			problem = errors.Join(problem, m.check())
		})
		if problem != nil {
			rt.Fatal(problem)
		}
	})
}

func (m *messageModel) receive(p mqtttest.FakePublish) mqtttest.Response {
	i, err := strconv.Atoi(p.Payload)
	if err != nil {
		return mqtttest.Ack // not a message of the model
	}
	msg := m.messages[i]
	if msg.Poison && !m.mended {
		return mqtttest.Close
	}
	if !msg.arrived && !msg.requeued && i < max(m.newest[msg.run], m.newest[p.Topic]) {
		m.problem = fmt.Errorf("message %d of run %s first arrived after a later one; the newest are %v", i, msg.run, m.newest)
	}
	msg.arrived, m.newest[msg.run] = true, max(i, m.newest[msg.run])
	m.newest[p.Topic] = max(i, m.newest[p.Topic])
	if msg.Retain || !msg.requeued || i >= m.value[p.Topic] { // an operator may send a plain message late
		m.value[p.Topic] = i
	}
	if m.cutIn--; m.cutIn == 0 {
		return mqtttest.Close
	}
	return mqtttest.Ack
}

func (m *messageModel) apply(a modelAction) {
	switch a.Kind {
	case "step":
		var list []agent.Message
		for _, msg := range a.Messages {
			out := agent.Message{Topic: msg.Topic, Payload: fmt.Appendf(nil, "%04d", len(m.messages)), Retain: msg.Retain}
			if msg.Expires {
				out.ExpiresIn = time.Duration(a.N) * roundTrip
			}
			msg.run, list = a.Run, append(list, out)
			m.sim.locked(func() { m.messages = append(m.messages, &msg) })
		}
		m.step(a.Run, a.Padding, list...)
	case "start":
		m.restart(relay.Options{Batch: time.Duration(a.N%2) * time.Second})
		<-time.After(time.Duration(a.N) * roundTrip / 2)
	case "wait":
		<-time.After(time.Duration(a.N*a.N) * roundTrip)
	case "cut":
		m.sim.locked(func() { m.cutIn = a.N })
	case "stop":
		m.sim.Cut()
		m.stopRelay()
	case "kill":
		m.loseAcks.Store(true)
		<-time.After(roundTrip)
		m.stopRelay()
		m.loseAcks.Store(false)
	case "rewind":
		if steps := m.count("SELECT COALESCE((SELECT b.head_step FROM run r JOIN branch b ON b.id = r.live WHERE r.name = '" + a.Run + "'), 0)"); steps > 0 {
			m.rewind(deviceRun(a.Run), steps-1)
			m.awaitStatus([]runKey{deviceRun(a.Run)}, "idle")
		}
	case "requeue":
		m.stopRelay()
		m.eachMessage("SELECT o.data, '' FROM dead d JOIN outbox o ON o.id = d.record WHERE o.kind = 3", func(i int, _ string) {
			m.sim.locked(func() { m.messages[i].requeued = true })
		})
		m.sim.locked(func() { m.mended = true })
		m.requeueAll()
	case "prune":
		m.prune()
	case "rekey":
		m.rekey()
	case "switch broker": // the broker becomes the device broker, or the only one again
		if m.uplink == nil {
			m.uplink = &simBroker{}
		} else {
			m.uplink = nil
		}
		m.restart(relay.Options{})
	case "upgrade":
		m.forgetOrder()
	}
}

// eachMessage runs a query for payloads and states, and visits the model's messages among them.
func (m *messageModel) eachMessage(query string, visit func(i int, state string)) {
	err := sqlite.EachRow(m.ctx, m.store, "list messages", query, nil, func(rows *sql.Rows) error {
		var payload, state string
		err := rows.Scan(&payload, &state)
		if i, err := strconv.Atoi(payload); err == nil {
			visit(i, state)
		}
		return err
	})
	if err != nil {
		m.t.Fatal(err)
	}
}

// check compares the broker with the records, when nothing is pending and no relay is running.
func (m *messageModel) check() error {
	states := make([]string, len(m.messages))
	m.eachMessage("SELECT o.data, v.state FROM outbox o JOIN record_state v ON v.id = o.id WHERE o.kind = 3", func(i int, state string) { states[i] = state })
	m.sim.mu.Lock()
	defer m.sim.mu.Unlock()
	problems := []error{m.problem}
	lastShipped := map[string]int{}
	for i, msg := range m.messages {
		if states[i] == "shipped" {
			lastShipped[msg.Topic] = i
		}
	}
	for i, msg := range m.messages {
		value, stored := m.value[msg.Topic]
		switch state := states[i]; {
		case state == "shipped" && !msg.arrived:
			problems = append(problems, fmt.Errorf("message %d is shipped but has not arrived", i))
		case state == "shipped" && (!stored || value < i):
			problems = append(problems, fmt.Errorf("%s ends with message %d instead of %d", msg.Topic, value, i))
		case state == "superseded" && (!msg.Retain || lastShipped[msg.Topic] <= i):
			problems = append(problems, fmt.Errorf("message %d is superseded without a later one that is shipped", i))
		case (state == "superseded" || state == "dead") && !msg.arrived &&
			!slices.ContainsFunc(m.messages[:i+1], func(m *modelMessage) bool { return m.Poison }):
			problems = append(problems, fmt.Errorf("message %d is skipped although none was rejected", i))
		case state == "expired" && !msg.Expires, state == "pending", state == "":
			problems = append(problems, fmt.Errorf("message %d has the state %q", i, state))
		}
	}
	return errors.Join(problems...)
}
