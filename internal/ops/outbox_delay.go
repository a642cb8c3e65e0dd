package ops

import (
	"context"
	"time"

	"postrider/internal/setup"
	"postrider/internal/sqlite"
	"postrider/internal/units"
	"postrider/outbox"
)

// PendingReason says why the running relay is not shipping pending records at once. It returns "" if the relay has
// reported no reason, or none is running.
func PendingReason(ctx context.Context, store *sqlite.Store) (string, error) {
	relay, err := setup.ReadRelay(ctx, store)
	if err != nil || !relay.Current || len(relay.Report.Brokers) == 0 {
		return "", err
	}

	switch uplink := relay.Report.Brokers[0]; {
	case uplink.Address == setup.BrokerOff:
		if runs, _, err := outbox.New(store, "").EarlierBacklog(ctx); runs == 0 {
			return "", err
		}
		return "a backlog from before --broker off stays pending; " + setup.BacklogHint, nil
	case !uplink.Publishing:
		return "the relay is not connected to its broker; run postrider status to see why", nil
	case uplink.BatchUS > 0:
		wait := units.FormatDuration(time.Duration(uplink.BatchUS) * time.Microsecond)
		return "events stay pending for up to " + wait + ", because --batch ships them in batches", nil
	}
	return "", nil
}
