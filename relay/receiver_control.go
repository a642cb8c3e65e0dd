package relay

import (
	"context"
	"sync"

	"github.com/oklog/run"

	"postrider/internal/mqtt"
	"postrider/internal/record"
)

// addControlLoops adds the goroutines that deal with other nodes and databases.
func (v *Receiver) addControlLoops(ctx context.Context, g *run.Group, conn *mqtt.Subscriber) {
	g.Add(actor(ctx, v.o.Birth.awaitRevocation)) // ends the session when another database takes over
	g.Add(actor(ctx, func(ctx context.Context) error { return v.waitingLoop(ctx, conn) }))

	// The probes come after the subscriptions, because a broker may refuse either by disconnecting.
	v.access.startConnection()
	subscribed := make(chan struct{})
	g.Add(actor(ctx, func(ctx context.Context) error {
		return v.controlLoop(ctx, conn, sync.OnceFunc(func() { close(subscribed) }))
	}))
	g.Add(actor(ctx, func(ctx context.Context) error {
		v.access.probeLoop(ctx, conn, subscribed)
		return context.Cause(ctx)
	}))
}

// controlMessage is a receipt or a state message from another node.
type controlMessage struct {
	topic    record.Topic
	payload  []byte
	retained bool
}

// addControl handles a probe, a sync request, a receipt or a node's state. It returns false for any other message.
func (b *inboundBatch) addControl(v *Receiver, m mqtt.Message) bool {
	topic, err := v.ingress.Topics.ParseReceived(m.Topic, m.Payload)
	if err != nil || m.Truncated() { // a truncated input becomes a dead letter
		return false
	}

	isSync := topic.Kind == record.SyncTopic || topic.Kind == record.DirectSyncTopic
	switch {
	case v.forDevices: // a session that the uplink once used may still deliver control messages
		return isSync || topic.Kind == record.ReceiptsTopic || topic.Kind == record.NodeStateTopic
	case topic.Kind != record.AgentInboxTopic && record.IsAccessProbe(m.Payload):
		v.receiveAccessProbe(topic, m.Payload)
	case topic.Kind == record.DirectSyncTopic && topic.Node != v.box.Node(): // delivered by a wildcard
		v.queuedSyncs.addForeign()
	case isSync:
		v.queuedSyncs.add(topic, m.Payload, v.box.Node())
		v.onSync(topic, m.Payload)
	case topic.Kind == record.ReceiptsTopic, topic.Kind == record.NodeStateTopic:
		v.peers.observe(topic, m.Payload)
		if topic.Kind == record.NodeStateTopic {
			v.followed.stateArrived(topic.Node)
		}
		b.control = append(b.control, controlMessage{topic, m.Payload, m.Retained})
	default:
		return false
	}
	return true
}

// applyControl applies and removes the batch's control messages.
func (b *inboundBatch) applyControl(ctx context.Context, v *Receiver) {
	for _, s := range b.control {
		v.applyControl(ctx, s.topic, s.payload, s.retained)
	}
	b.control = nil
}
