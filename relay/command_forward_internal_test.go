package relay

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/outbox"
)

// delivery is an mqtt.Delivery that the test completes.
type delivery struct {
	done chan struct{}
	err  error
}

func (d *delivery) Done() <-chan struct{} { return d.done }
func (d *delivery) Error() error          { return d.err }

// chanConn publishes into a channel.
type chanConn struct {
	Conn
	sent chan *delivery
}

func (c *chanConn) Publish(string, bool, []byte) mqtt.Delivery {
	d := &delivery{done: make(chan struct{})}
	c.sent <- d
	return d
}

// A command counts as sent only when its PUBACK arrives.
func TestSendCommandWaitsForThePuback(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := New(outbox.New(nil, "n1"), record.Topics{}, nil, Options{AckTimeout: 3 * time.Second})
		c := &chanConn{sent: make(chan *delivery, 1)}
		out := &r.newSession(c, 1, nil).outOfBand
		ctx, cancel := context.WithCancelCause(t.Context())
		send := func() chan error {
			answer := make(chan error, 1)
			go func() { answer <- r.commands.sendCommand(ctx, out, &record.Record{Kind: record.Command}) }()
			return answer
		}
		want := func(answer chan error, want error) {
			t.Helper()
			if err := <-answer; !errors.Is(err, want) {
				t.Errorf("sendCommand returned %v, want %v", err, want)
			}
		}

		answer := send()
		d := <-c.sent
		synctest.Wait()
		select {
		case err := <-answer:
			t.Errorf("sendCommand returned %v before the PUBACK", err)
		default:
		}
		close(d.done)
		want(answer, nil)

		answer = send()
		d = <-c.sent
		d.err = mqtt.ErrPeerClosed
		close(d.done)
		want(answer, mqtt.ErrPeerClosed)

		start := time.Now()
		want(send(), mqtt.ErrTimeout)
		if took := time.Since(start); took != 3*time.Second {
			t.Errorf("timed out after %s, want 3s", took)
		}
		<-c.sent

		// The session ends while the PUBACK may be in transit. An acknowledged command must not be sent again.
		over := errors.New("the session is over")
		for _, late := range []error{nil, mqtt.ErrPeerClosed} {
			answer = send()
			d = <-c.sent
			cancel(over)
			synctest.Wait()
			d.err = late
			close(d.done)
			want(answer, late)
			ctx, cancel = context.WithCancelCause(t.Context())
		}
		for range 100 { // the PUBACK and the end of the session coincide
			answer = send()
			d = <-c.sent
			synctest.Wait()
			close(d.done)
			cancel(over)
			want(answer, nil)
			ctx, cancel = context.WithCancelCause(t.Context())
		}
		answer = send()
		<-c.sent
		start = time.Now()
		cancel(over)
		want(answer, over)
		if took := time.Since(start); took != time.Second {
			t.Errorf("waited %s after the session ended, want 1s", took)
		}
		want(send(), over)
		if n := len(c.sent); n > 0 {
			t.Errorf("%d commands were sent after the session ended", n)
		}
	})
}

// An input that breaks every connection is not sent first on the next connection, so records can still ship.
func TestForwardBacksOffAfterFailures(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var at []time.Duration
		start, fails := time.Now(), true
		r := New(outbox.New(testkit.NewStore(t, sqlite.Options{}), "n1"), record.Topics{}, nil, Options{Poll: 100 * time.Millisecond, Forward: func(context.Context, func(context.Context, *record.Record) error) (int, error) {
			at = append(at, time.Since(start))
			if fails {
				return 0, errors.New("broken")
			}
			return 0, nil
		}})
		run := func(d time.Duration) {
			ctx, cancel := context.WithTimeout(t.Context(), d)
			defer cancel()
			if err := r.commands.forwardLoop(ctx, nil); err != nil {
				t.Error(err)
			}
		}
		for range 6000 { // many short sessions
			run(150 * time.Millisecond)
		}
		if n := len(at); n < 15 || n > 200 {
			t.Errorf("got %d calls in 15 minutes of failures, want 15 to 200", n)
		}
		fails = false
		run(time.Minute)
		before := len(at)
		run(10 * time.Second)
		if n := len(at) - before; n < 95 {
			t.Errorf("got %d calls in 10 seconds without failures, want at least 95", n)
		}
		before = len(at)
		r.Notify()
		run(10 * time.Millisecond) // shorter than the poll interval
		if n := len(at) - before; n != 1 {
			t.Errorf("got %d calls after one Notify, want 1", n)
		}
	})
}
