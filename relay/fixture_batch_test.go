package relay_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/relay"
)

const (
	batchDelay = 5 * time.Minute
	rarePoll   = 5 * time.Second // makes idle minutes cheap
)

// meter is a node with Options.Batch behind a simulated link. It needs a synctest bubble.
type meter struct {
	*node
	broker *simBroker
	log    testkit.Log
	stop   func()
}

// emission is the input of a meter's agent.
type emission struct {
	Type     string // of the events; default "reading"
	Events   int
	Padding  int // random hexadecimal digits in each event
	Messages int
	Commands int
	Done     bool
}

func newMeter(t *testing.T) *meter {
	m := &meter{broker: &simBroker{rate: 10 << 20}}
	m.node = newNodeWith(t, meterStep())
	return m
}

func meterStep() agent.Func {
	var steps atomic.Uint64
	return func(_ context.Context, s agent.Step) (e agent.Effects, err error) {
		var want emission
		if err := json.Unmarshal(s.Input.Data, &want); err != nil {
			return e, err
		}

		random := rand.New(rand.NewPCG(steps.Add(1), 0))
		for range want.Events {
			data := fmt.Appendf(nil, `{"celsius":%.2f,"humidity":%.1f,"n":%d`,
				15+10*random.Float64(), 30+40*random.Float64(), 1000+random.IntN(9000))
			if want.Padding > 0 {
				data = append(data, `,"padding":"`...)
				for range want.Padding {
					data = append(data, "0123456789abcdef"[random.IntN(16)])
				}
				data = append(data, '"')
			}
			e.Events = append(e.Events, agent.Event{Type: s.Input.Type, Data: append(data, '}')})
		}

		e.Messages = slices.Repeat([]agent.Message{{Topic: "lamp", Payload: []byte("on")}}, want.Messages)
		e.Commands = slices.Repeat([]agent.Command{{Agent: "billing@hq", Run: "r", Type: "charge"}}, want.Commands)
		if want.Done {
			e.Next = agent.Done
		}
		return e, nil
	}
}

func (m *meter) connect(o relay.Options) {
	o.Batch, o.Metrics, o.Logger = batchDelay, m.reg, m.log.Logger()
	o.Poll = cmp.Or(o.Poll, rarePoll)
	m.stop = m.runRelay(newFakeRelay(m.node, m.broker.dial, o))
	m.sleep(time.Second)
}

// connectGateway is connect with a device broker, a Birth and a Receiver. The receivers have no address, so they open no
// socket.
func (m *meter) connectGateway(devices *simBroker) *relay.Relay {
	in := &ingress.Ingress{Topics: record.Topics{Root: root}, Node: nodeName}
	o := relay.Options{Batch: batchDelay, Poll: rarePoll, Logger: m.log.Logger(), Birth: newBirth(m.box, "", m.identity())}
	o.Birth.AssumeNothingRetained()
	o.Receiver = relay.NewReceiver(m.box, in, mqtt.Options{}, nil, relay.ReceiverOptions{BackoffMin: time.Minute})

	uplink := o
	uplink.Metrics = m.reg
	r := newFakeRelay(m.node, m.broker.dial, uplink)
	start(m.t, relay.NewDevice(r, devices.dial, mqtt.Options{}, o).Run)
	m.stop = m.runRelay(r)
	m.sleep(time.Second)
	return r
}

// sleep lets the bubble's time pass.
func (m *meter) sleep(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// emit commits one step in each of the runs, and gives the relay a second.
func (m *meter) emit(e emission, runs ...string) {
	m.t.Helper()
	data, err := json.Marshal(e)
	if err != nil {
		m.t.Fatal(err)
	}
	var keys []runKey
	for _, run := range runs {
		keys = append(keys, runKey{"default", run})
	}

	m.submit("worker", cmp.Or(e.Type, "reading"), string(data), keys...)
	m.sleep(time.Second)
}

// start ships the first reading of new runs, after which their readings wait. It forgets the published messages.
func (m *meter) start(runs ...string) {
	m.t.Helper()
	m.emit(emission{Events: 1}, runs...)
	m.awaitShipped()
	m.take()
}

// backlog commits readings, in steps of 100.
func (m *meter) backlog(events, padding int, runs ...string) {
	m.t.Helper()
	for ; events > 0; events -= 100 {
		m.emit(emission{Events: min(events, 100), Padding: padding}, runs...)
	}
}

func (m *meter) take() (published []mqtttest.FakePublish) {
	m.broker.locked(func() { published, m.broker.published = m.broker.published, nil })
	return published
}

// expect checks the messages that were published since the last call. want lists the size of each batch, and the type of
// each other record.
func (m *meter) expect(want string) {
	m.t.Helper()
	if got := describe(m.t, m.take()); got != want {
		m.t.Fatalf("published %q, want %q", got, want)
	}
}

// expectEvents is expect for the messages on event topics.
func (m *meter) expectEvents(want string) {
	m.t.Helper()
	m.broker.locked(func() {
		m.broker.published = slices.DeleteFunc(m.broker.published, func(p mqtttest.FakePublish) bool {
			return !strings.Contains(p.Topic, "/events/")
		})
	})
	m.expect(want)
}

func describe(t *testing.T, published []mqtttest.FakePublish) string {
	t.Helper()
	var words []string
	for _, p := range published {
		switch events := eventsOf(t, p); {
		case len(events) == 0:
			words = append(words, p.Topic)
		case isBatch(p):
			words = append(words, fmt.Sprint(len(events)))
		default:
			words = append(words, strings.TrimPrefix(events[0].Type, record.ReservedPrefix))
		}
	}
	return strings.Join(words, " ")
}

func isBatch(p mqtttest.FakePublish) bool { return record.IsBatch([]byte(p.Payload)) }

// eventsOf returns the events or the command of a message.
func eventsOf(t *testing.T, p mqtttest.FakePublish) (events []record.Record) {
	t.Helper()
	if p.Topic == "lamp" {
		return nil
	}

	payloads := [][]byte{[]byte(p.Payload)}
	if isBatch(p) {
		var err error
		if payloads, err = record.ParseBatch(payloads[0]); err != nil {
			t.Error(err)
		}
	}
	for _, payload := range payloads {
		r, err := record.ParseCloudEvent(payload)
		if err != nil {
			t.Errorf("message on %s: %v", p.Topic, err)
		}
		events = append(events, r)
	}
	return events
}

// checkComplete checks that the messages carry all of the node's events, and that the first copies are in order.
func (m *meter) checkComplete(published []mqtttest.FakePublish) {
	m.t.Helper()
	last, n := map[record.BranchKey]int64{}, int64(0)
	for _, p := range published {
		for _, e := range eventsOf(m.t, p) {
			if e.LSN <= last[e.Key] {
				continue
			}
			if e.PrevLSN != last[e.Key] {
				m.t.Fatalf("event %d of %s follows event %d, want %d", e.LSN, e.Key.Run, last[e.Key], e.PrevLSN)
			}
			last[e.Key] = e.LSN
			n++
		}
	}

	if want := m.count("SELECT count(*) FROM outbox WHERE kind = 1"); n != want {
		m.t.Errorf("the broker has %d events, want %d", n, want)
	}
}

func runNames(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprint("sensor", i))
	}
	return names
}
