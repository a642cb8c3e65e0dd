//go:build faults

package e2e

import (
	"fmt"
	"testing"
)

// The broker derives the client ID from the user name, so any clean connection as the inbound user discards the queued inputs.
func TestInboundUserGetsAllInputsOnABrokerWithOneConnectionPerUser(t *testing.T) {
	t.Parallel()
	const each = 15
	f, login := aclFleet(t, "", "use_username_as_clientid true"), []string{"--broker-user=n", "--broker-in-user=n-in"}
	send := func() {
		for range each {
			f.inputs++
			f.publishAs("device", "devices/door", fmt.Appendf(nil, `{"specversion":"1.0","id":"%d","source":"/door","type":"opened"}`, f.inputs))
		}
	}
	node := f.node("n", append(login, "--subscribe=devices/+=counter/{1}")...).start()
	send()
	node.awaitSteps("door", each)
	node.expectDoctor(true, map[string]string{"broker": "skip: the broker allows one connection per user"}, login...)
	node.stop()

	send()
	node.expectDoctor(false, map[string]string{"broker": "skip", "sessions": "fail: the broker gives all connections"}, "--broker-user=n-in")
	node.expectDoctor(true, map[string]string{"broker": "ok", "sessions": "ok", "topics": "warn: nothing was refused"}, login...)
	node.start()
	f.publishAs("device", "devices/last", nil)
	node.awaitSteps("last", 1)
	if n := node.steps("door"); n != 2*each {
		t.Errorf("%d of %d inputs arrived", n, 2*each)
	}
}
