//go:build faults

package e2e

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

func TestHomeExampleCommands(t *testing.T) {
	t.Parallel()
	followPage(t, "examples/home/README.md", pathWith(filepath.Dir(binary(t))+":"+pythonTools(t)))
}

// All recipes run as one app, and are judged by the messages that reach the broker.
func TestHomeExampleSurvivesAKillAndARestore(t *testing.T) {
	t.Parallel()
	const (
		lamp   = "zigbee2mqtt/Hall/Lamp/set"
		valve  = "zigbee2mqtt/Living Room Radiator/set"
		pump   = "zigbee2mqtt/Pump Plug/set"
		notify = "home/notify"
	)

	python, meterAddr := filepath.Join(pythonTools(t), "python3"), mqtttest.Port(t)
	_, meterPort, _ := net.SplitHostPort(meterAddr)

	// The meter is read at each start. The call of a tick that fell due before the restore would be uncertain.
	dir := copyHomeExample(t, strings.NewReplacer("5020", meterPort, `"5m"`, `"1s"`, `"3h"`, `"1s"`, `"10s"`, `"1h"`,
		"@every 30s", "@every 1h"))
	listening(t, spawn(t, python, filepath.Join(dir, "fake_meter.py"), meterPort), meterAddr)

	_, url := mosquitto(t)
	host, port, _ := net.SplitHostPort(strings.TrimPrefix(url, "tcp://"))
	var devices *process
	listenAnew := func() {
		devices = spawn(t, "stdbuf", "-oL", "mosquitto_sub", "-d", "-v", "-R", "-h", host, "-p", port,
			"-t", "zigbee2mqtt/#", "-t", "home/#", "-t", "homeassistant/#")
		testkit.Eventually(t, "the devices subscribe", func() bool { return devices.stdout.Count("Subscribed") > 0 })
	}
	expect := func(topic, payload string) {
		t.Helper()
		line := topic + " " + payload
		testkit.Eventually(t, line, func() bool { return devices.stdout.Count(line) > 0 })
	}

	args := []string{"serve", "--node", "home", "--app", "'" + python + "' '" + filepath.Join(dir, "home.py") + "'"}
	node := newFleet(t, &contractBroker{url: url}).member(args)
	start := func(mayBeDegraded ...string) {
		t.Helper()
		listenAnew()
		node.launch(node.broker.flags()...)
		awaitReady(t, node.http, mayBeDegraded...)
		expect("zigbee2mqtt/Porch Lamp/set", `{"state":"O`)
		expect("homeassistant/sensor/postrider_grid_power/config", `{"name":"Grid power"`)
		expect("home/sensors/grid_power", "-1234.5")
	}

	start()
	expect(notify, "Freezer is silent")
	node.publish("zigbee2mqtt/Living Room Radiator", `{"system_mode": "auto"}`)
	node.publish("zigbee2mqtt/Right Window", `{"contact": false}`)
	expect(valve, `{"system_mode":"off"}`)
	backup := filepath.Join(dir, "backup")
	node.run("backup", backup)

	node.publish("zigbee2mqtt/Washer Plug", `{"power": 2000}`)
	node.publish("zigbee2mqtt/Hall/Motion", `{"occupancy": true}`)
	node.publish("zigbee2mqtt/Left Window", `{"contact": false}`)
	node.publish("home/pump/set", "ON")
	expect(lamp, `{"state":"ON"}`)
	expect(pump, `{"state":"ON"}`)

	// Each of these outcomes depends on the state from before the kill.
	node.proc.stop(syscall.SIGKILL)
	node.publish("zigbee2mqtt/Washer Plug", `{"power": 0}`)
	node.publish("zigbee2mqtt/Left Window", `{"contact": true}`)
	node.publish("zigbee2mqtt/Pump Plug", `{"state": "ON"}`)
	node.publish("zigbee2mqtt/Freezer Thermometer", `{"temperature": -18}`)
	start()
	expect(notify, "Washer has finished")
	expect(notify, "Freezer is back")
	expect(lamp, `{"state":"ON"}`)
	expect(valve, `{"system_mode":"off"}`)
	expect(pump, `{"state":"ON"}`)
	if devices.stdout.Count(`"auto"`) > 0 {
		t.Error("the heating resumed while a window was open")
	}

	// The backup has the valve's previous mode, but does not know that the lamp and the pump are on.
	node.stop()
	node.run("restore", backup)
	start("failures") // in the evening, the restore ends the hold on the porch lamp
	expect(lamp, `{"state":"OFF"}`)
	expect(pump, `{"state":"OFF"}`)
	node.publish("zigbee2mqtt/Right Window", `{"contact": true}`)
	expect(valve, `{"system_mode":"auto"}`)
}

// copyHomeExample returns a directory with the recipes, the SDK and the edited settings and meter.
func copyHomeExample(t *testing.T, edits *strings.Replacer) string {
	t.Helper()
	dir := t.TempDir()
	output(t, "cp", "-RL", "../../../examples/home/.", dir)

	for _, name := range []string{"settings.toml", "modbus.py"} {
		file := filepath.Join(dir, name)
		if err := os.WriteFile(file, []byte(edits.Replace(output(t, "cat", file))), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}
