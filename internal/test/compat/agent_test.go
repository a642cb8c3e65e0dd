package compat

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"postrider/internal/test/llmtest"
	"postrider/internal/test/released"
	"postrider/internal/test/testkit"
)

const cloudEvent = `{"specversion":"1.0","id":"1","source":"/s","type":"t","subject":"s",` +
	`"time":"2026-01-02T03:04:05Z","unit":"celsius","data":{"state":1}}`

// TestPinAgentProtocol covers what the node sends to agents and tools, and the replies that it accepts.
func TestPinAgentProtocol(t *testing.T) {
	t.Parallel()
	requests := make(chan *http.Request, 1)
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var frame struct{ ID string }
		json.NewDecoder(r.Body).Decode(&frame) // a tool's arguments have no ID
		select {
		case requests <- r.Clone(t.Context()):
		default:
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"id":%q,"state":1}`, frame.ID)
	}))
	t.Cleanup(endpoint.Close)
	c := newNodeClient(t, fmt.Sprintf("--agent-procs 1 --tool env=exec:env "+
		"--agent web=http:%s/agent --tool web=http:%[1]s/tool", endpoint.URL))
	step := func(run, reply string) { c.do("POST "+runsOfA+run+"/inputs?wait=30s", reply) }
	addRequest := func() {
		r := testkit.Receive(t, "an HTTP request", requests)
		c.add("%s %s %s", r.Method, r.URL, r.Header.Get("Content-Type"))
		for _, name := range []string{"Accept", "Idempotency-Key", "User-Agent"} {
			if r.Header.Get(name) != "" {
				c.add("%s %s header %s", r.Method, r.URL, name)
			}
		}
	}

	step("retain", `{"messages":[{"topic":"t","base64":"/w==","retain":true,"expires_in":"1d"}]}`)
	step("timer", `{"commands":[{"id":"t","type":"t","at":"2100-01-01T00:00:00Z"}]}`)
	step("timer", `{"cancel":["t"]}`)
	c.b.awaitSQL(`SELECT status = 'idle' FROM run WHERE name = 'timer'`)
	step("pause", `{"pause":"why"}`)
	c.b.awaitSQL(`SELECT status = 'paused' FROM run WHERE name = 'pause'`)

	c.b.run("send web http --wait")
	addRequest()
	c.b.run(`send a web --data {"calls":[{"tool":"web"}]}`)
	addRequest()
	c.b.run(`send a env --data {"calls":[{"tool":"env"}]}`)
	c.b.run("calls reject --reason no " + c.b.callID("reject"))
	c.b.run("calls resolve --error no " + c.b.callID("fail"))
	c.server.request("POST "+runsOfA+"event/inputs", cloudEvent, asAdmin, "Content-Type: application/cloudevents+json")
	steps := map[string]int{"web": 2, "env": 2, "reject": 2, "fail": 2, "event": 1}
	for run, last := range steps {
		c.b.awaitStep(run, last)
	}

	frames := readFile(t, filepath.Join(c.b.dir, "frames.jsonl"))
	for line := range strings.Lines(frames) {
		var frame struct {
			Run   string
			Step  int
			Input struct {
				Type string
				Data struct{ Status string }
			}
		}
		must(t, json.Unmarshal([]byte(line), &frame))
		if frame.Step == steps[frame.Run] {
			c.addJSON(t, strings.TrimSpace("frame "+frame.Input.Type+" "+frame.Input.Data.Status), line)
		}
	}
	for _, name := range regexp.MustCompile(`POSTRIDER_\w+`).FindAllString(frames, -1) {
		c.add("tool variable %s", name)
	}
	released.CheckPin(t, "agent-protocol.txt", c.facts)
}

// llmAgent has every setting except api_key_env, which excludes api_key_file.
const llmAgent = `---
name: n
description: d
model: m
base_url: %s
api_key_file: key
tools: echo
publish: lamp/#
max_turns: 5
max_run_tokens: 100000
max_tokens: 100
max_history: 64KiB
max_result: 1KiB
timeout: 1m
concurrency: 1
temperature: 0
top_p: 1
options: {seed: 1}
---
Answer briefly.
`

// TestPinLLMAgent also covers the metrics that only a node with a model, tools and a known fold has.
func TestPinLLMAgent(t *testing.T) {
	t.Parallel()
	b := v020.loadFixtures(t)
	model := llmtest.Start(t, llmtest.Script(llmtest.Calls("echo", "{}"), llmtest.Text("done")))
	b.write("key", "0123456789abcdef")
	b.write("agent.md", fmt.Sprintf(llmAgent, model.URL))
	p := b.start("serve --no-relay --agent m=llm:agent.md --tool echo=exec:cat" + toolFlags)
	b.run(`send m chat --data {"text":"hello"}`)
	b.awaitSQL(`SELECT count(*) = 1 FROM outbox WHERE type = 'answer'`)

	var f facts
	f.addJSON(t, "event answer", b.value(`SELECT data FROM outbox WHERE type = 'answer'`))
	f.addOutput(t, b, "json", "runs show", "chat")
	f.addMetrics(p.metrics())
	released.CheckPin(t, "llm.txt", f)
}
