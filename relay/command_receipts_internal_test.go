package relay

import (
	"context"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"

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

func TestReceiptIsAcceptedOnlyFromItsWriter(t *testing.T) {
	t.Parallel()
	x := idleReceiver().exchange
	for writer, want := range map[string]bool{"peer": true, "other": false, "": false} {
		topic := record.Topic{Kind: record.ReceiptsTopic, Node: "me", Writer: writer}
		if got := x.acceptsReceipt(topic, &record.Receipt{From: "peer"}); got != want {
			t.Errorf("writer %q: accepted is %t", writer, got)
		}
	}
	if got := testutil.ToFloat64(x.refusedReceipts); got != 2 {
		t.Errorf("%v refusals were counted, want 2", got)
	}
}
