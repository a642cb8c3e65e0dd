//go:build sdk

package sdktest

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/mqtt"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// serveGoOrder starts a Go program, and the order r, which then waits for its decision.
func serveGoOrder(t *testing.T, flags ...string) *node {
	t.Parallel()
	p := newProject(t, golang)
	n := p.newNode(append(p.hosting("shop", "serve"), flags...)...)
	n.start()

	n.startOrder("order", "o1")
	p.wantLog(gathered, "reserve o1", "charge o1")
	return n
}

func TestRunsShowWhatAGoWorkflowHasDone(t *testing.T) {
	n := serveGoOrder(t, "--no-relay")
	shown := n.table(0, "runs", "show", "r")
	wantText(t, "runs show", shown, " call charge ", ` ok "charge done"`, " ask credit check ", " receive decision ")
	if strings.Contains(shown, "postrider_journal") {
		t.Errorf("runs show prints the journal:\n%s", shown)
	}
	(&scenario{node: n, where: "the console"}).checkWorkflowPages()

	n.send("order", "r", "decision", object{"ok": false})
	n.wantStatus("r", "failed")
	wantText(t, "runs show", n.table(0, "runs", "show", "r"), " undo refund ", ` ok "release done"`)
	wantText(t, "runs ls", n.table(0, "runs", "ls"), " refused\n")
}

func TestReplayFindsTheGoCodeThatStrandsARun(t *testing.T) {
	n := serveGoOrder(t, "--no-relay")
	n.table(0, "replay", "--all")

	n.write("version", "2")
	line := fmt.Sprint("shop.go:", n.line("shop", "notify.Call"))
	wantText(t, "replay", n.table(1, "replay", "--all"), line)

	n.restart()
	n.awaitStranded(1)
	n.send("order", "r", "decision", object{"ok": true})
	n.wantStatus("r", "paused", line)

	n.write("version", "3")
	n.table(0, "replay", "--all")
	n.restart()
	n.direct("resume")
	n.wantResult("r", `"ship done"`)
	n.wantLog(gathered+2, "ship o1")
}

func TestGoWorkflowIsUndoneAfterRetentionHasDeletedItsSteps(t *testing.T) {
	n := serveGoOrder(t, "--broker", "off", "--keep-steps", "1")
	n.restart()
	testkit.Eventually(t, "the first steps are deleted", func() bool { return n.steps(n.run("r"))[0].Step > 1 })

	n.table(0, "runs", "show", "r")
	n.send("order", "r", "decision", object{"ok": false})
	n.wantStatus("r", "failed")
	n.wantLog(gathered+2, "refund o1", "release o1")
}

func TestGoWorkflowFinishesWithADeadUplink(t *testing.T) {
	broker := mqtttest.StartBroker(t).Addr()
	uplink := mqtttest.NewProxy(t, broker)
	n := serveGoOrder(t, "--broker", uplink.URL())

	options := mqtt.Options{Broker: broker, ClientID: "consumer", ConnectTimeout: testkit.Timeout}
	consumer, err := mqtt.Subscribe(t.Context(), options, mqtt.Subscription{Filters: []string{"#"}})
	must(t, err)
	defer consumer.Close()

	uplink.Refuse(true)
	n.stop(syscall.SIGKILL)
	n.launch()
	testkit.Eventually(t, "the node listens", n.listens)
	n.send("order", "r", "decision", object{"ok": true})
	n.wantResult("r", `"ship done"`)
	n.wantLog(gathered+2, "ship o1")

	uplink.Refuse(false)
	for shipped := false; !shipped; {
		message := testkit.Receive(t, "the event workflow.done", consumer.C())
		message.Ack()
		shipped = strings.Contains(string(message.Payload), `"workflow.done"`)
	}
}

func (n *node) listens() bool {
	_, _, err := testkit.Fetch(n.t.Context(), "http://"+n.addr+"/healthz")
	return err == nil
}
