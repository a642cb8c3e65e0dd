package app_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/host/llm"
	"postrider/internal/ops"
	"postrider/internal/test/llmtest"
	"postrider/internal/test/testkit"
	"postrider/node"
)

// shortTimeout is for functions that wait for a file. The function has started when it ends, or the test waits for that.
var shortTimeout = node.Calls{Timeout: 500 * time.Millisecond}

const stillRunning = "the function of an earlier attempt is still running"

func TestOutcomesOfAFunction(t *testing.T) {
	t.Parallel()
	h := start(t, source("v1", pay), settings{calls: node.Calls{MaxResult: 100}})

	for i, c := range []struct{ tool, args, want string }{
		{"pay", `{"result":{"b":12345678901234567890,"a":1.0}}`, `done ok {"b":12345678901234567890,"a":1.0} `},
		{"pay", `{"result":"[1]"}`, `done ok "[1]" `},
		{"pay", `{"fail":" no credit\n"}`, "done error   no credit\n"},
		{"pay", `{"raise":"KeyError"}`, "uncertain   KeyError\nTraceback:\n  in pay"},
		{"pay", `{"result":"` + strings.Repeat("x", 100) + `"}`,
			"uncertain   the tool ran, but its result exceeds the limit of 100 (--tool-max-result); " +
				"keep large data in a file, and pass a reference to it"},
		{"pay", `[]`, "done error  the arguments of pay must be a JSON object"},
		{"pya", `{}`, `done error  this node has no tool "pya"`},
		{"*", `{}`, `done error  this node has no tool "*"`},
	} {
		run := fmt.Sprint("r", i)
		h.call(run, c.tool, c.args)
		call := h.await(run, strings.Fields(c.want)[0], "")
		if got := fmt.Sprintf("%s %s %s %s", call.Status, call.Outcome, []byte(call.Result), call.Error); got != c.want {
			t.Errorf("%s %s: got %q, want %q", c.tool, c.args, got, c.want)
		}
	}

	testkit.Eventually(t, "the log names the flag", func() bool { return h.log.Count("(--tool-max-result)") > 0 })

	first := h.await("r0", query.CallDone, "")
	want := `{"postrider/call":{"agent":"clerk","run":"r0","tenant":"default"},"postrider/idempotency-key":"` + first.ID + `"}`
	if got, _, _ := strings.Cut(h.read("meta.log"), "\n"); got != want {
		t.Errorf("_meta is %s, want %s", got, want)
	}
}

func TestConcurrentCallsThatExceedThePipeArriveWhole(t *testing.T) {
	t.Parallel()
	h := start(t, source("v1", pay), settings{})
	args := `{"padding":"` + strings.Repeat("x", 200_000) + "\",\n" + `"result":9007199254740993}`

	var calls sync.WaitGroup
	for _, key := range []string{"a", "b", "c", "d"} {
		bound, err := h.set.Bind(t.Context(), "pay", nil)
		h.must(err)
		calls.Go(func() {
			defer bound.(interface{ Release() }).Release()
			result, err := bound.Call(t.Context(), agent.ToolRequest{Tool: "pay", Key: key, Args: []byte(args)})
			if string(result) != "9007199254740993" {
				t.Errorf("the call has returned %s, %v", result, err)
			}
		})
	}
	calls.Wait()
}

func TestOnlyTheCallsThatConnectToAServerGetTimeForThat(t *testing.T) {
	t.Parallel()
	tools := []string{`{"name":"bank.*"}`, `{"name":"bank-tools"}`, `{"name":"shop.*"}`, `{"name":"garden-tools"}`}
	h := start(t, source("v1", tools...), settings{calls: shortTimeout})
	wantConnecting := func(want ...string) {
		t.Helper()
		for _, name := range []string{"bank.pay", "bank-tools", "shop.buy", "garden-tools"} {
			bound, err := h.set.Bind(t.Context(), name, nil)
			h.must(err)
			extra := bound.(interface{ StartTime() time.Duration }).StartTime()
			bound.(interface{ Release() }).Release()
			if extra > 0 != slices.Contains(want, name) {
				t.Errorf("%s gets a further %s", name, extra)
			}
		}
	}

	h.call("down", "bank-tools", `{"fail":"unavailable"}`)
	h.await("down", query.CallDone, "unavailable")
	wantConnecting("bank.pay", "bank-tools", "shop.buy")

	h.call("up", "bank-tools", `{"wait":"go"}`)
	h.await("up", query.CallStarted, "")
	h.call("later", "garden-tools", `{"wait":"go"}`)
	h.await("later", query.CallUncertain, "timeout")
	h.write("go", "")
	h.awaitResult("up", `"v1"`)
	wantConnecting("shop.buy")

	h.mustReload()
	wantConnecting("bank.pay", "bank-tools", "shop.buy")
}

func TestEnvironmentOfAnApp(t *testing.T) {
	t.Setenv("PYTHONHASHSEED", "")
	t.Setenv("BANK_URL", "bank")
	t.Setenv("MODEL_KEY", "secret")
	t.Setenv("POSTRIDER_BROKER_PASSWORD", "secret")
	h := start(t, source("v1", pay), settings{hidden: []string{"MODEL_KEY"}})

	for name, want := range map[string]string{
		"PYTHONHASHSEED": `"0"`, "BANK_URL": `"bank"`, "MODEL_KEY": `""`, "POSTRIDER_BROKER_PASSWORD": `""`,
	} {
		h.call(name, "pay", `{"env":"`+name+`"}`)
		h.awaitResult(name, want)
	}
	if seed := h.state("BANK_URL").Seed; seed != "0" {
		t.Errorf("the agent has PYTHONHASHSEED %q, want 0", seed)
	}

	t.Setenv("PYTHONHASHSEED", "7")
	h = start(t, source("v1", pay), settings{})
	h.call("r", "pay", `{"env":"PYTHONHASHSEED"}`)
	h.awaitResult("r", `"7"`)
}

func TestDevCachesOnlyConcurrentWorkflowsByDefault(t *testing.T) {
	for _, c := range []struct {
		dev       bool
		set, want string
	}{{false, "", `""`}, {false, "64", `"64"`}, {true, "", `"00"`}, {true, "0", `"0"`}, {true, "64", `"64"`}} {
		t.Setenv("POSTRIDER_SDK_CACHE_MIB", c.set)
		h := start(t, source("v1", pay), settings{dev: c.dev})
		h.call("r", "pay", `{"env":"POSTRIDER_SDK_CACHE_MIB"}`)
		h.awaitResult("r", c.want)
	}
}

func TestFlagsAddApprovals(t *testing.T) {
	t.Parallel()
	h := start(t, source("v1", payApproved, refund, `{"name":"ship"}`, `{"name":"look"}`),
		settings{calls: node.Calls{Approve: []string{"ref*", "Ship"}}})

	for _, name := range []string{"pay", "refund", "ship"} {
		h.call(name, name, "{}")
		h.await(name, query.CallAwaitingApproval, "")
	}
	h.call("look", "look", "{}")
	h.awaitResult("look", `"v1"`)

	h.decide(admin.ApproveCall(t.Context(), h.Store(), h.await("pay", query.CallAwaitingApproval, "").ID, ""))
	h.awaitResult("pay", `"v1"`)
	h.wantPerformed("start look v1, end look v1, start pay v1, end pay v1")
	if h.log.Count("matches no tool") > 0 {
		t.Error("a pattern that matches a function was reported")
	}
}

func TestRestartedProcessAppliesItsOwnApprovals(t *testing.T) {
	t.Parallel()
	h := start(t, source("v1", pay), settings{})
	h.call("r1", "pay", "{}")
	h.awaitResult("r1", `"v1"`)

	h.write("app.json", source("v2", payApproved))
	h.crashTools()
	h.call("r2", "pay", "{}")
	call := h.await("r2", query.CallAwaitingApproval, "")
	h.wantPerformed("start pay v1, end pay v1")

	h.decide(admin.ApproveCall(t.Context(), h.Store(), call.ID, ""))
	h.awaitResult("r2", `"v2"`)
}

func TestBoundCallNeverReachesAnotherProcess(t *testing.T) {
	t.Parallel()
	h := start(t, source("v1", pay), settings{})
	bind := func() agent.Tool {
		bound, err := h.set.Bind(t.Context(), "pay", func() bool { return false })
		h.must(err)
		t.Cleanup(bound.(interface{ Release() }).Release)
		return bound
	}
	request := agent.ToolRequest{Tool: "pay", Key: "k"}

	// A reload between the declarations and the call leaves the process in place.
	bound := bind()
	h.write("app.json", source("v2", payApproved))
	h.mustReload()
	if result, err := bound.Call(t.Context(), request); string(result) != `"v1"` {
		t.Fatalf("after a reload, the call returned %s, %v", result, err)
	}

	// After a crash, the call does not go to the successor.
	bound = bind()
	h.crashTools()
	bind()
	if result, err := bound.Call(t.Context(), request); err == nil {
		t.Errorf("after a crash, the call returned %s", result)
	}
	h.wantPerformed("start pay v1, end pay v1")
}

func TestCallsWaitWhileDeclarationsAreUnreadable(t *testing.T) {
	t.Parallel()
	h := start(t, source("v1", pay), settings{})
	h.wait(h.send("clerk", "warm", "null"))

	h.write("app.json", syntaxError)
	h.crashTools()
	for _, name := range []string{"pay", "refund", "pya"} {
		h.call(name, name, "{}")
		if call := h.await(name, query.CallPending, "SyntaxError"); call.Attempts != 0 {
			t.Errorf("the call of %s has used %d attempts", name, call.Attempts)
		}
	}
	if ready := h.readiness(); !strings.Contains(ready, "degraded") || !strings.Contains(ready, "SyntaxError") {
		t.Errorf("/readyz is %s", ready)
	}

	h.write("app.json", source("v2", payApproved, refund))
	h.await("pay", query.CallAwaitingApproval, "")
	h.awaitResult("refund", `"v2"`)
	h.await("pya", query.CallDone, `this node has no tool "pya"`)
	h.wantPerformed("start refund v2, end refund v2")
	testkit.Eventually(t, "the node is ready", func() bool { return !strings.Contains(h.readiness(), "degraded") })
}

func TestCallOfARemovedToolWaits(t *testing.T) {
	t.Parallel()
	h := start(t, source("v1", payApproved), settings{})
	h.call("r", "pay", "{}")

	h.write("app.json", source("v2"))
	if _, err := h.reload(); !errors.Is(err, ops.ErrReloadRefused) {
		t.Fatalf("the reload returned %v, want a refusal", err)
	}
	h.decide(ops.Reload{Force: true}.Do(h.Context(), h.Store()))
	h.decide(admin.ApproveCall(t.Context(), h.Store(), h.await("r", query.CallAwaitingApproval, "").ID, ""))
	h.await("r", query.CallPending, "no longer configured")

	h.write("app.json", source("v3", pay))
	h.awaitResult("r", `"v3"`)
}

func TestIdempotentFunctionIsRetried(t *testing.T) {
	t.Parallel()
	h := start(t, source("v1", payIdempotent), settings{})

	h.call("r", "pay", `{"raise":"Timeout"}`)
	testkit.Eventually(t, "a retry", func() bool { return h.await("r", query.CallPending, "Timeout").Attempts > 1 })
}

func TestFunctionDeclaresItsTimeout(t *testing.T) {
	t.Parallel()
	h := start(t, source("v1", `{"name":"pay","timeout_ms":50}`), settings{})

	h.call("r", "pay", `{"wait":"release"}`)
	h.await("r", query.CallUncertain, "did not finish within 50ms")
	h.write("release", "")
}

func TestStopWaitsForTheLongestDeclaredTimeout(t *testing.T) {
	t.Parallel()
	h := start(t, source("v1", pay, `{"name":"ship","timeout_ms":7200000}`),
		settings{more: func(o *node.Options) { o.Calls.StopTimeout = 0 }})

	if got := h.StopTimeout(); got != 2*time.Hour {
		t.Errorf("a stop would wait for %s", got)
	}
}

func TestRetryNeedsBothVersionsToBeIdempotent(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ before, after, status, text, performed string }{
		"both":     {payIdempotent, payIdempotent, query.CallDone, "", "start pay v1, start pay v2, end pay v2"},
		"only old": {payIdempotent, pay, query.CallUncertain, "no longer idempotent", "start pay v1"},
		"only new": {pay, payIdempotent, query.CallUncertain, "no answer", "start pay v1"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := start(t, source("v1", c.before), settings{})
			h.call("r", "pay", `{"wait":"gate"}`)
			h.awaitPerformed("start pay v1")

			h.write("app.json", source("v2", c.after))
			h.crashTools()
			h.write("gate", "")
			call := h.await("r", c.status, c.text)
			h.wantPerformed(c.performed)

			if c.status == query.CallUncertain {
				h.decide(admin.RetryCall(t.Context(), h.Store(), call.ID, ""))
				h.awaitResult("r", `"v2"`)
			}
		})
	}
}

func TestRetryWaitsForTheRunningFunction(t *testing.T) {
	t.Parallel()
	h := start(t, source("v1", payIdempotent), settings{calls: shortTimeout})
	h.call("r", "pay", `{"wait":"gate"}`)
	h.await("r", query.CallPending, stillRunning)

	// It also waits for a process that was replaced.
	h.write("app.json", source("v2", payIdempotent))
	h.mustReload()
	since := h.await("r", query.CallPending, stillRunning).UpdatedUS
	testkit.Eventually(t, "the retry is postponed again", func() bool {
		return h.await("r", query.CallPending, stillRunning).UpdatedUS > since
	})
	if call := h.await("r", query.CallPending, stillRunning); call.Attempts != 1 {
		t.Errorf("the call has had %d attempts, want 1", call.Attempts)
	}
	h.awaitPerformed("start pay v1")

	h.write("gate", "")
	h.awaitResult("r", `"v2"`)
	if got := h.performed(); !strings.HasPrefix(got, "start pay v1, end pay v1, start pay v2") {
		t.Errorf("the functions have logged %q", got)
	}
}

func TestOperatorsRetryWaitsForTheRunningFunction(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		args      string
		end       func(h *host)
		performed string
	}{
		"success replaces it": {`{"wait":"gate"}`, func(*host) {}, "start pay v1, end pay v1"},
		"exception": {`{"wait":"gate","raise":"Timeout"}`, func(*host) {},
			"start pay v1, end pay v1, start pay v1, end pay v1"},
		"crash": {`{"wait":"gate"}`, (*host).crashTools, "start pay v1, start pay v1, end pay v1"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := start(t, source("v1", pay), settings{calls: shortTimeout})
			h.call("r", "pay", c.args)
			call := h.await("r", query.CallUncertain, "timeout")
			h.awaitPerformed("start pay v1")
			if warning := ops.SurvivorWarning(h.Store(), &call); !strings.Contains(warning, "the function is still running") {
				t.Errorf("the warning is %q", warning)
			}

			h.decide(admin.RetryCall(t.Context(), h.Store(), call.ID, ""))
			h.await("r", query.CallPending, stillRunning)
			h.wantPerformed("start pay v1")

			c.end(h)
			h.write("gate", "")
			if name == "success replaces it" {
				h.awaitResult("r", `"v1"`)
			}
			h.awaitPerformed(c.performed)
			testkit.Eventually(t, "the warning ends", func() bool { return ops.SurvivorWarning(h.Store(), &call) == "" })
		})
	}
}

func TestFailedLivenessCheckSparesARunningFunction(t *testing.T) {
	t.Parallel()
	h := start(t, source("v1", pay, refund), settings{calls: shortTimeout})
	pid := h.toolPID()
	h.call("r1", "pay", `{"wait":"gate","block":true}`)
	h.await("r1", query.CallUncertain, "timeout")

	h.call("r2", "refund", "{}")
	h.await("r2", query.CallPending, "does not answer")

	h.write("gate", "")
	h.awaitPerformed("start pay v1, end pay v1, start refund v1, end refund v1")
	if h.toolPID() != pid {
		t.Error("the tool process was replaced")
	}
}

func TestModelUsesFunctions(t *testing.T) {
	t.Parallel()
	model := llmtest.Start(t, llmtest.Script(llmtest.Calls("pay", "{}"), llmtest.Text("paid")))
	h := start(t, source("v1", pay, refund, `{"name":"ship"}`), settings{more: func(o *node.Options) {
		p := newProject(t, "")
		create := func(tools string) (*llm.Agent, error) {
			p.write("helper.md", "---\nmodel: m\nbase_url: "+model.URL+"\ntools: ["+tools+"]\n---\nHelp.\n")
			f, err := llm.Load(filepath.Join(p.dir, "helper.md"))
			p.must(err)
			return llm.New("helper", f, llm.Options{Tools: o.Tools})
		}

		if _, err := create("pya"); err == nil || !strings.Contains(err.Error(), "which has pay, refund, ship") {
			t.Errorf("a misspelled tool gives the error %v", err)
		}
		helper, err := create(`pay, "ref*"`)
		p.must(err)
		o.Agents["helper"] = helper
	}})

	h.send("helper", "r", `{"text":"pay"}`)
	h.awaitResult("r", `"v1"`)

	var offered []string
	for _, tool := range model.Requests()[0].Tools {
		f := tool.Function
		offered = append(offered, fmt.Sprint(f.Name, " ", f.Description, f.Parameters["properties"]))
	}
	const want = "pay Performs pay.map[wait:map[type:string]]; refund Performs refund.map[wait:map[type:string]]"
	if got := strings.Join(offered, "; "); got != want {
		t.Errorf("the model was offered %s, want %s", got, want)
	}
}
