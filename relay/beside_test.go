package relay_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/executor"
	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/relay"
)

const (
	slowLink  = 64_000 / 8 // bytes per second
	roundTrip = 50 * time.Millisecond
)

// link is a node in a bubble, and its way to a broker.
type link struct {
	*node
	relay *relay.Relay

	mu       sync.Mutex
	rate     int      // bytes per second
	largest  int      // payload; over more the broker hangs up
	arrived  []string // topic and payload
	sessions int
}

// newLink has an agent that exports each input's data: as a command if that is its type, else as an event.
func newLink(t *testing.T) *link {
	t.Helper()
	l := &link{rate: 1 << 30, largest: 1 << 30}
	l.node = openNode(t, t.TempDir()+"/node.db", map[string]agent.Agent{"worker": agent.Func(func(_ context.Context, s agent.Step) (agent.Effects, error) {
		if s.Input.Type == "command" {
			return agent.Effects{Commands: []agent.Command{{Agent: "a@hq", Run: "r", Type: "c", Data: s.Input.Data}}}, nil
		}
		return agent.Effects{Events: []agent.Event{{Type: "e", Data: s.Input.Data}}}, nil
	})})
	topics := record.Topics{Root: root}
	deaf := relay.NewReceiver(l.box, &record.Inlets{Topics: topics, Node: nodeName}, mqtt.Options{}, nil, relay.ReceiverOptions{})
	l.relay = relay.New(l.box, topics, func(context.Context) (relay.Conn, error) {
		l.with(func() { l.sessions++ })
		return &linkConn{l: l, lost: make(chan struct{})}, nil
	}, relay.Options{Receiver: deaf, Poll: time.Second})
	l.start(l.relay.Run)
	return l
}

func (l *link) with(do func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	do()
}

// export has a run export a text of size bytes that begins with name.
func (l *link) export(run, typ, name string, size int) {
	l.t.Helper()
	in := executor.Input{Tenant: "t", Agent: "worker", Run: run, Type: typ, Data: fmt.Appendf(nil, `"%-*s"`, size-2, name), Source: "cli"}
	if _, err := executor.Submit(l.ctx, l.store, in); err != nil {
		l.t.Fatal(err)
	}
}

// worsen lets what is pending be shipped, forgets that, and changes the link.
func (l *link) worsen(rate, largest int) {
	<-time.After(5 * time.Second)
	l.with(func() { l.rate, l.largest, l.arrived = rate, largest, nil })
}

// ask asks in one question for all of some runs of one part.
func (l *link) ask(runs ...string) {
	q := record.Sync{Fold: "f"}
	for _, run := range runs {
		d := l.show(runKey{"t", run})
		q.Ranges = append(q.Ranges, record.Range{Node: nodeName, Run: run, Branch: d.Branch, From: 1, To: d.LSN})
	}
	l.relay.Ask("t", record.Partition("t", runs[0]), q)
}

// repeat makes all commands due again.
func (l *link) repeat() { (&mile{node: l.node}).write("UPDATE unreceipted SET next_us = lsn") }

func (l *link) want(texts ...string) {
	l.t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, text := range texts {
		if !slices.ContainsFunc(l.arrived, func(s string) bool { return strings.Contains(s, text) }) {
			l.t.Errorf("%s did not arrive, in %d sessions", text, l.sessions)
		}
	}
}

// linkConn carries one message after the other. PUBACKs that are on their way when it ends are lost.
type linkConn struct {
	l    *link
	lost chan struct{}
	free time.Time // guarded by l.mu, like err
	err  error
}

func (c *linkConn) Publish(topic string, _ bool, payload []byte) mqtt.Delivery {
	c.l.mu.Lock()
	defer c.l.mu.Unlock()
	takes := max(time.Until(c.free), 0) + time.Duration(len(payload))*time.Second/time.Duration(c.l.rate)
	c.free = time.Now().Add(takes)
	d, refused := &fakeDelivery{done: make(chan struct{})}, len(payload) > c.l.largest
	go func() {
		defer close(d.done)
		if d.err = c.lasts(takes); d.err != nil {
			return
		}
		if refused {
			c.end(mqtt.ErrPeerClosed)
		} else {
			c.l.with(func() { c.l.arrived = append(c.l.arrived, topic+" "+string(payload)) })
		}
		d.err = c.lasts(roundTrip)
	}()
	return d
}

func (c *linkConn) lasts(d time.Duration) error {
	select {
	case <-time.After(d):
	case <-c.lost:
	}
	return c.Err()
}

func (c *linkConn) end(err error) {
	c.l.with(func() {
		if c.err == nil {
			c.err = err
			close(c.lost)
		}
	})
}

func (c *linkConn) Err() (err error)      { c.l.with(func() { err = c.err }); return err }
func (c *linkConn) Lost() <-chan struct{} { return c.lost }
func (c *linkConn) Close()                { c.end(mqtt.ErrClosed) }
func (c *linkConn) Kill()                 { c.end(mqtt.ErrClosed) }

// Records of 256 KiB get through at 64 kbit/s, 33 seconds each, and so do the small ones of another run meanwhile.
func TestLargestRecordsOnASlowLink(t *testing.T) {
	for name, c := range map[string]struct {
		typ   string
		again func(*link)
	}{
		"first time": {"event", nil},
		"asked for":  {"event", func(l *link) { l.ask("big") }},
		"repeated":   {"command", (*link).repeat},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newLink(t)
				if c.again == nil {
					l.worsen(slowLink, 1<<30)
				}
				l.export("big", c.typ, "large-1", 256<<10)
				l.export("big", c.typ, "large-2", 256<<10)
				if c.again != nil {
					l.worsen(slowLink, 1<<30)
					c.again(l)
				}
				for i := range 15 {
					l.export("live", "event", fmt.Sprint("small-", i), 20)
					<-time.After(10 * time.Second)
					if i == 3 && c.again != nil {
						l.want("small-1") // it waits for one of them, not for all
					}
				}
				l.want("large-1", "large-2", "small-14")
				l.with(func() {
					if c.again != nil && l.sessions != 1 {
						t.Errorf("%d sessions", l.sessions)
					}
				})
			})
		})
	}
}

// What the broker hangs up over is left out of an answer. The rest comes, and the end, by which the fold counts it as sent in
// vain: TestUndeliverableEventBecomesAMark goes on from there.
func TestResentEventThatTheBrokerHangsUpOverStopsNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, neighbour := newLink(t), "n"
		for i := 0; record.Partition("t", neighbour) != record.Partition("t", "r"); i++ {
			neighbour = fmt.Sprint("n", i)
		}
		l.export("r", "event", "poison", 9000)
		l.export("r", "event", "same-run", 20)
		l.export("r", "event", "poison", 9000)
		l.export(neighbour, "event", "same-question", 20)
		l.export("other", "event", "next-question", 20)
		l.worsen(1<<30, 5000)
		l.ask("r", neighbour)
		l.ask("other")
		<-time.After(10 * time.Second)
		l.want("same-question", "next-question")
		<-time.After(30 * time.Second)
		l.want("same-run", `/r {"answered"`)
	})
}

func TestRepeatedCommandThatTheBrokerHangsUpOverStopsNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLink(t)
		l.export("r", "command", "poison", 9000)
		l.export("r", "command", "harmless", 20)
		l.worsen(1<<30, 5000)
		for range 2 {
			l.repeat()
			<-time.After(15 * time.Second)
		}
		l.want("harmless")
	})
}
