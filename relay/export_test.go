package relay

import (
	"context"

	"postrider/internal/mqtt"
	"postrider/internal/mqtt/presence"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/test/testkit"
)

// HandleSync passes a fold's request to the relay, as its receiver would.
func (r *Relay) HandleSync(tenant string, part int, m control.Sync) {
	r.handleSync(record.Topic{Tenant: tenant, Part: part}, m.Append(nil))
}

// AssumeNothingRetained makes the state check succeed without a socket, so that it can run in a synctest bubble.
func (b *Birth) AssumeNothingRetained() {
	b.readPresence = func(context.Context, presence.Query) (presence.Report, error) { return presence.Report{}, nil }
}

// MQTTOptions returns connection options whose timeouts a stalled test process does not trigger.
func MQTTOptions(broker, clientID string) mqtt.Options {
	return mqtt.Options{Broker: broker, ClientID: clientID, Prompt: true,
		ConnectTimeout: testkit.Timeout, KeepAlive: testkit.Timeout, PingTimeout: testkit.Timeout, WriteTimeout: testkit.Timeout}
}
