//go:build faults

package compat

import (
	"strings"
	"testing"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/released"
)

// These tests cover the commands and routes of 0.3.0 that stop runs, deploy code and inspect a node or a fleet.

// addStoppableRuns adds a run that accepts a cancellation, one that a failed step has paused, and one with a dead letter.
func (c *client) addStoppableRuns() {
	c.b.run(`send a Küche --wait --data {"cancellable":true}`)
	c.b.run(`send a broken --data {"error":{"code":"pause","message":"m","detail":"d"}}`)
	c.b.run(`send a refused --data {"error":{"code":"terminal","message":"m","detail":"d"}}`)
	c.b.awaitSQL(`SELECT status = 'paused' FROM run WHERE name = 'broken'`)
	c.b.awaitOutput("inbox dead --run refused -o json", `"error_detail"`)
}

// cancellableRun is the name that the node derives from Küche.
const cancellableRun = "Kuche-vhwioltgde"

func TestPinControlJSON(t *testing.T) { testControlOutput(t, "json") }

func TestPinControlJSONLines(t *testing.T) { testControlOutput(t, "jsonl") }

func testControlOutput(t *testing.T, format string) {
	t.Parallel()
	c := newNodeClient(t, "")
	c.addStoppableRuns()
	add := func(label string, operands ...string) { c.addOutput(t, c.b, format, label, operands...) }

	add("init --sdk", "app")
	add("sdk", "app", "other --lang node")
	add("status")
	add("reload", "--reason r")
	add("replay", "rewound --agent a=go:counter", "--all --agent a=exec:agent.sh", "rewound --agent a=exec:false")

	add("runs ls", "--search küch --agent a --status idle")
	add("inbox dead --detail", "--run refused")
	add("runs pause", "approve --reason r")
	add("runs show", "approve", "broken", "Küche")
	add("calls ls", "--run approve")
	add("runs cancel", "Küche --reason r")
	add("runs cancel --force", "reject", "retry")
	add("inbox drop --pending", "--run broken")
	add("runs resume --drop-older", "1ms paused")

	add("fold waiting")
	add("fold ls --search", "rew")
	add("fold retire", "n1")
	add("fold nodes --retired")
	released.CheckPin(t, "control-"+format+".txt", c.facts)
}

func TestPinControlExitCodes(t *testing.T) {
	t.Parallel()
	b := v030.loadUpgraded(t)
	address := mqtttest.Port(t)
	var f facts
	add := func(situation string, commands ...string) {
		for _, c := range commands {
			f.add("%d %s: %s", b.try(strings.Fields(strings.ReplaceAll(c, "ADDR", address))).code, situation, c)
		}
	}

	const serve = "serve --no-relay --listen off "
	add("success", "status", "sdk app --lang python", "runs pause timers", "fold waiting",
		"replay rewound --agent a=exec:agent.sh", "replay rewound --agent a=go:counter --allow-changes")
	add("usage", "sdk", "sdk other --lang go", "replay", "replay rewound --all", "runs pause", "inbox drop --pending",
		"fold waiting --kind unknown", serve+"--app true", serve+"--agent a=go:counter --pure unknown")
	add("not found", "sdk missing", "runs pause unknown", "runs cancel unknown", "fold retire unknown",
		"replay unknown --agent a=go:counter", "status --db missing.db", serve+"--app ./missing")
	add("conflict", "runs pause done", "runs cancel done --force", "runs cancel rewound",
		"rewind rewound --to 0 --expect-branch 01MAS2JS4S4MP5Y77AVZ23NA4V")
	add("failure", "replay rewound --agent a=go:counter", serve+"--app false")
	add("node stopped", "reload", "health --listen ADDR")

	b.write("app/postrider/__init__.py", "")
	add("edited copy", "sdk app")

	node := b.start("serve --no-relay --agent a=exec:agent.sh")
	address = strings.TrimPrefix(node.url, "http://")
	add("node running", "reload")
	for _, format := range []string{"json", "jsonl"} {
		// As in TestPinServers, a check can time out on a busy machine.
		node.await("a healthy node", func() bool {
			r := b.try(strings.Fields("health --allow-degraded -o " + format + " --listen " + address))
			return r.code == 0 && strings.Contains(r.stdout, `"status":`)
		})
	}
	released.CheckPin(t, "control-exit-codes.txt", f)
}

func TestPinControlRoutes(t *testing.T) {
	t.Parallel()
	c := newNodeClient(t, "")
	c.addStoppableRuns()
	c.get("/v1/", "status", "runs?search=kuch")
	c.get(runsOfA, "broken")
	c.do("POST /v1/reload", `{"reason":"r"}`)

	const post, key = "POST " + runsOfA, "Idempotency-Key: one"
	c.do(post+"approve/pause", `{"reason":"r"}`)
	c.do(post+"approve/drop-and-resume", `{}`)
	c.do(post+"approve/drop-and-resume", `{"drop_older":"1h"}`)
	c.do(post+"done/pause", "")
	c.do(post+"broken/drop-pending", "")
	c.do(post+cancellableRun+"/cancel", `{"reason":"r"}`)
	c.do(post+"reject/cancel", `{}`)

	first := c.do(post+"reject/cancel", `{"force":true}`, key)
	if again := c.do(post+"reject/cancel", `{"force":true}`, key); again.StatusCode != first.StatusCode {
		t.Errorf("an action got status %d, and its retry %d", first.StatusCode, again.StatusCode)
	}
	c.do(post+"reject/cancel", `{"force":true,"reason":"another"}`, key)

	const runsOfB = "POST /v1/tenants/default/agents/b/runs/"
	c.do(runsOfB+"form/inputs", "n=1", "Content-Type: application/x-www-form-urlencoded")
	c.do(runsOfB+"text/inputs", "on", "Content-Type: text/plain")
	c.do(runsOfB+"file/inputs", "\xff", "Content-Type: application/octet-stream")
	for _, run := range []string{"form", "text", "file"} {
		c.b.awaitStep(run, 1)
		c.add("%s becomes %s", run, c.b.value(`SELECT data FROM inbox JOIN run ON run.id = inbox.run WHERE name = ?`, run))
	}

	fold := newClient(t, "fold --broker "+startBroker(t))
	fold.get("/v1/fold/", "waiting", "waiting?kind=unknown")
	fold.do("POST /v1/fold/nodes/unknown/retire", "")
	fold.do("POST /v1/fold/nodes/n1/retire", "")
	released.CheckPin(t, "control-routes.txt", append(c.facts, fold.facts...))
}

// A gateway has metrics and settings that other nodes lack.
func TestPinGateway(t *testing.T) {
	t.Parallel()
	b := current(t, t.TempDir())
	devices := startBroker(t)
	publish(t, devices, "hall/east", true, "1")
	p := b.start("serve --node n1 --agent a=go:counter --pure a --subscribe hall/+=a/{1} --ignore hall/lamp --retained hall/+ " +
		"--latest hall/+ --max-age hall/+=1h --route b=n2 --batch 100ms --public-url https://n1.example " +
		"--broker " + startBroker(t) + " --device-broker " + devices)
	b.awaitStep("east", 1)
	b.awaitShipped()

	var f facts
	f.addMetrics(p.metrics())
	p.stop()
	f.addOutput(t, b, "json", "status")
	released.CheckPin(t, "gateway.txt", f)
}
