package relay

import (
	"postrider/internal/record"
	"postrider/internal/record/control"
)

const (
	// staleSyncRepeats is how many queued polls of one fold, or heads requests for one partition, show that the
	// broker queues QoS 0 messages.
	staleSyncRepeats = 3
	maxCountedSyncs  = 4096 // distinct requests that are counted per connection
)

// queuedSyncs detects a broker that queues QoS 0 messages for offline clients. Such a broker fills the node's queue
// with sync requests, and then drops inputs. The requests that arrive before the connection's own first access probe
// were queued.
type queuedSyncs struct {
	counts map[syncSource]int // nil once the probe has arrived
	total  int
	stale  bool
}

type syncSource struct {
	topic record.Topic
	fold  string
	// part is the partition that a direct request names.
	part int
	// check tells a poll from the heads requests that follow it.
	check uint16
}

// start begins a count for a new connection.
func (q *queuedSyncs) start() { *q = queuedSyncs{counts: map[syncSource]int{}} }

func (q *queuedSyncs) add(topic record.Topic, payload []byte, node string) {
	if q.counts == nil {
		return
	}

	q.total++
	if q.stale || len(q.counts) >= maxCountedSyncs {
		return
	}

	// Probes repeat within seconds, so a slow node may receive several before its access probe.
	if m, err := control.ParseSync(payload); err == nil && m.WantsHeads(node) && len(m.Probe) == 0 {
		source := syncSource{topic, m.Fold, m.Part, m.Check}
		q.counts[source]++
		q.stale = q.counts[source] >= staleSyncRepeats
	}
}

// addForeign counts a direct request to another node.
func (q *queuedSyncs) addForeign() { q.total++ }

// finish ends the count. It returns the number of queued requests, or 0 if they may all be recent.
func (q *queuedSyncs) finish() (n int) {
	if q.stale {
		n = q.total
	}
	*q = queuedSyncs{}
	return n
}

// receiveAccessProbe handles a probe of this node or of doctor.
func (v *Receiver) receiveAccessProbe(topic record.Topic, payload []byte) {
	if topic.Kind != record.ReceiptsTopic {
		return
	}

	if !v.access.received(topic, payload) { // the broker may have queued the probe too
		return
	}
	if n := v.queuedSyncs.finish(); n > 0 && v.throttle.Allow("queued syncs") {
		v.log.Warn("the broker queues QoS 0 messages while the node is offline, "+
			"so sync requests can displace inputs; turn that off at the broker",
			"requests", n)
	}
}
