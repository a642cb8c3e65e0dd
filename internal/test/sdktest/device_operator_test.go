//go:build sdk

package sdktest

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/released"
	"postrider/internal/test/testkit"
)

// The app has a valve on a topic, a pump on a tool, and an agent that renews its hold on the valve every 20 ms. The
// commands on the topic expire after half a second.
const (
	yardInPython = `from pathlib import Path
from postrider import App, on

app = App()

@app.tool(idempotent=True)
def gpio(device: str, value: str) -> None:
    if Path("jammed").exists():
        raise RuntimeError("jammed")
    with open("log", "a") as log:
        log.write(value + "\n")

valves = app.devices("valve", ["2"], command="valves/{}/set", report="valves/{}", rest="CLOSE", retry="500ms")
pumps = app.devices("pump", ["Deep Well"], command=gpio, rest="OFF")

@app.agent(name="renewer")
class Renewer:
    @on("renew")
    def renew(self, ctx):
        valves.hold(ctx, "2", "OPEN", "1h")
        ctx.timer("renew", "20ms")

app.main()
`
	yardInJavaScript = `import { appendFileSync, existsSync } from "node:fs";
import { App } from "../../../sdk/javascript/index.js";

const app = new App();

const gpio = app.tool("gpio", { idempotent: true }, (device, value) => {
  if (existsSync("jammed")) throw new Error("jammed");
  appendFileSync("log", value + "\n");
});

const valves = app.devices("valve", ["2"], { command: "valves/{}/set", report: "valves/{}", rest: "CLOSE", retry: "500ms" });
app.devices("pump", ["Deep Well"], { command: gpio, rest: "OFF" });

app.agent("renewer", { state: {} }).on("renew", (state, ctx) => {
  valves.hold(ctx, "2", "OPEN", "1h");
  ctx.timer("renew", "20ms");
});

app.main();
`
)

// yard is a node with that app, and the valve, which answers each command. The node reaches the broker through link.
type yard struct {
	*node
	link *mqtttest.Proxy

	// offline makes the valve miss its commands, and missed counts them.
	offline atomic.Bool
	missed  atomic.Int64

	mu       sync.Mutex
	commands []string
}

// device is one of the yard's devices.
type device struct {
	agent, run, on, rest string
	commands             func() []string // that it has got
}

// inYard runs a test in both languages.
func inYard(t *testing.T, test func(*testing.T, *yard)) {
	inBothLanguages(t, func(t *testing.T, p *project) { test(t, p.newYard()) })
}

// inReleasedYard is inYard with the binary and the SDKs of 0.6.0, in which a device's run could stop.
func inReleasedYard(t *testing.T, test func(*testing.T, *yard)) {
	s := stack{released.V060.Binary, filepath.Join(released.V060.Extract(t, "sdk"), "sdk"), currentStack().apps}
	s.inBothLanguages(t, func(t *testing.T, p *project) { test(t, p.newYard()) })
}

// updateSDK makes the next start use the current SDK.
func (y *yard) updateSDK() {
	link := filepath.Join(y.dir, "..", "..", "..", "sdk")
	y.sdk = currentStack().sdk
	must(y.t, os.Remove(link))
	must(y.t, os.Symlink(y.sdk, link))
}

func (p *project) newYard() *yard {
	t := p.t
	options := mqtt.Options{Broker: mqtttest.StartBroker(t).Addr(), ClientID: "sender", ConnectTimeout: testkit.Timeout}
	sender, err := mqtt.Dial(t.Context(), options)
	must(t, err)
	t.Cleanup(sender.Close)

	options.ClientID = "receiver"
	receiver, err := mqtt.Subscribe(t.Context(), options, mqtt.Subscription{Filters: []string{"valves/2/set"}})
	must(t, err)

	y := &yard{link: mqtttest.NewProxy(t, options.Broker)}
	var answering sync.WaitGroup
	answering.Go(func() {
		for {
			select {
			case <-t.Context().Done():
				return
			case message := <-receiver.C():
				message.Ack()
				if y.offline.Load() {
					y.missed.Add(1)
					continue
				}

				y.mu.Lock()
				y.commands = append(y.commands, string(message.Payload))
				y.mu.Unlock()
				sender.Publish("valves/2", false, message.Payload)
			}
		}
	})
	t.Cleanup(func() { answering.Wait(); receiver.Close() })

	p.write("yard"+p.extension, p.either(yardInPython, yardInJavaScript))
	y.node = p.newNode("serve", "--app", p.program("yard"), "--broker", y.link.Addr())
	y.start()
	for _, d := range y.devices() {
		y.awaitSettled(d, d.rest)
	}
	return y
}

func (y *yard) valve() device {
	return device{"valve", "valve-2", "OPEN", "CLOSE", func() []string {
		y.mu.Lock()
		defer y.mu.Unlock()
		return slices.Clone(y.commands)
	}}
}

func (y *yard) pump() device {
	return device{"pump", record.RunName("pump-Deep Well"), "ON", "OFF", y.log}
}

func (y *yard) devices() []device { return []device{y.valve(), y.pump()} }

// operate runs a command on the node's database.
func (y *yard) operate(code int, args ...string) string {
	y.t.Helper()
	return y.cli(code, append(args, "--db", y.db())...)
}

// awaitValue waits until the last command that a device has got is for a value.
func (y *yard) awaitValue(d device, value string) {
	y.t.Helper()
	testkit.Eventually(y.t, d.run+" is "+value, func() bool {
		commands := d.commands()
		return len(commands) > 0 && commands[len(commands)-1] == value
	})
}

// awaitSettled is awaitValue, and waits until the device's run has its confirmation and no other input to take.
func (y *yard) awaitSettled(d device, value string) {
	y.t.Helper()
	y.awaitValue(d, value)
	testkit.Eventually(y.t, d.run+" has confirmed "+value, func() bool {
		status, state := y.run(d.run).Status, y.state(d.run)
		return (status == "idle" || status == "waiting") && state["wanted"] == value && state["awaiting"] == false
	})
}

func (y *yard) switchOn(d device) {
	y.t.Helper()
	y.send(d.agent, d.run, "hold", object{"value": d.on, "duration": "1h"})
	y.awaitSettled(d, d.on)
}

// failures returns the detail of the health check of that name.
func (y *yard) failures() string {
	y.t.Helper()
	_, body, err := testkit.Fetch(y.t.Context(), "http://"+y.addr+"/readyz")
	must(y.t, err)

	var readiness struct {
		Checks []struct{ Name, Status, Detail string }
	}
	must(y.t, json.Unmarshal(body, &readiness))
	for _, c := range readiness.Checks {
		if c.Name == "failures" && c.Status == "degraded" {
			return c.Detail
		}
	}
	return ""
}

func (y *yard) awaitWatched(d device, want bool) {
	y.t.Helper()
	testkit.Eventually(y.t, fmt.Sprintf("health says that %s is watched: %t", d.run, want), func() bool {
		return strings.Contains(y.failures(), "nothing watches device "+d.run) != want
	})
}

var (
	pauseRun = []string{"runs", "pause"}
	forceRun = []string{"runs", "cancel", "--force"}
)

// stopDevice applies pauseRun or forceRun to a device, and returns the output.
func (y *yard) stopDevice(code int, command []string, d device) string {
	y.t.Helper()
	return y.operate(code, append(slices.Clip(command), d.run)...)
}

func (y *yard) awaitHolders(d device, want ...string) {
	y.t.Helper()
	testkit.Eventually(y.t, fmt.Sprintf("%s has the holders %q", d.run, want), func() bool {
		var got []string
		holds, _ := y.state(d.run)["holds"].([]any)
		for _, h := range holds {
			got = append(got, h.(map[string]any)["holder"].(string))
		}
		slices.Sort(got)
		return slices.Equal(got, want)
	})
}

// awaitMissedCommand waits until the valve, which is offline, has missed one more command.
func (y *yard) awaitMissedCommand() {
	y.t.Helper()
	missed := y.missed.Load()
	testkit.Eventually(y.t, "a missed command", func() bool { return y.missed.Load() > missed })
}

func TestOfflineValveClosesAfterAPauseAndAForcedCancellation(t *testing.T) {
	inYard(t, func(t *testing.T, y *yard) {
		valve := y.valve()
		for _, restart := range []bool{false, true} {
			for _, command := range [][]string{forceRun, pauseRun} {
				y.switchOn(valve)
				y.offline.Store(true)
				wantText(t, "the output", y.stopDevice(0, command, valve), "warning: ", "device valve-2")
				y.awaitMissedCommand()
				if restart {
					y.stop(syscall.SIGKILL)
					y.start()
					y.awaitMissedCommand()
				}

				y.offline.Store(false)
				y.awaitSettled(valve, valve.rest)
			}

			wantText(t, "the output", y.operate(0, "runs", "resume", valve.run), "its remaining holds apply again")
			y.awaitSettled(valve, valve.on)
		}

		y.operate(0, "replay", "--all", "--app", y.program("yard"))
	})
}

func TestPauseOutlastsAStoppedNodeAndARestore(t *testing.T) {
	inYard(t, func(t *testing.T, y *yard) {
		for _, d := range y.devices() {
			y.switchOn(d)
		}

		y.stop(syscall.SIGKILL)
		for _, d := range y.devices() {
			y.stopDevice(0, pauseRun, d)
			y.stopDevice(4, pauseRun, d)
			y.operate(4, "runs", "rm", d.run)
			y.operate(0, "rewind", d.run, "--to", "0")
		}
		backup := filepath.Join(t.TempDir(), "backup")
		y.operate(0, "backup", backup)
		y.operate(0, "restore", backup)

		y.start()
		for _, d := range y.devices() {
			y.awaitSettled(d, d.rest)
			y.awaitHolders(d, "a pause")
			y.operate(0, "runs", "resume", d.run)
			y.operate(4, "runs", "resume", d.run)
			y.switchOn(d)
		}
	})
}

func TestPauseOutranksRenewals(t *testing.T) {
	inYard(t, func(t *testing.T, y *yard) {
		valve := y.valve()
		y.send("renewer", "r", "renew", nil)
		y.awaitValue(valve, valve.on)

		path := runPath("valve", valve.run)
		first := fetch[object](y.node, path+"/pause", object{}, "Idempotency-Key: k")
		repeat := fetch[object](y.node, path+"/pause", object{}, "Idempotency-Key: k")
		if first["warning"] == nil || !sameJSON(first, repeat) {
			t.Fatalf("the pause has returned %v, and its repeat %v", first, repeat)
		}
		y.awaitValue(valve, valve.rest)

		fetch[object](y.node, path+"/cancel", object{"force": true})
		step := y.run(valve.run).Step
		testkit.Eventually(t, "more renewals", func() bool { return y.run(valve.run).Step > step+5 })
		if commands := valve.commands(); commands[len(commands)-1] != valve.rest {
			t.Fatalf("the valve has got %v", commands)
		}

		fetch[object](y.node, path+"/resume", object{})
		y.awaitValue(valve, valve.on)
	})
}

func TestRewoundRunLeavesItsDeviceAtRest(t *testing.T) {
	inYard(t, func(t *testing.T, y *yard) {
		for _, d := range y.devices() {
			rewind := func(to int, flags ...string) {
				t.Helper()
				out := y.operate(0, append([]string{"rewind", d.run, "--to", fmt.Sprint(to)}, flags...)...)
				wantText(t, "the output", out, "warning: a rewind of "+d.run+" ends the holds")
			}

			before := y.run(d.run).Step
			y.switchOn(d)
			rewind(before, "--dry-run")
			y.awaitSettled(d, d.on)
			rewind(before)
			y.awaitSettled(d, d.rest)

			// Into a hold that was released.
			y.switchOn(d)
			held := y.run(d.run).Step
			y.send(d.agent, d.run, "release", nil)
			y.awaitSettled(d, d.rest)
			rewind(held)
			y.awaitSettled(d, d.rest)
			y.awaitHolders(d)
		}
	})
}

// stopWithRelease stops the valve's run with a command of 0.6.0 while the valve is open and offline, and the pump's run while
// the node is stopped. Then it upgrades the binary.
func (y *yard) stopWithRelease(command []string) {
	valve, pump := y.valve(), y.pump()
	y.switchOn(valve)
	y.switchOn(pump)

	y.offline.Store(true)
	y.stopDevice(0, command, valve)
	testkit.Eventually(y.t, "the last command", func() bool { return y.missed.Load() > 0 })
	y.stop(syscall.SIGTERM)
	y.offline.Store(false)

	y.stopDevice(0, command, pump)
	y.operate(0, "send", pump.agent, pump.run, "--type", "hold", "--data", `{"value": "ON", "duration": "1h"}`)
	y.binary = currentStack().binary
}

func TestRunThatWasStoppedBecomesAPauseAtTheUpgrade(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		command []string
		restore bool
	}{"pause": {pauseRun, false}, "force": {forceRun, false}, "restored pause": {pauseRun, true}, "restored force": {forceRun, true}} {
		t.Run(name, func(t *testing.T) {
			inReleasedYard(t, func(t *testing.T, y *yard) {
				y.stopWithRelease(c.command)
				if c.restore {
					backup := filepath.Join(t.TempDir(), "backup")
					y.binary = released.V060.Binary
					y.operate(0, "backup", backup)
					y.binary = currentStack().binary
					y.operate(0, "restore", backup)
				}

				y.updateSDK()
				y.start()
				y.awaitNodeLog("the device is paused until runs resume")
				for _, d := range y.devices() {
					y.awaitSettled(d, d.rest)
					y.awaitHolders(d, "a pause")
					y.operate(0, "runs", "resume", d.run)
					y.awaitHolders(d)
					y.switchOn(d)
				}
			})
		})
	}
}

func TestDeviceOnAnOldSDKCannotBeStopped(t *testing.T) {
	t.Parallel()
	for undo, command := range map[string][]string{"resume": pauseRun, "reopen": forceRun} {
		t.Run(undo, func(t *testing.T) {
			inReleasedYard(t, func(t *testing.T, y *yard) {
				valve, pump := y.valve(), y.pump()
				y.stopWithRelease(command)
				y.start()
				y.awaitSettled(pump, pump.rest)

				y.awaitWatched(valve, false)
				wantText(t, "health", y.failures(), "postrider runs "+undo+" "+valve.run)
				y.operate(0, "runs", undo, valve.run)
				y.awaitSettled(valve, valve.rest)
				y.awaitWatched(valve, true)

				y.switchOn(valve)
				for _, refused := range [][]string{pauseRun, forceRun, {"rewind", "--to", "1"}} {
					wantText(t, "the refusal", y.stopDevice(4, refused, valve), "postrider runs cancel valve-2", "update the app's SDK")
				}

				y.stop(syscall.SIGTERM)
				y.operate(0, "send", "valve", valve.run, "--type", "hold", "--data", `{"value": "OPEN", "duration": "1h"}`)
				y.operate(0, "runs", "cancel", valve.run)
				y.start()
				y.awaitSettled(valve, valve.rest)
				y.operate(0, "replay", "--all", "--app", y.program("yard"))
			})
		})
	}
}

func TestTimersOfAHoldCannotBeDropped(t *testing.T) {
	inYard(t, func(t *testing.T, y *yard) {
		valve := y.valve()
		y.switchOn(valve)
		y.operate(0, "inbox", "drop", "--pending", "--run", valve.run)

		timers := list[struct{ N int }](y.node, "/inbox?state=waiting&run="+valve.run)
		if len(timers) != 2 {
			t.Fatalf("the run has the timers %v, want two", timers)
		}
		for _, timer := range timers {
			wantText(t, "the refusal", y.operate(4, "inbox", "drop", fmt.Sprint(timer.N)), "postrider runs cancel valve-2")
		}
	})
}

func TestOperatorLocksADevice(t *testing.T) {
	inYard(t, func(t *testing.T, y *yard) {
		y.operate(0, "send", "valve", "valve-2", "--type", "hold", "--data", `{"value": "CLOSE", "duration": "1h", "lock": true}`)
		testkit.Eventually(t, "the lock", func() bool { return strings.Contains(fmt.Sprint(y.state("valve-2")), "lock:true") })
	})
}

func TestRivalDeclarationsAreReported(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		source := p.either(yardInPython, yardInJavaScript)
		p.write("yard"+p.extension, source)
		rename := strings.NewReplacer(`"valve"`, `"tap"`, `"pump"`, `"motor"`, "renewer", "other", "gpio", "pin")
		p.write("rival"+p.extension, rename.Replace(source))

		const warning = "the devices tap and valve read the same value from valves/2"
		apps := []string{"--app", p.program("yard"), "--app", p.program("rival")}
		n := p.serve(apps...)
		n.awaitNodeLog(warning)

		doctor, _ := p.postrider(append([]string{"doctor", "--db", n.db(), "--broker", "off"}, apps...)...).CombinedOutput()
		wantText(t, "doctor", string(doctor), warning)
	})
}

func TestHintForAPortInUseReachesTheDevices(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, p *project) {
		y := p.newYard()
		y.stop(syscall.SIGTERM)

		dev := []string{"dev", "--app", p.program("yard")}
		_, hint, _ := strings.Cut(p.cli(4, append(dev, "--mqtt", y.link.Addr())...), " add ")
		flags, _, _ := strings.Cut(hint, ";")

		y.node = p.newNode(append(dev, strings.Fields(flags)...)...)
		y.start()
		y.switchOn(y.valve())
	})
}
