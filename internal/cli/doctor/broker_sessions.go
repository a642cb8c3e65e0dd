package doctor

import (
	"context"
	"fmt"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/mqtt"
	"postrider/node"
)

const exclusiveLogins = "the broker allows one connection per user, " +
	"so the test and the running node would disconnect each other"

var sharedClientID = Finding{"sessions", StateFail,
	"the broker gives all connections of one user the same client ID, " +
		"so a node cannot ship and receive at once",
	"give the node and doctor separate inbound credentials with --broker-in-user, " +
		"or turn off use_username_as_clientid"}

// testLogins holds the options of doctor's connections to the broker. Their client IDs differ from those of the node.
type testLogins struct {
	outbound, inbound mqtt.Options
	// separate means that the node has other credentials for its inputs.
	separate bool
	// exclusive means that the broker also derives the client ID from those credentials. A connection with them then
	// takes over the node's persistent session, and a clean one discards the inputs that are queued in it.
	exclusive bool
}

// newTestLogins connects to the broker only if the node has separate inbound credentials.
func newTestLogins(ctx context.Context, b node.Broker, name string) (l testLogins, err error) {
	if l.outbound, err = cmdkit.BrokerOptions(b); err != nil {
		return l, err
	}
	if l.inbound, err = cmdkit.BrokerOptions(b.ForInbound()); err != nil {
		return l, err
	}

	l.outbound.ClientID = cmdkit.LookupClientID(b.ClientID, name)
	l.inbound.ClientID = l.outbound.ClientID + "-in"
	if l.separate = l.inbound.Username != l.outbound.Username ||
		l.inbound.CertFile != l.outbound.CertFile; !l.separate {
		return l, nil
	}

	second := l.inbound
	second.ClientID += "-2"
	if l.exclusive, err = mqtt.SharesClientID(ctx, l.inbound, second, false); err != nil && !l.exclusive {
		return l, fmt.Errorf("test the inbound credentials: %w", err)
	}
	return l, nil
}

// checkSessions opens the node's two kinds of connection at once, and fails if one displaces the other.
func (l testLogins) checkSessions(ctx context.Context) Finding {
	switch shared, err := mqtt.SharesClientID(ctx, l.outbound, l.inbound, false); {
	case shared:
		return sharedClientID
	case err != nil:
		return Finding{"sessions", StateWarn, "two connections at once could not be tested: " + err.Error(),
			cmdkit.DiagnosticHint(err)}
	}
	return Finding{"sessions", StateOK, "two connections stayed open at once", ""}
}
