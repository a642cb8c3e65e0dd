//go:build faults

package compat

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/released"
	"postrider/internal/test/testkit"
)

// These tests cover what 0.4.0 offers to a node without an operator: unattended agents, the disk budget, the reports of
// failures and health, and the declarations for devices.

// addRequests describes each request that agent.sh has received, by its run and the type of its input.
func (f *facts) addRequests(t *testing.T, b binary) {
	t.Helper()
	for line := range strings.Lines(readFile(t, filepath.Join(b.dir, "frames.jsonl"))) {
		var frame struct {
			Run, Replay string
			Input       struct {
				Type string
				Data struct{ Status string }
			}
		}
		must(t, json.Unmarshal([]byte(line), &frame))
		if frame.Replay != "" { // a node checks its runs in the background
			continue
		}

		run, _, _ := strings.Cut(frame.Run, "-") // the name of a started workflow ends in a time
		label := strings.TrimSpace(fmt.Sprintln("request", run, frame.Input.Type, frame.Input.Data.Status))
		f.addJSON(t, label, line)
	}
}

func TestPinUnattendedAgents(t *testing.T) {
	t.Parallel()
	b := current(t, t.TempDir())
	node := b.start("serve --no-relay --node n1 --agent a=exec:agent.sh" + toolFlags + unattendedFlags)
	b.leaveUnsentRecords()
	b.failUnattended()
	node.stop()

	var f facts
	f.addRequests(t, b)
	f.addOutput(t, b, "json", "calls ls")
	b.expect("calls ls -o json", `"status":"done"`, `"outcome":"uncertain"`)

	for _, event := range []string{"postrider.agent.failure", "postrider.command.expired", "postrider.message.expired"} {
		f.addJSON(t, event, b.value(`SELECT data FROM outbox WHERE type = ?`, event))
		f.add("%s in %s", event, b.value(`SELECT min(run) FROM record_state WHERE type = ?`, event))
	}
	released.CheckPin(t, "unattended.txt", f)
}

// An upgrade must not send a dropped or expired message, or repeat a call that has ended as uncertain.
func TestReleasedUnattendedRunsContinue(t *testing.T) {
	t.Parallel()
	since(v040).each(t, func(t *testing.T, r *release) {
		b, receiver, broker := r.loadFixtures(t), current(t, t.TempDir()), startBroker(t)
		receiver.start("serve --node n2 --agent a=exec:agent.sh --broker " + broker)
		var seen traffic
		b.start("serve --agent a=exec:agent.sh --broker " + seen.watch(t, "n1", broker) + toolFlags + unattendedFlags)

		b.awaitStep("asking", 2)
		b.expect("runs steps asking -o json", `"input_type":"reply.failure"`)
		b.expect("calls ls --run unsure -o json", `"status":"done"`, `"outcome":"uncertain"`)

		b.awaitShipped()
		if seen.Count("valve/set")+seen.Count("bell/set") > 0 {
			t.Errorf("a dropped or expired message was sent:\n%s", &seen)
		}
	})
}

func TestPinUnattendedExitCodes(t *testing.T) {
	t.Parallel()
	b := v040.loadUpgraded(t)
	var f facts
	add := func(situation string, commands ...string) {
		for _, c := range commands {
			f.add("%d %s: %s", b.try(strings.Fields(c)).code, situation, c)
		}
	}

	const serve = "serve --no-relay --listen off --agent a=go:counter "
	add("success", "outbox drop --pending --run effects", "outbox drop --pending --run dropped", "fold nodes --problems")
	add("usage", "outbox drop --pending", serve+"--unattended unknown", serve+"--share-results a/b",
		serve+"--max-disk 1", serve+"--max-disk 200%", serve+"--retained a/#/b", serve+"--device-status a/+")
	add("not found", "outbox drop --pending --run unknown")
	add("refused settings", "doctor --agent a=go:counter --unattended unknown")
	released.CheckPin(t, "unattended-exit-codes.txt", f)
}

func TestPinUnsentMessages(t *testing.T) {
	t.Parallel()
	c := newNodeClient(t, "")
	for _, run := range []string{"json", "jsonl", "api"} {
		c.b.run("send a " + run + ` --wait --data {"messages":[{"topic":"valve/set","text":"on"}]}`)
	}

	for _, format := range []string{"json", "jsonl"} {
		c.addOutput(t, c.b, format, "runs cancel --force "+format)
		c.addOutput(t, c.b, format, "outbox drop --pending --run "+format)
	}
	c.do("POST "+runsOfA+"api/cancel", `{"force":true}`)
	c.do("POST "+runsOfA+"api/drop-messages", `{"reason":"r"}`)
	c.do("POST "+runsOfA+"unknown/drop-messages", "")

	c.add("dropped %s", c.b.value(`SELECT group_concat(run ORDER BY run) FROM record_state WHERE state = 'dropped'`))
	released.CheckPin(t, "unsent.txt", c.facts)
}

func TestPinFleetHealth(t *testing.T) {
	t.Parallel()
	broker := startBroker(t)
	c := newClient(t, "fold --broker "+broker)
	c.b.reportProblem(broker)

	c.get("/v1/fold/", "nodes?problems=true&search=gw")
	for _, format := range []string{"json", "jsonl"} {
		c.addOutput(t, c.b, format, "fold nodes --problems", "--search gw")
	}
	c.server.await("the problem's metric", func() bool {
		return strings.Contains(c.server.metrics(), "postrider_fold_node_problem{")
	})
	c.addMetrics(c.server.metrics())

	// Other tests pin the remaining keys and metrics. Here, last_seen_at depends on timing.
	released.CheckPin(t, "fleet-health.txt", c.keep(`health|\.problems|node_problem`))
}

func TestHealthIsReportedBetweenVersions(t *testing.T) {
	t.Parallel()
	bothWays(t, func(t *testing.T, node, fold binary) {
		broker := startBroker(t)
		fold.start("fold --broker " + broker)
		node.start("serve --node n1 --broker " + broker + toolFlags + unattendedFlags)
		node.failUnattended()
		fold.awaitOutput("fold nodes --problems -o json", `"check":"failures","status":"degraded"`)
	})
}

// deviceApp has each declaration that is new in 0.4.0.
const deviceApp = `{"version":1,"warnings":["a declared warning"],
"agents":[{"name":"a","kind":"handler","unattended":true,"results":["*"]},
	{"name":"flow","kind":"workflow","unattended":true,"journal":4}],
"subscriptions":[{"filter":"hall/+","agent":"a","run":"{1}","retained":true,"latest":true,"max_age_ms":3600000},
	{"filter":"button","agent":"flow","mode":"start"},{"filter":"bell","agent":"flow","mode":"overlap"},
	{"filter":"valve/+","agent":"flow","mode":"listen"}],
"schedules":[{"spec":"@every 1000h","agent":"flow","mode":"start"}],
"connects":[{"agent":"a","run":"connected"}]}`

func TestPinDeviceDeclarations(t *testing.T) {
	t.Parallel()
	b, broker := current(t, t.TempDir()), startBroker(t)
	b.write("declaration.json", deviceApp)
	b.write("tools.json", `[{"name":"succeed","inputSchema":{"type":"object"},"_meta":{"postrider/concurrency":1}}]`)
	publish(t, broker, "hall/Küche", true, `{"n": 1}`)

	var statuses testkit.Log
	link := mqtttest.NewProxy(t, broker)
	link.OnPublish(func(p mqtttest.Packet) mqtttest.Action {
		if p.Topic() == "gateway/status" {
			fmt.Fprintf(&statuses, "device status %s qos=%d retain=%t\n", p.Payload(), p.QoS(), p.Retain())
		}
		return mqtttest.Pass
	})

	node := b.start("serve --node n1 --app app.sh --device-status gateway/status --broker " + link.Addr())
	node.awaitOutput("a declared warning")
	node.await("the status", func() bool { return statuses.Count("online") > 0 })
	b.awaitStep("connected", 1)
	b.awaitStep(cancellableRun, 1)

	publish(t, broker, "button", false, "pressed")
	b.awaitSQL(`SELECT consumed_step IS 1 FROM inbox WHERE type = 'start'`)

	b.run(`send flow waiting --wait --data {"commands":[{"id":"w","type":"t","topic":"valve/1","data":1}]}`)
	publish(t, broker, "valve/1", false, "open")
	b.awaitStep("waiting", 2)

	var f facts
	f.addMetrics(node.metrics())
	node.stop()
	testkit.Eventually(t, "the last status", func() bool { return statuses.Count("offline") > 0 })

	f.addRequests(t, b)
	f.addOutput(t, b, "json", "status")
	b.expect("status -o json", `"{start}"`, `"{overlap}"`)
	for line := range strings.Lines(statuses.String()) {
		f.add("%s", line)
	}
	released.CheckPin(t, "device-app.txt", f)
}

// The timer of the databases has been due for an hour.
func TestLateTimerHasItsLateness(t *testing.T) {
	t.Parallel()
	c := newNodeClient(t, "")
	var frame struct {
		LateMS int64 `json:"late_ms"`
	}
	must(t, json.Unmarshal([]byte(readFile(t, filepath.Join(c.b.dir, "frames.jsonl"))), &frame))
	if hours := frame.LateMS / 3_600_000; hours != 1 {
		t.Errorf("late_ms is %d, want just over an hour", frame.LateMS)
	}
}
