package relay

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/mqtt/presence"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/retry"
	"postrider/internal/sqlite"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/outbox"
)

var diskFull = []control.Problem{{Check: "store", Status: control.Refusing, Reason: "the disk is full"}}

func TestOnlyAChangeOfTheProblemsIsPublished(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b, _ := newBirth(t, "", Copy{Instance: "own"})
		b.AssumeNothingRetained()
		r := New(b.box, b.topics, nil, Options{Birth: b})
		r.ReportProblems(diskFull) // while the uplink is down
		conn, err := b.connect(t.Context(), (&fakeDialer{b: b}).dial)
		if err != nil {
			t.Fatal(err)
		}

		stop := startLoop(t.Context(), func(ctx context.Context) { b.run(ctx, conn) })
		for _, problems := range [][]control.Problem{diskFull, nil, nil} {
			r.ReportProblems(problems)
			retry.Sleep(t.Context(), time.Minute)
		}
		stop()

		if got := len(conn.(*idleConn).retained[b.topic]); got != 2 {
			t.Errorf("%d retained states, want the birth and the recovery", got)
		}
		if will, _ := control.ParseBirth(b.Will().Payload); will.Problems != nil {
			t.Errorf("the will has the outdated problems %v", will.Problems)
		}
	})
}

func TestProblemsArePublishedWhileCommitsHang(t *testing.T) {
	t.Parallel()
	broker, store := mqtttest.NewFake(t), testkit.NewStore(t, sqlite.Options{})
	box := outbox.New(store, "n1")
	b := NewBirth(box, record.Topics{}, MQTTOptions(broker.URL(), "n1-look"), Copy{Instance: "own"}, nil, new(testkit.Log).Logger())
	b.AssumeNothingRetained()
	dial := func(ctx context.Context) (Conn, error) { return mqtt.Dial(ctx, b.publisherOptions()) }
	r := New(box, b.topics, dial, Options{Birth: b})
	defer startLoop(t.Context(), func(ctx context.Context) { r.Run(ctx) })()

	seen := 0
	awaitState := func(what string, want []control.Problem) {
		t.Helper()
		broker.Await(what, func(all []mqtttest.FakePublish) bool {
			return slices.ContainsFunc(all[seen:], func(p mqtttest.FakePublish) bool {
				m, err := control.ParseBirth([]byte(p.Payload))
				return err == nil && m.Online && slices.Equal(m.Problems, want)
			})
		})
		seen = len(broker.Published())
	}
	testkit.Eventually(t, "a session", func() bool {
		trouble, err := r.Health()
		return trouble == "" && err == nil
	})

	hangs := make(chan struct{})
	started := sync.OnceFunc(func() { close(hangs) })
	resume := startLoop(t.Context(), func(ctx context.Context) {
		store.Write(ctx, func(context.Context, *sqlite.Tx) error {
			started()
			<-ctx.Done()
			return errors.New("disk error")
		})
	})
	defer resume()
	testkit.Receive(t, "the hanging commit", hangs)

	r.ReportProblems(diskFull)
	awaitState("the report", diskFull)
	broker.Cut()
	awaitState("the report after a reconnect", diskFull)
	resume()
	r.ReportProblems(nil)
	awaitState("the recovery", nil)
}

func TestStandbyLeavesTheStateOfAnotherDatabaseAlone(t *testing.T) {
	t.Parallel()
	b, _ := newBirth(t, mqtttest.NewFake(t).URL(), Copy{Instance: "own"})
	stored, err := b.readStanding(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	ahead := *b.state(stored, false)
	ahead.ShipSeq++
	replacement := control.Birth{Node: "n1", DB: record.DatabaseID("new"), Instance: "new", Epoch: stored.Epoch + 1, Online: true}
	for _, other := range []control.Birth{ahead, replacement} {
		b.readPresence = func(context.Context, presence.Query) (presence.Report, error) {
			return presence.Report{States: []presence.State{{Birth: other, Live: other.Online}}}, nil
		}
		if conn, _ := b.connectStandby(t.Context()); conn != nil {
			conn.Close()
			t.Errorf("replaced the state %+v", other)
		}
	}
}
