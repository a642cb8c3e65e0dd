//go:build sdk

package sdktest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"postrider/internal/test/llmtest"
	"postrider/internal/test/testkit"
)

// framework is an app in testdata/frameworks. .ci/install frameworks installs its libraries.
type framework struct {
	language
	app, program string
}

var (
	vercel     = framework{javascript, "vercel_app", "node"}
	pydantic   = framework{python, "pydantic_app", "python"}
	frameworks = []framework{vercel, pydantic, {python, "openai_app", "python"}}
)

// agentNode hosts a framework's agent, whose model follows the script in its prompt.
type agentNode struct {
	*node

	mu       sync.Mutex
	requests map[string][]int         // by run, the turn of each request
	before   map[string]llmtest.Model // by run and turn; it takes one request, and its reply counts if it is an error
}

func (f framework) start(t testing.TB, env ...string) *agentNode {
	t.Helper()
	n := f.prepare(t, env...)
	n.start()
	return n
}

func (f framework) prepare(t testing.TB, env ...string) *agentNode {
	t.Helper()
	s := currentStack()
	s.apps = filepath.Join(repository, "testdata", "frameworks")
	return f.newNode(t, s, s.binary, env...)
}

// installed returns a path in the frameworks' environment.
func installed(path string) string { return filepath.Join(repository, ".ci", "frameworks", path) }

// interpreterFor returns the machine's Node.js, or the Python that has the frameworks' libraries.
func interpreterFor(program string) string {
	if program == "node" {
		return program
	}
	return installed("venv/bin/" + program)
}

// newNode prepares a node whose project has a copy of the SDK from the binary sdkOf.
func (f framework) newNode(t testing.TB, s stack, sdkOf func(testing.TB) string, env ...string) *agentNode {
	t.Helper()
	f.interpreter = func() (string, error) { return interpreterFor(f.program), nil }
	p := s.newProject(t, f.language)
	must(t, os.Symlink(installed("node_modules"), filepath.Join(p.dir, "node_modules")))

	installer := *p
	installer.binary = sdkOf
	installer.cli(0, "sdk", ".")

	n := &agentNode{requests: map[string][]int{}, before: map[string]llmtest.Model{}}
	server := llmtest.Start(t, n.reply)
	n.node = p.newNode("serve", "--no-relay", "--app", p.program(f.app))
	n.env = slices.Concat(env, []string{"MODEL_URL=" + server.URL, "PYTHONPATH=", "PYTHONPYCACHEPREFIX=",
		"PYDANTIC_AI_NO_VERSION_CHECK=1", "PYDANTIC_AI_NO_BANNER=1", "OPENAI_AGENTS_DISABLE_TRACING=1"})
	return n
}

// prompt starts a run. Each turn has pairs of a tool and an order. The model then repeats the last result.
func (n *agentNode) prompt(workflow, name string, turns ...string) {
	n.t.Helper()
	n.send(workflow, name, "start", strings.Join(append([]string{name}, turns...), ";"))
}

func (n *agentNode) reply(r llmtest.Request) llmtest.Reply {
	var script []string
	turn := 1
	for _, m := range r.Messages {
		switch m.Role {
		case "user":
			script = strings.Split(m.Content, ";")
		case "assistant":
			turn++
		}
	}

	if before := n.count(script[0], turn); before != nil {
		if reply := before(r); reply.Status != 0 || reply.Drop {
			return reply
		}
	}

	reply := llmtest.Text(r.Last().Content)
	if turn < len(script) {
		calls := strings.Fields(script[turn])
		for i := 1; i < len(calls); i += 2 {
			calls[i] = `{"order":` + llmtest.Quote(calls[i]) + `}`
		}
		reply = llmtest.Calls(calls...)
	}

	// The libraries need members and unique IDs that the node's own client can do without.
	reply.Body = `{"id":"reply","object":"chat.completion","created":1,"model":"test",` +
		strings.NewReplacer(`"call_`, fmt.Sprintf(`"call_%d_`, turn), `"usage":{`, `"usage":{"total_tokens":110,`).
			Replace(reply.Body[1:])
	return reply
}

func (n *agentNode) count(name string, turn int) llmtest.Model {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.requests[name] = append(n.requests[name], turn)

	key := fmt.Sprint(name, " ", turn)
	defer delete(n.before, key)
	return n.before[key]
}

func (n *agentNode) intercept(name string, turn int, model llmtest.Model) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.before[fmt.Sprint(name, " ", turn)] = model
}

// hold delays the first request of a turn until the release, or until its client has gone.
func (n *agentNode) hold(name string, turn int, release <-chan struct{}) <-chan struct{} {
	arrived := make(chan struct{})
	n.intercept(name, turn, func(r llmtest.Request) llmtest.Reply {
		close(arrived)
		select {
		case <-release:
		case <-r.Context.Done():
		case <-n.t.Context().Done():
		}
		return llmtest.Reply{}
	})
	return arrived
}

// wantSeen checks the turns that the model server has seen of a run, and the sorted calls that the tools have seen.
func (n *agentNode) wantSeen(name string, turns []int, calls ...string) {
	n.t.Helper()
	var logged []string
	for _, line := range slices.Sorted(slices.Values(n.log())) {
		if call, ok := strings.CutPrefix(line, name+" "); ok {
			logged = append(logged, call)
		}
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	if !slices.Equal(n.requests[name], turns) || !slices.Equal(logged, calls) {
		n.t.Fatalf("run %s has requested the turns %v and called %q, want %v and %q",
			name, n.requests[name], logged, turns, calls)
	}
}

func (n *agentNode) decideOnly(tool, status, decision string, body object) {
	n.t.Helper()
	n.settle()
	n.post("/calls/"+n.onlyCall(tool, status).ID+"/"+decision, body)
}

func (n *agentNode) killAndStart() {
	n.t.Helper()
	n.stop(syscall.SIGKILL)
	n.start()
}

// The cases share a node, because a process needs seconds to import a framework.
func TestFrameworkAgentsAreDurable(t *testing.T) {
	for _, f := range frameworks {
		t.Run(f.app, func(t *testing.T) {
			t.Parallel()
			n := f.start(t)
			n.checkParallelToolsAndApprovals()
			n.checkUncertainCalls()
			n.checkCancellations()
			n.checkServerErrors()
			n.checkKills()
			n.wantCleanLog()
		})
	}
}

func (n *agentNode) wantCleanLog() {
	n.t.Helper()
	for _, text := range []string{"secret-key", "side_effect", "Exception ignored", "warning:", "Warning"} {
		if lines := n.logLines(text); len(lines) > 0 {
			n.t.Errorf("the log has %q", lines)
		}
	}
}

func (n *agentNode) checkParallelToolsAndApprovals() {
	n.prompt("support", "approved", "look pair1 look pair2", "refund a") // each of a pair waits for the other
	n.settle()
	n.wantSeen("approved", []int{1, 2}, "look pair1", "look pair2")
	n.post("/reload", nil)
	n.decideOnly("refund", "awaiting_approval", "approve", nil)
	n.wantResult("approved", `"refund a ok"`)
	n.wantSeen("approved", []int{1, 2, 3}, "look pair1", "look pair2", "refund a")

	n.prompt("support", "rejected", "refund a")
	n.decideOnly("refund", "awaiting_approval", "reject", object{"reason": "too late"})
	n.wantStatus("rejected", "done")
	wantText(n.t, "the model's answer", fmt.Sprint(n.state("rejected")["outcome"]), "too late")
	n.wantSeen("rejected", []int{1, 2})
}

func (n *agentNode) checkUncertainCalls() {
	n.prompt("support", "attended", "pay lost")
	n.decideOnly("pay", "uncertain", "resolve", object{"result": "paid"})
	n.wantResult("attended", `"paid"`)
	n.wantSeen("attended", []int{1, 2}, "pay lost")

	n.prompt("unattended", "alone", "refund a pay lost", "pay again")
	n.wantStatus("alone", "failed")
	wantText(n.t, "the outcome", fmt.Sprint(n.state("alone")["outcome"]), "call pay is unknown")
	n.wantSeen("alone", []int{1}, "pay lost")
}

func (n *agentNode) checkCancellations() {
	n.prompt("support", "waiting", "refund a refund b", "pay a")
	n.settle()
	n.post(runPath("support", "waiting")+"/cancel", nil)

	release := make(chan struct{})
	arrived := n.hold("asking", 1, release)
	n.prompt("support", "asking", "pay a")
	testkit.Receive(n.t, "the model request", arrived)
	n.post(runPath("support", "asking")+"/cancel", nil)
	defer close(release) // the cancellation must not wait for the reply

	for _, name := range []string{"waiting", "asking"} {
		n.wantStatus(name, "failed")
		wantText(n.t, "the outcome", fmt.Sprint(n.state(name)["outcome"]), "cancelled")
		n.wantSeen(name, []int{1})
	}
}

func (n *agentNode) checkServerErrors() {
	n.intercept("flaky", 1, llmtest.Script(llmtest.Reply{Drop: true}))
	n.intercept("flaky", 2, llmtest.Script(llmtest.Error(http.StatusTooManyRequests, "slow down")))
	n.prompt("support", "flaky", "pay a")
	n.wantResult("flaky", `"pay a ok"`)
	n.wantSeen("flaky", []int{1, 1, 2, 2}, "pay a")

	n.intercept("refused", 2, llmtest.Script(llmtest.Error(http.StatusUnauthorized, "secret-key is wrong")))
	n.prompt("support", "refused", "pay a")
	n.wantStatus("refused", "failed")
	state, err := json.Marshal(n.state("refused"))
	must(n.t, err)
	if !strings.Contains(string(state), "HTTP 401") || strings.Contains(string(state), "secret-key") {
		n.t.Fatalf("the state must have the status and not the key: %s", state)
	}
}

// checkKills kills the node in each turn's request, during an approval and in a tool.
func (n *agentNode) checkKills() {
	first, second, third := n.hold("killed", 1, nil), n.hold("killed", 2, nil), n.hold("killed", 3, nil)
	n.prompt("support", "killed", "look a pay a", "refund a pay slow")
	testkit.Receive(n.t, "the first request", first)
	n.killAndStart()
	testkit.Receive(n.t, "the second request", second)
	n.killAndStart()

	testkit.Eventually(n.t, "the payment has started", func() bool { return slices.Contains(n.log(), "killed pay slow") })
	n.killAndStart()
	n.decideOnly("pay", "uncertain", "resolve", object{"result": "paid"})
	n.decideOnly("refund", "awaiting_approval", "approve", nil)
	testkit.Receive(n.t, "the third request", third)
	n.killAndStart()

	n.wantResult("killed", `"paid"`)
	n.wantSeen("killed", []int{1, 1, 2, 2, 3, 3}, "look a", "pay a", "pay slow", "refund a")
}

func TestFrameworkRequestsOverlap(t *testing.T) {
	for _, f := range frameworks {
		t.Run(f.app, func(t *testing.T) {
			t.Parallel()
			n := f.prepare(t)
			n.args = append(n.args, "--agent-procs", "1") // more processes would also let the requests overlap
			n.start()

			names, release := []string{"a", "b", "c", "d"}, make(chan struct{})
			for i, name := range names {
				arrived := n.hold(name, 1+i%2, release)
				n.prompt("concurrent", name, "look "+name+" pay "+name)
				testkit.Receive(t, "the request of run "+name, arrived)
			}
			n.checkCancellationClosesTheRequest()

			close(release)
			for _, name := range names {
				n.awaitResult(name, `"pay `+name+` ok"`)
				n.wantSeen(name, []int{1, 2}, "look "+name, "pay "+name)
			}
			n.wantSeen("cancelled", []int{1})
			n.wantCleanLog()
		})
	}
}

func (n *agentNode) checkCancellationClosesTheRequest() {
	arrived := make(chan llmtest.Request, 1)
	n.intercept("cancelled", 1, func(r llmtest.Request) llmtest.Reply {
		arrived <- r
		<-r.Context.Done()
		return llmtest.Reply{}
	})
	n.prompt("concurrent", "cancelled", "pay a")
	request := testkit.Receive(n.t, "the request to cancel", arrived)

	n.post(runPath("concurrent", "cancelled")+"/cancel", nil)
	testkit.Receive(n.t, "the end of that request", request.Context.Done())
	n.wantStatus("cancelled", "failed")
	wantText(n.t, "the outcome", fmt.Sprint(n.state("cancelled")["outcome"]), "cancelled")
}

func TestFrameworkRequestsDoNotDelayALamp(t *testing.T) {
	n, release := vercel.start(t), make(chan struct{})
	for i := range 50 {
		n.hold(fmt.Sprint("r", i), 1, release)
		n.prompt("support", fmt.Sprint("r", i))
	}
	testkit.Eventually(t, "the server holds requests, and each run has one to make", func() bool {
		started := !slices.ContainsFunc(n.runs(), func(r run) bool { return r.Step == 0 })
		n.mu.Lock()
		defer n.mu.Unlock()
		return started && len(n.requests) >= 8
	})

	n.send("lamp", "lamp", "press", nil)
	testkit.Eventually(t, "the lamp is lit", func() bool { return n.state("lamp")["lit"] == true })

	close(release)
	n.settle()
	for i := range 50 {
		n.wantSeen(fmt.Sprint("r", i), []int{1})
	}
}

// BenchmarkFrameworkTurn reports the app's CPU time for each turn of a run with 20 turns, and its largest process.
func BenchmarkFrameworkTurn(b *testing.B) {
	const turns = 20
	for _, f := range frameworks {
		for _, cache := range []string{"16", "0"} {
			b.Run(f.app+"/cache="+cache, func(b *testing.B) {
				n := f.start(b, cacheSetting+"="+cache)
				n.prompt("support", "warm", "look a")
				n.settle()

				before := cpuSeconds(b, n.processes()[1:])
				for i := 0; b.Loop(); i++ {
					n.prompt("support", fmt.Sprint("r", i), slices.Repeat([]string{"look a"}, turns-1)...)
					n.wantResult(fmt.Sprint("r", i), `"look a ok"`)
				}
				b.ReportMetric((cpuSeconds(b, n.processes()[1:])-before)*1000/float64(turns*b.N), "cpu-ms/turn")

				var largest float64
				for _, pid := range n.processes()[1:] {
					largest = max(largest, memoryMiB(b, "Rss", []int{pid}))
				}
				b.ReportMetric(largest, "RSS-MiB")
			})
		}
	}
}
