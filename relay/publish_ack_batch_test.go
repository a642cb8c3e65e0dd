package relay_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/agent"
	"postrider/executor"
	"postrider/relay"
)

// quietNode is a node in a bubble whose relay has shipped everything.
type quietNode struct {
	*node
	conn    *fakeConn
	metrics *prometheus.Registry
	stop    func()
}

// newQuietNode returns a node whose steps each emit one event, or one message if the input's type is "message".
func newQuietNode(t *testing.T) quietNode {
	t.Helper()
	n := quietNode{conn: newFakeConn(ack), metrics: prometheus.NewRegistry()}
	n.node = newNodeWith(t, func(_ context.Context, s agent.Step) (agent.Effects, error) {
		if s.Input.Type == "message" {
			return agent.Effects{Messages: []agent.Message{{Topic: "lamp", Payload: []byte("on")}}}, nil
		}
		return agent.Effects{Events: []agent.Event{{Type: "e"}}}, nil
	})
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
