package runner_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/executor"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/executor/runner"
	"postrider/internal/sqlite"
	"postrider/internal/test/leaktest"
	"postrider/internal/test/testkit"
	"postrider/internal/trait"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// script is an agent whose inputs are the effects that it returns. Its state lists the results of its lineage. The result of
// the tool echo, the reason of a cancellation, and the state {"then": …} before a step without input, hold effects too.
func script(_ context.Context, s agent.Step) (agent.Effects, error) {
	var state struct {
		Results []agent.CallResult `json:"results"`
		Then    json.RawMessage    `json:"then,omitempty"`
	}
	if err := json.Unmarshal(s.State, &state); err != nil {
		return agent.Effects{}, err
	}
	effects := state.Then
	state.Then = nil
	if s.Input != nil {
		effects = s.Input.Data
	}
	if s.Cancelled {
		var cancellation struct{ Reason string }
		if err := json.Unmarshal(s.Input.Data, &cancellation); err != nil {
			return agent.Effects{}, err
		}
		effects = []byte(cancellation.Reason)
	}
	if s.Input != nil && s.Input.Type == agent.TypeCallResult {
		var r agent.CallResult
		if err := json.Unmarshal(s.Input.Data, &r); err != nil {
			return agent.Effects{}, err
		}
		state.Results, effects = append(state.Results, r), []byte("{}")
		if r.Tool == "echo" && r.Status == agent.CallOK {
			effects = r.Result
		}
	}
	e, err := agent.DecodeEffects(effects)
	if err != nil || e.State != nil {
		return e, err
	}
	e.State, err = json.Marshal(state)
	return e, err
}

// world is an executor and a runner on one database, on the time of a synctest bubble. Its tools are pay, refund and echo.
type world struct {
	*testing.T
	store    *sqlite.Store
	options  runner.Options
	steps    executor.Options
	agent    agent.Func
	workflow bool // the agent is declared as one
	tools    agent.Tools
	behavior agent.ToolFunc // of pay and refund; nil: they return their arguments
	runner   *runner.Runner
	stop     func()
	cause    error // of stop

	mu       sync.Mutex
	requests []agent.ToolRequest
}

type declared struct {
	agent.Func
	workflow bool
}

func (d declared) Traits() trait.Set { return trait.Set{Workflow: d.workflow} }

func test(t *testing.T, o runner.Options, body func(w *world)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := &world{T: t, store: testkit.NewStore(t, sqlite.Options{}), options: o, agent: script, stop: func() {}}
		tool := agent.ToolFunc(func(ctx context.Context, r agent.ToolRequest) (json.RawMessage, error) {
			w.mu.Lock()
			w.requests = append(w.requests, r)
			behavior := w.behavior
			w.mu.Unlock()
			if behavior == nil || r.Tool == "echo" {
				return r.Args, nil
			}
			return behavior(ctx, r)
		})
		w.tools = agent.Tools{"pay": tool, "refund": tool, "echo": tool}
		defer func() { w.stop() }()
		w.restart()
		body(w)
	})
}

func (w *world) must(err error) {
	w.Helper()
	testkit.Must(w, err)
}

// restart starts the executor and the runner with the current settings.
func (w *world) restart() {
	w.stop()
	log := slog.New(slog.NewTextHandler(w.Output(), nil))
	var e *executor.Executor
	o, steps := w.options, w.steps
	o.Logger = log
	o.WriteOutcome = func(ctx context.Context, unit sqlite.Unit) error { return e.WriteOutcome(ctx, unit) }
	o.WriteResult = func(ctx context.Context, r *runner.Result, unit sqlite.Unit) error {
		return e.WriteResult(ctx, r, unit)
	}
	o.Unattended = func() []string { return e.Unattended() }
	o.IsWorkflow = func(name string) bool { return e.IsWorkflow(name) }
	r := runner.New(w.store, w.tools, o)
	steps.Logger, steps.Calls = log, r
	e = executor.New(w.store, "n1", map[string]agent.Agent{"a": declared{w.agent, w.workflow}}, steps)
	w.must(e.Register(w.Context()))
	ctx, cancel := context.WithCancelCause(w.Context())
	var wg sync.WaitGroup
	for _, run := range []func(context.Context) error{e.Run, r.Run} {
		wg.Go(func() {
			if err := run(ctx); err != nil && ctx.Err() == nil {
				w.Error(err)
			}
		})
	}
	w.runner, w.stop = r, func() { cancel(w.cause); wg.Wait() }
	w.settle()
}

// pass lets time pass, and waits until nothing more happens.
func (w *world) pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// settle waits for both polls.
func (w *world) settle() { w.pass(450 * time.Millisecond) }

func (w *world) behave(f agent.ToolFunc) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.behavior = f
}

// block makes pay and refund wait for their error from the returned channel.
func (w *world) block() chan<- error {
	outcome := make(chan error)
	w.behave(func(ctx context.Context, r agent.ToolRequest) (json.RawMessage, error) {
		select {
		case err := <-outcome:
			return r.Args, err
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	})
	return outcome
}

func (w *world) submit(run, effects string) {
	w.Helper()
	_, err := executor.Submit(w.Context(), w.store, executor.Input{Tenant: "default", Agent: "a", Run: run, Type: "do", Data: []byte(effects)})
	w.must(err)
}

func (w *world) send(run, effects string) {
	w.Helper()
	w.submit(run, effects)
	w.settle()
}

// callsOf returns effects with one call for each "ID TOOL [parallel] [EXPIRY]". The arguments are the ID.
func callsOf(list ...string) string {
	var calls []string
	for _, c := range list {
		words := strings.Fields(c)
		call := fmt.Sprintf(`{"id":%q,"tool":%q,"args":%[1]q`, words[0], words[1])
		for _, option := range words[2:] {
			if option == "parallel" {
				call += `,"parallel":true`
			} else {
				call += fmt.Sprintf(`,"expires_in":%q`, option)
			}
		}
		calls = append(calls, call+"}")
	}
	return `{"calls":[` + strings.Join(calls, ",") + `]}`
}

// with adds fields to effects.
func with(effects, fields string) string { return "{" + fields + "," + effects[1:] }

func (w *world) calls() []query.CallInfo {
	w.Helper()
	list, err := query.Calls(w.Context(), w.store, query.CallFilter{Limit: 10_000})
	w.must(err)
	return list
}

// call returns the newest call to which the agent gave the ID.
func (w *world) call(id string) query.CallInfo {
	w.Helper()
	for _, c := range slices.Backward(w.calls()) {
		if c.CallID == id {
			return c
		}
	}
	w.Fatalf("no call %s", id)
	return query.CallInfo{}
}

func (w *world) run(name string) query.RunDetail {
	w.Helper()
	d, err := query.Show(w.Context(), w.store, "default", name)
	w.must(err)
	return d
}

func (w *world) results(run string) []agent.CallResult {
	w.Helper()
	var state struct{ Results []agent.CallResult }
	w.must(json.Unmarshal(w.run(run).State, &state))
	return state.Results
}

func (w *world) performed() []agent.ToolRequest {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.requests)
}

func (w *world) equal(what string, got []string, want string) {
	w.Helper()
	if got := strings.Join(got, " "); got != want {
		w.Fatalf("%s: got %q, want %q", what, got, want)
	}
}

func each[T any](list []T, f func(T) string) (out []string) {
	for _, v := range list {
		out = append(out, f(v))
	}
	return out
}

// want checks the status of every call, the arguments that the tools have received, and the results in the state of run r.
func (w *world) want(statuses, performed, results string) {
	w.Helper()
	w.equal("calls", each(w.calls(), func(c query.CallInfo) string { return c.CallID + ":" + c.Status }), statuses)
	w.equal("performed", each(w.performed(), func(r agent.ToolRequest) string {
		if r.Tool == "echo" {
			return "echo"
		}
		return strings.Trim(string(r.Args), `"`)
	}), performed)
	w.equal("results", each(w.results("r"), func(r agent.CallResult) string { return r.ID + ":" + string(r.Status) }), results)
}

func (w *world) contains(what, got, want string) {
	w.Helper()
	if !strings.Contains(got, want) {
		w.Fatalf("%s is %q, which lacks %q", what, got, want)
	}
}

// decide applies admin.ApproveCall, RejectCall or RetryCall.
func (w *world) decide(do func(context.Context, *sqlite.Store, string, string) (admin.Decided, error), id string) {
	w.Helper()
	_, err := do(w.Context(), w.store, w.call(id).ID, "")
	w.must(err)
	w.settle()
}

func (w *world) resolve(id, result string) {
	w.Helper()
	_, err := admin.ResolveCall(w.Context(), w.store, w.call(id).ID, []byte(result), "")
	w.must(err)
	w.settle()
}

// rewind rewinds run r, and resumes it if that has paused it.
func (w *world) rewind(to int64) admin.Rewound {
	w.Helper()
	out, err := admin.Rewind(w.Context(), w.store, "default", "r", to, "")
	w.must(err)
	if out.Paused {
		w.resume()
	}
	w.settle()
	return out
}

// column returns the results of a query as text.
func (w *world) column(query string, args ...any) (list []string) {
	w.Helper()
	rows, err := w.store.Reader().QueryContext(w.Context(), query, args...)
	w.must(err)
	defer rows.Close()
	for rows.Next() {
		list = append(list, "")
		w.must(rows.Scan(&list[len(list)-1]))
	}
	w.must(rows.Err())
	return list
}

// events returns the statuses in the events about a call that consumers end up with. Nothing is shipped in these tests, so a
// rewind withholds all that it retracts.
func (w *world) events(c query.CallInfo) []string {
	w.Helper()
	return w.column(`SELECT substr(o.type, length('postrider.call.') + 1) FROM outbox o JOIN record_state s USING (id)
		WHERE o.subject = ? AND s.state = 'pending' ORDER BY s.gen, s.lsn`, c.ID)
}

func (w *world) exec(statement string, args ...any) {
	w.Helper()
	w.must(w.store.Write(w.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, statement, args...)
		return err
	}))
}
