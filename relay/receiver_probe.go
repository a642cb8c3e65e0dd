package relay

import (
	"context"
	"crypto/rand"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/retry"
)

const (
	// accessProbeWait is how long the first probe may take. It doubles with each attempt. A subscription may take effect
	// only after its SUBACK, so a probe can be lost.
	accessProbeWait = 2 * time.Second
	// accessProbeAttempts is the number of lost probes after which the receiver warns.
	accessProbeAttempts = 4
)

// accessProbe is the message that a connection sends to the node's own receipts topic. The broker has queued whatever
// arrives before it; see queuedSyncs. If it never arrives, the broker's ACL probably denies the topics that name their
// writer, which MQTT 3.1.1 does not report.
type accessProbe struct {
	payload  []byte
	returned retry.Wake
}

func newAccessProbe() accessProbe {
	return accessProbe{payload: record.AccessProbe(rand.Text()), returned: retry.NewWake()}
}

// sendAccessProbe publishes the connection's probe until it returns, or until it has warned that the probe does not.
func (v *Receiver) sendAccessProbe(ctx context.Context, conn *mqtt.Subscriber) {
	topic := v.ingress.Topics.Receipts(v.box.Node(), v.box.Node())
	for attempt := range accessProbeAttempts {
		if conn.PublishQoS0(topic, v.probe.payload) != nil {
			return // consume reports why the connection has ended
		}

		select {
		case <-v.probe.returned:
			return
		case <-time.After(v.probeWait << attempt):
		case <-ctx.Done():
			return
		}
	}

	v.log.Warn("a test message on the node's receipts topic has not returned, so commands and heads may not arrive either; "+
		"check the broker's ACL with postrider doctor", "topic", topic)
}
