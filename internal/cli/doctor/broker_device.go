package doctor

import (
	"cmp"
	"context"
	"fmt"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/mqtt"
	"postrider/internal/sqlite"
	"postrider/node"
	"postrider/outbox"
)

// checkDeviceBroker returns the findings named "device". It publishes nothing, because any topic may switch a device.
func (ch *checker) checkDeviceBroker(ctx context.Context, b node.Broker, id sqlite.Node) (all []Finding) {
	if b.URL == "" {
		return nil
	}

	if b.ClientID != "" {
		b.ClientID += "-device" // the check of the other broker may run at the same address
	}
	for _, address := range mqtt.SplitBrokers(b.URL) {
		b.URL = address
		f := ch.checkDeviceAddress(ctx, b, cmp.Or(id.Name, "doctor"))
		f.Check, f.Hint = "device", cmdkit.ForDeviceBroker(f.Hint)
		all = append(all, f)
	}

	if id.ClientID == "" { // there is no node database
		return all
	}
	return append(all, ch.checkDeviceUse(ctx, id)...)
}

func (ch *checker) checkDeviceAddress(ctx context.Context, b node.Broker, name string) Finding {
	logins, err := newTestLogins(ctx, b, name+"-device") // the uplink's check may be using the same broker
	if err != nil {
		return failedCheck("", err)
	}
	if logins.exclusive && ch.relayRuns() {
		return Finding{"", StateSkip, exclusiveLogins, "stop the node to check the device broker"}
	}

	shared, err := mqtt.SharesClientID(ctx, logins.outbound, logins.inbound, false)
	switch {
	case shared:
		return sharedClientID
	case err != nil:
		return failedCheck("", err)
	}
	return Finding{"", StateOK, "the device broker accepted two connections at once", ""}
}

// checkDeviceUse reports what keeps the node from serving its devices, although their broker works.
func (ch *checker) checkDeviceUse(ctx context.Context, id sqlite.Node) (all []Finding) {
	var displaced string
	var limit int64
	err := ch.readStore(ctx, func(ctx context.Context, store *sqlite.Store) (err error) {
		if displaced, err = outbox.New(store, id.Name).Displaced(ctx); err != nil {
			return err
		}
		limit, err = sqlite.MaxBacklog(ctx, store)
		return err
	})
	if err != nil {
		return []Finding{failedCheck("device", err)}
	}

	if displaced == outbox.NameRegained {
		displaced = ""
	}
	if cause := cmp.Or(displaced, id.Older); cause != "" {
		all = append(all, Finding{"device", StateFail, "this database does not use the device broker: " + cause,
			fmt.Sprintf("if it is the right one, stop both nodes and run postrider restore %s --db %[1]s", ch.db)})
	}
	if limit > 0 {
		all = append(all, Finding{"device", StateWarn,
			fmt.Sprintf("device inputs stop too, once %d records wait for the uplink", limit),
			"remove --max-backlog, and let --min-free-disk protect the disk"})
	}
	return all
}
