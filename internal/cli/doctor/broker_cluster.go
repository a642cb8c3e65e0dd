package doctor

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"strings"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/mqtt"
	"postrider/internal/sqlite"
)

// checkBrokers runs checkBroker for each address. For a cluster, each finding starts with its address, and the finding
// "cluster" follows. The addresses are checked one at a time, because the tests use the same client IDs.
func (ch *checker) checkBrokers(ctx context.Context, d Options, node sqlite.Node) (all []Finding) {
	addresses, _ := mqtt.ParseBrokers(d.Broker.URL) // checkBroker reports the error
	if len(addresses) < 2 {
		return ch.checkBroker(ctx, d, node)
	}

	var working []*url.URL
	for _, u := range addresses {
		d.Broker.URL = u.String()
		for _, f := range ch.checkBroker(ctx, d, node) {
			if f.Check == "broker" && f.State == StateOK {
				working = append(working, u)
			}
			f.Detail = u.Host + ": " + f.Detail
			all = append(all, f)
		}
	}

	return append(all, checkCluster(ctx, d, cmp.Or(node.Name, "doctor"), working))
}

// checkCluster tests whether the addresses lead to the same persistent sessions. Separate brokers pass every other
// check.
func checkCluster(ctx context.Context, d Options, name string, addresses []*url.URL) Finding {
	if len(addresses) < 2 {
		return Finding{"cluster", StateSkip, "fewer than two addresses passed the broker check", ""}
	}

	d.Broker.URL = addresses[0].String()
	first, err := cmdkit.BrokerOptions(d.Broker)
	if err != nil {
		return failedCheck("cluster", err)
	}
	first.ClientID = cmdkit.LookupClientID(first.ClientID, name)

	var hosts []string
	for i, u := range addresses { // the first round shows whether this broker reports a stored session at all
		other := first
		other.Broker = u.String()
		switch shared, err := mqtt.SharesSessions(ctx, first, other); {
		case err != nil:
			return Finding{"cluster", StateWarn, "shared sessions could not be tested: " + err.Error(),
				cmdkit.DiagnosticHint(err)}
		case !shared && i == 0:
			return Finding{"cluster", StateSkip,
				u.Host + " does not report a stored session that has no subscriptions", ""}
		case !shared:
			return Finding{"cluster", StateFail,
				fmt.Sprintf("%s does not have a session that was created at %s", u.Host, hosts[0]),
				"list only servers of one cluster that shares its sessions; otherwise a failover loses queued inputs"}
		}
		hosts = append(hosts, u.Host)
	}

	return Finding{"cluster", StateOK, strings.Join(hosts, ", ") + " share their sessions", ""}
}
