package relay_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/internal/mqtt"
	"postrider/internal/test/testkit"
	"postrider/relay"
)

func (n *node) lockPath() string { return n.store.Path() + ".relay" }

func TestSecondRelayWaitsForTheLockAndTakesOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNodeWithBacklog(t)
		first := newFakeConn(withhold)
		stop := n.runRelay(newFakeRelay(n, dialTo(first), relay.Options{}))
		testkit.Eventually(t, "the first relay publishes", func() bool { return first.published() > 0 })
		var log testkit.Log
		second := newFakeConn(ack)
		n.runRelay(newFakeRelay(n, dialTo(second), relay.Options{Logger: log.Logger()}))
		testkit.Eventually(t, "the second relay logs the lock holder", func() bool {
			return strings.Contains(log.String(), fmt.Sprintf("locked by %d@", os.Getpid()))
		})
		if n := second.published(); n != 0 {
			t.Errorf("the second relay published %d records without the lock", n)
		}
		stop()
		n.awaitShipped()
		if second.published() == 0 {
			t.Error("the second relay never took over")
		}
	})
}

// A relay that has lost its lock finds a newer lease when its late PUBACKs arrive, and changes nothing.
func TestStaleRelayChangesNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNodeWithSmallBacklog(t)
		total := int(n.stats().Pending)
		stale := newFakeConn(withhold)
		reg := prometheus.NewRegistry()
		stop := n.runRelay(newFakeRelay(n, dialTo(stale), relay.Options{Metrics: reg, AckTimeout: time.Hour}))
		testkit.Eventually(t, "the first relay has records in flight", func() bool { return stale.published() > 5 })
		if err := os.Remove(n.lockPath()); err != nil {
			t.Fatal(err)
		}
		fresh := newFakeConn(func(i int, _ string, _ []byte) error {
			if i > 10 {
				return errWithheld
			}
			return nil
		})
		n.runRelay(newFakeRelay(n, dialTo(fresh), relay.Options{AckTimeout: time.Hour}))
		testkit.Eventually(t, "the new relay ships", func() bool { return n.stats().Shipped == 10 && fresh.published() == total })
		before := n.dumpRelayState()
		stale.release()
		testkit.Eventually(t, "the stale relay is fenced", func() bool { return metricValue(t, reg, "postrider_relay_restarts_total", "fenced") == 1 })
		testkit.Eventually(t, "the stale relay waits for the lock", func() bool { return metricValue(t, reg, "postrider_relay_restarts_total", "locked") > 1 })
		stop()
		if after := n.dumpRelayState(); after != before {
			t.Errorf("the stale relay changed the store from\n%s\nto\n%s", before, after)
		}
		fresh.release()
		n.awaitShipped()
	})
}

// dumpRelayState returns the rows that a relay writes.
func (n *node) dumpRelayState() string {
	n.t.Helper()
	var b strings.Builder
	for _, query := range []string{
		"SELECT id, shipped, deliveries, COALESCE(last_error, '') FROM branch ORDER BY id",
		"SELECT seq, branch, upto, '' FROM ship_log ORDER BY seq",
		"SELECT fence, COALESCE(next_us, 0), 0, COALESCE(last_error, '') FROM relay_lease",
		"SELECT branch, lsn, attempts, reason FROM dead ORDER BY branch, lsn",
	} {
		rows, err := n.store.Reader().QueryContext(n.ctx, query)
		if err != nil {
			n.t.Fatal(err)
		}
		for rows.Next() {
			var a, c, d int64
			var s string
			if err := rows.Scan(&a, &c, &d, &s); err != nil {
				n.t.Fatal(err)
			}
			fmt.Fprintln(&b, a, c, d, s)
		}
		if err := errors.Join(rows.Err(), rows.Close()); err != nil {
			n.t.Fatal(err)
		}
	}
	return b.String()
}

// panickingConn is a connection with a bug.
type panickingConn struct{ *fakeConn }

func (panickingConn) Err() error { panic("a bug in Err") }

func TestPanicInConnErrEndsTheSessionOnly(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n, reg := newNodeWithBacklog(t), prometheus.NewRegistry()
		bad, good := newFakeConn(withhold), newFakeConn(ack)
		var dials atomic.Int64
		n.runRelay(newFakeRelay(n, func(context.Context) (relay.Conn, error) {
			if dials.Add(1) == 1 {
				return panickingConn{bad}, nil
			}
			return good, nil
		}, relay.Options{AckTimeout: time.Hour, Metrics: reg, Grace: time.Millisecond}))
		testkit.Eventually(t, "records are in flight", func() bool { return bad.published() > 0 })
		bad.Kill()
		n.awaitShipped()
		if metricValue(t, reg, "postrider_relay_restarts_total", "panic") != 1 {
			t.Error("the panic is not counted")
		}
	})
}

// Run returns only when its context ends.
func TestRunReturnsOnlyWhenInterrupted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNodeWithBacklog(t)
		run := func(name string, dial func(context.Context) (relay.Conn, error)) {
			ctx, cancel := context.WithTimeout(n.ctx, 5*time.Second)
			defer cancel()
			if err := newFakeRelay(n, dial, relay.Options{BackoffMax: time.Second}).Run(ctx); err != nil || ctx.Err() == nil {
				t.Errorf("%s: Run returned %v with context error %v, want nil after the context ends", name, err, ctx.Err())
			}
		}
		for name, dial := range map[string]func(context.Context) (relay.Conn, error){
			"no broker":    func(context.Context) (relay.Conn, error) { return nil, mqtt.ErrUnreachable },
			"refused":      func(context.Context) (relay.Conn, error) { return nil, &mqtt.RefusedError{Code: 5} },
			"panic":        func(context.Context) (relay.Conn, error) { panic("a bug in dial") },
			"late panic":   dialTo(newFakeConn(func(int, string, []byte) error { panic("a bug in publish") })),
			"hanging dial": func(ctx context.Context) (relay.Conn, error) { <-ctx.Done(); return nil, ctx.Err() },
		} {
			dials := 0
			run(name, func(ctx context.Context) (relay.Conn, error) { dials++; return dial(ctx) })
			if dials < 5 && (name != "hanging dial" || dials != 1) {
				t.Errorf("%s: %d attempts", name, dials)
			}
		}
		if err := errors.Join(os.Remove(n.lockPath()), os.Mkdir(n.lockPath(), 0o700)); err != nil {
			t.Fatal(err)
		}
		run("unusable lock file", dialTo(newFakeConn(ack)))
		if s := n.stats(); s.Shipped != 0 {
			t.Errorf("got %d shipped records, want 0", s.Shipped)
		}
	})
}

// A stable connection resets the backoff, even an idle one. Short connections increase it.
func TestStableSessionResetsTheBackoff(t *testing.T) {
	t.Parallel()
	for lasts, want := range map[time.Duration]struct{ least, most int }{6 * time.Second: {85, 100}, time.Second: {5, 70}} {
		synctest.Test(t, func(t *testing.T) {
			n := newDatabase(t)
			dials := 0
			r := newFakeRelay(n, func(context.Context) (relay.Conn, error) {
				dials++
				conn := newFakeConn(ack)
				time.AfterFunc(lasts, conn.Kill)
				return conn, nil
			}, relay.Options{BackoffMax: 30 * time.Second, Poll: time.Minute})
			stop := n.runRelay(r)
			<-time.After(10 * time.Minute)
			stop()
			if dials < want.least || dials > want.most {
				t.Errorf("%d sessions of %s in ten minutes, want %d to %d", dials, lasts, want.least, want.most)
			}
		})
	}
}
