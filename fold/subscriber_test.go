package fold

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/internal/mqtt"
	"postrider/internal/mqtt/devbroker"
	"postrider/internal/record"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// subscribe runs a subscriber until stop is called or the test ends. It returns once the broker has created the session.
func subscribe(t testing.TB, f *Fold, o SubscriberOptions) (stop func()) {
	t.Helper()
	stop = startSubscriber(t, f, o)
	testkit.Eventually(t, "the fold is connected", func() bool { return connected(f) })
	return stop
}

func startSubscriber(t testing.TB, f *Fold, o SubscriberOptions) (stop func()) {
	t.Helper()
	o.MinBackoff, o.MaxBackoff = time.Millisecond, 20*time.Millisecond
	s, err := NewSubscriber(f, o)
	if err != nil {
		t.Fatal(err)
	}
	return runSubscriber(t, s)
}

// runSubscriber runs s until stop is called or the test ends.
func runSubscriber(t testing.TB, s *Subscriber) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- s.Run(ctx) }()
	var once sync.Once
	stop = func() {
		once.Do(func() {
			select {
			case err := <-ended:
				t.Errorf("Run returned before its context ended: %v", err)
				return
			default:
			}
			cancel()
			if err := <-ended; err != nil {
				t.Errorf("Run: %v", err)
			}
		})
	}
	t.Cleanup(stop)
	return stop
}

func connected(f *Fold) bool {
	reg := prometheus.NewRegistry()
	reg.MustRegister(f.metrics.connected)
	families, err := reg.Gather()
	return err == nil && families[0].GetMetric()[0].GetGauge().GetValue() == 1
}

// publish sends payloads and waits for their PUBACKs.
func publish(t testing.TB, b *devbroker.Broker, topic string, payloads ...[]byte) {
	t.Helper()
	c, err := mqtt.Dial(t.Context(), clientOptions(b.URL(), "node"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var sent []mqtt.Delivery
	for _, p := range payloads {
		sent = append(sent, c.Publish(topic, false, p))
	}
	for _, d := range sent {
		testkit.Receive(t, "the PUBACK", d.Done())
		if err := d.Error(); err != nil {
			t.Fatal(err)
		}
	}
}

func publishRecords(t testing.TB, b *devbroker.Broker, records ...record.Record) {
	t.Helper()
	var payloads [][]byte
	for _, r := range records {
		payloads = append(payloads, r.AppendCloudEvent(nil))
	}
	publish(t, b, record.Topics{}.Of(&records[0]), payloads...)
}

// events returns n consecutive events.
func events(n int64) (list []record.Record) {
	for lsn := int64(1); lsn <= n; lsn++ {
		list = append(list, ev("A", lsn, lsn-1))
	}
	return list
}

// awaitRecords waits until n records are stored. Waiting for the last one is not enough, because new messages may overtake
// redeliveries at the broker.
func awaitRecords(t testing.TB, f *Fold, n int64) {
	t.Helper()
	testkit.Eventually(t, fmt.Sprintf("%d records are stored", n), func() bool { return countRecords(t, f) >= n })
}

// clientOptions returns options with timeouts that are long enough for a busy machine.
func clientOptions(url, clientID string) mqtt.Options {
	const long = testkit.Timeout
	return mqtt.Options{Broker: url, ClientID: clientID, SubscribeRate: 1000, ConnectTimeout: long, KeepAlive: long, PingTimeout: long, WriteTimeout: long}
}

// subscriberOptions returns options for a subscriber that sends no resend requests, since no node would answer them.
func subscriberOptions(url string) SubscriberOptions {
	return SubscriberOptions{Broker: clientOptions(url, ""), AskEvery: 24 * time.Hour}
}

// reconnectOptions is for tests that may cut the connection while the subscriber is subscribing, which blocks it for
// WriteTimeout. A spurious timeout only causes another reconnect.
func reconnectOptions(url string) SubscriberOptions {
	o := subscriberOptions(url)
	o.Broker.WriteTimeout = 200 * time.Millisecond
	return o
}

// countRecords equals Verification.Records and is cheap enough to poll.
func countRecords(t testing.TB, f *Fold) (n int64) {
	t.Helper()
	if err := f.store.Get(t.Context(), "SELECT count(*) FROM record WHERE shown = 1", nil, &n); err != nil {
		t.Fatal(err)
	}
	return n
}

func TestAnnouncedFoldMissesNothingBeforeItRuns(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	f := openNew(t, Options{})
	s, err := NewSubscriber(f, subscriberOptions(b.URL()))
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Announce(t.Context()); err != nil {
		t.Fatal(err)
	}
	publishRecords(t, b, events(20)...)
	stop := runSubscriber(t, s)
	awaitRecords(t, f, 20)
	stop()
	b.Close()
	if err := s.Announce(t.Context()); err == nil {
		t.Error("Announce succeeded without a broker")
	}
}

func TestSubscriberReceivesEventsPublishedWhileOffline(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	path := t.TempDir() + "/fold.db"
	f := openAt(t, path, Options{})
	stop := subscribe(t, f, subscriberOptions(b.URL()))
	list := events(600)
	publishRecords(t, b, list[:100]...)
	awaitRecords(t, f, 100)
	stop()
	if connected(f) {
		t.Error("the connected gauge is still 1 after stopping")
	}
	f.Close()

	publishRecords(t, b, list[100:]...)
	f = openAt(t, path, Options{})
	defer f.Close()
	defer subscribe(t, f, subscriberOptions(b.URL()))()
	awaitRecords(t, f, 600)
	if v := verify(t, f); !v.OK() || v.Records != 600 || v.Malformed != 0 {
		t.Errorf("%+v", v)
	}
}

// A broker that has lost its sessions creates an empty one on CONNECT, and reports it as present on the next connection.
func TestEmptySessionIsResubscribed(t *testing.T) {
	t.Parallel()
	for name, gone := range map[string]func(packet mqtttest.Packet, up bool) bool{
		"before the SUBSCRIBE": func(packet mqtttest.Packet, up bool) bool { return up && packet.Type == mqtttest.Subscribe },
		"before the CONNACK":   func(packet mqtttest.Packet, up bool) bool { return !up && packet.Type == mqtttest.Connack },
	} {
		t.Run(name, func(t *testing.T) {
			before, after := mqtttest.StartBroker(t), mqtttest.StartBroker(t)
			proxy := mqtttest.NewProxy(t, before.Addr())
			f := openNew(t, Options{})
			subscribe(t, f, subscriberOptions(proxy.URL()))
			testkit.Eventually(t, "all topics are subscribed", func() bool { return connected(f) })
			var cut atomic.Bool
			proxy.OnPacket(func(packet mqtttest.Packet, up bool) mqtttest.Action {
				if gone(packet, up) && cut.CompareAndSwap(false, true) {
					return mqtttest.CutBefore
				}
				return mqtttest.Pass
			})
			subscribes := proxy.Counts().Subscribes
			proxy.SetTarget(after.Addr())
			proxy.Cut()
			testkit.Eventually(t, "the connection ends", cut.Load)
			counted := 1
			if name == "before the SUBSCRIBE" {
				counted = 2 // the first SUBSCRIBE was cut off
			}
			proxy.Await("a SUBSCRIBE reaches the broker", func(c mqtttest.Counts) bool { return c.Subscribes >= subscribes+counted })
			testkit.Eventually(t, "the fold is connected", func() bool { return connected(f) })
			publishRecords(t, after, events(5)...)
			awaitRecords(t, f, 5)
		})
	}
}

// A broker that has lost power may present an older copy of the session, with other filters.
func TestPresentSessionIsSubscribedAgain(t *testing.T) {
	t.Parallel()
	proxy := mqtttest.NewProxy(t, mqtttest.StartBroker(t).Addr())
	f := openNew(t, Options{})
	subscribe(t, f, subscriberOptions(proxy.URL()))
	testkit.Eventually(t, "all topics are subscribed", func() bool { return connected(f) })

	subscribes := proxy.Counts().Subscribes
	proxy.Cut()
	proxy.Await("another SUBSCRIBE", func(c mqtttest.Counts) bool { return c.Subscribes > subscribes })
}

func TestNothingIsAcknowledgedBeforeItIsCommitted(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	proxy := mqtttest.NewProxy(t, b.Addr())
	var broken atomic.Bool
	var early atomic.Int64
	o := Options{}
	o.Store.BeforeStatement = func(query string) error {
		if !strings.Contains(query, "INSERT INTO record") {
			return nil
		}
		early.Add(int64(proxy.Counts().ClientPubacks))
		if broken.Load() {
			return errDiskFull
		}
		return nil
	}
	broken.Store(true)
	f := openNew(t, o)
	subscribe(t, f, subscriberOptions(proxy.URL()))
	publishRecords(t, b, events(50)...)
	proxy.Await("repeated redelivery of all events", func(c mqtttest.Counts) bool { return c.Redelivered >= 200 && c.Connects >= 4 })
	if n := proxy.Counts().ClientPubacks; n > 0 || early.Load() > 0 {
		t.Errorf("%d PUBACKs although nothing was committed", n)
	}
	if v := verify(t, f); v.Records != 0 {
		t.Errorf("%+v", v)
	}
	broken.Store(false)
	awaitRecords(t, f, 50)
	proxy.Await("all events are acknowledged", func(c mqtttest.Counts) bool { return c.ClientPubacks >= 50 })
	if v := verify(t, f); !v.OK() || v.Records != 50 {
		t.Errorf("%+v", v)
	}
}

// If a fold dies between its commit and its PUBACKs, the broker redelivers the batch and the fold counts it once.
func TestRedeliveryAfterLostAcknowledgements(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	proxy := mqtttest.NewProxy(t, b.Addr())
	var once sync.Once
	o := Options{}
	o.Store.BeforeStatement = func(query string) error {
		if strings.Contains(query, "INSERT INTO record") {
			once.Do(func() { proxy.Stall(true) })
		}
		return nil
	}
	f := openNew(t, o)
	subscribe(t, f, subscriberOptions(proxy.URL()))
	publishRecords(t, b, events(50)...)
	testkit.Eventually(t, "a batch is committed", func() bool { return countRecords(t, f) > 0 })
	stored := countRecords(t, f)
	proxy.Cut()
	proxy.Stall(false)
	awaitRecords(t, f, 50)
	testkit.Eventually(t, "the committed batch is redelivered", func() bool { return verify(t, f).Duplicates >= stored })
	if v := verify(t, f); !v.OK() || v.Records != 50 {
		t.Errorf("%+v", v)
	}
	if got := show(t, f, "r1"); !strings.HasPrefix(got, "A 50:") {
		t.Errorf("shown %q", got)
	}
}

func TestSubscriberSurvivesBrokerOutages(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	f := openNew(t, Options{})
	subscribe(t, f, reconnectOptions(b.URL()))
	list := events(200)
	for i := range 4 {
		publishRecords(t, b, list[50*i:50*i+50]...)
		b.Down()
		testkit.Eventually(t, "the fold detects the disconnect", func() bool { return !connected(f) })
		if err := b.Up(); err != nil {
			t.Fatal(err)
		}
	}
	awaitRecords(t, f, 200)
	if v := verify(t, f); !v.OK() || v.Records != 200 {
		t.Errorf("%+v", v)
	}
}

// The connection is cut mid-packet in both directions. Unacknowledged events are redelivered and counted once.
func TestCutsInsidePackets(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	proxy := mqtttest.NewProxy(t, b.Addr())
	f := openNew(t, Options{})
	subscribe(t, f, reconnectOptions(proxy.URL()))
	var packets, halves atomic.Int64
	proxy.OnPacket(func(packet mqtttest.Packet, _ bool) mqtttest.Action {
		if (packet.Type == mqtttest.Publish || packet.Type == mqtttest.Puback) && packets.Add(1)%67 == 0 && halves.Add(1) <= 6 {
			return mqtttest.CutInside
		}
		return mqtttest.Pass
	})
	publishRecords(t, b, events(300)...)
	awaitRecords(t, f, 300)
	if v := verify(t, f); !v.OK() || v.Records != 300 || v.Malformed != 0 || halves.Load() == 0 {
		t.Errorf("%+v after %d cuts", v, halves.Load())
	}
}

// The broker sends each message only after the PUBACK for the previous one, so a batch must not wait for more messages.
func TestReceiveWindowOfOne(t *testing.T) {
	t.Parallel()
	fake := mqtttest.NewFake(t)
	f := openNew(t, Options{})
	subscribe(t, f, subscriberOptions(fake.URL()))
	list := events(50)
	topic := record.Topics{}.Of(&list[0])
	for i, r := range list {
		id := byte(i + 1)
		body := append([]byte{0, byte(len(topic))}, topic...)
		body = append(append(body, 0, id), r.AppendCloudEvent(nil)...)
		fake.Send(1, append([]byte{mqtttest.Publish<<4 | 2, byte(len(body)&127 | 128), byte(len(body) >> 7)}, body...)...)
		testkit.Eventually(t, "the event's PUBACK", func() bool { acked := fake.Acked(); return len(acked) == i+1 && acked[i] == uint16(id) })
		if n := countRecords(t, f); n != int64(i+1) {
			t.Fatalf("event %d was acknowledged, but %d events are stored", i+1, n)
		}
	}
}

func TestMalformedMessagesDoNotBlock(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	proxy := mqtttest.NewProxy(t, b.Addr())
	reg := prometheus.NewRegistry()
	f := openNew(t, Options{Metrics: reg})
	subscribe(t, f, subscriberOptions(proxy.URL()))
	list := events(3)
	topic := record.Topics{}.Of(&list[0])
	foreign := ev("A", 2, 1, run("r2"))
	publish(t, b, topic, list[0].AppendCloudEvent(nil), []byte("{"), nil, foreign.AppendCloudEvent(nil), []byte(`{"specversion":"1.0"}`), list[1].AppendCloudEvent(nil))
	publish(t, b, "postrider/v1/acme/events/3/odd", []byte("x"))
	publishRecords(t, b, list[2])
	awaitRecords(t, f, 3)
	proxy.Await("all messages are acknowledged", func(c mqtttest.Counts) bool { return c.ClientPubacks == 8 })
	if v := verify(t, f); !v.OK() || v.Records != 3 || v.Malformed != 5 {
		t.Errorf("%+v", v)
	}
	if got := metric(t, reg, "postrider_fold_malformed_total"); got != 5 {
		t.Errorf("malformed_total = %v, want 5", got)
	}
}

func TestSubscriberReceivesOnlyItsPartitionsAndTenant(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	f := openNew(t, Options{})
	o := subscriberOptions(b.URL())
	o.Tenant, o.Partitions = "acme", []int{record.Partition("acme", "r1")}
	subscribe(t, f, o)
	other := "r2"
	for i := 3; record.Partition("acme", other) == o.Partitions[0]; i++ {
		other = fmt.Sprint("r", i)
	}
	publishRecords(t, b, ev("B", 1, 0, run(other)))
	publishRecords(t, b, ev("C", 1, 0, func(r *record.Record) { r.Key.Tenant = "other" }))
	publishRecords(t, b, ev("A", 1, 0)) // published last, so any earlier delivery arrives before it
	awaitRecords(t, f, 1)
	if v := verify(t, f); v.Runs != 1 {
		t.Errorf("%+v", v)
	}
}

func TestFoldWithFewerPartitionsLeavesTheOthers(t *testing.T) {
	t.Parallel()
	b, f := mqtttest.StartBroker(t), openNew(t, Options{})
	var log testkit.Log
	o := subscriberOptions(b.URL())
	subscribe(t, f, o)()
	o.Tenant, o.Partitions, o.Logger = "acme", []int{record.Partition("acme", "r1")}, log.Logger()
	subscribe(t, f, o)
	testkit.Eventually(t, "the old subscriptions are removed", func() bool { return log.Count("removed subscriptions") == 1 })
	publishRecords(t, b, ev("B", 1, 0, run("r2")), ev("C", 1, 0, func(r *record.Record) { r.Key.Tenant = "other" }))
	publishRecords(t, b, ev("A", 1, 0)) // published last, so any earlier delivery arrives before it
	testkit.Eventually(t, "the fold's own event arrives", func() bool { return strings.Contains(readView(t, f).String(), "A.1") })
	if view := readView(t, f); len(view) != 1 {
		t.Errorf("the fold has %s", view)
	}
}

func TestSubscriberSurvivesAPanic(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	lines := &testkit.Log{}
	f := openNew(t, Options{})
	o := subscriberOptions(b.URL())
	o.Logger = slog.New(&panicOnce{Handler: lines.Logger().Handler()})
	startSubscriber(t, f, o)
	testkit.Eventually(t, "a second session", func() bool { return strings.Contains(lines.String(), "msg=subscribed") })
	publishRecords(t, b, events(5)...)
	awaitRecords(t, f, 5)
	if s := lines.String(); strings.Count(s, "level=ERROR") != 1 || !strings.Contains(s, "panic: boom") {
		t.Errorf("log: %s", s)
	}
}

// panicOnce is a log handler that panics on the first "subscribed" line.
type panicOnce struct {
	slog.Handler
	done atomic.Bool
}

func (h *panicOnce) WithAttrs([]slog.Attr) slog.Handler { return h }

func (h *panicOnce) Handle(ctx context.Context, r slog.Record) error {
	if r.Message == "subscribed" && !h.done.Swap(true) {
		panic("boom")
	}
	return h.Handler.Handle(ctx, r)
}

func TestSubscriberRetriesQuietly(t *testing.T) {
	t.Parallel()
	fake := mqtttest.NewFake(t)
	var tries atomic.Int64
	fake.OnConnect(func(int) int { tries.Add(1); return 5 })
	lines := &testkit.Log{}
	f := openNew(t, Options{})
	o := subscriberOptions(fake.URL())
	o.Logger = lines.Logger()
	stop := startSubscriber(t, f, o)
	testkit.Eventually(t, "ten connection attempts", func() bool { return tries.Load() >= 10 })
	stop()
	if s := lines.String(); strings.Count(s, "\n") != 1 || !strings.Contains(s, "level=WARN") || !strings.Contains(s, "not authorized") {
		t.Errorf("log: %s", s)
	}
}

func TestDefaultReconnectBackoff(t *testing.T) {
	t.Parallel()
	s, err := NewSubscriber(&Fold{metrics: &metrics{}}, SubscriberOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for failures, ms := range []int64{200, 400, 800, 1600, 3200, 6400, 12800, 25600, 30000, 30000} {
		if delay, limit := s.backoff.Delay(failures), s.backoff.Limit(failures); delay <= 0 || delay > limit || limit.Milliseconds() != ms {
			t.Errorf("after %d failures: delay %s with limit %s, want a limit of %d ms", failures, delay, limit, ms)
		}
	}
}

func TestSubscriberOptionsAreChecked(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	for _, o := range []SubscriberOptions{{Tenant: "a/b"}, {Topics: record.Topics{Root: "a/#"}}, {Partitions: []int{16}}, {Partitions: []int{}}} {
		if _, err := NewSubscriber(f, o); err == nil {
			t.Errorf("invalid options %+v were accepted", o)
		}
	}
}
