package node

import (
	"cmp"
	"errors"
	"fmt"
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
		return optionError("DeviceBroker", errors.New("needs a Broker for the events; both may have the same URL"))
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
	return d
}

// warnOfBacklogLimit logs that the limit lets an outage of the uplink stop the devices.
func (o *Options) warnOfBacklogLimit(limit int64) {
	if o.DeviceBroker.URL != "" && limit > 0 {
		o.Logger.Warn("--max-backlog also stops device inputs once an outage of the uplink has filled the backlog",
			"limit", limit)
	}
}
