//go:build faults

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// garden is a house whose app holds the drip valve over MQTT, and a pump through a tool.
type garden struct {
	*house
	pins, run string
}

// Each script starts with the valve open, the pump on and the uplink down, and both devices must end at rest.
func TestGatewayDevices(t *testing.T) {
	t.Parallel()
	for language, app := range map[string]string{
		"python": "python3 ../../../testdata/gateway/drip.py", "javascript": "node ../../../testdata/gateway/drip.mjs",
	} {
		t.Run(language, func(t *testing.T) {
			t.Parallel()
			g := startGarden(t, app)
			for i, script := range g.scripts() {
				g.log.add(faultSource, script.name, 0)
				g.run = fmt.Sprint("water-", i)
				g.node.run("send", "water", g.run, "--type", "start")
				g.awaitDevices("open", "1")

				script.play()
				g.awaitDevices("close", "0")
			}
			g.foldNamesASilentValve()
		})
	}
}

func startGarden(t *testing.T, app string) *garden {
	g := &garden{house: newHouse(t), pins: t.TempDir()}
	g.node = newFleet(t, &contractBroker{url: mqtttest.Port(t)}).member([]string{
		"serve", "--node", "garden", "--app", app, "--device-broker", g.deviceBroker.addr, "--keep-steps", "2",
	})
	g.node.env = []string{"PYTHONPATH=" + filepath.Join(repositoryRoot(t), "sdk/python"), "PINS=" + g.pins}

	g.startNode()
	g.awaitDevices("close", "0")
	return g
}

type gardenScript struct {
	name string
	play func()
}

func (g *garden) scripts() []gardenScript {
	atRest, held := filepath.Join(g.pins, "at-rest.backup"), filepath.Join(g.pins, "held.backup")
	g.node.run("backup", atRest)

	cancel := func() { g.node.run("runs", "cancel", g.run) }
	restore := func() { g.killNode(); g.node.run("restore", atRest); g.startNode() }
	emptyBroker := func() { g.wipeDeviceBroker(); g.startDeviceBroker() }

	return []gardenScript{
		// To the deadline, this downtime looks like a clock that was set back.
		{"a kill for longer than the hold", func() { g.killNode(); g.pass(2 * time.Hour); g.startNode() }},
		{"a kill during a slow function", g.killDuringAFunction},
		{"the valve is away", func() { g.whileAway(cancel) }},
		{"the devices' own runs are cancelled", func() { g.commandDeviceRuns("cancel") }},
		{"the devices are paused, and the node is killed", func() {
			g.commandDeviceRuns("pause")
			g.killNode()
			g.startNode()
			g.awaitValues("close", "0")
			g.commandDeviceRuns("cancel") // or the holds would apply again
			g.commandDeviceRuns("resume")
		}},
		{"they are cancelled by force, and the node is killed", func() {
			g.commandDeviceRuns("cancel", "--force")
			g.killNode()
			g.startNode()
		}},
		{"they are cancelled by force while the valve is away", func() {
			g.whileAway(func() { g.commandDeviceRuns("cancel", "--force") })
		}},
		{"an empty broker", func() { g.wipeDeviceBroker(); cancel(); g.startDeviceBroker() }},
		{"the valve is away, and then the broker is empty", func() { g.whileAway(cancel, emptyBroker) }},
		{"a restore from before the hold", restore},
		{"that restore while the valve is away", func() { g.whileAway(restore) }},
		{"a restore from during the hold", func() {
			g.node.run("backup", held)
			g.killNode()
			g.node.run("restore", held)
			g.startNode()
		}},
		{"a new card", func() { g.killNode(); g.node.db = filepath.Join(g.t.TempDir(), "new.db"); g.startNode() }},
	}
}

// commandDeviceRuns applies a command of runs to both devices.
func (g *garden) commandDeviceRuns(command ...string) {
	for _, run := range []string{"valve-drip", "pump-17"} {
		g.node.run(slices.Concat([]string{"runs"}, command, []string{run})...)
	}
}

// killDuringAFunction lets the holds end while crash isolation is retrying the function.
func (g *garden) killDuringAFunction() {
	busy := filepath.Join(g.pins, "sampling")
	started := func() bool { _, err := os.Stat(busy); return err == nil }
	g.node.run("send", "sample", "sample-1", "--type", "start")
	g.until("the function has started", started)

	g.killNode()
	testkit.Must(g.t, os.Remove(busy))
	g.pass(2 * time.Hour)
	logged := len(g.node.log.String())
	g.startNode()
	g.until("the function has started again", started)

	g.awaitDevices("close", "0")
	if log := g.node.log.String()[logged:]; !strings.Contains(log, "unclean shutdown") || strings.Contains(log, "retries ended") {
		g.t.Errorf("the devices did not come to rest during the isolated retry:\n%s", log)
	}
	testkit.Must(g.t, os.Remove(busy))
}

// whileAway keeps the valve offline until it has missed a closing command after each action.
func (g *garden) whileAway(actions ...func()) {
	g.devices.dripAway = true
	for _, action := range actions {
		start := len(g.log.all())
		action()
		g.until("the valve misses its command", func() bool { return len(g.log.all()[start:].of("drip", "missed close")) > 0 })
	}
	g.devices.dripAway = false
}

func (g *garden) awaitValues(valve, pump string) {
	g.t.Helper()
	g.until("the valve has "+valve+", and the pump "+pump, func() bool {
		level, _ := os.ReadFile(filepath.Join(g.pins, "17")) // missing at first
		return g.log.all().of("drip", "open", "close").last().action == valve && string(level) == pump
	})
}

// awaitDevices also waits for the node to get the confirmation, so that no script inherits one.
func (g *garden) awaitDevices(valve, pump string) {
	g.t.Helper()
	g.awaitValues(valve, pump)
	g.until("the node has the confirmation", func() bool {
		var run struct{ State struct{ Awaiting *bool } }
		g.node.decode(&run, "runs", "show", "valve-drip")
		return run.State.Awaiting != nil && !*run.State.Awaiting
	})
}

func (g *garden) foldNamesASilentValve() {
	mosquittoAt(g.t, g.node.broker.url)
	fold := newFleet(g.t, g.node.broker).fold().start()
	degraded := func() bool { return strings.Contains(fold.run("fold", "nodes", "-o", "json"), `"failures"`) }

	g.devices.dripAway = true
	g.killNode()
	g.startNode()
	g.until("the fold shows the node as degraded", degraded)
	g.until("the fold names the valve", func() bool {
		return strings.Contains(fold.run("fold", "events", "--type", "device.unconfirmed", "-o", "json"), "valve drip has not")
	})

	g.devices.dripAway = false
	g.publish("drip/state", "close")
	g.until("the node has recovered at the fold", func() bool { return !degraded() })
}
