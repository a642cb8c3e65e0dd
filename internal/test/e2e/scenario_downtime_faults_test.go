//go:build faults

package e2e

import (
	"syscall"
	"testing"
	"time"
)

// These scripts have the cases of the gateway scenario that need an exact order of events, or an operator.
//
// The test imitates hours of downtime and boots with a wrong clock, by editing the times that the stopped node
// has stored. Each device must see an exact list of messages. For example, an alarm that was disarmed meanwhile stays
// silent.
func TestGatewayDowntime(t *testing.T) {
	t.Parallel()
	cases := []struct {
		name         string
		script       func(*house)
		deviceBroker bool
	}{
		{"node-down-one-broker", nodeStaysDown, false},
		{"node-down-two-brokers", nodeStaysDown, true},
		{"broker-down-one-broker", runsShareATopic, false},
		{"broker-down-two-brokers", runsShareATopic, true},
		{"power-cut", func(h *house) { sessionLosesARule(h, true) }, false},
		{"broker-killed", func(h *house) { sessionLosesARule(h, false) }, true},
		{"clock-stale", clockIsCorrectedAfterBoot, true},
		{"clock-behind", clockIsBehindForOneBoot, false},
	}

	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			c.script(startHouse(t, c.deviceBroker))
		})
	}
}

func nodeStaysDown(h *house) {
	for _, alarm := range []string{"hall", "garage", "shed"} {
		h.publish("alarm/"+alarm, "entry")
	}
	for _, order := range []string{"delivered-order", "lost-order", "paused-order"} {
		h.publishOrder(order, "start")
	}
	h.publish("courier/report", "start")
	h.publish("pump/off-in", "7h")
	h.publish("heating/window", "off", "--retain")
	h.publish("door/button", "open 1", "--retain")
	h.publish("lamp/wall", "on 1")
	h.rest()

	h.node.run("runs", "pause", "lamp") // or it might keep up with its messages
	h.node.run("runs", "pause", "paused-order")
	h.publishOrder("paused-order", "delivered")
	h.rest()

	h.killNode()
	h.publish("alarm/hall", "disarm")
	h.publishOrder("delivered-order", "delivered")
	h.publish("heating/window", "on", "--retain", "--qos", "0")
	h.publish("door/button", "open 2")
	h.publish("gate/button", "open")
	h.publish("lamp/wall", "off 2")
	h.publish("lamp/remote", "on 3")
	h.publish("lamp/wall", "off 4")
	for range 100 { // Mosquitto sends 20 at a time
		h.publish("alarm/garage", "motion")
	}
	h.publish("alarm/garage", "disarm")
	h.publish("courier/report", "delivered")
	h.publish("door/button", "open 3")

	h.pass(9*time.Hour + 30*time.Minute)
	h.startNode()
	h.rest()
	h.expect("a queued message precedes an overdue timer", "hall", "disarmed")
	h.expect("the end of a long queue precedes an overdue timer", "garage", "disarmed")
	h.expect("an overdue timer fires", "shed", "siren")
	h.expect("a queued message precedes a workflow's timeout", "delivered-order", "completed")
	h.expect("a forwarded message precedes a workflow's timeout", "parcel", "completed")
	h.expect("a workflow times out", "lost-order", "refunded")
	h.expect("ticks and timers keep their order, and know how late they are", "pump", "on 3", "off 2")
	h.expect("a state is current after a connection", "heating", "off", "on")
	h.expect("a press that may be too old does not act", "door", "open 1")
	h.expect("a press within its maximum age acts", "gate", "open")

	h.publish("door/button", "open 4")
	h.node.run("runs", "resume", "lamp")
	h.node.run("runs", "resume", "paused-order", "--drop-older", "1m")
	h.rest()
	h.expect("a new press acts", "door", "open 4")
	h.expect("the latest messages keep their order", "lamp", "on 1", "on 3", "off 4")
	h.expect("--drop-older keeps what a workflow waits for", "paused-order", "completed")

	h.node.run("inbox", "requeue", "--run", "door")
	h.rest()
	h.expect("old presses can be requeued", "door", "open 2", "open 3")
}

func runsShareATopic(h *house) {
	h.stopDeviceBroker()
	h.step("switch", "morning", "sprinkler", "on 1")
	h.step("switch", "manual", "sprinkler", "on 2")
	h.step("switch", "morning", "sprinkler", "off 3")

	h.startDeviceBroker()
	h.rest()
	h.expect("messages on one topic leave in commit order", "sprinkler", "on 1", "on 2", "off 3")
}

// sessionLosesARule lets the broker return to a session that it saved before the app gained a rule.
func sessionLosesARule(h *house, killNode bool) {
	h.publish("bell/button", "ring", "--retain")
	h.rest()
	h.stopNode()
	h.stopDeviceBroker()
	h.startDeviceBroker()

	h.addSmokeRule()
	h.startNode()
	h.rest()
	h.expect("a new rule replays nothing to the others", "bell", "ring")

	if killNode {
		h.killNode()
	}
	stopRunning(h.t, h.deviceBroker.proc, syscall.SIGKILL)
	h.devices.disconnect()
	h.startDeviceBroker()
	if killNode {
		h.startNode()
	}
	h.rest()

	h.publish("smoke/kitchen", "smoke")
	h.rest()
	h.expect("a rule works although the session lacked it", "horn", "on")
	h.expect("subscribing again replays nothing", "bell")
}

// clockIsCorrectedAfterBoot is off for three days, and boots with the time of its shutdown. Only send runs before the
// correction, because a node would wait for it only on a machine whose own clock is unsynchronized.
func clockIsCorrectedAfterBoot(h *house) {
	h.publish("pump/off-in", "1d")
	h.rest()
	h.stopDeviceBroker()
	h.step("garden", "garden", "water", "")
	h.killNode()

	var calls []struct{ ID string }
	if h.node.decode(&calls, "calls", "ls"); len(calls) != 1 {
		h.t.Fatalf("the calls are %v, want one", calls)
	}
	h.node.run("calls", "approve", calls[0].ID)

	h.reboot()
	h.node.run("send", "alarm", "hall", "--type", "siren", "--in", "1d")
	h.stepClock(73*time.Hour + 30*time.Minute)

	h.startDeviceBroker()
	h.startNode()
	h.rest()
	h.expect("a call from the earlier boot expires", "panel", "expired")
	h.expect("a message from the earlier boot expires", "hose", "off")
	h.expect("timers and ticks from the earlier boot are overdue", "pump", "off 49", "on 1")
	h.expect("a timer from this boot keeps its duration", "hall")
}

func clockIsBehindForOneBoot(h *house) {
	const day = 24 * time.Hour
	boot := func(clockStep time.Duration) {
		h.killNode()
		h.reboot()
		h.stepClock(clockStep)
		h.startNode()
		h.rest()
	}
	h.node.run("send", "alarm", "hall", "--type", "siren", "--in", "7d")

	boot(-240 * day)
	boot(240 * day)
	h.expect("a clock that was behind adds no downtime", "hall")

	boot(8 * day)
	h.expect("later downtime still counts", "hall", "siren")
}
