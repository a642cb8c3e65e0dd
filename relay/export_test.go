package relay

import (
	"context"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/mqtt/presence"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/retry"
	"postrider/internal/test/testkit"
)

// HandleSync passes a fold's request to the relay, as its receiver would.
func (r *Relay) HandleSync(tenant string, part int, m control.Sync) {
	r.repair.handleSync(record.Topic{Tenant: tenant, Part: part}, m.Append(nil))
}

// AssumeNothingRetained makes the state check succeed without a socket, so that it can run in a synctest bubble.
func (b *Birth) AssumeNothingRetained() {
	b.readPresence = func(context.Context, presence.Query) (presence.Report, error) { return presence.Report{}, nil }
}

// AssumeNothingRetainedAfter is like AssumeNothingRetained, but each check takes some time.
func (b *Birth) AssumeNothingRetainedAfter(d time.Duration) {
	b.readPresence = func(ctx context.Context, _ presence.Query) (presence.Report, error) {
		retry.Sleep(ctx, d)
		return presence.Report{}, ctx.Err()
	}
}

// SetProbeWait replaces accessProbeWait.
func (v *Receiver) SetProbeWait(d time.Duration) { v.probeWait = d }

// MQTTOptions returns connection options whose timeouts a stalled test process does not trigger.
func MQTTOptions(broker, clientID string) mqtt.Options {
	return mqtt.Options{Broker: broker, ClientID: clientID, Prompt: true,
		ConnectTimeout: testkit.Timeout, KeepAlive: testkit.Timeout, PingTimeout: testkit.Timeout, WriteTimeout: testkit.Timeout}
}
