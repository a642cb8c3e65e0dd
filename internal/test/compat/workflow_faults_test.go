//go:build faults

package compat

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"postrider/internal/test/llmtest"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/released"
	"postrider/internal/test/testkit"
)

// These tests cover what 0.4.0 offers to workflows: results, questions, final errors and the check for stranded runs.

func TestPinResults(t *testing.T) {
	t.Parallel()
	inputToken := filepath.Join(t.TempDir(), "token")
	writeFile(t, inputToken, "fedcba9876543210")
	c := newNodeClient(t, "--share-results a --token-file "+inputToken+unattendedFlags)

	const end = `send a %s --wait --data {"next":%q,"state":{"postrider_journal":4,"progress":1,"outcome":%s}}`
	c.b.run(fmt.Sprintf(end, "returned", "done", `{"result":{"eur":12.50}}`))
	c.b.run(fmt.Sprintf(end, "raised", "fail", `{"error":"no","cause":"failure","code":"declined"}`))
	c.b.run("runs cancel reject --force --reason r")
	c.b.run(`send u broken --data {"error":{"code":"broken","message":"m"}}`)

	for _, path := range []string{
		"a/runs/returned/result", "a/runs/raised/result", "a/runs/reject/result", "a/runs/timers/result",
		"a/runs/retry/result", "a/runs/approve/result?wait=1ms&until=end", "b/runs/paused/result",
		"u/runs/broken/result?wait=30s", "a/runs/unknown/result", "a/runs/done/result?until=never",
	} {
		res, body := c.server.request("GET /v1/tenants/default/agents/"+path, "", asAdmin)
		c.addResponse(t, path, res, body)
		if res.StatusCode == http.StatusOK {
			var values struct{ Status, Cause string } // clients branch on these
			must(t, json.Unmarshal([]byte(body), &values))
			c.add("%s: value %s %s", path, values.Status, values.Cause)
		}
	}

	asSender := "Authorization: Bearer " + readFile(t, inputToken)
	for _, path := range []string{"a/runs/returned/result", "b/runs/paused/result"} {
		res, body := c.server.request("GET /v1/tenants/default/agents/"+path, "", asSender)
		c.addResponse(t, path+" (input token)", res, body)
	}
	released.CheckPin(t, "results.txt", c.facts)
}

func TestPinQuestions(t *testing.T) {
	t.Parallel()
	b := current(t, t.TempDir())
	node := b.start("serve --no-relay --node n1 --agent a=exec:agent.sh" + toolFlags)
	step := func(run, reply string) { b.run("send a " + run + " --wait --data " + reply) }

	step("unhosted", `{"commands":[{"id":"ask:1","agent":"unknown","run":"r","type":"start"}]}`)
	b.awaitStep("unhosted", 2)

	step("parent", `{"commands":[{"id":"ask:1","agent":"a@n2","run":"child","type":"start"}]}`)
	step("parent", `{"commands":[{"id":"cancel:1","agent":"a@n2","run":"child","type":"postrider.ask.cancel",`+
		`"data":{"id":"ask:1","reason":"r"}}]}`)
	b.awaitStep("parent", 3)

	for _, which := range []string{"unstarted", "unapproved"} {
		step(which, `{"calls":[{"id":"c","tool":"pay"}]}`)
		step(which, `{"withdraw":"`+which+`"}`)
		b.awaitStep(which, 3)
	}
	node.stop()

	var f facts
	f.addRequests(t, b)
	released.CheckPin(t, "questions.txt", f)
}

// exchangeCommands has an unattended run ask a question that the receiver refuses, and hands over a form. It describes
// the commands on the wire, for which testdata/wire has no samples, and the requests that they become.
func exchangeCommands(t *testing.T, sender, receiver binary) (f facts) {
	var commands testkit.Log
	link := mqtttest.NewProxy(t, startBroker(t))
	link.OnPublish(func(p mqtttest.Packet) mqtttest.Action {
		if strings.Contains(string(p.Payload()), `"torun"`) {
			fmt.Fprintf(&commands, "%s\n", p.Payload())
		}
		return mqtttest.Pass
	})

	receiving := receiver.start("serve --node n2 --agent a=exec:agent.sh --broker " + link.Addr())
	sending := sender.start("serve --node n1 --broker " + link.Addr() + unattendedFlags)
	sender.run("send u asking --data " + remoteQuestion)
	sender.awaitStep("asking", 2)
	sending.request("POST /v1/tenants/default/agents/a@n2/runs/form/inputs", "state=1",
		"Content-Type: application/x-www-form-urlencoded")
	receiver.awaitStep("form", 1)
	sending.stop()
	receiving.stop()

	for line := range strings.Lines(commands.String()) {
		var command struct{ Type, InputAttributes string }
		must(t, json.Unmarshal([]byte(line), &command))
		f.addJSON(t, "command "+command.Type, line)
		f.addJSON(t, "attributes of "+command.Type, command.InputAttributes)
	}
	f.addRequests(t, sender)
	f.addRequests(t, receiver)
	return f
}

func TestPinRemoteQuestions(t *testing.T) {
	t.Parallel()
	released.CheckPin(t, "remote-questions.txt", exchangeCommands(t, current(t, t.TempDir()), current(t, t.TempDir())))
}

func TestQuestionsBetweenVersions(t *testing.T) {
	t.Parallel()
	bothWays(t, func(t *testing.T, sender, receiver binary) {
		receiver.dir = t.TempDir()
		released.CheckPin(t, "remote-questions.txt", exchangeCommands(t, sender, receiver))
	})
}

// Only a final error ends the retry of an uncertain call.
func TestPinFinalErrors(t *testing.T) {
	t.Parallel()
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Postrider-Final", "true")
		w.WriteHeader(http.StatusPaymentRequired)
	}))
	t.Cleanup(service.Close)

	var f facts
	for tool, flags := range map[string][]string{
		"exit status 1":   {"--agent=a=exec:agent.sh", "--tool=lost=exec:false"},
		"exit status 122": {"--agent=a=exec:agent.sh", "--tool=lost=exec:sh -c 'exit 122'"},
		"web service":     {"--agent=a=exec:agent.sh", "--tool=lost=http:" + service.URL},
		"app":             {"--app=app.sh"},
	} {
		b := v040.loadFixtures(t)
		b.write("tools.json", `[{"name":"lost","inputSchema":{"type":"object"}}]`)
		node, id := b.start("serve --no-relay", flags...), b.callID("retry")
		b.run("calls retry " + id)
		b.awaitSQL(`SELECT status IN ('done', 'uncertain') FROM call WHERE ulid = '` + id + `'`)
		node.stop()

		var call struct{ Status, Outcome string }
		must(t, json.Unmarshal([]byte(b.run("calls show -o json "+id)), &call))
		f.add("%s: %s %s", tool, call.Status, call.Outcome)
	}
	released.CheckPin(t, "final-errors.txt", f)
}

// The edited app lacks the tool of an unfinished call.
func TestPinStrandedRuns(t *testing.T) {
	t.Parallel()
	b := current(t, t.TempDir())
	b.write("declaration.json", `{"version":1,"agents":[{"name":"a","kind":"handler","results":["*"]}]}`)
	b.write("token", adminToken)
	c := &client{t: t, b: b, server: b.start("serve --no-relay --node n1 --app app.sh --admin-token-file token")}
	b.run(`send a r --wait --data {"state":1,"calls":[{"tool":"guarded"}],"commands":[{"type":"t","in":"1000h"}]}`)
	b.awaitSQL(`SELECT status = 'awaiting_approval' FROM call`)
	b.write("tools.json", "[]")

	c.do("POST /v1/reload", "")
	for _, command := range []string{"replay r --app app.sh", "reload", "reload --force"} {
		r := b.try(strings.Fields(command + " -o json"))
		c.add("%s: exit code %d", command, r.code)
		c.addJSON(t, command, r.stdout)
	}
	c.do("POST /v1/reload?force=true", "")
	c.server.stop()

	for line := range strings.Lines(readFile(t, filepath.Join(b.dir, "frames.jsonl"))) {
		if strings.Contains(line, `"pending":`) {
			c.addJSON(t, "check", line)
		}
	}
	released.CheckPin(t, "stranded.txt", c.facts)
}

func TestPinStructuredAnswers(t *testing.T) {
	t.Parallel()
	b := current(t, t.TempDir())
	model := llmtest.Start(t, llmtest.Script(llmtest.Text(`{"state":1}`)))
	b.write("agent.md", "---\nmodel: m\nbase_url: "+model.URL+"\noutput: {type: object, required: [state]}\n---\nAnswer.\n")
	b.start("serve --no-relay --node n1 --agent a=exec:agent.sh --agent m=llm:agent.md")
	b.run(`send a asking --data {"commands":[{"id":"ask:1","agent":"m","run":"chat","type":"t","data":{"text":"hello"}}]}`)
	b.awaitStep("asking", 2)

	var f facts
	f.addJSON(t, "event answer", b.value(`SELECT data FROM outbox WHERE type = 'answer'`))
	f.addRequests(t, b)
	released.CheckPin(t, "llm-answers.txt", f)
}
