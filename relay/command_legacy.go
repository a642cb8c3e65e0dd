package relay

import (
	"context"
	"slices"

	"postrider/internal/mqtt"
)

// fetchLegacyStates subscribes to the state topics of 0.1.0 nodes, a few at a time, to get their retained states.
func (v *Receiver) fetchLegacyStates(ctx context.Context, conn *mqtt.Subscriber, topics []string) error {
	room := min(maxSubscriptions-len(v.sub.Filters)-len(v.sub.QoS0Filters), maxFiltersPerRequest)
	if room <= 0 {
		return nil
	}

	for filters := range slices.Chunk(topics, room) {
		if err := conn.FetchRetained(ctx, peerStateTimeout, filters...); err != nil {
			return err
		}
	}
	return nil
}
