package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"slices"

	"postrider/internal/mqtt"
	"postrider/relay"
)

// validateDeviceBroker checks Options.DeviceBroker, and that it can be used beside the uplink.
func (o *Options) validateDeviceBroker() error {
	d := o.DeviceBroker
	if d == (Broker{}) {
		return nil
	}
	if o.Broker.URL == "" && o.Dev == nil {
		return optionError("DeviceBroker",
			errors.New("needs a Broker for the events; both may have the same URL, or Broker may be BrokerOff"))
	}

	if bad, ok := errors.AsType[*OptionError](d.validate()); ok {
		return optionError("Device"+bad.Option, bad.Err)
	}

	uplink, _ := mqtt.ParseBrokers(o.Broker.URL) // empty with Dev
	devices, _ := mqtt.ParseBrokers(d.URL)
	shared := slices.ContainsFunc(devices, func(a *url.URL) bool {
		return slices.ContainsFunc(uplink, func(b *url.URL) bool { return a.Host == b.Host })
	})

	id := o.Broker.ClientID
	if shared && id != "" && (slices.Contains([]string{id, id + "-in", id + "-look"}, d.ClientID) || d.ClientID+"-in" == id) {
		return optionError("DeviceBroker.ClientID",
			fmt.Errorf("client ID %q collides with the uplink's at the same broker", d.ClientID))
	}
	return nil
}

// newDevice builds the two connections to the device broker, and registers their metrics and health check with http. It
// returns nil without a device broker.
func newDevice(db *database, o *Options, uplink *relay.Relay, http *httpServer) *relay.Device {
	b := o.DeviceBroker
	if b.URL == "" {
		return nil
	}

	b.ClientID = cmp.Or(b.ClientID, cmp.Or(o.Broker.ClientID, db.id.ClientID)+"-device")
	publisher := b.failoverOptions(o.Logger)
	inbound := b.ForInbound().clientOptions()
	inbound.ClientID += "-in"
	inbound.Failover = publisher.Failover

	log := o.Logger.With("broker", b.redactedURL())
	d := relay.NewDevice(uplink, publisherDialer(publisher, nil, log), inbound, relay.Options{
		HoldPoison: o.Messaging.HoldPoison,
		AckTimeout: b.Timeout,
		Logger:     log,
		Metrics:    http.metrics,
	})

	http.check("device", d.Health)
	addDeviceStatus(o, uplink, publisher, log, http)
	return d
}

func (o *Options) validateDeviceStatus() error {
	topic := o.Messaging.DeviceStatus
	switch {
	case topic == "":
		return nil
	case o.Broker.URL == "" && o.Dev == nil:
		return errors.New("needs a Broker")
	}
	return o.topics().CheckTopic(topic)
}

// addDeviceStatus makes the relay keep Messaging.DeviceStatus, if that is set, at the broker of a publisher.
func addDeviceStatus(o *Options, r *relay.Relay, publisher mqtt.Options, log *slog.Logger, http *httpServer) {
	if o.Messaging.DeviceStatus == "" {
		return
	}

	publisher.ClientID += "-status"
	status := relay.NewDeviceStatus(r, publisher, o.Messaging.DeviceStatus, log)
	http.check("device_status", func(context.Context) (string, error) { return status.Health(), nil })
}

// warnOfBacklogLimit logs that the limit lets an outage of the uplink stop the devices.
func (o *Options) warnOfBacklogLimit(limit int64) {
	if o.DeviceBroker.URL != "" && limit > 0 && !o.brokerOff() {
		o.Logger.Warn("--max-backlog also stops device inputs once an outage of the uplink has filled the backlog",
			"limit", limit)
	}
}
