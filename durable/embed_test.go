package durable_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"go/build"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"postrider/agent"
	"postrider/durable"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/test/testkit"
	"postrider/node"
)

// embedded runs an app on a node in real time, until it is closed or the test ends.
func embedded(t testing.TB, app durable.App, path string, o node.Options) *node.Node {
	t.Helper()
	o.Name = "edge"
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	n, err := app.Open(t.Context(), path, o)
	testkit.Must(t, err)

	var running sync.WaitGroup
	running.Go(func() {
		if err := n.Run(context.Background()); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() {
		testkit.Must(t, n.Close())
		running.Wait()
	})
	return n
}

func embeddedPath(t testing.TB) string { return filepath.Join(t.TempDir(), "edge.db") }

func wantEmbedError(t *testing.T, err, kind error, text string) {
	t.Helper()
	if !errors.Is(err, kind) || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want %v with %q", err, kind, text)
	}
}

func awaitEmbeddedStatus(t *testing.T, n *node.Node, run, status string) {
	t.Helper()
	testkit.Eventually(t, run+" is "+status, func() bool {
		shown, err := query.Show(t.Context(), n.Store(), "default", run)
		return err == nil && shown.Status == status
	})
}

// scripted ends in the way that its data names.
var scripted = durable.NewWorkflow("scripted", func(w *durable.Workflow, how string) ([]string, error) {
	switch how {
	case "decline":
		return nil, &durable.Failure{Text: "the card was declined", Code: "declined"}
	case "leak":
		return nil, errors.New("key=secret")
	case "uncertain":
		return nil, durable.ErrUncertain
	case "panic":
		panic("a bug")
	case "time out":
		return durable.Receive[[]string](w, "go", time.Millisecond)
	case "wait":
		return durable.Receive[[]string](w, "go", time.Hour)
	}
	return []string{how, w.Name()}, nil
})

func TestStartIsSafeToRepeat(t *testing.T) {
	ctx, path := t.Context(), embeddedPath(t)
	for range 2 { // before and after a restart
		n := embedded(t, durable.App{scripted}, path, node.Options{})
		for range 2 {
			testkit.Must(t, scripted.Start(ctx, n, "Order #1", "tea"))
			if out, err := scripted.Result(ctx, n, "Order #1"); err != nil || fmt.Sprint(out) != "[tea Order #1]" {
				t.Fatalf("got %v, %v", out, err)
			}
		}

		wantEmbedError(t, scripted.Start(ctx, n, "Order #1", "coffee"), node.ErrConflict, "Order #1")
		wantEmbedError(t, scripted.Start(ctx, n, "", "tea"), node.ErrInvalid, "needs a name")
		testkit.Must(t, n.Close())
	}
}

func TestResultReportsTheCauseOfAFailure(t *testing.T) {
	var log testkit.Log
	ctx, n := t.Context(), embedded(t, durable.App{scripted}, embeddedPath(t), node.Options{Logger: log.Logger()})
	outcome := func(how string) error {
		testkit.Must(t, scripted.Start(ctx, n, how, how))
		_, err := scripted.Result(ctx, n, how)
		return err
	}

	f, _ := errors.AsType[*durable.Failure](outcome("decline"))
	if f == nil || *f != (durable.Failure{Text: "the card was declined", Code: "declined"}) {
		t.Errorf("got %#v", f)
	}
	f, _ = errors.AsType[*durable.Failure](outcome("leak"))
	if f == nil || f.Code != "" || strings.Contains(f.Text, "secret") || log.Count("key=secret") > 0 {
		t.Errorf("got %#v, and the log:\n%s", f, &log)
	}
	wantEmbedError(t, outcome("time out"), durable.ErrTimeout, "go")
	wantEmbedError(t, outcome("uncertain"), durable.ErrUncertain, "uncertain")

	type cancelFunc func(ctx context.Context, store *node.Store, tenant, run, reason string) (admin.Stopped, error)
	for run, cancel := range map[string]cancelFunc{"cancelled": admin.Cancel, "forced": admin.ForceCancel} {
		result := make(chan error, 1)
		testkit.Must(t, scripted.Start(ctx, n, run, "wait"))
		go func() { _, err := scripted.Result(ctx, n, run); result <- err }()
		awaitEmbeddedStatus(t, n, run, "waiting")

		_, err := cancel(ctx, n.Store(), "default", run, "no stock")
		testkit.Must(t, err)
		wantEmbedError(t, testkit.Receive(t, "the result", result), durable.ErrCancelled, "no stock")
	}
}

func TestResultOutlastsTheJournal(t *testing.T) {
	ctx, path, o := t.Context(), embeddedPath(t), node.Options{Broker: node.Broker{URL: node.BrokerOff}}
	filler := durable.NewWorkflow("filler", func(*durable.Workflow, []byte) (int, error) { return 0, nil })
	n := embedded(t, durable.App{scripted, filler}, path, o)
	testkit.Must(t, errors.Join(scripted.Start(ctx, n, "done", "tea"), scripted.Start(ctx, n, "failed", "decline")))
	awaitEmbeddedStatus(t, n, "done", "done")
	awaitEmbeddedStatus(t, n, "failed", "failed")

	data := make([]byte, node.MinDisk)
	_, _ = rand.Read(data) // it never fails
	testkit.Must(t, filler.Start(ctx, n, "filler", data))
	awaitEmbeddedStatus(t, n, "filler", "done")
	testkit.Must(t, n.Close())

	o.Retention.MaxDisk = node.MinDisk
	n = embedded(t, durable.App{scripted, filler}, path, o)
	for _, run := range []string{"done", "failed"} {
		testkit.Eventually(t, "the journal is gone", func() bool {
			shown, err := query.Show(ctx, n.Store(), "default", run)
			return err == nil && strings.Contains(string(shown.State), `"journal":[]`)
		})
	}

	testkit.Must(t, scripted.Start(ctx, n, "done", "tea"))
	if out, err := scripted.Result(ctx, n, "done"); err != nil || fmt.Sprint(out) != "[tea done]" {
		t.Errorf("got %v, %v", out, err)
	}
	_, err := scripted.Result(ctx, n, "failed")
	if f, ok := errors.AsType[*durable.Failure](err); !ok || f.Code != "declined" {
		t.Errorf("got %v", err)
	}
}

func TestResultDoesNotWaitInVain(t *testing.T) {
	other := durable.NewWorkflow("other", func(*durable.Workflow, int) (int, error) { return 0, nil })
	ctx, path := t.Context(), embeddedPath(t)
	n := embedded(t, durable.App{scripted, other}, path, node.Options{})

	_, err := scripted.Result(ctx, n, "unknown")
	wantEmbedError(t, err, node.ErrNotFound, "no run unknown")

	testkit.Must(t, scripted.Start(ctx, n, "waits", "wait"))
	_, err = other.Result(ctx, n, "waits")
	wantEmbedError(t, err, node.ErrConflict, "belongs to agent scripted")

	_, err = n.Send(ctx, node.Input{Agent: "scripted", Run: "invalid", Type: "start", Data: []byte("1")})
	testkit.Must(t, err)
	_, err = scripted.Result(ctx, n, "invalid")
	wantEmbedError(t, err, node.ErrNotConsumed, "must be of the type string")

	result := make(chan error, 1)
	go func() { _, err := scripted.Result(ctx, n, "waits"); result <- err }()
	awaitEmbeddedStatus(t, n, "waits", "waiting")
	testkit.Must(t, n.Close())
	wantEmbedError(t, testkit.Receive(t, "the result", result), node.ErrStopped, "waits")

	_, err = scripted.Result(ctx, embedded(t, durable.App{other}, path, node.Options{}), "waits")
	wantEmbedError(t, err, node.ErrNotConsumed, "does not host")
}

func TestResultWaitsForAnOperator(t *testing.T) {
	pay := durable.NewTool("pay", func(context.Context, int) (int, error) { return 7, nil }).Approve()
	order := durable.NewWorkflow("order", func(w *durable.Workflow, cents int) (int, error) { return pay.Call(w, cents) })
	ctx, n := t.Context(), embedded(t, durable.App{scripted, pay, order}, embeddedPath(t), node.Options{})

	testkit.Must(t, scripted.Start(ctx, n, "bug", "panic"))
	testkit.Must(t, order.Start(ctx, n, "o", 1))
	testkit.Eventually(t, "the deadline's error names the reason", func() bool {
		brief, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
		defer cancel()
		_, err := scripted.Result(brief, n, "bug")
		wantEmbedError(t, err, context.DeadlineExceeded, "run bug")
		return strings.Contains(err.Error(), "the run is paused: ")
	})

	result := make(chan int, 1)
	go func() { out, _ := order.Result(ctx, n, "o"); result <- out }()
	var held []query.CallInfo
	testkit.Eventually(t, "the call awaits approval", func() bool {
		held, _ = query.Calls(ctx, n.Store(), query.CallFilter{Statuses: []string{query.CallAwaitingApproval}, Limit: 1})
		return len(held) > 0
	})
	_, err := admin.ApproveCall(ctx, n.Store(), held[0].ID, "")
	testkit.Must(t, err)
	if out := testkit.Receive(t, "the result", result); out != 7 {
		t.Errorf("got %d", out)
	}
}

func TestSlowToolsAndFunctionsOverlap(t *testing.T) {
	const runs = 100 // more than the workers
	meet := func() func(context.Context, int) (int, error) {
		arrived, all := make(chan struct{}, runs), make(chan struct{})
		finish := sync.OnceFunc(func() { close(all) })
		return func(ctx context.Context, i int) (int, error) {
			if arrived <- struct{}{}; len(arrived) == runs {
				finish()
			}
			select {
			case <-all:
				return i, nil
			case <-ctx.Done():
				return 0, ctx.Err()
			}
		}
	}
	tool, function := durable.NewTool("tool", meet()), meet()
	both := durable.NewWorkflow("both", func(w *durable.Workflow, i int) (int, error) {
		if _, err := tool.Call(w, i); err != nil {
			return 0, err
		}
		return durable.Run(w, "function", i, function)
	})

	n := embedded(t, durable.App{tool, both}, embeddedPath(t), node.Options{})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	var clients sync.WaitGroup
	for i := range runs {
		clients.Go(func() {
			err := both.Start(ctx, n, fmt.Sprint(i), i)
			if out, resultErr := both.Result(ctx, n, fmt.Sprint(i)); out != i || errors.Join(err, resultErr) != nil {
				t.Errorf("run %d: got %d, %v, %v", i, out, err, resultErr)
			}
		})
	}
	clients.Wait()
}

func TestEmbeddedNodeReportsStrandedRuns(t *testing.T) {
	ctx, path := t.Context(), embeddedPath(t)
	n := embedded(t, durable.App{scripted}, path, node.Options{})
	testkit.Must(t, scripted.Start(ctx, n, "old", "wait"))
	awaitEmbeddedStatus(t, n, "old", "waiting")
	testkit.Must(t, n.Close())

	var log testkit.Log
	edited := durable.NewWorkflow("scripted", func(w *durable.Workflow, _ string) (int, error) { return 1, w.Sleep(0) })
	n = embedded(t, durable.App{edited}, path, node.Options{Listen: "127.0.0.1:0", Logger: log.Logger()})
	isReported := func() bool {
		_, body, err := testkit.Fetch(ctx, "http://"+n.HTTPAddr()+"/readyz")
		testkit.Must(t, err)
		return strings.Contains(string(body), "cannot continue run old")
	}
	testkit.Eventually(t, "health and the log name the run", func() bool {
		return isReported() && log.Count("the code cannot continue a run") == 1
	})

	_, err := admin.Cancel(ctx, n.Store(), "default", "old", "")
	testkit.Must(t, err)
	testkit.Eventually(t, "health recovers", func() bool { return !isReported() })
}

func TestOpenRefusesANameOfTheOptions(t *testing.T) {
	_, err := durable.App{scripted}.Open(t.Context(), embeddedPath(t), node.Options{
		Name: "edge", Agents: map[string]agent.Agent{"scripted": struct{ agent.Agent }{}},
	})
	if err == nil || !strings.Contains(err.Error(), "the agent scripted is built into this program") {
		t.Errorf("got %v", err)
	}
}

func TestEmbeddingDoesNotLinkTheCommandLine(t *testing.T) {
	importers := map[string]string{"postrider/durable": ""}
	for queue := []string{"postrider/durable"}; len(queue) > 0; queue = queue[1:] {
		p, err := build.ImportDir(filepath.Join("..", strings.TrimPrefix(queue[0], "postrider/")), 0)
		testkit.Must(t, err)

		for _, path := range p.Imports {
			if _, seen := importers[path]; !seen && strings.HasPrefix(path, "postrider/") {
				queue = append(queue, path)
			}
			importers[path] = queue[0]
		}
	}

	if importers["postrider/executor"] == "" {
		t.Error("the search has missed indirect imports")
	}
	for path, importer := range importers {
		for _, banned := range []string{"postrider/internal/cli", "postrider/internal/host/app", "github.com/spf13/"} {
			if strings.HasPrefix(path, banned) {
				t.Errorf("%s imports %s", importer, path)
			}
		}
	}
}
