package relay_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/relay"
)

// fakeForwarder implements relay.Forward for a given list of LSNs.
type fakeForwarder struct {
	mu     sync.Mutex
	due    []int64
	errs   []error
	calls  int
	onCall func(ctx context.Context, n int)
}

func (f *fakeForwarder) forward(ctx context.Context, send func(ctx context.Context, r *record.Record) error) (n int, err error) {
	f.mu.Lock()
	f.calls++
	calls, due := f.calls, slices.Clone(f.due)
	f.mu.Unlock()
	if f.onCall != nil {
		f.onCall(ctx, calls)
	}
	for _, lsn := range due {
		err := send(ctx, &record.Record{Node: nodeName, Key: record.BranchKey{Tenant: "acme", Run: record.NodeRun, Branch: "01ARZ3NDEKTSV4RRFFQ69G5FAV"}, LSN: lsn, Gen: 1,
			Kind: record.Command, Type: "t", Data: []byte("null"), ToNode: "hq", ToAgent: "billing", ToRun: "r", InputID: "x"})
		f.mu.Lock()
		f.errs = append(f.errs, err)
		if err == nil {
			f.due = f.due[1:] // retire
		}
		f.mu.Unlock()
		if err != nil {
			return n, err
		}
		n++
	}
	return n, nil
}

func (f *fakeForwarder) state() (due int, errs []error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.due), slices.Clone(f.errs)
}

// An input is retired only after its PUBACK on the same connection, and inputs stay in order.
func TestForwardNeedsPuback(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		first, second := newFakeConn(nil), newFakeConn(ack)
		first.answer = func(n int, _ string, _ []byte) error {
			switch n {
			case 1:
				return nil
			case 2:
				return errWithheld
			}
			first.Kill()
			return mqtt.ErrPeerClosed
		}
		n, f := newNode(t), &fakeForwarder{due: []int64{1, 2, 3}}
		stop := n.runRelay(newFakeRelay(n, func(context.Context) (relay.Conn, error) {
			if first.published() == 0 {
				return first, nil
			}
			return second, nil
		}, relay.Options{Forward: f.forward}))
		testkit.Eventually(t, "all inputs are forwarded", func() bool { due, _ := f.state(); return due == 0 })
		stop()
		_, errs := f.state()
		if len(errs) != 5 || errs[0] != nil || !errors.Is(errs[1], mqtt.ErrTimeout) || errs[2] == nil || errs[3] != nil || errs[4] != nil {
			t.Errorf("outcomes %v", errs)
		}
		var ids []string
		for _, d := range slices.Concat(first.sent, second.sent) {
			r, err := record.ParseCloudEvent([]byte(d.payload))
			if err != nil || d.topic != "postrider/v1/acme/nodes/hq/inbox/n1" || d.retain {
				t.Errorf("%+v: %v", d, err)
			}
			ids = append(ids, fmt.Sprint(r.LSN))
		}
		if got := strings.Join(ids, " "); got != "1 2 2 2 3" {
			t.Errorf("sent LSNs %s, want 1 2 2 2 3", got)
		}
	})
}

// Records are shipped however Forward fails, and Forward is retried.
func TestForwardNeverStopsShipping(t *testing.T) {
	t.Parallel()
	for name, do := range map[string]func(ctx context.Context, n int){
		"panics": func(context.Context, int) { panic("broken") },
		"hangs":  func(ctx context.Context, _ int) { <-ctx.Done() },
	} {
		t.Run(name, func(t *testing.T) {
			b, n := mqtttest.StartBroker(t), newNode(t)
			f := &fakeForwarder{onCall: do}
			stop := n.startRelay(b.URL(), nil, relay.Options{Forward: f.forward, Poll: 20 * time.Millisecond, BackoffMin: time.Millisecond, Metrics: n.reg})
			testkit.Eventually(t, "Forward is called", func() bool { f.mu.Lock(); defer f.mu.Unlock(); return f.calls > 0 })
			keys := someRuns(1, 2)
			n.feed(keys, 20, "go")
			n.awaitStatus(keys, "idle")
			n.awaitShipped()
			if name == "panics" {
				testkit.Eventually(t, "Forward is retried", func() bool { f.mu.Lock(); defer f.mu.Unlock(); return f.calls > 3 })
			}
			stop()
			if err := testutil.GatherAndCompare(n.reg, strings.NewReader("# HELP postrider_relay_sessions_total Connections established to the broker for publishing.\n"+
				"# TYPE postrider_relay_sessions_total counter\npostrider_relay_sessions_total 1\n"), "postrider_relay_sessions_total"); err != nil {
				t.Error(err)
			}
		})
	}
}
