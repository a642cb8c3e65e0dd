package relay

import (
	"context"
	"testing"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/outbox"
)

// The next connection gets the state again.
func TestStateAtTheEndOfAConnectionCausesNoWarning(t *testing.T) {
	t.Parallel()
	var log testkit.Log
	box := outbox.New(testkit.NewStore(t, sqlite.Options{}), "me")
	v := NewReceiver(box, &ingress.Ingress{Node: "me"}, mqtt.Options{}, nil, ReceiverOptions{Logger: log.Logger()})

	ended, cancel := context.WithCancel(t.Context())
	cancel()
	v.exchange.apply(ended, nil, record.Topic{Kind: record.NodeStateTopic, Node: olderState.Node}, olderState.Append(nil), true)
	if log.String() != "" {
		t.Errorf("log:\n%s", &log)
	}
}
