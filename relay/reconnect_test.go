package relay_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"postrider/internal/retry"
	"postrider/internal/test/testkit"
	"postrider/relay"
)

// An overloaded broker accepts connections slowly and drops them at once. That is not a stable session.
func TestSlowDialDoesNotResetTheBackoff(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newDatabase(t)
		dials := 0
		stop := n.runRelay(newFakeRelay(n, func(ctx context.Context) (relay.Conn, error) {
			dials++
			if !retry.Sleep(ctx, 6*time.Second) {
				return nil, ctx.Err()
			}
			conn := newFakeConn(ack)
			conn.Kill()
			return conn, nil
		}, relay.Options{BackoffMax: time.Hour, Poll: time.Minute}))

		<-time.After(10 * time.Minute)
		stop()
		if dials < 5 || dials > 40 {
			t.Errorf("%d sessions in ten minutes, want 5 to 40", dials)
		}
	})
}

// A panic is a bug, which does not heal like an outage.
func TestPanicOfThePublisherIsLoggedAsAnError(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newDatabase(t)
		var log testkit.Log
		dial := func(context.Context) (relay.Conn, error) { panic("a bug in dial") }
		stop := n.runRelay(newFakeRelay(n, dial, relay.Options{Logger: log.Logger()}))

		testkit.Eventually(t, "the panic is logged", func() bool { return strings.Contains(log.String(), "a bug in dial") })
		stop()
		if !strings.Contains(log.String(), "level=ERROR") {
			t.Errorf("no error in the log:\n%s", log.String())
		}
	})
}
