package relay

import (
	"context"
	"errors"
	"sync"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/retry"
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

// isRefusal reports whether a session has ended because the broker refuses a filter.
func isRefusal(err error) bool {
	_, refused := errors.AsType[*mqtt.SubscribeError](err)
	return refused
}
