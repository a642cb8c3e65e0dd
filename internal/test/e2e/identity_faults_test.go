//go:build faults

package e2e

import (
	"encoding/json"
	"fmt"
	"net"
	"strings"
	"testing"
)

// A rollback cannot be detected once the broker has lost the node's retained messages, so the node ships under used keys.
func TestRestoreAfterAnUndetectedRollback(t *testing.T) {
	t.Parallel()
	f := newFleet(t, newContractBroker(t))
	fold, node := f.fold().start(), f.node("gw").start()
	node.post(3, "r")
	fold.awaitHistory(node, 4)
	node.stop()
	rollBack := node.snapshot()
	node.start().post(10, "r")
	fold.awaitHistory(node, 14)
	node.stop()

	rollBack()
	host, port, _ := net.SplitHostPort(strings.TrimPrefix(f.broker.url, "tcp://"))
	for _, topic := range []string{"state", "progress"} {
		output(t, "mosquitto_pub", "-h", host, "-p", port, "-q", "1", "-r", "-n", "-t", f.name+"/v1/nodes/gw/"+topic)
	}
	node.start().post(5, "r")
	f.await("the fold reports the conflicts", func() error {
		var v struct{ Conflicts int }
		out, _ := fold.try("fold", "verify", "-o", "json") // exit code 1 is expected
		if err := json.Unmarshal([]byte(out), &v); err != nil || v.Conflicts != 5 {
			return fmt.Errorf("got %s", out)
		}
		return nil
	})
	awaitShipped(t, node.db)
	node.stop()

	node.run("restore", node.db)
	node.start()
	fold.awaitHistory(node, 1+3+5+2) // run.started, the steps, branch.opened and node.restored
}
