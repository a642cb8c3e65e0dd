package relay_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/agent"
	"postrider/executor"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/sqlite"
	"postrider/relay"
)

// quietNode is a node in a bubble whose relay has shipped everything.
type quietNode struct {
	*node
	conn    *fakeConn
	metrics *prometheus.Registry
	stop    func()
}

// newQuietNode returns a node whose steps each emit one event, unless the input's type asks for something else.
func newQuietNode(t *testing.T) quietNode {
	t.Helper()
	n := quietNode{conn: newFakeConn(ack), metrics: prometheus.NewRegistry(),
		node: newNodeWith(t, func(_ context.Context, s agent.Step) (agent.Effects, error) {
			switch s.Input.Type {
			case "message":
				return agent.Effects{Messages: []agent.Message{{Topic: "lamp", Payload: []byte("on")}}}, nil
			case "done":
				return agent.Effects{Next: agent.Done}, nil
			case "fail":
				return agent.Effects{Next: agent.Fail}, nil
			case "burst":
				return agent.Effects{Events: slices.Repeat([]agent.Event{{Type: "e"}}, 100)}, nil
			}
			return agent.Effects{Events: []agent.Event{{Type: "e"}}}, nil
		})}
	n.stop = n.runRelay(newFakeRelay(n.node, dialTo(n.conn), relay.Options{Metrics: n.metrics}))
	n.input("event", 2*time.Second)
	n.mustHavePending(0)
	return n
}

// input submits an input, and then lets time pass.
func (n quietNode) input(typ string, then time.Duration) {
	n.t.Helper()
	if _, err := n.exec.Submit(n.ctx, executor.Input{Tenant: "d", Agent: "worker", Run: "r", Type: typ, Data: []byte("null"), Source: "cli"}); err != nil {
		n.t.Fatal(err)
	}
	<-time.After(then)
	synctest.Wait()
}

func (n quietNode) mustHavePending(want int64) {
	n.t.Helper()
	if got := n.stats().Pending; got != want {
		n.t.Errorf("%d records are pending, want %d", got, want)
	}
}

func TestAcknowledgementsOfEventsShareTheNextCommit(t *testing.T) {
	t.Parallel()
	for _, interval := range []time.Duration{250 * time.Millisecond, 2 * time.Second, 4500 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			n := newQuietNode(t)
			before := n.count("SELECT commit_seq FROM meta")
			for range 20 {
				n.input("event", interval)
				n.mustHavePending(1)
			}
			if commits := n.count("SELECT commit_seq FROM meta") - before; commits != 40 {
				t.Errorf("20 inputs, %s apart, took %d commits; want 40", interval, commits)
			}
			n.stop() // commits the last acknowledgement
			n.mustHavePending(0)
			if acked := metricValue(t, n.metrics, "postrider_relay_acked_total", ""); acked != 22 || n.conn.published() != 22 {
				t.Errorf("%d records were published and %v counted as acknowledged, want 22 each", n.conn.published(), acked)
			}
		})
	}
}

func TestAcknowledgementOfAnEventIsCommittedWithinFiveSeconds(t *testing.T) {
	t.Parallel()
	const publishing = 10 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		n := newQuietNode(t)
		n.input("event", 5*time.Second+publishing)
		n.mustHavePending(0)

		// The second event is acknowledged after the first was committed with its input, and before the relay has noticed that.
		n.input("event", 150*time.Millisecond)
		n.input("event", 5*time.Second+publishing)
		n.mustHavePending(0)
	})
}

// A run cannot be removed while its last record is pending.
func TestAcknowledgementOfARunsEndIsCommittedWithinASecond(t *testing.T) {
	t.Parallel()
	for _, end := range []string{"done", "fail"} {
		synctest.Test(t, func(t *testing.T) {
			n := newQuietNode(t)
			n.input("event", 150*time.Millisecond)
			n.input(end, 500*time.Millisecond)
			n.mustHavePending(1) // it may still share the commit of the next run

			<-time.After(510 * time.Millisecond)
			n.mustHavePending(0)
		})
	}
}

func TestEndOfABacklogIsCommittedAtTheNextTick(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newQuietNode(t)
		n.input("burst", 150*time.Millisecond)
		n.input("event", 150*time.Millisecond)
		n.mustHavePending(0)

		n.input("event", 4*time.Second)
		n.mustHavePending(1)
	})
}

// A fold notices a gap sooner than a quiet node commits its acknowledgements.
func TestReplyToAFoldCoversAllAcknowledgedEvents(t *testing.T) {
	t.Parallel()
	for want, request := range map[string]func(*linkFixture){
		"latest": func(l *linkFixture) { l.requestResend("r") },
		`"event_lsn":3`: func(l *linkFixture) {
			l.relay.Load().HandleSync("t", record.Partition("t", "r"), control.Sync{Fold: "f"})
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := newLinkFixture(t)
			l.export("r", "event", "first", 20)
			l.degrade(fastLink, 1<<30)
			l.export("r", "event", "latest", 20)
			<-time.After(time.Second)
			if pending := l.stats().Pending; pending != 1 {
				t.Fatalf("test setup: %d records are pending, want 1", pending)
			}

			l.broker.locked(func() { l.broker.published = nil })
			request(l)
			<-time.After(roundTrip)
			l.checkDelivered(want)
		})
	}
}

func TestFoldGetsAReplyWhileCommitsHang(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := newLinkFixture(t)
		l.export("shipped", "event", "first", 20)
		<-time.After(10 * time.Second)
		l.degrade(fastLink, 1<<30)
		l.export("pending", "event", "latest", 20)
		<-time.After(roundTrip / 2)

		stop := start(t, func(ctx context.Context) error {
			return l.store.Write(t.Context(), func(context.Context, *sqlite.Tx) error {
				<-ctx.Done()
				return nil
			})
		})
		defer stop()

		for replies := 1; replies <= 2; replies++ { // the second request finds ackLoop blocked
			l.requestResend("shipped")
			<-time.After(2 * time.Second)
			if n := l.countPublished("first"); n != replies {
				t.Fatalf("the event was resent %d times, want %d", n, replies)
			}
		}
	})
}

func TestAnnouncedHeadsCostNoCommit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := newLinkFixture(t)
		l.export("r", "event", "first", 20)
		<-time.After(19 * time.Second) // until just before the first announcement
		l.export("r", "event", "latest", 20)
		<-time.After(4 * time.Second)

		l.checkDelivered(`"event_lsn":2`)
		if pending := l.stats().Pending; pending != 1 {
			t.Errorf("%d records are pending, want 1", pending)
		}
	})
}

// A crash before the commit sends the message again, and its receiver may not recognize the duplicate.
func TestAcknowledgementOfAMessageIsCommittedPromptly(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newQuietNode(t)
		n.input("message", 20*time.Millisecond)
		n.mustHavePending(0)
		n.input("event", 150*time.Millisecond)
		n.input("message", 20*time.Millisecond)
		n.mustHavePending(0)
	})
}

func TestIdleRelayStaysHealthy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newQuietNode(t)
		<-time.After(3 * time.Minute)
		if trouble, err := n.relay.Load().Health(); trouble != "" || err != nil {
			t.Errorf("got %q and %v", trouble, err)
		}
	})
}
