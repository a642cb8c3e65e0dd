package cli

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"strings"

	"postrider/internal/mqtt"
	"postrider/internal/sqlite"
)

// checkBrokers runs checkBroker for each address. For a cluster, each finding starts with its address, and the finding
// "cluster" follows. The addresses are checked one at a time, because the tests use the same client IDs.
func (a *app) checkBrokers(ctx context.Context, d doctorFlags, node sqlite.Node) (all []finding) {
	addresses, _ := mqtt.ParseBrokers(d.Broker.URL) // checkBroker reports the error
	if len(addresses) < 2 {
		return a.checkBroker(ctx, d, node)
	}
	var working []*url.URL
	for _, u := range addresses {
		d.Broker.URL = u.String()
		for _, f := range a.checkBroker(ctx, d, node) {
			if f.check == "broker" && f.state == stateOK {
				working = append(working, u)
			}
			f.detail = u.Host + ": " + f.detail
			all = append(all, f)
		}
	}
	return append(all, checkCluster(ctx, d, cmp.Or(node.Name, "doctor"), working))
}

// checkCluster tests whether the addresses lead to the same persistent sessions. Separate brokers pass every other check.
func checkCluster(ctx context.Context, d doctorFlags, name string, addresses []*url.URL) finding {
	if len(addresses) < 2 {
		return finding{"cluster", stateSkip, "fewer than two addresses passed the broker check", ""}
	}
	d.Broker.URL = addresses[0].String()
	first, err := brokerOptions(d.Broker)
	if err != nil {
		return failedCheck("cluster", err)
	}
	first.ClientID = lookupClientID(first.ClientID, name)
	var hosts []string
	for i, u := range addresses { // the first round shows whether this broker reports a stored session at all
		other := first
		other.Broker = u.String()
		switch shared, err := mqtt.SharesSessions(ctx, first, other); {
		case err != nil:
			return finding{"cluster", stateWarn, "shared sessions could not be tested: " + err.Error(), diagnosticHint(err)}
		case !shared && i == 0:
			return finding{"cluster", stateSkip, u.Host + " does not report a stored session that has no subscriptions", ""}
		case !shared:
			return finding{"cluster", stateFail, fmt.Sprintf("%s does not have a session that was created at %s", u.Host, hosts[0]),
				"list only servers of one cluster that shares its sessions; otherwise a failover loses queued inputs"}
		}
		hosts = append(hosts, u.Host)
	}
	return finding{"cluster", stateOK, strings.Join(hosts, ", ") + " share their sessions", ""}
}
