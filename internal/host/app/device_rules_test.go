package app_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"postrider/internal/device"
	"postrider/internal/host/app"
	"postrider/internal/mqtt"
	"postrider/internal/ops"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/internal/trait"
	"postrider/node"
)

const (
	// The valves are not commanded again within a test.
	plainValves = `"names":["1","2"],"command":"valves/{}/set","report":"valves/{}","rest":"CLOSE","retry_ms":3600000`
	withReads   = plainValves + `,"reads":true`
	ownRules    = `"rest":"CLOSE","lock":true`
)

// valveSource returns an app with the agent clerk and the devices valve. Its processes do not start while the file
// importing exists.
func valveSource(devices string) string {
	return `{"gate":"importing","agents":[{"name":"clerk"},{"name":"valve","devices":{` + devices + `}}]}`
}

// garden is a node with valves.
type garden struct {
	*host
	commands <-chan mqtt.Message
}

func startGarden(t *testing.T, devices string, s settings) garden {
	t.Helper()
	broker := mqtttest.StartBroker(t)
	valves, err := mqtt.Subscribe(t.Context(), mqtt.Options{Broker: broker.URL(), ClientID: "valves"},
		mqtt.Subscription{Filters: []string{"valves/+/set"}})
	testkit.Must(t, err)
	t.Cleanup(func() { valves.Close() })

	s.more = func(o *node.Options) {
		o.Broker.URL = broker.URL()
		o.Steps.Workers = 8
	}
	return garden{start(t, valveSource(devices), s), valves.C()}
}

func (g garden) tell(valve, inputType, data string) node.Sent {
	g.Helper()
	sent, err := g.Send(g.Context(), node.Input{Agent: "valve", Run: "valve-" + valve, Type: inputType, Data: []byte(data)})
	g.must(err)
	return sent
}

// open holds a valve, and returns the hold's deadline.
func (g garden) open(valve string, d time.Duration) time.Time {
	g.Helper()
	g.wait(g.tell(valve, "hold", fmt.Sprintf(`{"value":"OPEN","duration":%q}`, d)))
	return time.Now().Add(d)
}

func (g garden) report(valve, value string) node.Sent {
	g.Helper()
	return g.tell(valve, "mqtt.message", fmt.Sprintf(`{"topic":"valves/%s","text":%q}`, valve, value))
}

// awaitCommands ignores repeats, and the commands for other valves.
func (g garden) awaitCommands(valve string, want ...string) {
	g.Helper()
	var got []string
	for len(got) < len(want) {
		m := testkit.Receive(g, fmt.Sprint("the commands ", want), g.commands)
		m.Ack()
		if m.Topic == "valves/"+valve+"/set" {
			got = slices.Compact(append(got, string(m.Payload)))
		}
	}

	if !slices.Equal(got, want) {
		g.Fatalf("valve %s has got %q, want %q", valve, got, want)
	}
}

// hung returns the processes that have begun to hang.
func (g garden) hung() (pids []int) {
	for text := range strings.FieldsSeq(g.read("hung.log")) {
		pid, err := strconv.Atoi(text)
		g.must(err)
		pids = append(pids, pid)
	}
	return pids
}

func (g garden) awaitHang() int {
	g.Helper()
	testkit.Eventually(g, "a process hangs", func() bool { return len(g.hung()) > 0 })
	return g.hung()[0]
}

func (g garden) traits() trait.Set { return trait.Of(g.set.Plan().Agents["valve"]) }

func TestPlainDeviceClosesWithoutItsApp(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		dev     bool
		disturb func(g garden)
	}{
		"hung steps": {disturb: func(g garden) {
			for i := range 20 { // more than there are workers
				g.send("clerk", fmt.Sprint("r", i), `"hang"`)
			}
			pid := g.awaitHang()
			g.must(syscall.Kill(pid, syscall.SIGSTOP))
			g.Cleanup(func() { _ = syscall.Kill(pid, syscall.SIGKILL) })
			g.write("app.json", syntaxError) // so that no other process hangs until the end of the test
		}},
		"crashes": {disturb: func(g garden) { g.send("clerk", "r", `"crash"`) }},
		"syntax error under dev": {dev: true, disturb: func(g garden) {
			g.write("app.json", syntaxError)
			testkit.Eventually(g, "the load has failed", func() bool { return g.log.Count("app cannot be loaded") > 0 })
		}},
		"hung reload under dev": {dev: true, disturb: func(g garden) {
			g.write("importing", "")
			g.write("app.json", valveSource(plainValves)+" ")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := startGarden(t, plainValves, settings{dev: c.dev})
			g.open("1", time.Hour)
			g.awaitCommands("1", "OPEN")
			c.disturb(g)

			deadline := g.open("1", 300*time.Millisecond)
			g.awaitCommands("1", "CLOSE")
			if late := time.Since(deadline); late > 20*time.Second { // a hung step has a minute
				t.Errorf("the valve has closed %v late", late)
			}
			if !g.traits().Pure {
				t.Error("the devices are not pure")
			}
			if strings.Contains(g.read("requests.log"), `"agent":"valve"`) {
				t.Error("the app has got a request for the devices")
			}
			if text := g.readiness(); strings.Contains(text, "agent valve") {
				t.Errorf("health blames the devices: %s", text)
			}
		})
	}
}

func TestHungReadsDelaysOnlyItsOwnDevice(t *testing.T) {
	t.Parallel()
	g := startGarden(t, withReads, settings{growing: true})
	g.open("2", time.Hour)
	g.awaitCommands("2", "OPEN") // the node has connected
	g.open("1", time.Hour)
	g.awaitCommands("1", "OPEN")
	deadline := g.open("1", 3*time.Second)
	for range 30 {
		g.report("1", "hang")
	}

	pid := g.awaitHang()
	g.wait(g.report("2", "OPEN"))
	g.wait(g.send("clerk", "r", "{}"))

	g.awaitCommands("1", "CLOSE")
	if late := time.Since(deadline); late > 4*device.FunctionTimeout {
		t.Errorf("the valve has closed %v late", late)
	}
	g.awaitExit(pid)
	if n := len(g.hung()); n > 2 {
		t.Errorf("%d reports have cost a process", n)
	}
}

func TestReportWaitsForASlowStart(t *testing.T) {
	t.Parallel()
	g := startGarden(t, withReads, settings{})
	g.write("importing", "")
	g.open("1", time.Hour)

	time.AfterFunc(device.FunctionTimeout+time.Second, func() { _ = syscall.Unlink(g.dir + "/importing") })
	g.wait(g.report("1", "OPEN"))
}

func TestFunctionsAreRequestsForTheDevicesRun(t *testing.T) {
	t.Parallel()
	g := startGarden(t, strings.Replace(plainValves, `"2"`, `"Bed 2"`, 1)+`,"payload":true`, settings{})

	// With a distant deadline, the seconds are those of the duration, however late the step is.
	g.wait(g.tell("Bed 2", "hold", `{"value":"OPEN","duration":"1m","until":"2200-01-01T00:00:00Z"}`))
	g.awaitCommands("Bed 2", `{"device":"Bed 2","seconds":60,"value":"OPEN"}`)

	for _, want := range []string{
		`"run":"` + node.RunName("valve-Bed 2") + `"`, `"original_name":"valve-Bed 2","unattended":true,"state":null`,
	} {
		if got := g.read("requests.log"); !strings.Contains(got, want) {
			t.Errorf("%s lacks %s", got, want)
		}
	}
}

func TestRulesFollowTheCurrentDeclaration(t *testing.T) {
	t.Parallel()
	g := startGarden(t, ownRules, settings{})
	wantOwnRules := func(valve string) {
		t.Helper()
		g.open(valve, time.Hour)
		if g.state("valve-"+valve).Inputs != 1 || g.traits().Devices.Hosted {
			t.Errorf("the app has not taken the step of valve %s", valve)
		}
	}
	deploy := func(devices string) {
		t.Helper()
		g.write("app.json", valveSource(devices))
		g.mustReload()
	}

	wantOwnRules("old")

	deploy(plainValves)
	g.open("1", time.Hour)
	g.awaitCommands("1", "OPEN")
	if !g.traits().Devices.Hosted {
		t.Error("the devices are not hosted")
	}

	deploy(ownRules)
	wantOwnRules("2")
}

func TestHeldDeviceClosesAfterItsDeclarationIsRemoved(t *testing.T) {
	t.Parallel()
	g := startGarden(t, plainValves, settings{})
	g.open("1", time.Hour)

	g.write("app.json", source("v2"))
	g.decide(ops.Reload{Force: true}.Do(g.Context(), g.Store()))
	g.wait(g.report("1", "OPEN"))
	g.awaitCommands("1", "OPEN", "CLOSE")

	if devices := g.traits().Devices; devices == nil || len(devices.Runs) > 0 {
		t.Errorf("a node that dev restarts would have the devices %+v, want an agent without devices", devices)
	}
}

func TestInvalidDevicesAreAnErrorOfTheDeclaration(t *testing.T) {
	t.Parallel()
	for devices, want := range map[string]string{
		`"names":["1"]`:                 "the devices valve: set either Command",
		plainValves + `,"travel_ms":""`: "the devices valve: travel_ms must not be a JSON string",
	} {
		_, err := app.Open(t.Context(), []string{newProject(t, valveSource(devices)).command()}, app.Options{})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
