package app_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/query"
	"postrider/internal/glob"
	hosting "postrider/internal/host"
	"postrider/internal/host/agenthost"
	"postrider/internal/host/app"
	"postrider/internal/host/tool"
	"postrider/internal/ops"
	"postrider/internal/reload"
	"postrider/internal/test/apptest"
	"postrider/internal/test/leaktest"
	"postrider/internal/test/testkit"
	"postrider/node"
)

// TestMain also runs the test binary as an app.
func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[1] == "fakeapp" {
		os.Exit(apptest.Main(os.Args[2]))
	}
	leaktest.Main(m)
}

// project is a directory with the source of a fake app.
type project struct {
	*testing.T
	dir string
}

func newProject(t *testing.T, source string) project {
	t.Helper()
	p := project{t, t.TempDir()}
	p.write("app.json", source)
	return p
}

// source returns an app with the agents clerk and guard, and with tools such as {"name":"pay"}.
func source(version string, tools ...string) string {
	return fmt.Sprintf(`{"version":%q,"agents":[{"name":"clerk"},{"name":"guard"}],"tools":[%s]}`,
		version, strings.Join(tools, ","))
}

const (
	pay           = `{"name":"pay"}`
	payApproved   = `{"name":"pay","approve":true}`
	payIdempotent = `{"name":"pay","idempotent":true}`
	refund        = `{"name":"refund"}`
	syntaxError   = "def ("
)

func (p project) command() string {
	return os.Args[0] + " fakeapp " + filepath.Join(p.dir, "app.json")
}

func (p project) must(err error) {
	p.Helper()
	testkit.Must(p, err)
}

// write replaces a file atomically.
func (p project) write(name, text string) {
	p.Helper()
	path := filepath.Join(p.dir, name)
	p.must(os.MkdirAll(filepath.Dir(path), 0o700))
	p.must(os.WriteFile(path+".new", []byte(text), 0o600))
	p.must(os.Rename(path+".new", path))
}

func (p project) read(name string) string {
	text, _ := os.ReadFile(filepath.Join(p.dir, name))
	return strings.TrimSpace(string(text))
}

// performed returns the lines of calls.log.
func (p project) performed() string { return strings.ReplaceAll(p.read("calls.log"), "\n", ", ") }

func (p project) wantPerformed(want string) {
	p.Helper()
	if got := p.performed(); got != want {
		p.Fatalf("the functions have logged %q, want %q", got, want)
	}
}

func (p project) awaitPerformed(want string) {
	p.Helper()
	testkit.Eventually(p, want, func() bool { return p.performed() == want })
}

func (p project) toolPID() int {
	p.Helper()
	pid, err := strconv.Atoi(p.read("tool.pid"))
	p.must(err)
	return pid
}

func (p project) awaitExit(pid int) {
	p.Helper()
	testkit.Eventually(p, "the process has ended", func() bool { return syscall.Kill(pid, 0) != nil })
}

// crashTools kills the tool process.
func (p project) crashTools() {
	p.Helper()
	pid := p.toolPID()
	p.must(syscall.Kill(pid, syscall.SIGKILL))
	p.awaitExit(pid)
}

// settings are those of a host.
type settings struct {
	dev     bool
	growing bool // the pool has no limit of one process
	calls   node.Calls
	hidden  []string
	more    func(o *node.Options)
}

// host is a running node with one app.
type host struct {
	project
	*node.Node
	set *app.Set
	log *testkit.Log
}

func start(t *testing.T, source string, s settings) *host {
	t.Helper()
	h := &host{project: newProject(t, source), log: &testkit.Log{}}
	db, log := filepath.Join(h.dir, "node.db"), h.log.Logger()

	procs := 1
	if s.growing {
		procs = 0
	}

	var err error
	h.set, err = app.Open(t.Context(), []string{h.command()}, app.Options{
		Exec:  agenthost.ExecOptions{Reload: s.dev, Logger: log, Procs: procs},
		Tools: tool.Options{Dir: ops.ToolDir(db), Logger: log, HiddenEnv: s.hidden, MaxResult: s.calls.MaxResult},

		Approve:     s.calls.Approve,
		IdleTimeout: testkit.Timeout,
	})
	h.must(err)
	t.Cleanup(func() { h.set.Close(t.Context()) })

	plan := h.set.Plan()
	plan.Adopt()
	s.calls.StopTimeout = time.Millisecond
	o := node.Options{
		Name: "n1", Agents: plan.Agents, Tools: agent.Tools{glob.Apps: h.set}, Calls: s.calls,
		Logger: log, Listen: "127.0.0.1:0",
	}
	if s.more != nil {
		s.more(&o)
	}
	apps := hosting.Apps{Reloadable: []reload.App{h.set.Apps[0]}, Checker: h.set}
	h.Node, err = node.Open(t.Context(), db, o.WithApps(apps))
	h.must(err)

	var running sync.WaitGroup
	running.Go(func() { h.set.Run(t.Context()) })
	running.Go(func() {
		if err := h.Run(); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() {
		running.Wait()
		h.must(h.Close())
		if t.Failed() {
			t.Log(h.log)
		}
	})
	return h
}

// Run runs the node until the test ends.
func (h *host) Run() error { return h.Node.Run(h.Context()) }

func (h *host) send(agent, run, data string) node.Sent {
	h.Helper()
	sent, err := h.Send(h.Context(), node.Input{Agent: agent, Run: run, Data: []byte(data)})
	h.must(err)
	return sent
}

func (h *host) wait(sent node.Sent) {
	h.Helper()
	ctx, cancel := context.WithTimeout(h.Context(), testkit.Timeout)
	defer cancel()
	h.must(h.Wait(ctx, sent))
}

// call makes a run commit its only call.
func (h *host) call(run, tool, args string) {
	h.Helper()
	h.wait(h.send("clerk", run, fmt.Sprintf(`{"calls":[{"tool":%q,"args":%s}]}`, tool, args)))
}

// await waits until the call of a run has a status, and an error that contains text.
func (h *host) await(run, status, text string) (call query.CallInfo) {
	h.Helper()
	testkit.Eventually(h, fmt.Sprintf("the call of %s is %s with %q", run, status, text), func() bool {
		list, err := query.Calls(h.Context(), h.Store(), query.CallFilter{Tenant: "default", Run: run})
		h.must(err)
		if len(list) == 0 {
			return false
		}

		call, err = query.ReadCall(h.Context(), h.Store(), list[0].ID)
		h.must(err)
		if call.Finished() && (call.Status != status || !strings.Contains(call.Error, text)) {
			h.Fatalf("the call of %s has ended as %s %s %s, want %s %q",
				run, call.Outcome, call.Result, call.Error, status, text)
		}
		return call.Status == status && strings.Contains(call.Error, text)
	})
	return call
}

func (h *host) awaitResult(run, want string) query.CallInfo {
	h.Helper()
	call := h.await(run, query.CallDone, "")
	if string(call.Result) != want {
		h.Fatalf("the call of %s has the result %s and the error %q, want %s", run, call.Result, call.Error, want)
	}
	return call
}

func (h *host) state(run string) (state apptest.State) {
	h.Helper()
	detail, err := query.Show(h.Context(), h.Store(), "default", run)
	h.must(err)
	h.must(json.Unmarshal(detail.State, &state))
	return state
}

func (h *host) reload() (ops.Reloaded, error) { return ops.Reload{}.Do(h.Context(), h.Store()) }

func (h *host) mustReload() {
	h.Helper()
	_, err := h.reload()
	h.must(err)
}

func (h *host) decide(_ any, err error) {
	h.Helper()
	h.must(err)
}

func (h *host) readiness() string {
	h.Helper()
	_, body, err := testkit.Fetch(h.Context(), "http://"+h.HTTPAddr()+"/readyz")
	h.must(err)
	return string(body)
}
