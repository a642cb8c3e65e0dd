package relay

import (
	"context"
	"sync"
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

		v.takesRetained.Store(true)
		if err := conn.Resubscribe(ctx); err != nil {
			return err
		}
	}
	if err := awaitClosed(ctx, conn.Subscribed()); err != nil {
		return err
	}

	if v.ingress.HasStates() && !v.rulesMoved {
		if err := conn.AwaitQueue(ctx); err != nil {
			return err
		}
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
	if !v.takesRetained.Load() {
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
// that reception has worked until now.
func (v *Receiver) finishConnection(ctx context.Context, conn *mqtt.Subscriber) {
	stopping := ctx.Err() != nil
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), v.o.Grace)
	defer cancel()
	defer v.saveReception(ctx, conn, true)

	if _, tracked := v.reception.interval(); !stopping || !tracked {
		return
	}
	if err := conn.AwaitPong(ctx); err == nil {
		v.reception.turn(conn.BytesRead())
	}
}

// decodeRetained returns the inputs for a retained message, and counts it for each rule that ignores it.
func (v *Receiver) decodeRetained(m mqtt.Message) []ingress.Inbound {
	if !v.takesRetained.Load() {
		return nil
	}

	for _, key := range v.ingress.Decliners(m.Topic) {
		v.monitor.DiscardKey(setup.RetainedKey(key), m.Topic)
	}
	return v.ingress.DecodePrefix(m.Topic, m.Payload, m.Size, true)
}

// sessionCreated runs before the SUBSCRIBE, because the next connection finds the session present even if that fails.
func (v *Receiver) sessionCreated(context.Context) error {
	hadSession := v.granted || v.stored.established
	if hadSession && v.throttle.Allow("session lost") {
		v.log.Warn("the broker lost the node's persistent session; inputs sent while it was disconnected are lost")
	}
	return nil
}
