package relay_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/record/ingress"
	"postrider/internal/retry"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/relay"
)

const slowLink = 64_000 / 8 // bytes per second

// linkFixture is a node whose relay ships to a simBroker.
type linkFixture struct {
	*node
	broker simBroker
}

// newLinkFixture hosts an agent that emits each input's data: as a command if the input's type is "command", else as an event.
func newLinkFixture(t *testing.T) *linkFixture {
	t.Helper()
	l := &linkFixture{}
	l.node = newNodeWith(t, func(_ context.Context, s agent.Step) (agent.Effects, error) {
		if s.Input.Type == "command" {
			return agent.Effects{Commands: []agent.Command{{Agent: "a@hq", Run: "r", Type: "c", Data: s.Input.Data}}}, nil
		}
		return agent.Effects{Events: []agent.Event{{Type: "e", Data: s.Input.Data}}}, nil
	})
	topics := record.Topics{Root: root}
	// Sync replies and command retries need a receiver. This one has no broker address and never connects.
	receiver := relay.NewReceiver(l.box, &ingress.Ingress{Topics: topics, Node: nodeName}, mqtt.Options{}, nil, relay.ReceiverOptions{})
	l.runRelay(relay.New(l.box, topics, l.broker.dial, relay.Options{Receiver: receiver, Poll: time.Second}))
	return l
}

// export makes a run emit a text of size bytes that begins with name.
func (l *linkFixture) export(run, typ, name string, size int) {
	l.t.Helper()
	l.submit("worker", typ, fmt.Sprintf(`"%-*s"`, size-2, name), runKey{"t", run})
}

// degrade lets pending records ship and forgets them. It then limits the bandwidth, and makes the broker disconnect on
// payloads above maxPayload.
func (l *linkFixture) degrade(rate, maxPayload int) {
	<-time.After(5 * time.Second)
	l.broker.locked(func() { l.broker.rate, l.broker.published = rate, nil })
	l.broker.OnPublish(func(p mqtttest.FakePublish) mqtttest.Response {
		if len(p.Payload) > maxPayload {
			return mqtttest.Close
		}
		return mqtttest.Ack
	})
}

// requestResend requests all events of runs, which must share a partition, in one sync request.
func (l *linkFixture) requestResend(runs ...string) {
	q := control.Sync{Fold: "f"}
	for _, run := range runs {
		d := l.show(runKey{"t", run})
		q.Ranges = append(q.Ranges, control.Range{Node: nodeName, Run: run, Branch: d.Branch, From: 1, To: d.LSN})
	}
	l.relay.Load().HandleSync("t", record.Partition("t", runs[0]), q)
}

// retryCommands makes all commands due again.
func (l *linkFixture) retryCommands() { l.write("UPDATE unreceipted SET next_us = lsn") }

// countPublished returns how many of the messages that have reached the broker contain text.
func (l *linkFixture) countPublished(text string) (n int) {
	for _, p := range l.broker.Published() {
		if strings.Contains(p.Topic+" "+p.Payload, text) {
			n++
		}
	}
	return n
}

func (l *linkFixture) checkDelivered(texts ...string) {
	l.t.Helper()
	for _, text := range texts {
		if l.countPublished(text) == 0 {
			l.t.Errorf("%s did not arrive in %d sessions", text, l.broker.connections())
		}
	}
}

// Records of 256 KiB are delivered at 64 kbit/s, which takes 33 seconds each. Small records of another run are delivered
// in between.
func TestLargestRecordsOnASlowLink(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		typ   string
		again func(*linkFixture)
	}{
		"first delivery":  {"event", nil},
		"resent event":    {"event", func(l *linkFixture) { l.requestResend("big") }},
		"retried command": {"command", (*linkFixture).retryCommands},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newLinkFixture(t)
				if c.again == nil {
					l.degrade(slowLink, 1<<30)
				}
				l.export("big", c.typ, "large-1", 256<<10)
				l.export("big", c.typ, "large-2", 256<<10)
				if c.again != nil {
					l.degrade(slowLink, 1<<30)
					c.again(l)
				}
				for i := range 15 {
					l.export("live", "event", fmt.Sprint("small-", i), 20)
					<-time.After(10 * time.Second)
					if i == 3 && c.again != nil {
						l.checkDelivered("small-1") // a small record waits for one large record, not for all of them
					}
				}
				l.checkDelivered("large-1", "large-2", "small-14")
				if n := l.broker.connections(); c.again != nil && n != 1 {
					t.Errorf("got %d sessions, want 1", n)
				}
			})
		})
	}
}

// An event that makes the broker disconnect is left out of a reply. The other events arrive, and so does the end-of-reply
// message, from which the fold counts a failed resend. TestUndeliverableEventBecomesAMark covers what happens next.
func TestPoisonResendDoesNotBlockOtherEvents(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l, neighbour := newLinkFixture(t), "n"
		for i := 0; record.Partition("t", neighbour) != record.Partition("t", "r"); i++ {
			neighbour = fmt.Sprint("n", i)
		}
		l.export("r", "event", "poison", 9000)
		l.export("r", "event", "same-run", 20)
		l.export("r", "event", "poison", 9000)
		l.export(neighbour, "event", "same-question", 20)
		l.export("other", "event", "next-question", 20)
		l.degrade(fastLink, 5000)
		l.requestResend("r", neighbour)
		l.requestResend("other")
		<-time.After(10 * time.Second)
		l.checkDelivered("same-question", "next-question")
		<-time.After(30 * time.Second)
		l.checkDelivered("same-run", `/r {"answered"`)
	})
}

func TestPoisonCommandRetryDoesNotBlockOtherCommands(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := newLinkFixture(t)
		l.export("r", "command", "poison", 9000)
		l.export("r", "command", "harmless", 20)
		l.degrade(fastLink, 5000)
		for range 2 {
			l.retryCommands()
			<-time.After(15 * time.Second)
		}
		l.checkDelivered("harmless")
	})
}

// forEachRejectedResend runs test twice, with a broker that disconnects on a resent event and with one that disconnects on a
// retried command. The event or command is due again every second. test starts after the second disconnect, while the relay
// reconnects, which takes dialDelay.
func forEachRejectedResend(t *testing.T, dialDelay time.Duration, test func(*linkFixture)) {
	t.Helper()
	for typ, again := range map[string]func(*linkFixture){
		"event":   func(l *linkFixture) { l.requestResend("r") },
		"command": (*linkFixture).retryCommands,
	} {
		t.Run(typ, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newLinkFixture(t)
				l.export("r", typ, "poison", 9000)
				l.degrade(fastLink, 5000)
				l.broker.locked(func() { l.broker.dialDelay = dialDelay })
				stop := start(t, func(ctx context.Context) error {
					for retry.Sleep(ctx, time.Second) {
						again(l)
					}
					return nil
				})
				defer stop()
				testkit.Eventually(t, "the second disconnect", func() bool { return l.countPublished("poison") >= 2 })
				test(l)
			})
		})
	}
}

// The pause of resends starts with the next connection, so a slow reconnect does not use it up.
func TestRejectedResendsLeaveTimeForLiveRecords(t *testing.T) {
	t.Parallel()
	forEachRejectedResend(t, 10*time.Second, func(l *linkFixture) {
		before := l.broker.connections()
		testkit.Eventually(l.t, "the relay reconnects", func() bool { return l.broker.connections() > before })
		<-time.After(3 * time.Second)
		l.export("live", "event", "fresh", 20)
		<-time.After(time.Second)
		l.checkDelivered("fresh")
	})
}

// A record on probation waits for a connection that has lasted some time. The pause of resends is longer than that wait.
func TestRejectedResendsLeaveTimeForATrial(t *testing.T) {
	t.Parallel()
	forEachRejectedResend(t, time.Second, func(l *linkFixture) {
		l.export("live", "event", "suspect", 20)
		l.awaitStatus([]runKey{{"t", "live"}}, "idle")
		if n := l.write("UPDATE branch SET hold_us = 1 WHERE shipped < exportable"); n != 1 {
			l.t.Fatalf("test setup: %d branches are on probation, want 1", n)
		}
		<-time.After(time.Minute)
		l.checkDelivered("suspect")
	})
}

// The receiver's name may pass to a new database while a retry waits for the link. That database would execute the command again.
func TestCommandThatIsReceiptedWhileItsRetryWaitsIsNotSent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := newLinkFixture(t)
		l.export("receipted", "command", "first", 20)
		l.export("unreceipted", "command", "second", 20)
		l.export("big", "event", "large", 128<<10)
		l.degrade(slowLink, 1<<30)
		l.requestResend("big") // occupies the link for 16 s
		<-time.After(time.Second)
		l.retryCommands()
		<-time.After(5 * time.Second)
		d := l.show(runKey{"t", "receipted"})
		item := record.ReceiptItem{Tenant: "t", Run: "receipted", Branch: d.Branch, Ranges: [][2]int64{{1, d.LSN}}, Outcome: record.Stored}
		if n, err := l.box.Receipted(t.Context(), &record.Receipt{From: "hq", Epoch: 1, Items: []record.ReceiptItem{item}}); n != 1 || err != nil {
			t.Fatalf("%d commands receipted, error %v", n, err)
		}
		<-time.After(20 * time.Second)
		l.checkDelivered("second")
		for _, p := range l.broker.Published() {
			if strings.Contains(p.Payload, "first") {
				t.Errorf("the receipted command was sent on %s", p.Topic)
			}
		}
	})
}
