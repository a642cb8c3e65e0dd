//go:build faults

package e2e

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"
)

// gatewayFault is a kind of fault. Each happens in every run of the scenario.
type gatewayFault struct {
	name    string
	parts   []string      // faults overlap unless they share a part
	lasts   time.Duration // the seed chooses between this and twice as long
	repeats int

	begin     func(*scenario)
	noticed   func(*evidence) error // optional; the fault continues until it has had this effect
	end       func(*scenario)       // optional
	recovered func(*evidence) error // optional; its parts get no other fault until then, which could repair the damage
}

var gatewayFaults = []gatewayFault{
	{
		name: "the node is killed", parts: []string{"node"}, repeats: 1,
		begin: (*scenario).killNode, end: (*scenario).startNode, recovered: displayUpdates,
	},
	{
		// No step is speculative in the first minute after a kill.
		name: "the node is killed after a clean restart", parts: []string{"node"}, lasts: 2 * time.Second,
		begin: func(s *scenario) { s.stopNode(); s.startNode() }, noticed: displayUpdates,
		end: func(s *scenario) { s.killNode(); s.startNode() }, recovered: displayUpdates,
	},
	{
		name: "the node is killed and stays down", parts: []string{"node"}, lasts: 2 * time.Second,
		begin: (*scenario).killNode, noticed: nodeIsOffline, end: (*scenario).startNode, recovered: displayUpdates,
	},
	{
		name: "the node is shut down", parts: []string{"node"}, lasts: time.Second,
		begin: (*scenario).stopNode, noticed: nodeIsOffline, end: (*scenario).startNode, recovered: displayUpdates,
	},
	{
		name: "the app is killed", parts: []string{"node"},
		begin: (*scenario).killApp, recovered: displayUpdates,
	},
	{
		name: "the node is killed while the valve hangs", parts: []string{"node", "valve"},
		begin:     func(s *scenario) { s.valve.misbehave(hangRequest, "prime") },
		noticed:   requestHit("valve", hangRequest),
		end:       func(s *scenario) { s.killNode(); s.valve.repair(); s.startNode() },
		recovered: allOf(displayUpdates, orchardIsWatered),
	},

	{
		name: "the device broker restarts", parts: []string{"device broker"}, lasts: time.Second,
		begin: (*scenario).stopDeviceBroker, end: (*scenario).startDeviceBroker,
	},
	{
		name: "the device broker loses its state", parts: []string{"device broker", "node"}, lasts: time.Second / 2,
		begin: (*scenario).wipeDeviceBroker, end: (*scenario).startDeviceBroker,
		recovered: allOf(displayUpdates, devicesAreConfigured),
	},
	{
		name: "the node and the device broker are killed", parts: []string{"device broker", "node"}, lasts: time.Second / 2,
		begin:     func(s *scenario) { s.killNode(); s.wipeDeviceBroker() },
		end:       func(s *scenario) { s.startNode(); s.startDeviceBroker() },
		recovered: allOf(displayUpdates, devicesAreConfigured),
	},
	{
		name: "the drip valve is offline", parts: []string{"drip"}, lasts: time.Second, repeats: 1,
		begin: func(s *scenario) { s.devices.dripAway = true }, noticed: dripGets("missed close"),
		end: func(s *scenario) { s.devices.dripAway = false },
	},
	{
		name: "devices send odd payloads", parts: []string{"odd"}, lasts: time.Second, repeats: 1,
		begin: func(s *scenario) { s.devices.odd = true }, noticed: oddPayloadsSent,
		end: func(s *scenario) { s.devices.odd = false },
	},

	{
		name: "the fleet broker restarts", parts: []string{"fleet broker"}, lasts: time.Second,
		begin: func(s *scenario) { s.fleetBroker.stopWithState() },
		end:   func(s *scenario) { s.fleetBroker.start() },
	},
	{
		name: "the fleet broker loses its state", parts: []string{"fleet broker"}, lasts: time.Second,
		begin: func(s *scenario) { s.fleetBroker.stopWithoutState() },
		end:   func(s *scenario) { s.fleetBroker.start() },
	},
	{
		name: "the uplink hangs", parts: []string{"uplink"}, lasts: 2 * time.Second,
		begin: func(s *scenario) { s.uplink.Stall(true) },
		end:   func(s *scenario) { s.uplink.Cut(); s.uplink.Stall(false) },
	},
	{
		name: "the fold is killed", parts: []string{"fold"}, lasts: 3 * time.Second,
		begin: func(s *scenario) { stopRunning(s.t, s.fold.proc, syscall.SIGKILL) },
		end:   func(s *scenario) { s.fold.launch(s.fold.broker.flags()...) },
	},

	{
		name: "the valve hangs before it opens", parts: []string{"valve", "node"},
		begin:   func(s *scenario) { s.valve.misbehave(hangRequest, "prime") },
		noticed: requestHit("valve", hangRequest),
		end:     func(s *scenario) { s.valve.repair() }, recovered: orchardIsWatered,
	},
	{
		name: "the valve opens without an answer", parts: []string{"valve"},
		begin:   func(s *scenario) { s.valve.misbehave(dropAnswer, "open") },
		noticed: requestHit("valve", dropAnswer),
		end:     func(s *scenario) { s.valve.repair() },
	},
	{
		name: "the valve does not close", parts: []string{"valve"}, lasts: time.Second,
		begin:   func(s *scenario) { s.valve.misbehave(dropRequest, "close") },
		noticed: requestHit("valve", dropRequest),
		end:     func(s *scenario) { s.valve.repair() },
	},
	{
		name: "the sluice opens without an answer", parts: []string{"sluice"},
		begin:   func(s *scenario) { s.sluice.misbehave(dropAnswer, "open") },
		noticed: requestHit("sluice", dropAnswer),
		end:     func(s *scenario) { s.sluice.repair() },
	},
	{
		name: "the sluice does not close", parts: []string{"sluice"}, lasts: time.Second,
		begin:   func(s *scenario) { s.sluice.misbehave(dropRequest, "close") },
		noticed: requestHit("sluice", dropRequest),
		end:     func(s *scenario) { s.sluice.repair() },
	},
	{
		name: "the meter is away", parts: []string{"meter"}, lasts: 6 * time.Second,
		begin:   func(s *scenario) { s.meter.misbehave(dropRequest, meterRegisters...) },
		noticed: requestHit("meter", dropRequest),
		end:     func(s *scenario) { s.meter.repair() }, recovered: meterIsPolled,
	},
	{
		name: "the meter hangs", parts: []string{"meter"},
		begin:   func(s *scenario) { s.meter.misbehave(hangRequest, meterRegisters...) },
		noticed: callTimedOut("meter"),
		end:     func(s *scenario) { s.meter.repair() }, recovered: meterIsPolled,
	},
	{
		name: "the notifier drops connections", parts: []string{"notifier"}, lasts: time.Second,
		begin:   func(s *scenario) { s.notifier.misbehave(dropRequest, "leak") },
		noticed: requestHit("notifier", dropRequest),
		end:     func(s *scenario) { s.notifier.repair() },
	},
	{
		name: "the notifier delivers without an answer", parts: []string{"notifier"}, lasts: time.Second,
		begin:   func(s *scenario) { s.notifier.misbehave(dropAnswer, "leak", "intruder") },
		noticed: requestHit("notifier", dropAnswer),
		end:     func(s *scenario) { s.notifier.repair() },
	},
	{
		name: "the notifier is busy", parts: []string{"notifier"}, lasts: time.Second,
		begin:   func(s *scenario) { s.notifier.misbehave(answerBusy, "leak", "intruder") },
		noticed: requestHit("notifier", answerBusy),
		end:     func(s *scenario) { s.notifier.repair() },
	},

	{name: "a waiting workflow is cancelled", begin: (*scenario).cancelLongFilling},
	{
		name: "a workflow is cancelled while the sluice hangs", parts: []string{"sluice"},
		begin:   func(s *scenario) { s.sluice.misbehave(hangRequest, sluiceOpenings...) },
		noticed: requestHit("sluice", hangRequest),
		end:     func(s *scenario) { s.sluice.repair(); s.cancelHungFilling() },
	},
	{
		name: "the workflow is edited", parts: []string{"node"},
		begin: (*scenario).editWorkflow, recovered: displayUpdates,
	},
}

func faultNamed(t *testing.T, name string) gatewayFault {
	i := slices.IndexFunc(gatewayFaults, func(f gatewayFault) bool { return f.name == name })
	if i < 0 {
		t.Fatalf("there is no fault %q", name)
	}
	return gatewayFaults[i]
}

func nodeIsOffline(e *evidence) error {
	return errorUnless(e.shown["status"] == "offline", "the node's status is %q", e.shown["status"])
}

func oddPayloadsSent(e *evidence) error {
	sent := len(e.recent.from("odd"))
	return errorUnless(sent >= len(oddPayloads), "only %d odd payloads were sent", sent)
}

func requestHit(service string, how misbehavior) func(*evidence) error {
	return func(e *evidence) error {
		return errorUnless(len(e.recent.misbehaved(service, how)) > 0, "the %s got no such request", service)
	}
}

// callTimedOut requires that a call has hung for the tool timeout, and that no other fault has ended it earlier.
func callTimedOut(service string) func(*evidence) error {
	return func(e *evidence) error {
		for _, hung := range e.recent.misbehaved(service, hangRequest) {
			until := e.now
			if stops := e.all[hung.position:].from(nodeSource); len(stops) > 0 {
				until = stops[0].at
			}
			if until-hung.at >= scenarioToolTimeout {
				return nil
			}
		}
		return fmt.Errorf("no call of the %s has timed out", service)
	}
}
