package relay_test

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"postrider/fold"
	"postrider/internal/mqtt"
	"postrider/internal/mqtttest"
	"postrider/internal/record"
	"postrider/internal/testkit"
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
	receiver := relay.NewReceiver(m.box, &record.Ingress{Node: nodeName}, relay.MQTTOptions(m.broker, "inputs"), (&fakeInbox{}).receive,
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
	answers := make(chan record.Heads, 100)
	m.lose(func(p mqtttest.Packet) bool {
		if h, err := record.ParseHeads(p.Payload()); err == nil && strings.Contains(p.Topic(), "/acme/heads/3") {
			answers <- h
		}
		return false
	})
	m.ship()
	probe := record.Sync{Fold: "wall", Topics: record.ReadsBoth, Probe: []string{"other", nodeName}}
	conn, err := mqtt.Dial(t.Context(), relay.MQTTOptions(m.broker, "wall"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.Publish(record.Topics{Root: root}.Sync("acme", 3), false, probe.SplitStatus("acme", 3)[0].Append(nil))
	if h := testkit.Receive(t, "the answer", answers); !h.Probe || h.Node != nodeName || h.DB == "" || h.After != h.Seq || len(h.Runs) > 0 {
		t.Errorf("got %+v", h)
	}
}
