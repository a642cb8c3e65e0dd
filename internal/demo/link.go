package demo

import (
	"context"
	"maps"
	"sync"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/relay"
)

// link is the way from the relay to the broker, and all that goes wrong on it. It is closed at first, then slow, loses
// PUBACKs, makes the relay panic, and stands still before the record from which on it wants a permit for each. Below it is
// the real client. The relay publishes from one goroutine at a time, session after session.
type link struct {
	client mqtt.Options
	opened chan struct{} // closed by open

	plan      faultPlan // from here on the publishing goroutine's
	publishes int       // calls of publish
	due       time.Time
	unacked   []mqtt.Delivery // their PUBACKs are kept from the relay

	lost     chan struct{} // closed when the PUBACKs were lost and the connection with them
	panicked chan struct{} // closed before the panic
	permit   chan struct{} // closed: one for all

	mu         sync.Mutex
	blocked    string           // branch of the record that waits for a permit; "": none does
	sentOnConn map[string]int64 // by branch, the last LSN given to this connection's client
	sentOnAny  map[string]int64 // or to any connection's
}

// faultPlan schedules faults by the number of publishes, including resends.
type faultPlan struct {
	interval  time.Duration // between records
	firstLoss int           // the first one whose PUBACK is lost
	losses    int           // how many are
	panicAt   int
	permitAt  int
}

func newLink(client mqtt.Options) *link {
	return &link{client: client, opened: make(chan struct{}), lost: make(chan struct{}), panicked: make(chan struct{}),
		permit: make(chan struct{}), sentOnConn: map[string]int64{}, sentOnAny: map[string]int64{}}
}

// open lets records through, as planned.
func (l *link) open(p faultPlan) {
	l.plan = p
	close(l.opened)
}

// progress returns the branch of the record that waits for a permit, or "", and the last LSN sent per branch, on this
// connection and on any. Nothing else is sent while a record waits.
func (l *link) progress() (branch string, sentOnConn, sentOnAny map[string]int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.blocked, maps.Clone(l.sentOnConn), maps.Clone(l.sentOnAny)
}

// dial is the relay's.
func (l *link) dial(ctx context.Context) (relay.Conn, error) {
	c, err := mqtt.Dial(ctx, l.client)
	if err != nil {
		return nil, err
	}
	l.locked(func() { clear(l.sentOnConn) })
	return &conn{c, l, ctx.Done()}, nil
}

// conn is one connection over the link.
type conn struct {
	relay.Conn
	link    *link
	stopped <-chan struct{} // of the relay
}

// Publish waits as a slow link does, and fails as planned.
func (c *conn) Publish(topic string, retain bool, payload []byte) mqtt.Delivery {
	l := c.link
	if !c.wait(l.opened) || !c.pace() {
		return c.Conn.Publish(topic, retain, payload) // it says what is wrong
	}
	l.publishes++
	if l.publishes == l.plan.panicAt {
		close(l.panicked)
		panic("the demo breaks the relay here")
	}
	r, err := record.ParseCloudEvent(payload)
	if err != nil {
		r.Key.Branch = "?" // the fold will say so
	}
	if l.publishes >= l.plan.permitAt {
		l.locked(func() { l.blocked = r.Key.Branch })
		c.wait(l.permit)
	}
	l.locked(func() {
		l.blocked, l.sentOnConn[r.Key.Branch], l.sentOnAny[r.Key.Branch] = "", r.LSN, max(r.LSN, l.sentOnAny[r.Key.Branch])
	})
	d := c.Conn.Publish(topic, retain, payload)
	if l.publishes < l.plan.firstLoss || l.publishes >= l.plan.firstLoss+l.plan.losses {
		return d
	}
	l.unacked = append(l.unacked, d)
	if len(l.unacked) == l.plan.losses {
		for _, d := range l.unacked {
			c.wait(d.Done()) // the broker has them, which is the point
		}
		c.Kill()
		close(l.lost)
	}
	return lostAck{c}
}

// wait is false when the connection or the relay has ended.
func (c *conn) wait(ready <-chan struct{}) bool {
	select {
	case <-ready:
	case <-c.Lost():
	case <-c.stopped:
	}
	return !isClosed(c.Lost()) && !isClosed(c.stopped)
}

// pace keeps to the plan's interval between records; a delay is made up for within reason.
func (c *conn) pace() bool {
	l, at := c.link, time.Now()
	if l.due = l.due.Add(l.plan.interval); at.Sub(l.due) > 50*time.Millisecond {
		l.due = at
	}
	ready := make(chan struct{})
	t := time.AfterFunc(l.due.Sub(at), func() { close(ready) })
	defer t.Stop()
	return c.wait(ready)
}

func (l *link) locked(change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change()
}

// lostAck is a delivery whose PUBACK is lost. It completes only when the connection closes.
type lostAck struct{ c *conn }

func (u lostAck) Done() <-chan struct{} { return u.c.Lost() }

func (u lostAck) Error() error {
	if err := u.c.Err(); err != nil {
		return err
	}
	return mqtt.ErrInFlight
}
