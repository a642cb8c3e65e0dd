package demo

import (
	"context"
	"maps"
	"sync"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/retry"
	"postrider/relay"
)

// link wraps the relay's real MQTT client and injects faults. It blocks every publish until open is called. Then it slows
// publishes down, loses PUBACKs and makes the relay panic. From publish number permitAt on, each record waits for a permit.
// The relay publishes from only one goroutine at a time, even across sessions.
type link struct {
	client mqtt.Options
	opened chan struct{} // closed by open

	// After open, only the publishing goroutine uses these fields.
	plan      faultPlan
	publishes int             // number of calls to Publish
	due       time.Time       // when the current record may be sent
	unacked   []mqtt.Delivery // deliveries whose PUBACKs are hidden from the relay

	lost     chan struct{} // closed after the PUBACKs are lost and the connection is killed
	panicked chan struct{} // closed before the panic
	permit   chan struct{} // a send releases one record; closing it releases all

	mu         sync.Mutex
	blocked    string           // branch of the record that waits for a permit, or ""
	sentOnConn map[string]int64 // last LSN published on the current connection, by branch
	sentOnAny  map[string]int64 // highest LSN published on any connection, by branch
}

// faultPlan schedules faults by the number of publishes, including resends.
type faultPlan struct {
	interval  time.Duration // delay between records
	firstLoss int           // first publish whose PUBACK is lost
	losses    int           // number of PUBACKs to lose
	panicAt   int           // publish that panics
	permitAt  int           // first publish that waits for a permit
}

func newLink(client mqtt.Options) *link {
	return &link{client: client, opened: make(chan struct{}), lost: make(chan struct{}), panicked: make(chan struct{}),
		permit: make(chan struct{}), sentOnConn: map[string]int64{}, sentOnAny: map[string]int64{}}
}

// open starts letting records through, with the faults in p.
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

// dial is the relay's dial function.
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
	stopped <-chan struct{} // closed when the relay stops
}

// Publish delays the message to simulate a slow link and injects the planned faults.
func (c *conn) Publish(topic string, retain bool, payload []byte) mqtt.Delivery {
	l := c.link
	if !c.wait(l.opened) || !c.pace() {
		return c.Conn.Publish(topic, retain, payload) // let the real client report the error
	}

	l.publishes++
	if l.publishes == l.plan.panicAt {
		close(l.panicked)
		panic("panic injected by the demo")
	}

	r, err := record.ParseCloudEvent(payload)
	if err != nil {
		r.Key.Branch = "?" // the fold will report the message as malformed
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
			c.wait(d.Done()) // the broker must have these records, so that resending them creates duplicates
		}
		c.Kill()
		close(l.lost)
	}
	return lostAck{c}
}

// wait blocks until it receives from ready. It returns false if the connection is lost or the relay has stopped.
func (c *conn) wait(ready <-chan struct{}) bool {
	select {
	case <-ready:
	case <-c.Lost():
	case <-c.stopped:
	}
	return !retry.Closed(c.Lost()) && !retry.Closed(c.stopped)
}

// pace waits until the next record is due, and reports the same result as wait. It catches up on delays of up to 50 ms.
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
