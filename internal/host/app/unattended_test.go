package app_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/query"
	"postrider/internal/test/testkit"
	"postrider/node"
)

const (
	readPort  = `{"name":"read","concurrency":1}`
	writePort = `{"name":"write","concurrency":1}`
)

// unattendedSource is source with an unattended clerk.
func unattendedSource(tools ...string) string {
	return strings.Replace(source("v1", tools...), `"clerk"`, `"clerk","unattended":true`, 1)
}

// begin starts a function that waits for the file named key. end waits for its attempt, or makes that time out.
func (h *host) begin(name, key string, blocks bool) (end func(timeOut bool) error) {
	h.Helper()
	tool, err := h.set.Bind(h.Context(), name, func() bool { return false })
	h.must(err)

	before := h.performed()
	ctx, cancel := context.WithCancel(h.Context())
	outcome := make(chan error, 1)
	go func() {
		_, err := tool.Call(ctx, agent.ToolRequest{Tool: name, Key: key, Args: fmt.Appendf(nil, `{"wait":%q,"block":%t}`, key, blocks)})
		tool.(interface{ Release() }).Release()
		outcome <- err
	}()
	testkit.Eventually(h, "the function starts", func() bool { return h.performed() != before })

	return func(timeOut bool) error {
		defer cancel()
		if timeOut {
			cancel()
		}
		return testkit.Receive(h, "the attempt ends", outcome)
	}
}

func TestLateFunctionEndsBeforeTheRunsNextCall(t *testing.T) {
	t.Parallel()
	var process atomic.Int64
	refund := agent.ToolFunc(func(context.Context, agent.ToolRequest) (json.RawMessage, error) { // no timeout interrupts it
		return json.Marshal(syscall.Kill(int(process.Load()), 0) == nil)
	})
	h := start(t, unattendedSource(pay, readPort), settings{
		calls: node.Calls{Timeout: time.Second},
		more:  func(o *node.Options) { o.Tools["refund"] = refund },
	})
	pid := h.toolPID()
	process.Store(int64(pid))
	endOther := h.begin("read", "OTHER", false)

	h.wait(h.send("clerk", "r", `{"calls":[{"tool":"pay","args":{"wait":"never"}},{"tool":"refund"}]}`))
	h.await("r", query.CallUncertain, "timeout")
	h.awaitPerformed("start read v1, start pay v1")
	if ready := h.readiness(); !strings.Contains(ready, "of pay holds up a later call") {
		t.Errorf("readiness: %s", ready)
	}

	h.write("OTHER", "")
	h.must(endOther(false))
	if call := h.await("r", query.CallDone, "timeout"); call.Outcome != "uncertain" || syscall.Kill(pid, 0) == nil {
		t.Errorf("the outcome is %q, or its process still runs", call.Outcome)
	}
	testkit.Eventually(t, "both results", func() bool { return len(h.state("r").Results) == 2 })
	if result := string(h.state("r").Results[1]); !strings.Contains(result, `"result":false`) {
		t.Errorf("the next call started while the process was running: %s", result)
	}
	h.wantPerformed("start read v1, start pay v1, end read v1")
	testkit.Eventually(t, "health names the cause", func() bool {
		return strings.Contains(h.readiness(), "a call of pay is uncertain: timeout")
	})
}

func TestCallThatWaitsForItsTurnHasNotStarted(t *testing.T) {
	t.Parallel()
	h := start(t, source("v1", pay, readPort, writePort), settings{})
	end := h.begin("read", "FIRST", false)
	h.mustReload() // the limit spans processes

	h.wait(h.send("clerk", "expiring", `{"calls":[{"tool":"read","expires_in":"300ms"}]}`))
	h.call("waiting", "write", "{}")
	h.call("free", "pay", "{}")
	h.awaitResult("free", `"v1"`)
	h.await("expiring", query.CallCancelled, "expired before it was performed")
	h.await("waiting", query.CallPending, "")

	_ = end(true)
	h.await("waiting", query.CallPending, "still running after its timeout")
	h.write("FIRST", "")
	h.awaitResult("waiting", `"v1"`)
	h.wantPerformed("start read v1, start pay v1, end pay v1, end read v1, start write v1, end write v1")
}

func TestHungFunctionOfAnotherAgentHoldsUpNoUnattendedCall(t *testing.T) {
	t.Parallel()
	for hung, blocksProcess := range map[string]bool{"read": false, "pay": true} {
		t.Run(hung, func(t *testing.T) {
			t.Parallel()
			h := start(t, unattendedSource(pay, readPort, writePort), settings{})
			pid := h.toolPID()
			_ = h.begin(hung, "NEVER", blocksProcess)(true)

			h.call("r", "write", "{}")
			h.awaitResult("r", `"v1"`)
			h.awaitExit(pid)
		})
	}
}

func TestAppThatCannotStartUsesUpNoInput(t *testing.T) {
	t.Parallel()
	h := start(t, unattendedSource(), settings{more: func(o *node.Options) { o.Steps.MaxAttempts = 1 }})
	h.write("app.json", syntaxError)
	sent := h.send("clerk", "r", `"`+strings.Repeat("more than a pipe holds", 5000)+`"`)
	testkit.Eventually(t, "two failed starts", func() bool { return h.log.Count("agent process exited") >= 2 })
	if ready := h.readiness(); !strings.Contains(ready, "its program cannot start") {
		t.Errorf("readiness: %s", ready)
	}

	h.write("app.json", unattendedSource())
	h.wait(sent)
}

// Otherwise a tool that always hangs could take every turn.
func TestCallKeepsItsTurnWhileAHungFunctionIsStopped(t *testing.T) {
	t.Parallel()
	h := start(t, unattendedSource(readPort, writePort), settings{})
	pid := h.toolPID()
	_ = h.begin("read", "NEVER", false)(true)

	tool, err := h.set.Bind(t.Context(), "write", func() bool { return true })
	h.must(err)
	defer tool.(interface{ Release() }).Release()
	if syscall.Kill(pid, 0) == nil {
		t.Error("the call has its turn while the function still runs")
	}
}
