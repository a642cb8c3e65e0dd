//go:build faults

package e2e

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"postrider/internal/record"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// backlog gives a stopped node n inputs for each run, and leaves their events in its outbox.
func (m *member) backlog(n int, runs ...string) {
	m.t.Helper()
	m.launch("--no-relay")
	m.post(n*len(runs), runs...)
	for _, run := range runs {
		m.awaitSteps(run, n)
	}
	m.stop()
}

// uplink counts the messages with events that a node publishes.
type uplink struct{ singles, batches, resent atomic.Int64 }

// startWatched is start through a proxy that counts the node's messages.
func (m *member) startWatched(args ...string) *uplink {
	m.t.Helper()
	var u uplink
	proxy := mqtttest.NewProxy(m.t, strings.TrimPrefix(m.broker.url, "tcp://"))
	proxy.OnPublish(func(p mqtttest.Packet) mqtttest.Action {
		switch topic, _ := (record.Topics{Root: m.name}).Parse(p.Topic()); {
		case topic.Kind == record.ResendTopic:
			u.resent.Add(1)
		case topic.Kind == record.EventsTopic && record.IsBatch(p.Payload()):
			u.batches.Add(1)
		case topic.Kind == record.EventsTopic:
			u.singles.Add(1)
		}
		return mqtttest.Pass
	})

	m.launch(append(append([]string{"--broker", proxy.URL()}, m.broker.args...), args...)...)
	return &u
}

// A backlog arrives in batches. Events that the node still holds are shipped when it stops, and raise no alarm until then.
func batchesArrive(t *testing.T, f *fleet) {
	const each = record.MaxBatchEvents + 10
	fold, node := f.fold().start(), f.node("n")
	node.backlog(each, "a", "b")

	link := node.startWatched("--batch", "1h")
	awaitReady(t, node.http)
	node.post(5, "a")
	node.awaitSteps("a", each+5)
	awaitReady(t, node.http)
	awaitReady(t, fold.http)

	node.stop()
	fold.awaitHistory(node, 2*(each+1)+5)
	if singles, batches := link.singles.Load(), link.batches.Load(); batches < 2 || singles >= each {
		t.Errorf("the node published %d batches and %d single events", batches, singles)
	}
}

// Each event fits the broker's limit, and a full batch does not. Mosquitto disconnects at max_packet_size, and acknowledges and
// drops at message_size_limit. If its queues are unlimited, it then disconnects too.
func TestBatchesAboveABrokersLimitArriveSingly(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		limit, queue string
		silent       bool // only the fold can notice the loss
	}{
		"max_packet_size":                         {limit: "max_packet_size", queue: "1000"},
		"message_size_limit":                      {limit: "message_size_limit", queue: "1000", silent: true},
		"message_size_limit with unlimited queue": {limit: "message_size_limit", queue: "0"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const each = 2*record.MaxBatchEvents + 10
			f := aclFleet(t, "", c.limit+" 1200", "max_queued_messages "+c.queue)
			fold, node := f.fold().start(), f.node("n")
			node.backlog(each, "r")

			link := node.startWatched("--batch", "1s")
			fold.awaitHistory(node, each+1)
			if n := node.sqlCount(`SELECT count(*) FROM dead`); n > 0 {
				t.Errorf("%d records became dead letters", n)
			}

			again := &link.singles
			if c.silent {
				again = &link.resent
			}
			if link.batches.Load() == 0 || again.Load() < record.MaxBatchEvents/2 {
				t.Errorf("the node published %d batches, and %d events singly", link.batches.Load(), again.Load())
			}

			awaitReady(t, node.http)
			awaitReady(t, fold.http)
		})
	}
}

// The example consumer, and a node of another fleet that subscribes to the events, read the same batches as the fold.
func TestOtherReadersGetTheEventsOfBatches(t *testing.T) {
	t.Parallel()
	const each = record.MaxBatchEvents + 10
	f := aclFleet(t, "")
	fold, node := f.fold().start(), f.node("n")

	example := newConsumer(t, f.broker.url)
	example.start()
	example.awaitSubscribed()

	other := newFleet(t, f.broker)
	reader := other.node("reader", "--subscribe", f.name+"/v1/+/events/#=counter/r").start()

	node.backlog(each, "r")
	link := node.startWatched("--batch", "1s")
	fold.awaitHistory(node, each+1)
	if link.batches.Load() == 0 {
		t.Error("the node published no batch")
	}

	reader.awaitSteps("r", each+1)
	testkit.Eventually(t, fmt.Sprint("the example has ", each+1, " events"), func() bool {
		return example.number("SELECT count(*) FROM record") == each+1
	})
	if got, want := example.lineage("/n/default/r"), fold.run("fold", "show", "r", "-o", "json"); got != want {
		t.Errorf("the example shows\n%s\nthe fold shows\n%s", got, want)
	}
}
