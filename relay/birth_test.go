package relay

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/mqtttest"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/testkit"
	"postrider/outbox"
)

func newBirth(t *testing.T, broker string, known Copy) (*Birth, *testkit.Log) {
	t.Helper()
	box, log := outbox.New(testkit.NewStore(t, sqlite.Options{}), "n1"), &testkit.Log{}
	return NewBirth(box, record.Topics{}, MQTTOptions(broker, "check"), known, []string{"a"}, log.Logger()), log
}

// A node ships unless the retained state shows that another copy of its database is ahead.
func TestOnlyANewerCopyKeepsANodeFromShipping(t *testing.T) {
	t.Parallel()
	b, _ := newBirth(t, mqtttest.Port(t), Copy{Instance: "own"})
	own := outbox.Standing{Epoch: 7, ShipSeq: 100}
	birth := func(instance string, epoch, seq int64, online bool) string {
		return string((&record.Birth{Node: "n1", Instance: instance, Epoch: epoch, ShipSeq: seq, Online: online}).Append(nil))
	}
	for name, c := range map[string]struct {
		retained string
		refuse   bool
	}{
		"no state: new node, deleted state, or broker without retention":     {"", false},
		"own birth, after a clean restart or a killed relay":                 {birth("own", 7, 100, true), false},
		"own earlier birth, because the latest was lost":                     {birth("own", 7, 10, true), false},
		"own will, with a lower ship sequence":                               {birth("own", 7, 40, false), false},
		"own birth from an earlier epoch":                                    {birth("own", 6, 500, true), false},
		"other instance, earlier epoch":                                      {birth("other", 6, 500, true), false},
		"payload is not a node state":                                        {"offline", false},
		"state of another node":                                              {strings.Replace(birth("other", 9, 1, true), "n1", "n2", 1), false},
		"own instance, higher ship sequence: this database is an older copy": {birth("own", 7, 101, false), true},
		"own instance, later epoch: this database predates a restore":        {birth("own", 8, 1, true), true},
		"other instance, same epoch, online":                                 {birth("other", 7, 1, true), true},
		"other instance, same epoch, offline":                                {birth("other", 7, 1, false), true},
		"other instance, later epoch":                                        {birth("other", 8, 1, false), true},
		"origin of this copy is offline: the database was moved":             {birth("origin", 7, 100, false), false},
		"origin of this copy is still online":                                {birth("origin", 7, 10, true), true},
		"origin of this copy is offline but shipped more":                    {birth("origin", 7, 101, false), true},
	} {
		b.copy.Origin = "origin"
		if err := b.compare([]byte(c.retained), own); errors.Is(err, errStaleCopy) != c.refuse || (err == nil) == c.refuse {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A copy that must not ship does not receive either, because the node's inputs belong to the newer copy.
func TestStaleCopyReceivesNothing(t *testing.T) {
	t.Parallel()
	b, _ := newBirth(t, mqtttest.NewFake(t).URL(), Copy{Instance: "own"})
	first := make(chan error, 1)
	go func() { first <- b.awaitCheck(t.Context()) }()
	if err := b.check(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := <-first; err != nil {
		t.Errorf("healthy node: got %v, want no error", err)
	}
	b.copy.Older = "it has fewer commits"
	if err := b.check(t.Context()); !errors.Is(err, errStaleCopy) || !errors.Is(b.awaitCheck(t.Context()), errStaleCopy) {
		t.Errorf("older copy: got %v and %v, want errStaleCopy from both", err, b.awaitCheck(t.Context()))
	}
	b.copy.Older = ""
	if err := errors.Join(b.check(t.Context()), b.awaitCheck(t.Context())); err != nil {
		t.Errorf("healthy again: %v", err)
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
				b.broker.ConnectTimeout = 200 * time.Millisecond
			}
			failed, started := 0, false
			for range 2 { // two sessions start
				for b.check(t.Context()) != nil {
					if failed++; failed == maxCheckFailures {
						t.Fatalf("no session after %d checks", failed)
					}
				}
				if strings.Contains(log.String(), "would not") && !started { // until a session connects, the cause may be a wrong password
					t.Error("warning logged before a session connected")
				}
				if d, err := b.announce(t.Context(), nil, true); b.Will() != nil || d != nil || err != nil {
					t.Errorf("the forbidden state topic was used (error: %v)", err)
				}
				started = true
			}
			if n := log.Count("would not be detected"); n != 1 {
				t.Errorf("%d warnings:\n%s", n, log)
			}
		})
	}
	b, _ := newBirth(t, mqtttest.Port(t), Copy{Instance: "own"})
	for range 2 * maxCheckFailures { // the broker is unreachable, so the check is inconclusive
		if err := b.check(t.Context()); !errors.Is(err, mqtt.ErrUnreachable) {
			t.Fatalf("no broker: %v", err)
		}
	}
	f := mqtttest.NewFake(t)
	f.OnConnect(func(int) int { return 4 })
	b, _ = newBirth(t, f.URL(), Copy{Instance: "own"})
	for range 2 * maxCheckFailures { // the cause may be fixed before the session connects, so the check must not be skipped
		if err := b.check(t.Context()); !errors.As(err, new(*mqtt.RefusedError)) {
			t.Fatalf("a wrong password: %v", err)
		}
	}
	b.broker.PasswordFile = "none"
	for range 2 * maxCheckFailures {
		if err := b.check(t.Context()); !errors.Is(err, mqtt.ErrCredentials) {
			t.Fatalf("missing password file: got %v, want ErrCredentials", err)
		}
	}
	b, _ = newBirth(t, mqtttest.Port(t), Copy{}) // as if the epoch file belonged to another user
	if err := b.check(t.Context()); err != nil {
		t.Errorf("no instance: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	b, _ = newBirth(t, mqtttest.NewFake(t).URL(), Copy{Instance: "own"})
	if err := b.check(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled context: got %v, want context.Canceled", err)
	}
}
