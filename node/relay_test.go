package node

import (
	"context"
	"strings"
	"testing"

	"postrider/executor"
	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// A relay that starts before its node leaves inputs at the broker and reports why: no agent is registered yet, so each input
// would become a dead letter.
func TestRelayStoresNoInputsBeforeItsNodeHasRun(t *testing.T) {
	t.Parallel()
	store, broker := testkit.NewStore(t, sqlite.Options{}), startBroker(t)
	var log testkit.Log
	start(t, func(ctx context.Context) error {
		return RunRelay(ctx, store.Path(), RelayOptions{Broker: broker, Logger: log.Logger()})
	})
	logged := func(what string) func() bool { return func() bool { return strings.Contains(log.String(), what) } }
	testkit.Eventually(t, "the relay is subscribed to inputs", logged("subscribed to inputs"))

	c, err := mqtt.Dial(t.Context(), mqtt.Options{Broker: broker.URL, ClientID: "sender"})
	must(t, err)
	defer c.Close()
	d := c.Publish("postrider/v1/acme/nodes/n1/inbox/shop", false,
		[]byte(`{"specversion":"1.0","id":"1","source":"/shop","type":"order","toagent":"a","torun":"r","data":1}`))
	testkit.Receive(t, "PUBACK", d.Done())
	must(t, d.Error())
	testkit.Eventually(t, "the reason is logged", logged("the node has not run yet"))
	count := func(query string) (n int) {
		t.Helper()
		must(t, store.Get(t.Context(), query, nil, &n))
		return n
	}
	if n := count("SELECT count(*) FROM inbox"); n != 0 {
		t.Errorf("%d inputs were stored before the node ran", n)
	}

	start(t, open(t, store.Path(), echoOptions(t)).Run)
	testkit.Eventually(t, "the input is consumed", func() bool { return count("SELECT count(*) FROM inbox WHERE consumed_step = 1") == 1 })
	if n := count("SELECT count(*) FROM inbox"); n != 1 {
		t.Errorf("%d inputs are stored, want 1", n)
	}
}

func TestNodeWithOnlyTablesHasRunAndIsNoSeparateRelay(t *testing.T) {
	t.Parallel()
	store := testkit.NewStore(t, sqlite.Options{})
	o := echoOptions(t)
	o.Agents = nil
	o.apps.Migrations = []sqlite.Migration{{Number: 1, Name: "1_shop.sql", SQL: "CREATE TABLE item (name)"}}
	n := open(t, store.Path(), o)

	must(t, executor.Registered(t.Context(), store))
	if newMonitor(n.db, &n.o).Report().Separate {
		t.Error("the node's own relay is reported as a separate one")
	}
}

func TestAgentOfTheKeysCannotBeHosted(t *testing.T) {
	t.Parallel()
	o := echoOptions(t)
	o.Agents[record.TxAgent] = o.Agents["a"]
	if err := o.validateAgents(); err == nil || !strings.Contains(err.Error(), "reserved") {
		t.Errorf("got %v", err)
	}
}
