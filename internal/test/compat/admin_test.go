package compat

import (
	"bufio"
	"encoding/json"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"postrider/internal/test/released"
)

const (
	adminToken = "0123456789abcdef"
	asAdmin    = "Authorization: Bearer " + adminToken
	runsOfA    = "/v1/tenants/default/agents/a/runs/"
)

// client describes the responses of a process that runs on the databases of 0.2.0.
type client struct {
	facts
	t      *testing.T
	b      binary
	server *process
}

func newClient(t *testing.T, command string) *client {
	t.Helper()
	b := v020.loadFixtures(t)
	b.write("token", adminToken)
	return &client{t: t, b: b, server: b.start(command + " --admin-token-file token")}
}

// newNodeClient returns when the node has nothing left to do.
func newNodeClient(t *testing.T, flags string) *client {
	t.Helper()
	c := newClient(t, "serve --no-relay --agent a=exec:agent.sh --agent b=go:counter"+toolFlags+flags)
	c.b.awaitStep("timers", 2)
	c.b.awaitStep("pending", 1)
	return c
}

var callOfRun = regexp.MustCompile(`\{call:(\w+)\}`)

// do sends a request as the administrator, and adds facts about the response. {call:RUN} in the route stands for the ID
// of that run's call.
func (c *client) do(route, body string, headers ...string) *http.Response {
	c.t.Helper()
	label := strings.Replace(route, runsOfA, "RUNS/", 1)
	if m := callOfRun.FindStringSubmatch(route); m != nil {
		route = strings.Replace(route, m[0], c.b.callID(m[1]), 1)
	}

	res, text := c.server.request(route, body, append([]string{asAdmin}, headers...)...)
	if res.StatusCode >= http.StatusBadRequest {
		label = strings.TrimSpace(label + " " + body)
	}
	c.addResponse(c.t, label, res, text)

	var values struct{ Outcome, Field string } // clients branch on these
	if json.Unmarshal([]byte(text), &values) == nil && values.Outcome+values.Field != "" {
		c.add("%s: value %s", label, values.Outcome+values.Field)
	}
	return res
}

func (c *client) get(prefix string, paths ...string) {
	c.t.Helper()
	for _, path := range paths {
		c.do("GET "+prefix+path, "")
	}
}

// stream adds facts about server-sent events, up to the first one with the name last.
func (c *client) stream(path, last string) {
	c.t.Helper()
	res := c.server.send("GET "+path, "", asAdmin)
	defer res.Body.Close()
	label := "GET " + strings.Replace(path, runsOfA, "RUNS/", 1)
	c.addResponse(c.t, label, res, "")

	var event string
	for lines := bufio.NewScanner(res.Body); lines.Scan(); {
		switch field, value, _ := strings.Cut(lines.Text(), ": "); field {
		case "event":
			event = value
		case "id":
			c.add("%s: id", label)
		case "data":
			c.addJSON(c.t, label+" event "+event, value)
			if event == last {
				return
			}
		}
	}
	c.t.Errorf("%s ended without the event %s", label, last)
}

func TestPinRunRoutes(t *testing.T) {
	t.Parallel()
	c := newNodeClient(t, "")
	c.get(runsOfA, "effects", "approve", "unknown", "rewound/steps?limit=1", "effects/steps/1", "paid/steps/1")
	c.get("/v1/", "calls/{call:paid}", "audit", "outbox/folds", "runs?unknown=1", "fold/nodes")
	c.stream(runsOfA+"done/activity?last=10&data=true&until_done=true", "step")
	c.do("GET /v1/runs", "", "Authorization: Bearer wrong")
	c.do("PUT /v1/runs", "")

	const rewind = "POST " + runsOfA + "paid/rewind"
	c.do(rewind, `{}`)
	c.do(rewind, `{"to":0,"expect_step":9}`)
	c.do(rewind, `{"to":0,"dry_run":true,"all_inputs":true}`)
	c.do(rewind, `{"to":0,"expect_step":2,"inject":{"type":"t","data":{"state":1}},"reason":"r"}`)
	c.do("POST /v1/tenants/default/agents/b/runs/paused/inputs?wait=30s", `1`)
	c.do("POST /v1/tenants/default/agents/b/runs/paused/resume", "")
	c.do("POST "+runsOfA+"done/resume", "")
	c.do("POST "+runsOfA+"failed/reopen", `{"reason":"r"}`)
	c.do("DELETE "+runsOfA+"done?reason=r", "")
	c.do("DELETE /v1/outbox/folds/f1", "")

	c.do("POST /v1/calls/{call:approve}/retry", "")
	c.do("POST /v1/calls/{call:approve}/approve", "")
	c.do("POST /v1/calls/{call:reject}/reject", `{}`)
	c.do("POST /v1/calls/{call:reject}/reject", `{"reason":"r"}`)
	c.do("POST /v1/calls/{call:retry}/retry", "")
	c.do("POST /v1/calls/{call:resolve}/resolve", `{"result":1,"error":"no"}`)
	c.do("POST /v1/calls/{call:resolve}/resolve", `{"result":1}`)
	c.do("POST /v1/calls/{call:fail}/resolve", `{"error":"no"}`)

	c.do("POST "+runsOfA+"new/inputs?wait=30s", allEffects)
	c.do("POST "+runsOfA+"rejected/inputs?wait=30s", `{"error":{"code":"terminal"}}`)
	c.do("POST /v1/tenants/default/agents/a@n2/runs/remote/inputs?wait=30s", `1`)
	c.do("POST "+runsOfA+"structured/inputs", cloudEvent, "Content-Type: application/cloudevents+json")
	c.do("POST "+runsOfA+"batch/inputs", "["+cloudEvent+"]", "Content-Type: application/cloudevents-batch+json")
	c.do("POST "+runsOfA+"batch/inputs", "[{}]", "Content-Type: application/cloudevents-batch+json")
	c.do("POST "+runsOfA+"binary/inputs", `{"state":1}`, "Ce-Specversion: 1.0", "Ce-Id: 1", "Ce-Source: /s", "Ce-Type: t")
	released.CheckPin(t, "admin-runs.txt", c.facts)
}

// Each queue has one dead letter, so one scope requeues it and the other drops it.
func TestPinQueueRoutes(t *testing.T) {
	t.Parallel()
	var f facts
	for scope, actions := range map[string][]string{"/v1/": {"requeue", "drop"}, "/v1/tenants/default/": {"drop", "requeue"}} {
		c := newNodeClient(t, "")
		c.get(scope, "runs", "inbox?data=true", "inbox/dead", "outbox", "outbox/dead", "outbox/causes", "outbox/stats", "calls")
		for _, queue := range []string{"inbox/", "outbox/"} {
			route := "POST " + scope + queue
			c.do(route+actions[0], `{}`)
			c.do(route+actions[0], `{"numbers":[1]}`)
			c.do(route+actions[0], `{"all":true,"reason":"r"}`)
			c.do(route+actions[1], `{"all":true}`)
		}
		c.do("POST "+scope+"runs/resume", `{"agents":["b"]}`)
		f = append(f, c.facts...)
	}
	released.CheckPin(t, "admin-queues.txt", f)
}

func TestPinFoldRoutes(t *testing.T) {
	t.Parallel()
	c := newClient(t, "fold --broker "+startBroker(t))
	c.get("/v1/fold/", "nodes", "runs", "events?type=emitted", "changes?run=rewound", "changes?cursor=invalid", "verify")
	c.get("/v1/fold/tenants/default/runs/", "rewound", "rewound/branches", "unknown")
	c.get("/v1/", "runs")
	c.stream("/v1/fold/changes/stream?run=rewound", "retract")
	c.do("POST /v1/fold/nodes/n1/accept", "")
	released.CheckPin(t, "admin-fold.txt", c.facts)
}
