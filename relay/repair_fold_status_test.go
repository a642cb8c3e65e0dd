package relay_test

import (
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/fold"
	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/record/ingress"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/outbox"
	"postrider/relay"
)

// The broker acknowledges and drops the node's events and heads, as an ACL does, so that everything counts as shipped.
func TestDeniedTopicsAreReportedAtBothEnds(t *testing.T) {
	t.Parallel()
	m, c, keys := newSyncFixture(t), newFold(t), someRuns(1, 2)
	m.lose(func(p mqtttest.Packet) bool { return strings.Contains(p.Topic(), "/tenant0/") })
	m.feed(keys, 2, "go")
	m.awaitStatus(keys, "idle")

	folds := outbox.NewFoldTracker(m.box, slog.New(slog.DiscardHandler))
	birth := newBirth(m.box, m.broker, relay.Copy{Instance: "i"})
	receiver := relay.NewReceiver(m.box, &ingress.Ingress{Node: nodeName}, relay.MQTTOptions(m.broker, "inputs"), (&fakeInbox{}).receive,
		relay.ReceiverOptions{Birth: birth})
	m.runRelay(newRelay(m.box, m.proxy.URL(), nil, relay.Options{Birth: birth, Receiver: receiver, Folds: folds}))
	m.awaitShipped()
	sub, err := fold.NewSubscriber(c.Fold, fold.SubscriberOptions{Broker: relay.MQTTOptions(m.broker, ""), Topics: record.Topics{Root: root},
		AskEvery: syncNormal, CheckEvery: 10 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	start(t, sub.Run)
	awaitConfirmation := func(what string, ok func(outbox.FoldStatus) bool) {
		t.Helper()
		testkit.EventuallyEvery(t, 20*time.Millisecond, what, func() bool {
			if err := folds.Refresh(t.Context()); err != nil {
				t.Fatal(err)
			}
			list, err := m.box.Folds(t.Context())
			return err == nil && len(list) == 1 && list[0].Name == c.Name() && ok(list[0])
		})
	}

	testkit.Eventually(t, "the fold reports the node", func() bool {
		trouble, _ := sub.Health()
		return strings.Contains(trouble, "probes from node "+nodeName) && len(c.verify().Silent) == 1
	})
	awaitConfirmation("the node reports the fold", func(s outbox.FoldStatus) bool { return s.ConfirmedSeq == 0 && s.OldestUS > 0 })

	m.lose(func(mqtttest.Packet) bool { return false })
	m.awaitConverged(c, keys)
	awaitHealthy(t, sub)
	awaitConfirmation("the fold confirms everything", func(s outbox.FoldStatus) bool { return s.ConfirmedSeq == s.ShipSeq && s.OldestUS == 0 })
}

// A fold of a partition in which the node has shipped nothing gets no heads but the answer to its probe.
func TestNodeAnswersAProbeWithNothingToReport(t *testing.T) {
	t.Parallel()
	m := newSyncFixture(t)
	answers := make(chan control.Heads, 100)
	m.lose(func(p mqtttest.Packet) bool {
		if h, err := control.ParseHeads(p.Payload()); err == nil && strings.Contains(p.Topic(), "/acme/heads/3") {
			answers <- h
		}
		return false
	})
	m.ship()
	probe := control.Sync{Fold: "wall", Topics: record.ReadsNamed, Probe: []string{"other", nodeName}}
	conn, err := mqtt.Dial(t.Context(), relay.MQTTOptions(m.broker, "wall"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.Publish(record.Topics{Root: root}.Sync("acme", 3), false, probe.Append(nil))
	if h := testkit.Receive(t, "the answer", answers); !h.Probe || h.Node != nodeName || h.DB == "" || h.After != h.Seq || len(h.Runs) > 0 {
		t.Errorf("got %+v", h)
	}
}

// The replies to a check come in the order of their partitions, so a reply for a later one shows that an earlier one has none.
func TestNodeAnswersACheckWithTheHeadsThatTheFoldHasNotConfirmed(t *testing.T) {
	t.Parallel()
	m, keys := newSyncFixture(t), someRuns(1, 3)
	part := func(i int) int { return record.Partition(keys[i].tenant, keys[i].run) }
	slices.SortFunc(keys, func(a, b runKey) int { return record.Partition(a.tenant, a.run) - record.Partition(b.tenant, b.run) })
	if part(0) == part(1) || part(1) == part(2) {
		t.Fatal("the runs must be in different partitions")
	}
	m.feed(keys, 1, "go")
	m.awaitStatus(keys, "idle")
	stop := m.ship()
	m.awaitShipped()
	stop() // the next relay has no shipments to announce
	awaitClosed(m.proxy)
	stored, err := m.box.Standing(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	folds := outbox.NewFoldTracker(m.box, slog.New(slog.DiscardHandler))
	folds.Observe("tenant0", 0, &control.Sync{Fold: "wall", Topics: record.ReadsNamed, Consumes: &control.Scope{Parts: []int{part(0)}},
		Confirmed: []control.Confirmed{{Node: nodeName, DB: stored.DB, Epoch: stored.Epoch, Seqs: []int64{stored.ShipSeq}}}})
	if err := folds.Refresh(t.Context()); err != nil {
		t.Fatal(err)
	}
	listed := make(chan control.Heads, 100)
	m.lose(func(p mqtttest.Packet) bool {
		if h, err := control.ParseHeads(p.Payload()); err == nil && isHeads(p) {
			listed <- h
		}
		return false
	})
	m.ship()
	conn, err := mqtt.Dial(t.Context(), relay.MQTTOptions(m.broker, "wall"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for _, c := range []struct {
		fold string
		want []runKey
	}{{"wall", keys[2:]}, {"wall", keys[2:]}, {"unknown", []runKey{keys[0], keys[2]}}} {
		check := control.Sync{Fold: c.fold, Topics: record.ReadsNamed, Check: 1<<part(0) | 1<<part(2)}
		conn.Publish(record.Topics{Root: root}.Sync("tenant0", part(0)), false, check.Append(nil))
		for _, want := range c.want {
			if got := testkit.Receive(t, "heads", listed); len(got.Runs) != 1 || got.Runs[0].Run != want.run {
				t.Fatalf("fold %s got %+v, want the head of %s", c.fold, got, want.run)
			}
		}
	}
}
