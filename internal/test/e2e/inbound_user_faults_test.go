//go:build faults

package e2e

import (
	"fmt"
	"testing"
)

// In these tests the broker derives the client ID from the user name. Any clean connection as the user that receives the
// node's inputs therefore discards the queued ones.
const oneConnectionPerUser = "use_username_as_clientid true"

// openDoor publishes n inputs for the run door. They have IDs, so a redelivery does not count.
func (f *fleet) openDoor(n int) {
	f.t.Helper()
	for range n {
		f.inputs++
		f.publishAs("device", "devices/door", fmt.Appendf(nil, `{"specversion":"1.0","id":"%d","source":"/door","type":"opened"}`, f.inputs))
	}
}

// expectAllInputs waits for one more input, which follows the queued ones, and then counts those of openDoor.
func (m *member) expectAllInputs() {
	m.t.Helper()
	m.publishAs("device", "devices/last", []byte(`{"specversion":"1.0","id":"last","source":"/door","type":"opened"}`))
	m.awaitSteps("last", 1)
	if n := m.steps("door"); n != m.inputs {
		m.t.Errorf("%d of %d inputs arrived", n, m.inputs)
	}
}

func TestInboundUserGetsAllInputs(t *testing.T) {
	t.Parallel()
	f, login := aclFleet(t, "", oneConnectionPerUser), []string{"--broker-user=n", "--broker-in-user=n-in"}
	node := f.node("n", append(login, "--subscribe=devices/+=counter/{1}")...).start()
	f.openDoor(15)
	node.awaitSteps("door", 15)
	node.expectDoctor(true, map[string]string{"broker": "skip: the broker allows one connection per user"}, login...)
	node.stop()

	f.openDoor(15)
	node.expectDoctor(true, map[string]string{"broker": "ok", "sessions": "ok", "topics": "warn: nothing was refused"}, login...)
	node.start().expectAllInputs()
}

func TestSingleUserKeepsItsQueuedInputs(t *testing.T) {
	t.Parallel()
	const login = "--broker-user=n"
	f := aclFleet(t, "", oneConnectionPerUser)
	node := f.node("n", login, "--subscribe=devices/+=counter/{1}")
	// A run with the inbound user n creates the session. With a single user, that would take several turns.
	node.launch(append(f.broker.flags(), "--broker-user=other", "--broker-in-user=n")...)
	awaitReady(t, node.http)
	node.stop()

	f.openDoor(15)
	node.expectDoctor(false, map[string]string{"broker": "skip", "sessions": "fail: the broker gives all connections"}, login)
	node.run(append([]string{"restore", node.db, login}, f.broker.flags()...)...)
	node.launch(f.broker.flags()...)
	node.expectAllInputs()
}
