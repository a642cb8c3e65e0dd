package console

import (
	"slices"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"postrider/internal/setup"
)

// outage is the reason why devices get no commands, or their reports do not arrive.
type outage struct {
	cause   string
	sinceUS int64  // 0: unknown
	detail  string // the last error of a connection
}

// outageOf returns the outage of the broker that devices use, or nil while both of its connections work. The relay may be
// another process, so this reads its report, and not the readiness checks.
func outageOf(relay *setup.Stored[setup.Relay]) *outage {
	brokers := relay.Report.Brokers
	if !relay.Current || len(brokers) == 0 {
		return &outage{cause: "no relay connects the node to a broker"}
	}

	b, name := brokers[0], "the broker"
	if i := slices.IndexFunc(brokers, func(b setup.Broker) bool { return b.Role == setup.Device }); i >= 0 {
		b, name = brokers[i], "the device broker"
	}

	switch {
	case !b.Publishing && !b.Receiving:
		return &outage{name + " is not connected", b.SinceUS, b.Error}
	case !b.Publishing:
		return &outage{name + " gets no commands", b.SinceUS, b.Error}
	case !b.Receiving:
		return &outage{name + " delivers no reports", b.SinceUS, b.Error}
	}
	return nil
}

// unreachable is the number of devices that an outage affects. Its outage is nil if there are none.
type unreachable struct {
	*outage
	devices int64
}

func countUnreachable(list []device) (u unreachable) {
	for _, d := range list {
		if d.outage != nil {
			u.outage = d.outage
			u.devices++
		}
	}
	return u
}

func (u unreachable) summary() string { return plural(u.devices, "device") + " cannot be reached" }

func (o *outage) describe() g.Node {
	return g.Group{
		g.Text(capitalize(o.cause)),
		g.If(o.sinceUS != 0, g.Group{g.Text(" (since "), timestamp(o.sinceUS), g.Text(")")}), g.Text("."),
		g.If(o.detail != "", text(" Last error: "+o.detail)),
	}
}

// notice is for the page of devices.
func (u unreachable) notice() g.Node {
	if u.outage == nil {
		return nil
	}
	return h.Div(h.ID("device-outage"), notice("bad", h.P(h.Strong(g.Text(u.summary()+". ")), u.describe())))
}

// item is for the overview.
func (u unreachable) item() g.Node {
	return item("device-outage", tonedBadge("bad", "unreachable"), h.Strong(g.Text(u.summary())), u.describe(),
		linkButton("/devices", "Show the devices"))
}
