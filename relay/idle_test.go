package relay_test

import (
	"context"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/outbox"
	"postrider/relay"
)

// idleRelay is a relay in a process of its own, whose queries are counted. Only polling tells it about the node's commits.
type idleRelay struct {
	*node
	broker   simBroker
	reads    testkit.Reads
	forwards atomic.Int64
}

// newIdleRelay hosts an agent that sends a command for an input of type "command", and otherwise emits an event.
func newIdleRelay(t *testing.T, forwardDelay time.Duration) *idleRelay {
	l := &idleRelay{node: openNode(t, filepath.Join(t.TempDir(), "node.db"), map[string]agent.Agent{
		"worker": agent.Func(func(_ context.Context, s agent.Step) (agent.Effects, error) {
			if s.Input.Type == "command" {
				return agent.Effects{Commands: []agent.Command{{Agent: "a@hq", Run: "r", Type: "c", Data: s.Input.Data}}}, nil
			}
			return agent.Effects{Events: []agent.Event{{Type: "e"}}}, nil
		})})}
	box := outbox.New(testkit.OpenStore(t, l.store.Path(), nodeName, sqlite.Options{BeforeRead: l.reads.Count}), nodeName)
	topics := record.Topics{Root: root}
	t.Cleanup(start(t, relay.New(box, topics, l.broker.dial, relay.Options{
		Receiver: relay.NewReceiver(box, &ingress.Ingress{Topics: topics, Node: nodeName}, mqtt.Options{}, nil, relay.ReceiverOptions{}),
		Forward: func(context.Context, func(context.Context, *record.Record) error) (int, error) {
			l.forwards.Add(1)
			return 0, nil
		},
		ForwardDelay: func() time.Duration { return forwardDelay },
	}).Run))
	l.pass(3 * time.Second)
	return l
}

// pass lets d pass, and returns the number of messages that were published meanwhile.
func (l *idleRelay) pass(d time.Duration) int {
	synctest.Wait()
	before := len(l.broker.Published())
	<-time.After(d)
	synctest.Wait()
	return len(l.broker.Published()) - before
}

func TestIdleRelayRarelyQueries(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := newIdleRelay(t, sqlite.Forever)
		l.submit("worker", "event", "{}", runKey{"t", "r"})
		l.pass(time.Minute)
		l.forwards.Store(0)
		// Scanning at each of the 300 polls would take over 900 queries.
		if polls, others := l.reads.During(time.Minute); polls > 300 || others > 30 || l.forwards.Load() > 6 {
			t.Errorf("got %d polls, %d other queries and %d calls of Forward in a minute, want at most 300, 30 and 6", polls, others, l.forwards.Load())
		}
	})
}

func TestIdleRelayNoticesAnotherProcessAtItsNextPoll(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := newIdleRelay(t, sqlite.Forever)
		l.forwards.Store(0)
		l.submit("worker", "event", "{}", runKey{"t", "r"})
		if published := l.pass(220 * time.Millisecond); published == 0 || l.forwards.Load() != 1 {
			t.Errorf("got %d messages and %d calls of Forward after one poll, want some and 1", published, l.forwards.Load())
		}
	})
}

func TestIdleRelayForwardsWhenAnInputIsDue(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := newIdleRelay(t, 777*time.Millisecond)
		l.forwards.Store(0)
		if l.pass(10 * 777 * time.Millisecond); l.forwards.Load() != 10 {
			t.Errorf("got %d calls of Forward in 10 times ForwardDelay", l.forwards.Load())
		}
	})
}

func TestIdleRelayResendsOnTime(t *testing.T) {
	t.Parallel()
	const later = 7777 * time.Millisecond
	for name, schedule := range map[string]string{
		"command without a receipt": "UPDATE unreceipted SET next_us = ?",
		"record on probation":       "UPDATE branch SET shipped = shipped - 1, backlog_id = 99, hold_us = ? WHERE shipped > 0",
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newIdleRelay(t, sqlite.Forever)
				l.submit("worker", "command", "{}", runKey{"t", "r"})
				l.pass(3 * time.Second)
				if n := l.write(schedule, l.store.SteadyUS()+later.Microseconds()); n != 1 {
					t.Fatalf("changed %d rows, want 1", n)
				}
				if early, due := l.pass(later-time.Millisecond), l.pass(20*time.Millisecond); early != 0 || due == 0 {
					t.Errorf("got %d messages before the due time and %d just after it, want none and some", early, due)
				}
			})
		})
	}
}
