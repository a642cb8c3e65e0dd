//go:build sdk

package sdktest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/test/mqtttest"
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

	mu       sync.Mutex
	commands []string
}

// device is one of the yard's devices.
type device struct {
	agent, run, on, rest string
	commands             func() []string // that it has got
}

// inYard runs a test in both languages, with the current SDKs and with those of the last release.
func inYard(t *testing.T, test func(*testing.T, *yard)) {
	t.Parallel()
	for name, s := range releasedStack(t).upgrades() {
		s.apps = currentStack().apps
		t.Run(name, func(t *testing.T) {
			s.inBothLanguages(t, func(t *testing.T, p *project) { test(t, p.newYard()) })
		})
	}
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

func (y *yard) awaitStatus(d device, status string) {
	y.t.Helper()
	testkit.Eventually(y.t, d.run+" is "+status, func() bool { return y.run(d.run).Status == status })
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

// stops are the commands that stop a run, by its status afterwards.
var stops = map[string]struct {
	args []string
	undo string
}{
	"paused": {[]string{"runs", "pause"}, "resume"},
	"failed": {[]string{"runs", "cancel", "--force"}, "reopen"},
}

func TestStoppedRunLeavesItsDeviceAtRest(t *testing.T) {
	inYard(t, func(t *testing.T, y *yard) {
		for _, d := range y.devices() {
			for status, stop := range stops {
				y.switchOn(d)

				var stdout, stderr bytes.Buffer
				cmd := y.postrider(append(stop.args, d.run, "--db", y.db(), "-o", "json")...)
				cmd.Stdout, cmd.Stderr = &stdout, &stderr
				must(t, cmd.Run())
				wantText(t, "stdout", stdout.String(), `"status":"`+status+`"`, `"input":0`, `"warning":`)
				wantText(t, "stderr", stderr.String(), "warning: ", "nothing now watches the device")

				y.awaitValue(d, d.rest)
				y.awaitWatched(d, false)
				remedy := "postrider runs " + stop.undo + " " + d.run
				wantText(t, "health", y.failures(), remedy)
				wantText(t, "status", y.operate(0, "status"), remedy)
				y.operate(4, append(stop.args, d.run)...)

				got := len(d.commands())
				y.operate(0, "runs", stop.undo, d.run)
				testkit.Eventually(t, "another command", func() bool { return len(d.commands()) > got })
				y.awaitSettled(d, d.rest)
				y.awaitWatched(d, true)
			}
		}

		y.operate(0, "replay", "--all", "--app", y.program("yard"))
	})
}

func TestStopOutlastsAStoppedNodeAndAKill(t *testing.T) {
	inYard(t, func(t *testing.T, y *yard) {
		for status, stop := range stops {
			for _, d := range y.devices() {
				y.switchOn(d)
			}

			y.stop(syscall.SIGKILL)
			for _, d := range y.devices() {
				wantText(t, "the output", y.operate(0, append(stop.args, d.run)...), "has not been commanded to rest yet")
				y.operate(4, "runs", "pause", d.run)
				y.operate(0, "runs", "cancel", d.run) // replaces the cancellation, but not its purpose
			}

			y.start()
			for _, d := range y.devices() {
				y.awaitValue(d, d.rest)
				y.awaitStatus(d, status)
			}

			y.stop(syscall.SIGKILL)
			doctor, _ := y.postrider("doctor", "--db", y.db(), "--broker", y.link.Addr()).CombinedOutput() // it only warns
			wantText(t, "doctor", string(doctor), "nothing watches device valve-2")
			y.start()
			for _, d := range y.devices() {
				y.awaitWatched(d, false)
				y.operate(0, "runs", stop.undo, d.run)
				y.awaitSettled(d, d.rest)
			}
		}
	})
}

func TestStopOnAStoppedNodeCanBeUndone(t *testing.T) {
	inYard(t, func(t *testing.T, y *yard) {
		for _, stop := range stops {
			for _, d := range y.devices() {
				y.switchOn(d)
			}

			y.stop(syscall.SIGTERM)
			for _, d := range y.devices() {
				y.operate(0, append(stop.args, d.run)...)
				y.operate(0, "runs", stop.undo, d.run)
			}

			y.start()
			for _, d := range y.devices() {
				y.awaitSettled(d, d.rest)
			}
		}
	})
}

// A call that the restore made uncertain would be the run's last one.
func TestStopOutlastsARestore(t *testing.T) {
	inYard(t, func(t *testing.T, y *yard) {
		for status, stop := range stops {
			pump, backup := y.pump(), filepath.Join(t.TempDir(), "backup")
			y.switchOn(pump)
			y.stop(syscall.SIGTERM)

			if status == "paused" { // the stop is in the backup
				y.operate(0, append(stop.args, pump.run)...)
			}
			y.operate(0, "backup", backup)
			y.operate(0, "restore", backup)
			if status == "failed" {
				y.operate(0, append(stop.args, pump.run)...)
			}

			y.start()
			y.awaitStatus(pump, status)
			y.awaitValue(pump, pump.rest)
			y.operate(0, "runs", stop.undo, pump.run)
			y.awaitSettled(pump, pump.rest)
		}
	})
}

// The run already wants rest when it is stopped.
func TestRestOutlastsABrokerOutage(t *testing.T) {
	inYard(t, func(t *testing.T, y *yard) {
		valve := y.valve()
		y.switchOn(valve)

		y.link.Refuse(true)
		y.link.Cut()
		y.send("valve", valve.run, "release", nil)
		testkit.Eventually(t, "the release", func() bool { return y.state(valve.run)["wanted"] == valve.rest })

		// The command waits for longer than the SDK's messages last.
		wantText(t, "the output", y.operate(0, "runs", "pause", valve.run), "still waits for the broker")
		y.stop(syscall.SIGKILL)
		y.link.Refuse(false)
		y.start()
		y.awaitValue(valve, valve.rest)
	})
}

func TestStopOvertakesRenewals(t *testing.T) {
	inYard(t, func(t *testing.T, y *yard) {
		valve := y.valve()
		y.send("renewer", "r", "renew", nil)
		y.awaitValue(valve, valve.on)

		path := runPath("valve", valve.run)
		first := fetch[object](y.node, path+"/pause", object{}, "Idempotency-Key: k")
		repeat := fetch[object](y.node, path+"/pause", object{}, "Idempotency-Key: k")
		if first["status"] != "paused" || !sameJSON(first, repeat) {
			t.Fatalf("the pause has returned %v, and its repeat %v", first, repeat)
		}
		y.awaitValue(valve, valve.rest)

		if forced := fetch[object](y.node, path+"/cancel", object{"force": true}); forced["status"] != "failed" {
			t.Fatalf("the forced cancellation has returned %v", forced)
		}
		if commands := valve.commands(); commands[len(commands)-1] != valve.rest {
			t.Fatalf("the valve has got %v", commands)
		}
	})
}

func TestRemovedRunOfADeviceStartsAgain(t *testing.T) {
	inYard(t, func(t *testing.T, y *yard) {
		for _, d := range y.devices() {
			y.switchOn(d)
			y.operate(0, "runs", "cancel", "--force", d.run)
			y.awaitValue(d, d.rest)
			testkit.Eventually(t, "the run's events are shipped, and it is removed", func() bool {
				return y.postrider("runs", "rm", d.run, "--db", y.db()).Run() == nil
			})
			y.awaitSettled(d, d.rest)
			y.awaitWatched(d, true)
		}
	})
}

func TestFailedStopSaysSoAndCanBeForced(t *testing.T) {
	inYard(t, func(t *testing.T, y *yard) {
		valve, pump := y.valve(), y.pump()
		y.switchOn(valve)
		y.switchOn(pump)

		y.write("jammed", "")
		wantText(t, "the output", y.operate(0, "runs", "pause", pump.run), "but that call has")

		y.stop(syscall.SIGTERM)
		wantText(t, "the output", y.operate(0, "runs", "cancel", "--force", valve.run), "repeating the forced cancellation")
		wantText(t, "the output", y.operate(0, "runs", "cancel", "--force", valve.run), "failed", "was not commanded to rest")

		// The run has lost the timers that would end its hold.
		y.start()
		y.awaitWatched(valve, false)
		y.operate(0, "runs", "reopen", valve.run)
		y.awaitSettled(valve, valve.rest)
	})
}

func TestRewoundRunLeavesItsDeviceAtRest(t *testing.T) {
	inYard(t, func(t *testing.T, y *yard) {
		for _, d := range y.devices() {
			rewind := func(to int, flags ...string) {
				t.Helper()
				out := y.operate(0, append([]string{"rewind", d.run, "--to", fmt.Sprint(to)}, flags...)...)
				wantText(t, "the output", out, "warning: a rewind of "+d.run+" ends all holds")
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

			// To the step that ended the run.
			y.operate(0, "runs", "cancel", "--force", d.run)
			y.awaitStatus(d, "failed")
			ended := y.run(d.run).Step
			y.operate(0, "runs", "reopen", d.run)
			y.switchOn(d)
			rewind(ended)
			y.awaitValue(d, d.rest)
			y.awaitStatus(d, "failed")

			// To the start, and a pause before the run has taken a step.
			y.operate(0, "runs", "reopen", d.run)
			y.switchOn(d)
			y.stop(syscall.SIGTERM)
			rewind(0)
			y.operate(0, "runs", "pause", d.run)
			rewind(0)
			y.start()
			y.awaitValue(d, d.rest)
			y.awaitStatus(d, "paused")
		}
	})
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
