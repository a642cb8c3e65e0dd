package relay

import (
	"errors"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/setup"
)

func connectionOf(forDevices, inbound bool) setup.Connection {
	if forDevices {
		return setup.Connection{Role: setup.Device, Inbound: inbound}
	}
	return setup.Connection{Role: setup.Uplink, Inbound: inbound}
}

// reportDown tells the monitor why the receiver is not subscribed.
func (v *Receiver) reportDown(err error) {
	filter := ""
	if refusal, ok := errors.AsType[*mqtt.SubscribeError](err); ok {
		filter = refusal.Filter
	}
	v.monitor.Down(connectionOf(v.forDevices, true), err, filter)
}

// reportIgnored counts a message for each filter that excludes it from the rules.
func (v *Receiver) reportIgnored(topic string) {
	for _, filter := range v.ingress.Ignore {
		if record.FilterMatches(filter, topic) {
			v.monitor.Discard(setup.Rule{Kind: setup.Ignore, Filter: filter}, topic)
		}
	}
}

// reportDown tells the monitor why the device broker is not used.
func (d *Device) reportDown(err error) {
	d.receiver.monitor.Down(connectionOf(true, false), err, "")
	d.receiver.reportDown(err)
}
