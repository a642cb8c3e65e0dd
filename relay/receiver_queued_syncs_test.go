package relay

import (
	"testing"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/record/ingress"
	"postrider/internal/test/testkit"
	"postrider/outbox"
)

func TestOnlyQueuedSyncRequestsCauseAWarning(t *testing.T) {
	t.Parallel()
	var topics record.Topics
	request := mqtt.Message{Topic: topics.Sync("t", 0), Payload: (&control.Sync{Fold: "f"}).Append(nil)}
	direct := func(node string, m control.Sync) mqtt.Message {
		m.Fold = "f"
		return mqtt.Message{Topic: topics.DirectSync("t", node), Payload: m.Append(nil)}
	}
	poll, foreign := direct("me", control.Sync{Check: 1}), direct("other", control.Sync{Check: 1})
	nodeProbe := direct("me", control.Sync{Check: 1, Probe: []string{"me"}})
	part := func(n int) mqtt.Message { return direct("me", control.Sync{Part: n, Paged: true}) }
	earlier, current := newAccessProbe(), newAccessProbe()
	earlierProbe := mqtt.Message{Topic: topics.Receipts("me", "me"), Payload: earlier.payload}
	probe := mqtt.Message{Topic: topics.Receipts("me", "me"), Payload: current.payload}
	for name, c := range map[string]struct {
		messages []mqtt.Message
		warnings int
	}{
		"queued":                 {[]mqtt.Message{request, request, request, probe}, 1},
		"after a queued probe":   {[]mqtt.Message{earlierProbe, request, request, request, probe}, 1},
		"queued polls":           {[]mqtt.Message{poll, poll, poll, probe}, 1},
		"polls of others":        {[]mqtt.Message{foreign, foreign, foreign, probe}, 0},
		"one poll and its pages": {[]mqtt.Message{poll, poll, part(0), part(1), part(2), probe}, 0},
		"probes of a slow node":  {[]mqtt.Message{nodeProbe, nodeProbe, nodeProbe, probe}, 0},
		"live":                   {[]mqtt.Message{request, probe, request, request, request, probe}, 0},
	} {
		var log testkit.Log
		v := NewReceiver(outbox.New(nil, "me"), &ingress.Ingress{Node: "me"}, mqtt.Options{}, nil, ReceiverOptions{Logger: log.Logger()})
		v.onSync = func(record.Topic, []byte) {}
		v.probe = current
		v.queuedSyncs.start()
		for _, m := range c.messages {
			new(inboundBatch).add(v, m)
		}
		if log.Count("queues QoS 0 messages") != c.warnings || log.Count("dropped") > 0 {
			t.Errorf("%s: want %d warnings:\n%s", name, c.warnings, &log)
		}
	}
}
