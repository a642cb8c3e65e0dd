package runner_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"postrider/agent"
	"postrider/executor"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/executor/runner"
	"postrider/internal/errcode"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
)

var (
	errLost    = &agent.UncertainError{Err: errors.New("connection lost")}
	errRefused = &errcode.FailedError{Err: errors.New("conflict")}
	errDown    = &agent.OutageError{Err: errors.New("connection refused")}
)

func fail(err error) agent.ToolFunc {
	return func(context.Context, agent.ToolRequest) (json.RawMessage, error) { return nil, err }
}

func TestResultArrivesOnceWithItsBytes(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		const args = `{"b": 12345678901234567890.0, "a": "<\u00e9>"}`
		w.send("r", `{"calls":[{"id":"c1","tool":"pay","args":`+args+`},{"tool":"refund"}]}`)
		w.want("c1:done 1.1:done", args+" {}", "c1:ok 1.1:ok")
		w.equal("input", w.column("SELECT type || ' ' || CAST(data AS TEXT) FROM inbox WHERE id = 2"),
			`postrider.call.result {"id":"c1","tool":"pay","status":"ok","result":`+args+`,"error":""}`)
		c, err := query.ReadCall(w.Context(), w.store, " "+strings.ToLower(w.call("c1").ID))
		w.must(err)
		if got := w.performed()[0]; string(c.Result) != args || string(c.Args) != args || got.Key != c.ID || got.Run != "r" || got.Agent != "a" {
			w.Errorf("call %+v, request %+v", c, got)
		}
	})
}

func TestOutcomes(t *testing.T) {
	t.Parallel()
	returns := func(result string) agent.ToolFunc {
		return func(context.Context, agent.ToolRequest) (json.RawMessage, error) { return []byte(result), nil }
	}
	for name, c := range map[string]struct {
		tool           agent.ToolFunc
		status, reason string
	}{
		"error":            {fail(&agent.FinalError{Err: errors.New("no funds \xff")}), "done", "no funds \uFFFD"},
		"plain error":      {fail(errors.New("unexpected EOF")), "uncertain", "unexpected EOF"},
		"refusal":          {fail(errRefused), "done", "conflict"},
		"long error":       {fail(errors.New(strings.Repeat("é", 1<<20))), "uncertain", "é… (truncated)"},
		"large result":     {returns(strconv.Quote(strings.Repeat("x", 1<<20))), "uncertain", "the tool ran, but its result has 1048578 bytes"},
		"not JSON":         {returns("{"), "uncertain", "its result is not JSON"},
		"deep result":      {returns(strings.Repeat("[", 9999) + strings.Repeat("]", 9999)), "uncertain", "nested too deeply"},
		"lost":             {fail(errLost), "uncertain", "connection lost"},
		"lost after retry": {fail(&agent.UncertainError{Err: errDown}), "uncertain", "connection refused"},
		"own deadline":     {fail(fmt.Errorf("post: %w", context.DeadlineExceeded)), "uncertain", "deadline"},
		"panic":            {func(context.Context, agent.ToolRequest) (json.RawMessage, error) { panic("oops") }, "uncertain", "panicked: oops"},
		"Goexit":           {func(context.Context, agent.ToolRequest) (json.RawMessage, error) { runtime.Goexit(); return nil, nil }, "uncertain", "Goexit"},
		"timeout": {func(ctx context.Context, _ agent.ToolRequest) (json.RawMessage, error) {
			<-ctx.Done()
			return nil, errors.New("killed")
		}, "uncertain", "did not finish within 1s"},
	} {
		t.Run(name, func(t *testing.T) {
			test(t, runner.Options{Timeout: time.Second}, func(w *world) {
				w.behave(c.tool)
				w.send("r", callsOf("c1 pay"))
				w.pass(10 * time.Second)
				w.restart()
				w.want("c1:"+c.status, "c1", map[string]string{"done": "c1:error"}[c.status])
				w.contains("error", w.call("c1").Error, c.reason)
			})
		})
	}
}

func TestUnknownToolIsAnErrorResult(t *testing.T) {
	test(t, runner.Options{Approve: []string{"*"}}, func(w *world) {
		w.send("r", callsOf("c1 fly"))
		w.want("c1:done", "", "c1:error")
		w.contains("error", w.results("r")[0].Error, `no tool "fly"`)
	})
}

func TestCallsOfARunAreOrderedAndDelayNoOtherRun(t *testing.T) {
	test(t, runner.Options{Concurrency: 2}, func(w *world) {
		outcome := w.block()
		w.send("r", callsOf("c1 pay", "c2 refund"))
		w.send("r", callsOf("c3 pay"))
		w.send("s", callsOf("s1 pay"))
		w.send("t", callsOf("t1 pay"))
		w.send("u", `{"calls":[{"id":"u1","tool":"echo"}]}`)
		w.want("c1:started c2:pending c3:pending s1:started t1:pending u1:done", "c1 s1 echo", "")
		if got := w.call("c3").WaitsFor; got != w.call("c1").ID {
			w.Errorf("c3 waits for %q", got)
		}
		close(outcome)
		w.settle()
		w.equal("results", each(w.results("r"), func(r agent.CallResult) string { return r.ID }), "c1 c2 c3")
		w.equal("t1", []string{w.call("t1").Status}, "done")
	})
}

func TestUncertainCallWaitsForAnOperator(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		w.behave(fail(errLost))
		w.send("r", callsOf("c1 pay", "c2 pay", "c3 pay"))
		w.want("c1:uncertain c2:pending c3:pending", "c1", "")
		w.resolve("c1", `{"paid": true}`)
		w.want("c1:done c2:uncertain c3:pending", "c1 c2", "c1:ok")
		_, err := admin.FailCall(w.Context(), w.store, w.call("c2").ID, "never arrived", "")
		w.must(err)
		w.settle()
		w.behave(nil)
		w.decide(admin.RetryCall, "c3")
		w.want("c1:done c2:done c3:done", "c1 c2 c3 c3", "c1:ok c2:error c3:ok")
		if p := w.performed(); p[2].Key != p[3].Key || p[1].Key == p[2].Key {
			w.Errorf("keys: %+v", p)
		}
		w.equal("events", w.events(w.call("c3")), "uncertain pending done")
		if _, err := admin.ResolveCall(w.Context(), w.store, w.call("c1").ID, []byte("1"), ""); !errors.Is(err, executor.ErrConflict) {
			w.Errorf("second resolve: %v", err)
		}
	})
}

func TestStartIsCommittedFirstAndSurvivesACrash(t *testing.T) {
	test(t, runner.Options{Idempotent: []string{"re*"}}, func(w *world) {
		w.block()
		w.send("r", callsOf("c1 pay"))
		w.send("s", callsOf("s1 refund"))
		w.want("c1:started s1:started", "c1 s1", "")
		w.stop()
		w.want("c1:uncertain s1:pending", "c1 s1", "")
		w.exec("UPDATE call SET status = 'started'") // as after a kill
		w.behave(nil)
		w.restart()
		w.want("c1:uncertain s1:done", "c1 s1 s1", "")
		w.contains("error", w.call("c1").Error, "crashed")
	})
}

func TestShutdownWaitsForACall(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		w.behave(func(ctx context.Context, _ agent.ToolRequest) (json.RawMessage, error) {
			<-time.After(3 * time.Second)
			return nil, ctx.Err()
		})
		w.send("r", callsOf("c1 pay", "c2 pay"))
		w.stop()
		w.want("c1:done c2:pending", "c1", "")
	})
}

func TestUnreachableToolIsRetriedWithBackoff(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		w.behave(fail(errDown))
		for i := range 20 {
			w.submit("r"+strconv.Itoa(i), callsOf("c pay"))
		}
		w.pass(time.Minute)
		if n := len(w.performed()); n < 8 || n > 35 {
			w.Errorf("%d attempts in a minute", n)
		}
		if c := w.call("c"); c.Status != query.CallPending || c.Attempts != 0 {
			w.Errorf("call %+v", c)
		}
		w.contains("health", w.runner.Degraded(), "tool pay: service unavailable: connection refused")
		w.behave(nil)
		w.pass(11 * time.Second)
		w.equal("unfinished", w.column("SELECT status FROM call WHERE status <> 'done' OR attempts <> 1"), "")
		w.equal("health", []string{w.runner.Degraded()}, "")
	})
}

type server struct {
	agent.Tool
	down atomic.Bool
}

func (s *server) Ready(context.Context) error {
	if s.down.Load() {
		return errDown
	}
	return nil
}

func TestCallIsNotStartedUntilItsToolIsReady(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		s := &server{Tool: w.tools["pay"]}
		s.down.Store(true)
		w.tools = agent.Tools{"bank.*": s}
		w.restart()
		w.send("r", callsOf("c1 bank.pay", "c2 bank.pay"))
		w.want("c1:pending c2:pending", "", "")
		w.contains("error", w.call("c1").Error, "connection refused")

		w.tools = nil
		w.restart()
		w.contains("error", w.call("c1").Error, "no longer configured")
		_, err := admin.FailCall(w.Context(), w.store, w.call("c1").ID, "given up", "")
		w.must(err)

		s.down.Store(false)
		w.tools = agent.Tools{"bank.*": s}
		w.restart()
		w.want("c1:done c2:done", "c2", "c1:error c2:ok")
	})
}

func TestSlowProbeHoldsNoOtherRun(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		w.behave(fail(errDown))
		w.send("r", callsOf("c1 pay"))
		w.block()
		w.pass(2 * time.Second)
		w.send("s", callsOf("s1 pay"))
		w.pass(3 * time.Second)
		w.equal("statuses", w.column("SELECT status FROM call"), "started started")
	})
}

func TestApproval(t *testing.T) {
	test(t, runner.Options{Approve: []string{"p*"}}, func(w *world) {
		w.send("r", callsOf("c1 pay", "c2 refund", "c3 pay", "c4 pay"))
		w.options.Approve = nil // a call that waits keeps waiting
		w.restart()
		w.decide(admin.ApproveCall, "c3")
		w.want("c1:awaiting_approval c2:pending c3:pending c4:awaiting_approval", "", "")
		for _, again := range []func() error{
			func() error { _, err := admin.ApproveCall(w.Context(), w.store, w.call("c3").ID, ""); return err },
			func() error { _, err := admin.RejectCall(w.Context(), w.store, w.call("c3").ID, ""); return err },
			func() error { _, err := admin.RetryCall(w.Context(), w.store, w.call("c1").ID, ""); return err },
		} {
			if err := again(); !errors.Is(err, executor.ErrConflict) {
				w.Errorf("got %v, want a conflict", err)
			}
		}
		_, err := admin.RejectCall(w.Context(), w.store, w.call("c1").ID, "too much")
		w.must(err)
		w.settle()
		w.want("c1:rejected c2:done c3:done c4:awaiting_approval", "c2 c3", "c1:rejected c2:ok c3:ok")
		w.contains("reason", w.results("r")[0].Error, "too much")
		w.equal("events", w.events(w.call("c3")), "awaiting_approval pending done")
		w.equal("audit", w.column("SELECT action || ' ' || subject FROM audit"), "approve default/r call "+w.call("c3").ID+" reject default/r call "+w.call("c1").ID)
		w.contains("audit", w.column("SELECT detail FROM audit")[1], "sha256:")
		w.equal("events with a secret", w.column(`SELECT type FROM outbox WHERE instr(data, '"c') AND subject IS NOT NULL OR instr(data, 'too much')`), "")
	})
}

func TestNewApprovalPatternHoldsPendingCalls(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		w.behave(fail(errLost))
		w.send("r", callsOf("c1 refund", "c2 pay"))
		w.options.Approve = []string{"pay"}
		w.restart()
		w.resolve("c1", "null")
		w.want("c1:done c2:awaiting_approval", "c1", "c1:ok")
	})
}

func TestInvalidCallsFailTheStep(t *testing.T) {
	t.Parallel()
	for effects, want := range map[string]string{
		`{"calls":[{"id":"c","tool":"pay"}],"next":"done"}`: "done is not allowed while the run has unfinished calls (1)",
		`{"next":"fail"}`:                           "fail is not allowed while the run has unfinished calls (1)",
		`{"calls":[{"id":"c"}]}`:                    "calls[0].tool",
		`{"calls":[{"id":"c\u0000","tool":"pay"}]}`: "calls[0].id",
		callsOf("c pay", "c pay"):                   "calls[1].id",
		`{"calls":[{"tool":"pay","args":"` + strings.Repeat("x", 256<<10) + `"}]}`: "calls[0].args",
		`{"pause":"x","next":"done"}`:                                              "pause: cannot be combined",
		`{"commands":[{"type":"postrider.call.result","data":{"id":"c1"}}]}`:       "reserved for the results",
		`{"commands":[{"agent":"a@n2","run":"r","type":"postrider.call.result"}]}`: "reserved for the results",
	} {
		t.Run(want, func(t *testing.T) {
			test(t, runner.Options{Approve: []string{"pay"}}, func(w *world) {
				w.send("r", callsOf("c1 pay"))
				w.send("r", effects)
				w.want("c1:awaiting_approval", "", "")
				if run := w.run("r"); run.Step != 1 || run.Attempts == 0 || !strings.Contains(run.LastError, want) {
					w.Errorf("step %d, %d attempts, error %q", run.Step, run.Attempts, run.LastError)
				}
			})
		})
	}
}

func TestRunCannotEndWithAResultUnread(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		w.send("r", `{"calls":[{"id":"c1","tool":"echo","args":{"next":"done"}},{"id":"c2","tool":"pay","args":"c2"}]}`)
		w.pass(time.Minute)
		w.want("c1:done c2:done", "echo c2", "")
		if run := w.run("r"); run.Status != "paused" || !strings.Contains(run.LastError, "unfinished calls (1)") {
			w.Errorf("the run is %s: %s", run.Status, run.LastError)
		}
	})
}

func TestResultsOvertakeAnInputThatEndsTheRun(t *testing.T) {
	test(t, runner.Options{Approve: []string{"pay"}}, func(w *world) {
		w.steps.MaxAttempts = 1
		w.restart()
		w.send("r", callsOf("c1 pay", "c2 refund"))
		w.send("r", `{"next":"done"}`)
		w.decide(admin.ApproveCall, "c1")
		w.equal("status", []string{w.run("r").Status}, "paused")
		_, err := admin.Resume(w.Context(), w.store, "default", "r", "")
		w.must(err)
		w.settle()
		w.want("c1:done c2:done", "c1 c2", "c1:ok c2:ok")
		w.equal("status", []string{w.run("r").Status}, "done")
	})
}

func TestRetryAfterDelaysOnlyItsCall(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		w.behave(func(_ context.Context, r agent.ToolRequest) (json.RawMessage, error) {
			if r.Run == "r" {
				return nil, &agent.OutageError{RetryAfter: 30 * time.Second}
			}
			return nil, nil
		})
		w.send("r", callsOf("c1 pay"))
		w.send("s", callsOf("s1 pay"))
		w.pass(25 * time.Second)
		w.want("c1:pending s1:done", "c1 s1", "")
		w.pass(5 * time.Second)
		w.want("c1:pending s1:done", "c1 s1 c1", "")
	})
}

func TestOutsidersCannotSupplyAResult(t *testing.T) {
	test(t, runner.Options{Approve: []string{"pay"}}, func(w *world) {
		w.send("r", callsOf("c1 pay"))
		forged := executor.Input{Tenant: "default", Agent: "a", Run: "r", Type: agent.TypeCallResult, Source: "call", Data: []byte(`{"id":"c1","status":"ok"}`)}
		if _, err := executor.Submit(w.Context(), w.store, forged); !errors.Is(err, executor.ErrInvalid) {
			w.Errorf("Submit: %v", err)
		}
		if _, err := (admin.Rewinding{Tenant: "default", Run: "r", To: 1, Inject: &forged}).Do(w.Context(), w.store); !errors.Is(err, executor.ErrInvalid) {
			w.Errorf("inject: %v", err)
		}
		device := ingress.Inbound{Tenant: "default", Agent: "a", Run: "r", ID: "x", Type: forged.Type, Source: "call", Data: forged.Data}
		node := device
		node.ID, node.FromNode, node.LSN = "pr:call/"+w.call("c1").ID, "n2", 1
		outcomes, err := executor.Receive(w.Context(), w.store, []ingress.Inbound{device, node})
		w.must(err)
		w.equal("outcomes", each(outcomes, func(o record.Outcome) string { return string(o) }), "dead dead")
		for row := range int64(2) {
			if _, err := admin.Requeue(w.Context(), w.store, admin.Selection{Rows: []int64{2 + row}}, ""); !errors.Is(err, executor.ErrConflict) {
				w.Errorf("Requeue: %v", err)
			}
		}
		w.settle()
		w.want("c1:awaiting_approval", "", "")
	})
}

func TestDeadResultCanBeRequeuedButNotDropped(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		w.agent = func(ctx context.Context, s agent.Step) (agent.Effects, error) {
			if s.Input.Type == agent.TypeCallResult {
				return agent.Effects{}, &agent.Error{Code: agent.Terminal}
			}
			return script(ctx, s)
		}
		w.restart()
		w.send("r", callsOf("c1 pay"))
		result := admin.Selection{Rows: []int64{2}}
		if _, err := admin.Drop(w.Context(), w.store, result, ""); !errors.Is(err, executor.ErrConflict) {
			w.Errorf("Drop: %v", err)
		}
		w.agent = script
		w.restart()
		_, err := admin.Requeue(w.Context(), w.store, result, "")
		w.must(err)
		w.settle()
		w.want("c1:done", "c1", "c1:ok")
	})
}

func TestEventOfACallDoesNotDisturbTheStepInFlight(t *testing.T) {
	t.Parallel()
	for _, status := range []string{"idle", "paused"} {
		t.Run(status, func(t *testing.T) {
			test(t, runner.Options{Approve: []string{"pay"}}, func(w *world) {
				var invocations atomic.Int64
				w.steps.MaxAttempts = 1
				w.agent = func(ctx context.Context, s agent.Step) (agent.Effects, error) {
					if s.Number == 2 {
						invocations.Add(1)
						<-time.After(2 * time.Second)
					}
					return script(ctx, s)
				}
				w.restart()
				w.send("r", callsOf("c1 pay"))
				w.send("r", map[string]string{"idle": `{"events":[{"type":"slow"}]}`, "paused": `{"wrong":1}`}[status])
				w.decide(admin.ApproveCall, "c1")
				w.pass(5 * time.Second)
				if got := w.run("r").Status; invocations.Load() != 1 || got != status {
					w.Errorf("step 2 was invoked %d times, and the run is %s", invocations.Load(), got)
				}
				w.equal("records", w.column("SELECT lsn || '<' || prevlsn FROM outbox"), "1<0 2<1 3<2 4<3 5<4")
			})
		})
	}
}

func TestAgentPausesItsRun(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		w.send("r", `{"state":{"then":`+callsOf("c1 pay")+`},"next":"continue","pause":"budget is used up"}`)
		w.restart()
		if run := w.run("r"); run.Status != "paused" || run.Step != 1 || run.LastError != "budget is used up" {
			w.Fatalf("run %+v", run.RunInfo)
		}
		_, err := admin.Resume(w.Context(), w.store, "default", "r", "")
		w.must(err)
		w.settle()
		w.want("c1:done", "c1", "c1:ok")
	})
}

func TestCallAddsTwoCommits(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		commits := func(inputs ...string) int {
			before, _ := strconv.Atoi(w.column("SELECT commit_seq FROM meta")[0])
			for _, effects := range inputs {
				w.send("r", effects)
			}
			after, _ := strconv.Atoi(w.column("SELECT commit_seq FROM meta")[0])
			return after - before - len(inputs) // without those that store the inputs
		}
		if steps, withCall := commits("{}", "{}"), commits(callsOf("c1 pay")); withCall > steps+2 || steps == 0 {
			w.Errorf("two steps take %d commits, and %d with a call", steps, withCall)
		}
		w.want("c1:done", "c1", "c1:ok")
	})
}

func TestMetrics(t *testing.T) {
	test(t, runner.Options{Approve: []string{"refund"}}, func(w *world) {
		registry := prometheus.NewPedanticRegistry()
		w.options.Metrics = registry
		w.restart()
		registry.MustRegister(w.runner)
		w.behave(fail(errLost))
		w.send("r", callsOf("c1 pay", "c2 refund", "c3 refund"))
		w.behave(fail(errDown))
		w.send("s", callsOf("s1 pay"))
		w.must(testutil.GatherAndCompare(registry, strings.NewReader(`
# HELP postrider_calls Unfinished calls by status.
# TYPE postrider_calls gauge
postrider_calls{status="awaiting_approval"} 2
postrider_calls{status="pending"} 1
postrider_calls{status="started"} 0
postrider_calls{status="uncertain"} 1
# HELP postrider_tool_outage 1 while the tool or server is unreachable and its calls wait.
# TYPE postrider_tool_outage gauge
postrider_tool_outage{tool="echo"} 0
postrider_tool_outage{tool="pay"} 1
postrider_tool_outage{tool="refund"} 0
`), "postrider_calls", "postrider_tool_outage"))
		if problems, err := testutil.GatherAndLint(registry); err != nil || len(problems) > 0 {
			w.Error(problems, err)
		}
	})
}

func TestCallFilters(t *testing.T) {
	test(t, runner.Options{Approve: []string{"refund"}}, func(w *world) {
		w.send("r", callsOf("r1 pay", "r2 refund", "r3 pay"))
		w.send("s", callsOf("s1 pay", "s2 refund"))
		waiting := []string{query.CallAwaitingApproval}
		for want, f := range map[string]query.CallFilter{
			"r2 s2":    {Statuses: waiting},
			"s2":       {Tenant: "default", Run: "s", Statuses: waiting},
			"s1 s2":    {Run: "s"},
			"r1 r3":    {Tenant: "default", Run: "r", Statuses: []string{query.CallDone, query.CallPending}},
			"r1 r3 s1": {Tool: "pay"},
			"r3 s1":    {After: w.call("r2").Row, Limit: 2},
			"":         {Tenant: "other"},
		} {
			list, err := query.Calls(w.Context(), w.store, f)
			w.must(err)
			w.equal(fmt.Sprint(f), each(list, func(c query.CallInfo) string { return c.CallID }), want)
		}
		if _, err := query.Calls(w.Context(), w.store, query.CallFilter{Statuses: []string{"open"}}); !errors.Is(err, executor.ErrInvalid) {
			w.Errorf("unknown status: %v", err)
		}
	})
}
