package adminapi_test

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/fold"
	"postrider/internal/sqlite"
	"postrider/internal/test/bintest"
	"postrider/internal/test/leaktest"
	"postrider/internal/test/testkit"
	"postrider/internal/web/adminapi"
	"postrider/internal/web/httpapi"
	"postrider/node"
)

// The commands run in the real binary. If these tests imported package cli, Go would compile it a second time.
func TestMain(m *testing.M) { leaktest.Main(bintest.Tests{M: m}) }

const (
	adminToken = "admin-token-for-tests"
	inputToken = "input-token-for-tests"

	// odd changes if it is decoded and encoded again.
	odd    = "{ \"big\" :9007199254740993,\t\"f\": 1.50, \"s\":\"<\\u00e9>\" }"
	runs   = "/v1/tenants/default/agents/a/runs/"
	device = "hall%2Fsensor%201" // "hall/sensor 1"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// step keeps its input as the state and publishes it. Some input types make it do more.
func step(_ context.Context, s agent.Step) (agent.Effects, error) {
	in := s.Input
	e := agent.Effects{State: in.Data, Events: []agent.Event{{Type: "got", Data: in.Data}}, Cancellable: s.Run == "long"}
	switch in.Type {
	case "terminal", "retryable", "broken":
		return e, &agent.Error{Code: agent.Code(in.Type), Message: "out of paper"}
	case "done":
		e.Next = agent.Done
	case "pay", "flaky":
		e.Calls = []agent.Call{{Tool: in.Type, Args: in.Data}}
	case "fail":
		e.Next, e.Events = agent.Fail, []agent.Event{{Type: "workflow.failed", Data: []byte(`{"cause":"failure","code":402}`)}}
	case "start":
		if string(in.Data) == "0" {
			return e, &agent.Error{Code: agent.Terminal, Message: "invalid input"}
		}
	case "child":
		e.Commands = []agent.Command{{ID: "ask:t.0", Agent: "b", Run: "secret", Type: "start", Data: []byte("1")}}
	case "undo":
		e.State = []byte(`{"postrider_journal":4,"journal":[{"step":1,"tag":"t","kind":"start","ops":["fail","resume void"]}]}`)
		e.Pause = "the compensation void has failed"
	case "quiet":
		e = agent.Effects{}
	case "everything":
		e.Commands = []agent.Command{{Type: "timer", In: 24 * testkit.Timeout}, {Agent: "a@far", Run: "r", Type: "order", Data: in.Data}}
		e.Messages = []agent.Message{{Topic: "lamp/set", Payload: []byte{0xff}}}
	}
	return e, nil
}

func tokenFile(t *testing.T, token string) string {
	path := filepath.Join(t.TempDir(), "token")
	must(t, os.WriteFile(path, []byte(token), 0o600))
	return path
}

// start calls run in a goroutine. stop, or the end of the test, cancels it and expects nil.
func start(t *testing.T, run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := testkit.Receive(t, "shutdown", done); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(stop)
	return stop
}

// dev is a running node with a broker and a fold, and a client for it.
type dev struct {
	*client
	node *node.Node
	stop func()
}

func nodePath(dir string) string { return filepath.Join(dir, "node.db") }

func startDev(t *testing.T, dir string, adjust ...func(*node.Options)) *dev {
	t.Helper()
	o := node.Options{
		Name: "n1", Dev: &node.Dev{}, Listen: "127.0.0.1:0", TokenFile: tokenFile(t, inputToken), AdminTokenFile: tokenFile(t, adminToken),
		Agents: map[string]agent.Agent{"a": agent.Func(step), "b": agent.Func(step)},
		Tools: agent.Tools{
			"pay": agent.ToolFunc(func(_ context.Context, r agent.ToolRequest) (json.RawMessage, error) { return r.Args, nil }),
			"flaky": agent.ToolFunc(func(context.Context, agent.ToolRequest) (json.RawMessage, error) {
				return nil, &agent.UncertainError{Err: errors.New("connection lost")}
			}),
		},
		Calls: node.Calls{Approve: []string{"pay"}}, Steps: node.Steps{MaxAttempts: 1},
		Logger: slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelError})),
	}
	for _, change := range adjust {
		change(&o)
	}
	n, err := node.Open(t.Context(), nodePath(dir), o)
	must(t, err)
	stop := start(t, func(ctx context.Context) error { return errors.Join(n.Run(ctx), n.Close()) })
	return &dev{newClient(t, n.HTTPAddr()), n, stop}
}

// send stores an input, and waits until it is consumed or needs an operator.
func (d *dev) send(in node.Input) {
	d.t.Helper()
	if in.Agent == "" {
		in.Agent = "a"
	}
	ctx, cancel := context.WithTimeout(d.t.Context(), testkit.Timeout)
	defer cancel()
	sent, err := d.node.Send(ctx, in)
	must(d.t, err)
	if err := d.node.Wait(ctx, sent); !errors.Is(err, node.ErrNotConsumed) {
		must(d.t, err)
	}
}

// call waits until the run has a call with the status, and returns the call's ID.
func (d *dev) call(run, status string) (id string) {
	d.t.Helper()
	testkit.Eventually(d.t, "a call of "+run+" that is "+status, func() bool {
		calls, err := query.Calls(d.t.Context(), d.node.Store(), query.CallFilter{Run: run, Statuses: []string{status}})
		must(d.t, err)
		if len(calls) > 0 {
			id = calls[0].ID
		}
		return id != ""
	})
	return id
}

// settle waits until the fold has everything that the node has committed. It sends one more input to find out.
func (d *dev) settle() {
	d.t.Helper()
	testkit.Eventually(d.t, "an empty outbox", func() bool { return field[int](d.t, d.get("/v1/outbox/stats"), "pending") == 0 })
	d.send(node.Input{Tenant: "last", Run: "last", Type: "done"})
	testkit.Eventually(d.t, "the last run in the fold", func() bool {
		list := items(d.t, d.get("/v1/fold/runs?tenant=last"))
		return len(list) == 1 && field[string](d.t, list[0], "status") == "done"
	})
}

// sample is a stopped node and its fold, with something in every list.
type sample struct {
	dir       string
	abandoned string            // the branch of run "long" that holds its abandoned step 3
	calls     map[string]string // IDs by run
}

func newSample(t *testing.T) sample {
	s := sample{dir: t.TempDir(), calls: map[string]string{}}
	d := startDev(t, s.dir)
	for _, id := range []string{"one", "two", "three"} {
		d.send(node.Input{Run: "long", ID: id, Data: []byte(odd)})
	}
	testkit.Eventually(t, "three events in the fold", func() bool { return len(items(t, d.get("/v1/fold/events?run=long&type=got"))) == 3 })
	rewound, err := admin.Rewind(t.Context(), d.node.Store(), "default", "long", 2, "")
	must(t, err)
	s.abandoned = rewound.Parent
	d.send(node.Input{Run: "long", ID: "all", Type: "everything", Data: []byte(odd)})
	d.send(node.Input{Run: "hall/sensor 1", Data: []byte(odd)})
	for _, tenant := range []string{"default", "other"} {
		d.send(node.Input{Tenant: tenant, Run: "ended", Type: "done"})
		for _, run := range []string{"x", "y"} {
			d.send(node.Input{Tenant: tenant, Run: "dead-" + run, Type: "terminal", Data: []byte(odd)})
			d.send(node.Input{Tenant: tenant, Run: "paused-" + run, Agent: "b", Type: "retryable"})
		}
	}
	d.send(node.Input{Tenant: "shop", Run: "void", Type: "undo"})
	d.send(node.Input{Run: "stale", Agent: "b", Type: "retryable"})
	for _, run := range []string{"paid", "pay-x", "pay-y"} {
		d.send(node.Input{Run: run, Type: "pay", Data: []byte(odd)})
		s.calls[run] = d.call(run, query.CallAwaitingApproval)
	}
	_, err = admin.ApproveCall(t.Context(), d.node.Store(), s.calls["paid"], "")
	must(t, err)
	testkit.Eventually(t, "the result of a call", func() bool { return field[int](t, d.get(runs+"paid"), "step") == 2 })
	for _, run := range []string{"flaky-x", "flaky-y", "flaky-z"} {
		d.send(node.Input{Run: run, Type: "flaky"})
		s.calls[run] = d.call(run, query.CallUncertain)
	}
	d.settle()
	d.stop()

	db, err := sql.Open("sqlite", nodePath(s.dir))
	must(t, err)
	defer db.Close()
	_, err = db.Exec(`INSERT INTO dead (branch, lsn, record, reason, attempts, first_us, last_us, last_error)
			SELECT o.branch, o.lsn, o.id, 'poison', 3, 1, 1, 'cause of ' || r.name FROM outbox o JOIN branch b ON b.id = o.branch JOIN run r ON r.id = b.run
			WHERE o.type = 'got' AND r.name LIKE 'flaky-_';
		INSERT INTO fold SELECT column1, unixepoch() * 1000000, unixepoch() * 1000000, 0, 0, 0, '{"scope":{},"seqs":{}}' FROM (VALUES ('east'), ('west'))`)
	must(t, err)
	return s
}

// idle is an API on databases that no node or fold changes.
type idle struct {
	*client
	store *sqlite.Store
	fold  *fold.Fold
}

// serveIdle serves the databases in dir. adjust may change the options.
func serveIdle(t *testing.T, dir string, adjust ...func(*adminapi.Options)) idle {
	t.Helper()
	store, err := node.OpenStore(t.Context(), nodePath(dir), node.StoreOptions{})
	must(t, err)
	t.Cleanup(func() { store.Close() })
	f, err := fold.Open(t.Context(), node.DevFoldPath(nodePath(dir)), fold.Options{})
	must(t, err)
	t.Cleanup(func() { f.Close() })
	o := adminapi.Options{Store: store, Fold: f}
	for _, change := range adjust {
		change(&o)
	}
	server, err := httpapi.Listen("127.0.0.1:0", nil)
	must(t, err)
	access := httpapi.NewAccess(httpapi.AccessOptions{Open: true})
	server.UseAdmin(httpapi.Admin{Access: access, API: adminapi.New(access, o)})
	start(t, func(ctx context.Context) error { return server.Run(ctx, prometheus.NewRegistry(), nil) })
	return idle{newClient(t, server.Addr()), store, f}
}
