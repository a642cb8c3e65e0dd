package relay

import (
	"context"
	"errors"
	"strings"
	"time"

	"postrider/internal/mqtt"
)

// Some brokers derive the client ID from the credentials. The publisher and the Receiver then disconnect each other, and
// every clean connection discards the inputs that are queued for the Receiver. Separate credentials for the Receiver solve
// that. Without them, the node detects the situation before it connects, opens no clean connection, and lets the two take
// turns.

const (
	// sharedIDTurn is how long each connection leaves the broker to the other. It is long enough to reset their backoffs.
	sharedIDTurn = stableSessionAge + time.Second
	// sharedIDExpiry is the age of a session which proves that the Receiver no longer displaces it.
	sharedIDExpiry = time.Minute

	sharedIDMessage = "the broker gives all connections of one user the same client ID, so shipping and receiving take turns; " +
		"give the node separate inbound credentials (--broker-in-user), or turn off use_username_as_clientid"
)

// checkSharedID sets sharedID if the broker maps the node's client IDs to one. It returns an error only if an outage has
// prevented the test.
func (b *Birth) checkSharedID(ctx context.Context) error {
	in, own := b.inbound, b.broker
	if b.sharedID.Load() || in == nil || !own.HasLogin() || in.Username != own.Username || in.CertFile != own.CertFile {
		return nil
	}
	publisher := own
	publisher.ClientID = strings.TrimSuffix(own.ClientID, "-look")
	if publisher.ClientID == own.ClientID {
		return nil
	}
	shared, err := mqtt.SharesClientID(ctx, own, publisher, true)
	if err != nil {
		if _, refused := errors.AsType[*mqtt.RefusedError](err); refused && !failsAnyConnection(err) {
			return nil // these client IDs may have no persistent session, so they are not the Receiver's
		}
		return err
	}
	if b.sharedID.Store(shared); shared {
		b.log.Warn(sharedIDMessage)
	}
	return nil
}
