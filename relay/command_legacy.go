package relay

import (
	"context"
	"slices"

	"postrider/internal/mqtt"
)

// fetchLegacyStates subscribes to the state topics of 0.1.0 nodes, a few at a time, to get their retained states.
func (v *Receiver) fetchLegacyStates(ctx context.Context, conn *mqtt.Subscriber, topics []string) error {
	room := min(v.controlRoom()-len(v.control.held), maxFiltersPerRequest)
	if room <= 0 || v.control.pause.remaining() > 0 {
		return nil
	}

	for filters := range slices.Chunk(topics, room) {
		if err := conn.FetchRetained(ctx, peerStateTimeout, filters...); err != nil {
			return err
		}
	}
	return nil
}
