package node

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"postrider/agent"
	"postrider/executor/query"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/internal/trait"
	"postrider/outbox"
)

// payer calls the tool pay for each input, and publishes the result.
func payer(_ context.Context, s agent.Step) (agent.Effects, error) {
	if s.Input.Type == agent.TypeCallResult {
		return agent.Effects{Events: []agent.Event{{Type: "paid", Data: s.Input.Data}}}, nil
	}
	return agent.Effects{Calls: []agent.Call{{Tool: "pay", Args: s.Input.Data}}}, nil
}

type countingTool struct {
	calls  atomic.Int64
	closed atomic.Bool
}

func (c *countingTool) Call(context.Context, agent.ToolRequest) (json.RawMessage, error) {
	c.calls.Add(1)
	return nil, nil
}

func (c *countingTool) Close(context.Context) error {
	c.closed.Store(true)
	return nil
}

func payerOptions(t *testing.T, pay agent.Tool) Options {
	o := echoOptions(t)
	o.Agents["a"], o.Tools = agent.Func(payer), agent.Tools{"pay": pay}
	return o
}

func awaitCall(t *testing.T, n *Node, statuses ...string) {
	t.Helper()
	testkit.Eventually(t, "a call that is "+strings.Join(statuses, " or "), func() bool {
		list, err := query.Calls(t.Context(), n.Store(), query.CallFilter{Statuses: statuses})
		must(t, err)
		return len(list) > 0
	})
}

// saveFiles returns a function that writes the present content of a closed database and its epoch file to a path.
func saveFiles(t *testing.T, path string) (writeTo func(path string)) {
	saved := map[string][]byte{}
	for _, suffix := range []string{"", ".epoch"} {
		b, err := os.ReadFile(path + suffix)
		must(t, err)
		saved[suffix] = b
	}
	return func(path string) {
		for suffix, b := range saved {
			must(t, os.WriteFile(path+suffix, b, 0o600))
		}
	}
}

// The rollback keeps the inode and includes the epoch file, so only the broker reveals it.
func TestRolledBackNodeRepeatsNoCall(t *testing.T) {
	t.Parallel()
	pay, path := &countingTool{}, newPath(t)
	o := payerOptions(t, pay)
	o.Broker = startBroker(t)
	n := open(t, path, o)
	send(t, n, Input{Agent: "a", Run: "r"})
	must(t, n.Close())
	rollBack := saveFiles(t, path)

	n = open(t, path, o)
	stop := start(t, n.Run)
	awaitCall(t, n, query.CallDone)
	testkit.Eventually(t, "a shipment", func() bool {
		s, err := outbox.New(n.Store(), "n1").Standing(t.Context())
		must(t, err)
		return s.ShipSeq > 0
	})
	stop()
	must(t, n.Close())
	if !pay.closed.Load() {
		t.Error("the tool was not closed")
	}

	rollBack(path)
	link := mqtttest.NewProxy(t, strings.TrimPrefix(o.Broker.URL, "tcp://"))
	link.Stall(true)
	o.Broker = Broker{URL: "tcp://" + link.Addr(), Timeout: testkit.Timeout}
	n = open(t, path, o)
	n.stateCheckWait = testkit.Timeout
	start(t, n.Run)
	awaitCall(t, n, query.CallStatuses...)
	link.Stall(false)
	testkit.Eventually(t, "the runner to halt or repeat the call", func() bool {
		return strings.Contains(n.runner.Degraded(), "older copy") || pay.calls.Load() > 1
	})
	if got := pay.calls.Load(); got != 1 {
		t.Errorf("the call was performed %d times", got)
	}
}

func TestCopiedDatabaseRepeatsNoCall(t *testing.T) {
	t.Parallel()
	pay, path, copyPath := &countingTool{}, newPath(t), newPath(t)
	n := open(t, path, payerOptions(t, pay))
	send(t, n, Input{Agent: "a", Run: "r"})
	must(t, n.Close())
	saveFiles(t, path)(copyPath)

	n = open(t, copyPath, payerOptions(t, pay))
	start(t, n.Run)
	awaitCall(t, n, query.CallUncertain)
	if got := pay.calls.Load(); got != 0 {
		t.Errorf("the copy performed %d calls", got)
	}
}

func TestCallsNeedNoBroker(t *testing.T) {
	t.Parallel()
	o := payerOptions(t, &countingTool{})
	o.Broker.URL = "tcp://" + mqtttest.Port(t)
	n := open(t, newPath(t), o)
	start(t, n.Run)
	send(t, n, Input{Agent: "a", Run: "r"})
	awaitCall(t, n, query.CallDone)
}

func TestInvalidCallOptions(t *testing.T) {
	t.Parallel()
	for option, change := range map[string]func(*Options){
		"Tools":             func(o *Options) { o.Tools["a b"] = o.Tools["pay"] },
		"Calls.Approve":     func(o *Options) { o.Calls.Approve = []string{"pay["} },
		"Calls.Idempotent":  func(o *Options) { o.Calls.Idempotent = []string{""} },
		"Calls.Timeout":     func(o *Options) { o.Calls.Timeout = -1 },
		"Calls.MaxResult":   func(o *Options) { o.Calls.MaxResult = 5 << 20 },
		"Calls.Concurrency": func(o *Options) { o.Calls.Concurrency = -1 },
		"Calls.StopTimeout": func(o *Options) { o.Calls.StopTimeout = -1 },
	} {
		o := payerOptions(t, &countingTool{})
		change(&o)
		_, err := Open(t.Context(), filepath.Join(t.TempDir(), "node.db"), o)
		if bad, ok := errors.AsType[*OptionError](err); !ok || bad.Option != option {
			t.Errorf("%s: got %v", option, err)
		}
	}
}

func TestPatternWithoutAToolIsLogged(t *testing.T) {
	t.Parallel()
	var log testkit.Log
	o := echoOptions(t)
	o.Tools = agent.Tools{"pay": &countingTool{}, "files.*": &countingTool{}}
	o.Calls.Approve, o.Logger = []string{"p*", "files.write", "pya"}, log.Logger()

	n := open(t, newPath(t), o)
	n.reporter.Update(t.Context())
	if log.Count("matches no tool") != 1 || log.Count("pattern=pya") != 1 {
		t.Errorf("log: %s", &log)
	}
}

type hangingAgent struct{ agent.Func }

func (a hangingAgent) Traits() trait.Set { return trait.Set{HangReporter: a} }

func (hangingAgent) HangingFunctions() []string { return []string{"the functions of a hang"} }

func TestHealthNamesFailingCallsAndHangingFunctions(t *testing.T) {
	t.Parallel()
	o := echoOptions(t)
	o.Listen, o.Calls.Idempotent, o.Steps.MaxAttempts = "127.0.0.1:0", []string{"pay"}, 1
	o.Agents["a"] = hangingAgent{func(context.Context, agent.Step) (agent.Effects, error) {
		return agent.Effects{Calls: []agent.Call{{Tool: "pay"}}}, nil
	}}
	o.Tools = agent.Tools{"pay": agent.ToolFunc(func(context.Context, agent.ToolRequest) (json.RawMessage, error) {
		return nil, errors.New("status 500")
	})}
	n := open(t, newPath(t), o)
	start(t, n.Run)
	send(t, n, Input{Agent: "a", Run: "r"})

	for _, want := range []string{"the functions of a hang", "tool pay has left the outcome of 1 or more attempts unknown"} {
		testkit.Eventually(t, want, func() bool {
			_, body, _ := testkit.Fetch(t.Context(), "http://"+n.HTTPAddr()+"/readyz")
			return strings.Contains(string(body), want)
		})
	}
}
