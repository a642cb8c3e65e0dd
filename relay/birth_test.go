package relay

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/mqtt/devbroker"
	"postrider/internal/mqtt/presence"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/retry"
	"postrider/internal/sqlite"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/outbox"
)

func newBirth(t *testing.T, broker string, known Copy) (*Birth, *testkit.Log) {
	t.Helper()
	box, log := outbox.New(testkit.NewStore(t, sqlite.Options{}), "n1"), &testkit.Log{}
	return NewBirth(box, record.Topics{}, MQTTOptions(broker, "check"), known, []string{"a"}, log.Logger()), log
}

// olderState is the state of a database that takes precedence over that of newBirth.
var olderState = control.Birth{Node: "n1", DB: record.DatabaseID("older"), Instance: "older", Epoch: 1, FirstEpoch: 1, ShipSeq: 1, Online: true}

// fakeDialer stands in for the broker of a session. It records the wills.
type fakeDialer struct {
	b     *Birth
	wills []*mqtt.Will
	then  func() // called after each dial
}

func (d *fakeDialer) dial(context.Context) (Conn, error) {
	d.wills = append(d.wills, d.b.Will())
	if d.then != nil {
		d.then()
	}
	return &idleConn{}, nil
}

// A fold that starts while the node is offline reads the URL from the will.
func TestBirthAndWillHaveThePublicURL(t *testing.T) {
	t.Parallel()
	const url = "https://edge-1.example"
	b, _ := newBirth(t, "127.0.0.1:1", Copy{Instance: "i", URL: url})
	for _, online := range []bool{true, false} {
		if m, err := control.ParseBirth(b.firstPart(outbox.Standing{}, online)); m.URL != url || err != nil {
			t.Errorf("online %v: %+v, %v", online, m, err)
		}
	}
}

// idleConn acknowledges and records every message.
type idleConn struct {
	Conn
	mu       sync.Mutex
	retained map[string][]time.Time // by topic
	plain    int
}

func (c *idleConn) Publish(topic string, retain bool, _ []byte) mqtt.Delivery {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.retained == nil {
		c.retained = map[string][]time.Time{}
	}
	if retain {
		c.retained[topic] = append(c.retained[topic], time.Now())
	} else {
		c.plain++
	}
	return acknowledged{}
}

func (*idleConn) Lost() <-chan struct{} { return nil }
func (*idleConn) Close()                {}

type acknowledged struct{}

func (acknowledged) Done() <-chan struct{} { c := make(chan struct{}); close(c); return c }
func (acknowledged) Error() error          { return nil }

// An outage fails the check like a forbidden topic does. If the link returns between the last check and the session, the node
// must still be announced.
func TestOutageDuringTheCheckLeavesNoSessionWithoutABirth(t *testing.T) {
	t.Parallel()
	b, log := newBirth(t, "", Copy{Instance: "own"})
	outage := mqtt.ErrTimeout
	b.readPresence = func(context.Context, presence.Query) (presence.Report, error) { return presence.Report{}, outage }
	d := &fakeDialer{b: b, then: func() { outage = nil }}
	var conn Conn
	for failed := 0; conn == nil; failed++ {
		if failed == maxCheckFailures || b.admission.err() == nil {
			t.Fatalf("after %d failed checks there is no session, and the receiver's admission is %v", failed, b.admission.err())
		}
		conn, _ = b.connect(t.Context(), d.dial)
	}
	if len(conn.(*idleConn).retained[b.topic]) != 1 || d.wills[len(d.wills)-1] == nil || log.String() != "" {
		t.Errorf("the session has no birth or no will:\n%s", log)
	}
}

func TestUncheckedSessionEndsWhenTheStateCanBeRead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b, _ := newBirth(t, "", Copy{Instance: "own"})
		allowedAt := time.Now().Add(time.Minute)
		b.readPresence = func(context.Context, presence.Query) (presence.Report, error) {
			if time.Now().Before(allowedAt) {
				return presence.Report{}, mqtt.ErrNotDelivered
			}
			return presence.Report{}, nil
		}
		conn, err := b.connect(t.Context(), (&fakeDialer{b: b}).dial)
		if err != nil {
			t.Fatal(err)
		}
		if err := b.run(t.Context(), conn); !errors.Is(err, errStateUsable) || time.Now().Before(allowedAt) {
			t.Errorf("%v, %s before the topic was allowed", err, time.Until(allowedAt))
		}
	})
}

// The Receiver may see an older database even though the check is forbidden. It is admitted again only by the next session.
func TestUncheckedSessionEndsWhenItYields(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b, _ := newBirth(t, "", Copy{Instance: "own"})
		b.readPresence = func(context.Context, presence.Query) (presence.Report, error) {
			return presence.Report{}, mqtt.ErrNotDelivered
		}
		dial := (&fakeDialer{b: b}).dial
		conn, err := b.connect(t.Context(), dial)
		if err != nil {
			t.Fatal(err)
		}
		if err := b.observe(t.Context(), olderState.Append(nil), false); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := b.run(ctx, conn); !errors.Is(err, presence.ErrNameInUse) {
			t.Fatalf("the session ended with %v, and the receiver's admission is %v", err, b.admission.err())
		}
		if _, err := b.connect(t.Context(), dial); err != nil || b.admission.err() != nil {
			t.Errorf("next session: %v, and the receiver's admission is %v", err, b.admission.err())
		}
	})
}

// Another database may take over while this one is disconnected.
func TestReceiverWaitsForANewCheckAfterASession(t *testing.T) {
	t.Parallel()
	b, _ := newBirth(t, "", Copy{Instance: "own"})
	b.readPresence = func(_ context.Context, q presence.Query) (presence.Report, error) {
		if !q.Claim {
			t.Error("a database that starts at the same time would not see this one")
		}
		return presence.Report{}, nil
	}
	if _, err := b.connect(t.Context(), (&fakeDialer{b: b}).dial); err != nil {
		t.Fatal(err)
	}
	if b.disconnected(); !errors.Is(b.admission.err(), errNotChecked) {
		t.Errorf("the receiver's admission is %v", b.admission.err())
	}
}

func TestYieldedDatabaseDoesNotReplaceTheState(t *testing.T) {
	t.Parallel()
	b, _ := newBirth(t, "", Copy{Instance: "own"})
	if err := b.observe(t.Context(), olderState.Append(nil), false); err != nil {
		t.Fatal(err)
	}
	conn := &idleConn{}
	if b.announceOffline(t.Context(), conn, nil, true, testkit.Timeout); conn.retained != nil {
		t.Error("the offline state has replaced the older database's state")
	}
}

// An operator may delete the retained state of a live node. So may doctor, if the node connects during its test.
func TestDeletedStateIsRetainedAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b, _ := newBirth(t, "", Copy{Instance: "own"})
		if err := b.observe(t.Context(), nil, false); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		conn := &idleConn{}
		if err := b.run(ctx, conn); err != nil || len(conn.retained[b.topic]) != 1 {
			t.Errorf("the state was retained %d times: %v", len(conn.retained[b.topic]), err)
		}
	})
}

// However often the state is overwritten or requested, and records are shipped, the node keeps the quota of retained messages.
// An idle session publishes nothing.
func TestAtMostOneRetainedMessageASecond(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b, _ := newBirth(t, "", Copy{Instance: "own"})
		b.broker.Prompt = false
		b.readPresence = func(context.Context, presence.Query) (presence.Report, error) {
			return presence.Report{ProgressUsable: true}, nil
		}
		conn := &idleConn{}
		for range 2 {
			if _, err := b.connect(t.Context(), func(context.Context) (Conn, error) { return conn, nil }); err != nil {
				t.Fatal(err)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		go func() {
			for range 100 {
				b.replaced.Signal()
				b.announceAgain()
				b.shipped()
				retry.Sleep(ctx, 50*time.Millisecond)
			}
		}()
		if err := b.run(ctx, conn); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			b.announceOffline(ctx, conn, nil, true, time.Second)
		}
		for topic, times := range conn.retained {
			for i := 1; i < len(times); i++ {
				if gap := times[i].Sub(times[i-1]); gap < time.Second {
					t.Errorf("%s: retained again after %s", topic, gap)
				}
			}
			if len(times) < 5 || len(times) > 11 {
				t.Errorf("%s: %d retained messages", topic, len(times))
			}
		}
		if len(conn.retained) != 2 || conn.plain < 5 || conn.plain > 12 {
			t.Errorf("%d retained topics and %d answers", len(conn.retained), conn.plain)
		}
	})
}

func TestInvalidStateIsReplaced(t *testing.T) {
	t.Parallel()
	for _, payload := range []string{"offline", `{"node":"n2","instance":"other","epoch":9999999999,"ship_seq":1,"online":true}`} {
		broker, err := devbroker.Start(mqtttest.Port(t), nil)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(broker.Close)
		b, log := newBirth(t, broker.URL(), Copy{Instance: "own"})
		c, err := mqtt.Dial(t.Context(), MQTTOptions(broker.URL(), "test"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Close)
		c.Publish(b.topic, true, []byte(payload))
		testkit.Receive(t, "a PUBACK", c.Publish("barrier", false, nil).Done())
		if err := b.checkState(t.Context()); err != nil || log.Count("not a valid state") != 1 {
			t.Errorf("%s: %v\n%s", payload, err, log)
		}
	}
}

// A copy that must not ship does not receive either, because the node's inputs belong to the newer copy.
func TestStaleCopyReceivesNothing(t *testing.T) {
	t.Parallel()
	b, _ := newBirth(t, mqtttest.NewFake(t).URL(), Copy{Instance: "own"})
	if b.admission.err() == nil {
		t.Error("the receiver is admitted before the first check")
	}
	for _, older := range []string{"", "it has fewer commits", ""} {
		b.copy.Older = older
		_, err := b.connect(t.Context(), (&fakeDialer{b: b}).dial)
		for _, err := range []error{err, b.admission.err()} {
			if errors.Is(err, presence.ErrOutdated) != (older != "") || (err == nil) != (older == "") {
				t.Errorf("evidence %q: %v", older, err)
			}
		}
	}
}

// Brokers forbid the state topic in different ways. In each case the relay still ships records and logs one warning.
func TestForbiddenStateTopicDoesNotStopShipping(t *testing.T) {
	t.Parallel()
	for name, forbid := range map[string]func(f *mqtttest.Fake){
		"subscription": func(f *mqtttest.Fake) { f.Suback(0x80) },
		"client ID":    func(f *mqtttest.Fake) { f.OnConnect(func(int) int { return 2 }) },
		"swallows": func(f *mqtttest.Fake) {
			f.OnPublish(func(mqtttest.FakePublish) mqtttest.Response { return mqtttest.AckAndDiscard })
		},
		"disconnects": func(f *mqtttest.Fake) {
			f.OnPublish(func(mqtttest.FakePublish) mqtttest.Response { return mqtttest.Close })
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := mqtttest.NewFake(t)
			forbid(f)
			b, log := newBirth(t, f.URL(), Copy{Instance: "own"})
			if name == "swallows" { // only a timeout reveals this
				b.broker.PingTimeout = 200 * time.Millisecond
			}
			failed, d := 0, &fakeDialer{b: b}
			d.then = func() {
				if strings.Contains(log.String(), "would not") && len(d.wills) == 1 { // until a session connects, the cause may be a wrong password
					t.Error("warning logged before a session connected")
				}
			}
			for range 2 { // two sessions start
				conn, err := b.connect(t.Context(), d.dial)
				for ; err != nil; conn, err = b.connect(t.Context(), d.dial) {
					if failed++; failed == maxCheckFailures {
						t.Fatalf("no session after %d checks", failed)
					}
				}
				if d, err := b.publishState(t.Context(), nil, true); b.Will() != nil || d != nil || err != nil || conn.(*idleConn).retained != nil {
					t.Errorf("the forbidden state topic was used (error: %v)", err)
				}
				if err := b.admission.err(); err != nil {
					t.Errorf("the receiver is not admitted: %v", err)
				}
			}
			if n := log.Count("would not be detected"); n != 1 {
				t.Errorf("%d warnings:\n%s", n, log)
			}
		})
	}
	b, _ := newBirth(t, mqtttest.Port(t), Copy{Instance: "own"})
	for range 2 * maxCheckFailures { // the broker is unreachable, so the check is inconclusive
		if err := b.checkState(t.Context()); !errors.Is(err, mqtt.ErrUnreachable) {
			t.Fatalf("no broker: %v", err)
		}
	}
	f := mqtttest.NewFake(t)
	f.OnConnect(func(int) int { return 4 })
	b, _ = newBirth(t, f.URL(), Copy{Instance: "own"})
	for range 2 * maxCheckFailures { // the cause may be fixed before the session connects, so the check must not be skipped
		if err := b.checkState(t.Context()); !errors.As(err, new(*mqtt.RefusedError)) {
			t.Fatalf("a wrong password: %v", err)
		}
	}
	b.broker.PasswordFile = "none"
	for range 2 * maxCheckFailures {
		if err := b.checkState(t.Context()); !errors.Is(err, mqtt.ErrCredentials) {
			t.Fatalf("missing password file: got %v, want ErrCredentials", err)
		}
	}
	b, _ = newBirth(t, mqtttest.Port(t), Copy{}) // as if the epoch file belonged to another user
	if err := b.checkState(t.Context()); err != nil {
		t.Errorf("no instance: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	b, _ = newBirth(t, mqtttest.NewFake(t).URL(), Copy{Instance: "own"})
	if err := b.checkState(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled context: got %v, want context.Canceled", err)
	}
}

func TestStateIsReadOnlyAfterACommit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var reads atomic.Int64
		store := testkit.NewStore(t, sqlite.Options{BeforeRead: func(string) error { reads.Add(1); return nil }})
		b := NewBirth(outbox.New(store, "n1"), record.Topics{}, MQTTOptions("", "check"), Copy{}, nil, new(testkit.Log).Logger())

		var running sync.WaitGroup
		t.Cleanup(running.Wait)
		running.Go(func() { _ = b.retainLoop(t.Context(), &idleConn{}) })
		<-time.After(5 * time.Second)

		before := reads.Load()
		if <-time.After(10 * time.Second); reads.Load() != before {
			t.Errorf("an idle node has made %d reads", reads.Load()-before)
		}

		// The announcement is due long after the commit.
		testkit.Must(t, store.Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
			_, _, err := tx.Exec(ctx, "INSERT INTO sqlite_sequence (name, seq) VALUES ('ship_log', 7)")
			return err
		}))
		if <-time.After(announceInterval); b.announcedSeq.Load() != 7 {
			t.Errorf("the announced ship sequence is %d, want 7", b.announcedSeq.Load())
		}
	})
}
