//go:build faults && models

package e2e

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/host/llm"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// The scripted model replies to a user with this call, and to a tool result with this answer.
const (
	scriptedCall   = `{"name": "sum", "arguments": {"a": 2, "b": 3}}`
	scriptedAnswer = "It is 5."
)

// describedSum lists the tool of scriptedCall in an agent file.
const describedSum = `
  - name: sum
    description: Add two numbers.
    parameters: {type: object, required: [a, b], properties: {a: {type: integer}, b: {type: integer}}}`

func TestRealModelServerLlamaCpp(t *testing.T) {
	addr := mqtttest.Port(t)
	n := startModelNode(t, addr, describedSum)
	startLlamaCpp(t, addr)
	n.converse()
	for range 4 {
		n.ask(strings.Repeat("x", 600))
		n.approveAndExpectAnswer()
	}
	if n.log.Count("removed a part of a conversation") == 0 {
		t.Error("the context never overflowed")
	}
}

// llama.cpp makes a grammar of each schema, and aborts if the scripted call does not match it.
func TestRealModelServerLlamaCppAllowsUnspecifiedArguments(t *testing.T) {
	for name, tools := range map[string]string{"no schema": "sum", "no types": "[{name: sum, parameters: {properties: {a: {}, b: {}}}}]"} {
		t.Run(name, func(t *testing.T) {
			addr := mqtttest.Port(t)
			n := startModelNode(t, addr, tools)
			startLlamaCpp(t, addr)
			n.approveAndExpectAnswer()
		})
	}
}

func TestRealModelServerOllama(t *testing.T) {
	addr := mqtttest.Port(t)
	n := startModelNode(t, addr, describedSum)
	n.startOllama(addr)
	n.converse()
}

// The scripted model knows no such answer, so only a server that enforces the schema gets it from the model. Both servers
// would suppress the call if the first request had a response_format.
func TestRealModelServerGivesStructuredAnswers(t *testing.T) {
	const schema = "\noutput: {type: object, required: [sum], additionalProperties: false, properties: {sum: {enum: [five]}}}"
	for _, server := range []string{"ollama", "llama.cpp"} {
		for name, tools := range map[string]string{"no tools": "[]", "tools": describedSum} {
			t.Run(server+"/"+name, func(t *testing.T) {
				addr := mqtttest.Port(t)
				n := startModelNode(t, addr, tools+schema)
				if server == "ollama" {
					n.startOllama(addr)
				} else {
					startLlamaCpp(t, addr)
				}
				if tools == describedSum {
					n.run("calls", "approve", n.awaitCall())
				}

				var event string
				db := openDatabase(t, n.db)
				testkit.Eventually(t, "the input ends", func() bool {
					return db.QueryRow("SELECT data FROM outbox WHERE type IN ('answer', 'error')").Scan(&event) == nil
				})
				if !strings.Contains(event, `"data":{"sum":"five"}`) {
					t.Errorf("the input ended with %s", event)
				}
			})
		}
	}
}

// startOllama serves the scripted model. The run pauses until that has been created, and is then resumed.
func (n *modelNode) startOllama(addr string) {
	dir := scriptedModel(n.t)
	ollama := func(args ...string) *exec.Cmd {
		cmd := exec.Command("ollama", args...)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "HOME="+dir, "OLLAMA_MODELS="+filepath.Join(dir, "models"), "OLLAMA_HOST="+addr,
			"OLLAMA_NO_CLOUD=1")
		return cmd
	}
	startModelServer(n.t, "http://"+addr+"/api/version", ollama("serve"))
	n.awaitOutput("status 404", "runs", "show", "r")

	if out, err := ollama("create", "tiny", "-f", "Modelfile").CombinedOutput(); err != nil {
		n.t.Fatalf("ollama create: %v\n%s", err, out)
	}
	n.run("runs", "resume", "r")
}

// scriptedModel returns a directory with t.gguf and its Modelfile.
func scriptedModel(t *testing.T) string {
	dir := t.TempDir()
	output(t, "cp", "../../../testdata/tinymodel/Modelfile", dir)
	output(t, "python3", "../../../testdata/tinymodel/tinygguf.py", filepath.Join(dir, "t.gguf"), scriptedCall, scriptedAnswer)
	return dir
}

func startLlamaCpp(t *testing.T, addr string) {
	host, port, _ := net.SplitHostPort(addr)
	// Each byte is a token, so this context overflows long before max_history is reached.
	startModelServer(t, "http://"+addr+"/health", exec.Command("llama-server", "-m", filepath.Join(scriptedModel(t), "t.gguf"), "--jinja",
		"--host", host, "--port", port, "-c", "2048", "-np", "1", "-t", "1", "--offline"))
}

func startModelServer(t *testing.T, readyURL string, cmd *exec.Cmd) *process {
	log := &testkit.Log{}
	cmd.Stderr = log
	server := spawnCmd(t, cmd)
	t.Cleanup(func() {
		if server.stop(syscall.SIGTERM); t.Failed() {
			text := log.String()
			t.Logf("%s:\n%s", cmd.Path, text[max(len(text)-8<<10, 0):])
		}
	})
	testkit.Eventually(t, cmd.Path+" is ready", func() bool {
		if server.exited() {
			t.Fatalf("%s exited: %v", cmd.Path, server.err)
		}
		code, _, err := testkit.Fetch(t.Context(), readyURL)
		return err == nil && code == http.StatusOK
	})
	return server
}

// modelNode is a node whose agent talks to the scripted model in the run r.
type modelNode struct {
	t       *testing.T
	db      string
	flags   []string // for serve and doctor
	proc    *process
	log     testkit.Log
	answers int
}

// startModelNode starts a node, sends a question, and waits until the node has found that no server listens at addr yet.
func startModelNode(t *testing.T, addr, tools string) *modelNode {
	dir := t.TempDir()
	file := filepath.Join(dir, "agent.md")
	err := os.WriteFile(file, fmt.Appendf(nil, `---
model: tiny
base_url: http://%s/v1
tools: %s
---
You add numbers.
`, addr, tools), 0o644)
	if err != nil {
		t.Fatal(err)
	}
	n := &modelNode{t: t, db: filepath.Join(dir, "node.db"),
		flags: []string{"--agent", "adder=llm:" + file, "--tool", `sum=exec:python3 -c 'import json, sys; print(sum(json.load(sys.stdin).values()))'`}}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("node:\n%s", &n.log)
		}
	})
	n.start()
	n.ask("What is 2 + 3?")
	n.awaitOutput("connection refused", "runs", "show", "r")
	return n
}

func (n *modelNode) start() {
	started := n.log.Count("node runs")
	cmd := exec.Command(binary(n.t), append([]string{"serve", "--no-relay", "--node", "n1", "--db", n.db, "--approve", "sum"}, n.flags...)...)
	cmd.Stderr = &n.log
	n.proc = spawnCmd(n.t, cmd)
	testkit.Eventually(n.t, "the node runs", func() bool { return n.log.Count("node runs") > started })
}

func (n *modelNode) run(args ...string) string {
	n.t.Helper()
	return output(n.t, binary(n.t), append(args, "--db", n.db)...)
}

func (n *modelNode) awaitOutput(want string, args ...string) (out string) {
	n.t.Helper()
	testkit.Eventually(n.t, fmt.Sprintf("%s prints %q", args, want), func() bool {
		out = n.run(args...)
		return strings.Contains(out, want)
	})
	return out
}

func (n *modelNode) ask(text string) { n.run("send", "adder", "r", "--data", `{"text":"`+text+`"}`) }

// awaitCall returns the ID of the call that awaits approval.
func (n *modelNode) awaitCall() string {
	n.t.Helper()
	var call struct {
		ID   string
		Args struct{ A, B int }
	}
	out := n.awaitOutput(`"sum"`, "calls", "ls", "--status", "awaiting_approval", "-o", "jsonl")
	if err := json.Unmarshal([]byte(out), &call); err != nil || call.Args.A != 2 || call.Args.B != 3 {
		n.t.Fatalf("calls: %s, %v", out, err)
	}
	return call.ID
}

func (n *modelNode) approveAndExpectAnswer() {
	n.t.Helper()
	n.run("calls", "approve", n.awaitCall())
	n.expectAnswer()
}

func (n *modelNode) expectAnswer() {
	n.t.Helper()
	n.answers++
	db := openDatabase(n.t, n.db)
	testkit.Eventually(n.t, "the answer", func() bool {
		var answers int
		err := db.QueryRow("SELECT count(*) FROM outbox WHERE type = 'answer' AND CAST(data AS TEXT) = ?", `{"text":"`+scriptedAnswer+`"}`).Scan(&answers)
		return err == nil && answers == n.answers
	})
}

// converse has the first question answered across a kill, and a second one after a rejection.
func (n *modelNode) converse() {
	n.t.Helper()
	n.awaitCall()
	n.proc.stop(syscall.SIGKILL)
	n.start()
	n.approveAndExpectAnswer()
	n.ask("And again?")
	n.run("calls", "reject", n.awaitCall(), "--reason", "not twice")
	n.expectAnswer()
	state := showRun(n.t, binary(n.t), n.db).State
	if usage, _ := llm.UsageOf(state); usage.Turns != 4 || usage.InputTokens < 1000 || usage.OutputTokens < 4 || !strings.Contains(string(state), `"result":"5"`) {
		n.t.Errorf("state: %s", state)
	}
	if n.log.Count("refused a request") > 0 {
		n.t.Error("the server refused a request")
	}
	if out := n.run(append([]string{"doctor"}, n.flags...)...); !strings.Contains(out, "the model responded") {
		n.t.Errorf("doctor: %s", out)
	}
}
