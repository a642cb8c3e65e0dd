//go:build faults

package compat

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	byteorder "encoding/binary"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/released"
	"postrider/internal/test/testkit"
)

// Brokers' access rules depend on the topics that each process publishes and subscribes to. The proxies refuse every filter
// that the release did not use, like an ACL that compares the text of filters. The nodes must then use the pinned ones.
func TestPinTopics(t *testing.T) {
	t.Parallel()
	broker, sender, receiver := startBroker(t), current(t, t.TempDir()), current(t, t.TempDir())
	var seen traffic
	if !*released.Pin {
		seen.allowed = strings.Join(released.ReadPin(t, "topics.txt"), "\n")
	}

	receiver.start("serve --node n2 --agent a=go:counter --public a --broker " + seen.watch(t, "n2", broker))
	node := sender.start("serve --node n1 --agent a=exec:agent.sh --broker " + seen.watch(t, "n1", broker))
	sender.run("send a r --wait --data " + allEffects)
	receiver.awaitStep("remote", 1)
	sender.awaitShipped()
	receiver.awaitShipped()

	// A late fold has to request the heads and the events.
	sender.start("fold --name f1 --broker " + seen.watch(t, "f1", broker))
	sender.awaitFolded()
	for _, topic := range []string{"n1/receipts/n1", "n1/receipts/n2", "n2/receipts/n2", "n1/progress qos=1 retain=true"} {
		node.await(topic, func() bool { return seen.Count("publishes postrider/v1/nodes/"+topic) > 0 })
	}

	for _, filter := range []string{"+/sync/to-n2", "+/sync/15", "nodes/n2/state"} {
		node.await(filter, func() bool { return seen.Count("n2 subscribes postrider/v1/"+filter) > 0 })
	}

	lines := strings.Split(strings.TrimSpace(seen.String()), "\n")
	released.CheckPin(t, "topics.txt", slices.DeleteFunc(lines, dependsOnTiming.MatchString))
}

var (
	// dependsOnTiming matches the messages of n2 for which the test does not wait.
	dependsOnTiming = regexp.MustCompile(`^n2 publishes \S+/(progress|heads|resend)`)

	// An access rule has a wildcard for the last level of a sync topic, which is a partition or names a node.
	controlPartition = regexp.MustCompile(`/(sync|heads)/(\d+|to-\w+)`)
)

// traffic has a line for each PUBLISH, and each subscribed filter.
type traffic struct {
	testkit.Log
	allowed string // the lines of the only subscriptions that are not refused; empty allows all
}

// watch returns the address of a proxy for one process.
func (tr *traffic) watch(t *testing.T, process, broker string) string {
	proxy := mqtttest.NewProxy(t, broker)
	proxy.OnPacket(func(p mqtttest.Packet, up bool) mqtttest.Action {
		switch {
		case up && p.Type == mqtttest.Publish:
			topic := controlPartition.ReplaceAllString(p.Topic(), "/$1/PARTITION")
			fmt.Fprintf(tr, "%s publishes %s qos=%d retain=%t\n", process, topic, p.QoS(), p.Retain())
		case up && p.Type == mqtttest.Subscribe:
			if tr.allowed != "" && slices.ContainsFunc(p.Filters(), func(filter string) bool {
				return !strings.Contains(tr.allowed, process+" subscribes "+filter+" ")
			}) {
				return mqtttest.DenyFilters
			}

			// The filters follow the fixed header and the packet ID. Each has a length, its text and a QoS.
			_, lengthBytes := byteorder.Uvarint(p.Raw[1:])
			for rest := p.Raw[1+lengthBytes+2:]; len(rest) > 0; {
				end := 2 + int(byteorder.BigEndian.Uint16(rest))
				fmt.Fprintf(tr, "%s subscribes %s qos=%d\n", process, rest[2:end], rest[end])
				rest = rest[end+1:]
			}
		}
		return mqtttest.Pass
	})
	return proxy.Addr()
}
