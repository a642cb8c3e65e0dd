//go:build sdk

package sdktest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"postrider/internal/test/released"
	"postrider/internal/test/testkit"
)

func (n *node) awaitDevice(run, field, want string) {
	n.t.Helper()
	testkit.Eventually(n.t, run+" has "+field+" "+want, func() bool { return n.state(run)[field] == want })
}

func TestNodeTakesOverTheDevicesOfAnUpdatedSDK(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		p.withCopyOf(released.V060)
		p.addDevices()
		n := p.serve("--app", p.program("old"))
		n.send("lamp", "lamp-hall", "hold", object{"value": "ON", "duration": "1h"})
		n.awaitDevice("lamp-hall", "wanted", "ON")

		must(t, os.Rename(filepath.Join(p.dir, "postrider"), filepath.Join(p.dir, "former")))
		p.cli(0, "sdk", ".", "--lang", p.either("python", "node"))
		wantText(t, "the replay", p.cli(0, "replay", "--all", "--db", n.db(), "--app", p.program("old"), "-o", "json"),
			`"checked":1,`, `"steps":0,`, `"complete":true`)
		n.reload(0)

		n.send("lamp", "lamp-hall", "release", nil)
		n.awaitDevice("lamp-hall", "wanted", "OFF")
		if dead := n.deadLetters(); len(dead) > 0 {
			t.Errorf("dead letters: %v", dead)
		}
	})
}

const (
	faultyPythonDevices = `from postrider import App
app = App()
def reads(report: str) -> str:
    while report == "hang": pass
    return report.upper()
def payload(value: str, seconds: int) -> str:
    if value == "BAD": raise ValueError("a private " + "text")
    return value
app.devices("lamp", ["a", "b"], command="lamps/{}/set", report="lamps/{}", rest="OFF", reads=reads, payload=payload)
app.main()
`
	faultyJavaScriptDevices = `import { App } from "../../../sdk/javascript/index.js";
const app = new App();
const reads = (report) => {
  while (report === "hang");
  return report.toUpperCase();
};
const payload = (value) => {
  if (value === "BAD") throw new Error("a private " + "text");
  return value;
};
app.devices("lamp", ["a", "b"], { command: "lamps/{}/set", report: "lamps/{}", rest: "OFF", reads, payload });
app.main(import.meta);
`
)

func TestFaultyFunctionAffectsOnlyItsDevice(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		p.write("faulty"+p.extension, p.either(faultyPythonDevices, faultyJavaScriptDevices))
		n := p.dev("faulty")
		report := func(run, text string) { n.send("lamp", run, "mqtt.message", object{"topic": "lamps/x", "text": text}) }

		n.send("lamp", "lamp-a", "hold", object{"value": "ON", "duration": "1h"})
		n.awaitDevice("lamp-a", "wanted", "ON")
		n.send("lamp", "lamp-a", "hold", object{"value": "ON", "duration": "3s"})
		begin := time.Now()
		for range 20 {
			report("lamp-a", "hang")
		}

		n.send("lamp", "lamp-b", "hold", object{"value": "ON", "duration": "1h"})
		report("lamp-b", "on")
		n.awaitDevice("lamp-b", "reported", "ON")

		n.awaitDevice("lamp-a", "wanted", "OFF")
		if took := time.Since(begin); took > 40*time.Second { // each report would cost 5 s
			t.Errorf("the hold has ended after %v", took)
		}

		n.send("lamp", "lamp-b", "hold", object{"value": "BAD", "duration": "1h"})
		testkit.Eventually(t, "dev has logged the exception", func() bool {
			return strings.Contains(strings.Join(n.logLines("cannot command a device"), ""), "a private text")
		})
	})
}

const (
	fragilePythonDevices = `import os, pathlib
from postrider import App
app = App()
def payload(value: str, seconds: int) -> str:
    if pathlib.Path(__file__).with_name("broken").exists(): os._exit(1)
    return value
app.devices("pump", ["a"], command="pumps/{}/set", report="pumps/{}", rest="OFF", payload=payload)
app.devices("lamp", ["a"], command="lamps/{}/set", report="lamps/{}", rest="OFF", reads=str.upper)
app.main()
`
	fragileJavaScriptDevices = `import { existsSync } from "node:fs";
import { App } from "../../../sdk/javascript/index.js";
const app = new App();
const payload = (value) => (existsSync(import.meta.dirname + "/broken") ? process.exit(1) : value);
app.devices("pump", ["a"], { command: "pumps/{}/set", report: "pumps/{}", rest: "OFF", payload });
app.devices("lamp", ["a"], { command: "lamps/{}/set", report: "lamps/{}", rest: "OFF", reads: (text) => text.toUpperCase() });
app.main(import.meta);
`
)

func TestAgentProcessesStartWhileAPayloadFunctionFails(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		p.write("fragile"+p.extension, p.either(fragilePythonDevices, fragileJavaScriptDevices))
		n := p.dev("fragile")
		n.awaitDevice("pump-a", "wanted", "OFF")

		p.write("broken", "")
		n.send("pump", "pump-a", "hold", object{"value": "ON", "duration": "1h"})
		n.awaitNodeLog("cannot command a device")

		n.send("lamp", "lamp-a", "mqtt.message", object{"topic": "lamps/a", "text": "off"})
		n.awaitDevice("lamp-a", "reported", "OFF")
	})
}
