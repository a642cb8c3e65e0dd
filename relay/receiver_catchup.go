package relay

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record/ingress"
	"postrider/internal/retry"
	"postrider/internal/setup"
)

// catchUpTimeout is how long a queue may delay the subscriptions, and the report that the receiver has caught up.
const catchUpTimeout = 10 * time.Second

// catchUp takes a connection through the broker's queue, the subscription and the retained messages, in that order,
// because a retained message would overtake the older ones in the queue. consume must run meanwhile.
//
// A marker message would show the queue's end exactly, but needs the right to publish, so pings find the end instead.
func (v *Receiver) catchUp(ctx context.Context, conn *mqtt.Subscriber) error {
	var overdue sync.WaitGroup
	defer overdue.Wait()
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	overdue.Go(func() { v.subscribeIfOverdue(waiting, conn) })

	if conn.SessionPresent() {
		if err := v.reception.awaitLive(ctx, conn.AwaitQueue); err != nil {
			return err
		}
		v.saveReception(ctx, conn, false)

		v.retained.open(v.stored.served())
		if err := conn.Resubscribe(ctx); err != nil {
			return err
		}
	}
	if err := awaitClosed(ctx, conn.Subscribed()); err != nil {
		return err
	}
	v.retained.requested.Store(true)

	if v.hasNewRecipients() || v.ingress.HasStates() && !v.rulesMoved {
		if err := conn.AwaitQueue(ctx); err != nil {
			return err
		}
	}
	if err := v.recordServed(ctx); err != nil {
		return err
	}

	v.reportCaughtUp()
	return nil
}

// subscribeIfOverdue keeps a long queue from delaying a filter that the session lacks. The retained messages of this
// SUBSCRIBE are discarded, because catchUp subscribes once more.
func (v *Receiver) subscribeIfOverdue(ctx context.Context, conn *mqtt.Subscriber) {
	if !retry.Sleep(ctx, catchUpTimeout) {
		return
	}

	v.reportCaughtUp()
	if !v.retained.isOpen() {
		_ = conn.Resubscribe(ctx) // a failure ends the connection
	}
}

func (v *Receiver) reportCaughtUp() {
	if !v.caughtUp.Swap(true) {
		v.monitor.CaughtUp(v.connection.Role)
	}
}

// queueLoop catches up, and then finds the end of the queue again after each pause of the consumer.
func (v *Receiver) queueLoop(ctx context.Context, conn *mqtt.Subscriber) error {
	err := v.catchUp(ctx, conn)
	for err == nil {
		select {
		case <-v.reception.paused:
			err = v.reception.awaitLive(ctx, conn.AwaitQueue)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return err
}

// finishConnection records how far a connection has got, after its loops have returned. At shutdown, a last ping shows
// that reception has worked until now, and that no retained message is still to come.
func (v *Receiver) finishConnection(ctx context.Context, conn *mqtt.Subscriber) {
	stopping := ctx.Err() != nil
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), v.o.Grace)
	defer cancel()
	defer v.saveReception(ctx, conn, true)

	_, tracked := v.reception.interval()
	unrecorded := v.retained.requested.Load() && v.hasNewRecipients()
	if !stopping || !tracked && !unrecorded {
		return
	}

	inFlight, err := conn.InFlight(ctx)
	if err != nil {
		return
	}

	v.reception.turn(conn.BytesRead())
	if unrecorded && inFlight == 0 && !v.retainedLeft(conn) {
		if err := v.recordServed(ctx); err != nil {
			v.log.Warn("new rules will get their retained messages again", "err", err)
		}
	}
}

// retainedGate decides who gets the retained messages that follow a SUBSCRIBE. It is closed until the end of the queue: a
// retained message before that belongs to an earlier SUBSCRIBE, and the next one brings its current value.
//
// A rule is recorded as served only after its retained messages are committed, so a crash repeats them and loses none.
type retainedGate struct {
	// requested is true once the SUBACK that announces the retained messages has arrived on this connection.
	requested atomic.Bool
	// uncommitted counts the retained messages of this connection whose inputs are not stored yet.
	uncommitted atomic.Int64

	guard
	opened bool
	// served has the rules that were served when the gate opened, so that a new rule also gets a message that comes late.
	served []ingress.Rule

	// taken has the topics whose retained message is committed, until the new rules are recorded as served. A lost
	// connection then repeats nothing.
	taken map[string]bool
}

func (g *retainedGate) close() {
	g.requested.Store(false)
	g.uncommitted.Store(0)
	g.update(func() { g.opened = false })
}

func (g *retainedGate) open(served []ingress.Rule) {
	g.update(func() {
		if g.opened, g.served = true, served; g.taken == nil {
			g.taken = map[string]bool{}
		}
	})
}

func (g *retainedGate) isOpen() (opened bool) {
	g.update(func() { opened = g.opened })
	return opened
}

func (g *retainedGate) committed(topics []string) {
	g.uncommitted.Add(-int64(len(topics)))
	g.update(func() {
		for i := 0; i < len(topics) && g.taken != nil; i++ {
			g.taken[topics[i]] = true
		}
	})
}

func (g *retainedGate) forgetTaken() { g.update(func() { g.taken = nil }) }

// decodeRetained returns the inputs for a retained message.
func (v *Receiver) decodeRetained(m mqtt.Message) []ingress.Inbound {
	g := &v.retained
	g.mu.Lock()
	defer g.mu.Unlock()

	switch {
	case !g.opened:
		return nil
	case g.taken[m.Topic]:
		return v.ingress.DecodeStored(m.Topic, m.Payload, m.Size, v.recipients)
	}
	return v.ingress.DecodeStored(m.Topic, m.Payload, m.Size, g.served)
}

// retainedLeft reports whether consume, which must have returned, has left the input of a retained message unstored.
func (v *Receiver) retainedLeft(conn *mqtt.Subscriber) bool {
	for range len(conn.C()) {
		if m := <-conn.C(); m.Retained && len(v.decodeRetained(m)) > 0 {
			return true
		}
	}
	return v.retained.uncommitted.Load() > 0
}

func (v *Receiver) hasNewRecipients() bool { return len(without(v.recipients, v.stored.served())) > 0 }

// recordServed records that all rules have had their retained messages.
func (v *Receiver) recordServed(ctx context.Context) error {
	err := v.stored.change(ctx, func(s *setup.Session) { s.Served = sessionRules(v.recipients) })
	if err == nil {
		v.retained.forgetTaken()
	}
	return err
}

// sessionCreated makes all rules new. It runs before the SUBSCRIBE, because the next connection finds the session present.
func (v *Receiver) sessionCreated(ctx context.Context) error {
	if (v.granted || len(v.stored.served()) > 0) && v.throttle.Allow("session lost") {
		v.log.Warn("the broker lost the node's persistent session; inputs sent while it was disconnected are lost")
	}

	v.retained.forgetTaken()
	return v.stored.change(ctx, func(s *setup.Session) { s.Served = nil })
}
