//go:build sdk

package sdktest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math/big"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"syscall"
	"time"

	"postrider/internal/record"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

const (
	adminToken   = "the-admin-token-of-the-tests"
	cacheSetting = "POSTRIDER_SDK_CACHE_MIB"
)

// node is a process of the binary, and a client of its admin API.
type node struct {
	*project
	args    []string
	env     []string        // in addition to the project's
	prepare func(*exec.Cmd) // may change the command before each start
	addr    string
	broker  string        // its address, if the test publishes as a device
	horizon time.Duration // settle waits for the timers that are due within this time
	stderr  testkit.Log

	cmd    *exec.Cmd
	exited chan struct{}
}

// dev starts postrider dev with one of the project's apps. It turns the SDK's cache on, as it is under serve.
func (p *project) dev(app string, flags ...string) *node {
	p.t.Helper()
	broker := mqtttest.Port(p.t)
	n := p.newNode(append(p.hosting(app, "dev", "--mqtt", broker), flags...)...)
	n.broker, n.env = broker, []string{cacheSetting + "=16"}
	n.start()
	return n
}

// serve starts a node without a broker.
func (p *project) serve(flags ...string) *node {
	p.t.Helper()
	n := p.newNode(append([]string{"serve", "--no-relay"}, flags...)...)
	n.start()
	return n
}

// newNode prepares a node that is named after the project's language.
func (p *project) newNode(args ...string) *node {
	n := &node{project: p, addr: mqtttest.Port(p.t), horizon: 30 * time.Minute}
	p.write("token", adminToken)
	n.args = append(args, "--node", p.name, "--db", n.db(), "--listen", n.addr, "--admin-token-file", "token")

	p.t.Cleanup(func() {
		n.stop(syscall.SIGTERM)
		if p.t.Failed() {
			log := n.stderr.String()
			p.t.Logf("end of the log of node %s:\n%s", p.name, log[max(0, len(log)-6000):])
		}
	})
	return n
}

func (n *node) db() string { return filepath.Join(n.dir, "node.db") }

// launch starts the process, and does not wait for it.
func (n *node) launch() {
	n.t.Helper()
	cmd, exited := n.postrider(n.args...), make(chan struct{})
	cmd.Env = append(cmd.Env, n.env...)
	cmd.Stderr = &n.stderr
	if n.prepare != nil {
		n.prepare(cmd)
	}
	must(n.t, cmd.Start())

	n.cmd, n.exited = cmd, exited
	go func() { _ = cmd.Wait(); close(exited) }()
}

// start returns when the node is ready, and has subscribed if it has a broker.
func (n *node) start() {
	n.t.Helper()
	n.launch()
	testkit.Eventually(n.t, "the node is ready", func() bool {
		select {
		case <-n.exited:
			n.t.Fatalf("the node has ended: %s", n.cmd.ProcessState)
		default:
		}

		_, body, err := testkit.Fetch(n.t.Context(), "http://"+n.addr+"/readyz")
		var readiness struct {
			Checks []struct{ Name, Status string }
		}
		if err != nil || json.Unmarshal(body, &readiness) != nil {
			return false
		}
		return !slices.ContainsFunc(readiness.Checks, func(c struct{ Name, Status string }) bool {
			return c.Status == "failing" || c.Name == "inbound" && c.Status != "ok"
		})
	})
}

// stop signals only the node, as a service manager or the kernel would, and waits for its exit.
func (n *node) stop(signal os.Signal) {
	n.t.Helper()
	if n.cmd != nil {
		_ = n.cmd.Process.Signal(signal) // fails if it has ended
		testkit.Receive(n.t, "the node's exit", n.exited)
	}
}

func (n *node) restart() {
	n.t.Helper()
	n.stop(syscall.SIGTERM)
	n.start()
}

// request sends a GET, or a POST if there is a body.
func (n *node) request(path string, body any, headers ...string) (code int, response []byte) {
	n.t.Helper()
	var text []byte
	if body != nil {
		var err error
		text, err = json.Marshal(body)
		must(n.t, err)
	}

	more := append([]string{string(text), "Authorization: Bearer " + adminToken}, headers...)
	code, response, err := testkit.Fetch(n.t.Context(), "http://"+n.addr+"/v1"+path, more...)
	must(n.t, err)
	return code, response
}

// fetch is a request that must succeed.
func fetch[T any](n *node, path string, body any, headers ...string) (result T) {
	n.t.Helper()
	code, response := n.request(path, body, headers...)
	if code != http.StatusOK && code != http.StatusAccepted {
		n.t.Fatalf("%s: status %d: %s", path, code, response)
	}
	must(n.t, decode(response, &result))
	return result
}

// decode keeps the digits of large numbers.
func decode(text []byte, into any) error {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	return decoder.Decode(into)
}

// sameJSON compares decoded values. Numbers are equal if their exact values are, as 7 and 7.0 are.
func sameJSON(a, b any) bool {
	switch a := a.(type) {
	case json.Number:
		b, ok := b.(json.Number)
		x, _ := new(big.Rat).SetString(string(a))
		y, _ := new(big.Rat).SetString(string(b))
		return ok && x.Cmp(y) == 0
	case []any:
		b, ok := b.([]any)
		return ok && slices.EqualFunc(a, b, sameJSON)
	case object:
		b, ok := b.(object)
		return ok && maps.EqualFunc(a, b, sameJSON)
	}
	return reflect.DeepEqual(a, b)
}

// list reads all pages of a list. The path must end with ? or a query.
func list[T any](n *node, path string) (items []T) {
	n.t.Helper()
	for cursor := ""; ; {
		page := fetch[struct {
			Items []T
			Next  string `json:"next_cursor"`
		}](n, path+cursor, nil)

		if items = append(items, page.Items...); page.Next == "" {
			return items
		}
		cursor = "&cursor=" + url.QueryEscape(page.Next)
	}
}

type object = map[string]any

type run struct {
	Run, Agent, Status string
	Step, Dead         int
	LastError          string    `json:"last_error"`
	UpdatedAt          time.Time `json:"updated_at"`
}

func (r run) path() string { return runPath(r.Agent, r.Run) }

func runPath(agent, name string) string { return "/tenants/default/agents/" + agent + "/runs/" + name }

type input struct {
	Run, Type, State, Reason string
	DueAt                    time.Time `json:"due_at"`
}

type call struct {
	ID, Run, Tool, Status, Error string
	Step                         int
	Undone, Held                 bool
	ExpiresAt                    time.Time `json:"expires_at"`
}

type step struct {
	Step      int
	InputType string `json:"input_type"`
}

type rewind struct {
	Inputs []struct{ Type, Becomes string }
	Calls  []call // that were or may have been performed
	Paused bool
}

func (n *node) post(path string, body object) {
	n.t.Helper()
	if body == nil {
		body = object{}
	}
	fetch[any](n, path, body)
}

func (n *node) send(agent, name, typ string, data any) {
	n.t.Helper()
	if data == nil {
		data = json.RawMessage("null")
	}
	fetch[any](n, runPath(agent, name)+"/inputs?type="+typ, data)
}

// deploy selects a version of the app's code, and reloads it even if that strands a run.
func (n *node) deploy(version any) {
	n.t.Helper()
	n.write("version", fmt.Sprint(version))
	n.post("/reload?force=true", nil)
}

func (n *node) runs() []run { return list[run](n, "/runs?") }

func (n *node) run(name string) run {
	n.t.Helper()
	name = record.RunName(name)
	found := list[run](n, "/runs?search="+name)
	i := slices.IndexFunc(found, func(r run) bool { return r.Run == name })
	if i < 0 {
		n.t.Fatalf("there is no run %s", name)
	}
	return found[i]
}

func (n *node) state(name string) object {
	n.t.Helper()
	return fetch[struct{ State object }](n, n.run(name).path(), nil).State
}

// steps returns the live lineage of a run, oldest first.
func (n *node) steps(r run) []step {
	n.t.Helper()
	steps := list[step](n, r.path()+"/steps?")
	slices.Reverse(steps)
	return slices.DeleteFunc(steps, func(s step) bool { return s.Step == 0 })
}

func (n *node) calls(status string) []call { return list[call](n, "/calls?status="+status) }

func (n *node) deadLetters() []input { return list[input](n, "/inbox/dead?") }

// onlyCall returns the one call of a tool that has a status.
func (n *node) onlyCall(tool, status string) call {
	n.t.Helper()
	calls := list[call](n, "/calls?tool="+tool+"&status="+status)
	if len(calls) != 1 {
		n.t.Fatalf("calls of %s that are %s: %+v, want one", tool, status, calls)
	}
	return calls[0]
}

// settle waits until the node has nothing to do within its horizon. What has not happened by then will not happen.
func (n *node) settle() {
	n.t.Helper()
	testkit.Eventually(n.t, "the node has nothing to do", func() bool {
		before, soon := n.runs(), time.Now().Add(n.horizon)
		isBusyCall := func(c call) bool {
			waits := c.Status == "awaiting_approval" || c.Status == "pending" && c.Held
			return !waits || !c.ExpiresAt.IsZero() && c.ExpiresAt.Before(soon)
		}
		isBusyInput := func(in input) bool {
			paused := slices.ContainsFunc(before, func(r run) bool { return r.Run == in.Run && r.Status == "paused" })
			return !paused && (in.State != "waiting" || !in.DueAt.IsZero() && in.DueAt.Before(soon))
		}
		isBusyRun := func(r run) bool {
			retries := r.Status != "paused" && r.Status != "failed" && r.LastError != "" && r.Dead == 0
			return r.Status == "ready" || r.Status == "running" || retries
		}

		// The lists are not one snapshot. Work moves from a call to an input, and from there to a step.
		return !slices.ContainsFunc(before, isBusyRun) &&
			!slices.ContainsFunc(n.calls("pending,started,awaiting_approval"), isBusyCall) &&
			!slices.ContainsFunc(list[input](n, "/inbox?state=waiting,pending,running"), isBusyInput) &&
			slices.Equal(before, n.runs())
	})
}

// wantStatus settles the node, and checks a run's status and parts of its error.
func (n *node) wantStatus(name, status string, parts ...string) {
	n.t.Helper()
	n.settle()
	r := n.run(name)
	if r.Status != status {
		n.t.Fatalf("run %s is %s, want %s; its error is %q", name, r.Status, status, r.LastError)
	}
	wantText(n.t, "the run's error", r.LastError, parts...)
}

// wantResult settles the node, and checks that a workflow has returned a value.
func (n *node) wantResult(name, result string) {
	n.t.Helper()
	n.wantStatus(name, "done")

	var want any
	must(n.t, decode([]byte(`{"result":`+result+`}`), &want))
	if got := n.state(name)["outcome"]; !sameJSON(got, want) {
		n.t.Fatalf("the outcome of run %s is %v, want %v", name, got, want)
	}
}

// logLines returns the lines of the node's log that have a text.
func (n *node) logLines(text string) []string {
	return slices.DeleteFunc(strings.Split(n.stderr.String(), "\n"), func(line string) bool {
		return !strings.Contains(line, text)
	})
}
