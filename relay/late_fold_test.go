package relay_test

import (
	"testing"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// A fold that starts after a node has gone quiet learns of the node's tenants, even if it gets no retained state.
func TestLateFoldFindsAQuietNodeWithoutRetainedMessages(t *testing.T) {
	t.Parallel()
	broker := withoutRetained(t, mqtttest.StartBroker(t).URL())
	n := newNamesake(t, "n", 10)
	n.start(broker)
	n.awaitActive()
	n.stop() // otherwise the node would announce the heads of what it has shipped
	n.start(broker)
	n.awaitActive()
	late := newFold(t)
	late.consume(broker, syncNormal)
	events := n.count("SELECT count(*) FROM outbox WHERE kind = 1")
	testkit.Eventually(t, "the fold has all events", func() bool { return late.verify().Records == events })
}
