package console

import (
	"testing"

	"postrider/internal/setup"
)

func TestDevicesNeedBothConnectionsOfARunningRelay(t *testing.T) {
	for _, c := range []struct {
		current, publishing, receiving bool
		want                           string
	}{
		{true, true, true, ""},
		{false, true, true, "no relay connects the node to a broker"}, // the report of a relay that was killed
		{true, false, true, "the device broker gets no commands"},
		{true, true, false, "the device broker delivers no reports"},
	} {
		brokers := []setup.Broker{
			{Role: setup.Uplink, Address: setup.BrokerOff},
			{Role: setup.Device, Publishing: c.publishing, Receiving: c.receiving},
		}

		var got string
		if down := outageOf(&setup.Stored[setup.Relay]{Current: c.current, Report: setup.Relay{Brokers: brokers}}); down != nil {
			got = down.cause
		}
		if got != c.want {
			t.Errorf("%+v gives the outage %q", c, got)
		}
	}
}
