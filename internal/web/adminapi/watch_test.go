package adminapi_test

import (
	"context"
	"testing"
	"time"

	"postrider/executor/query"
	"postrider/internal/ops"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/internal/web/adminapi"
	"postrider/internal/web/httpapi"
	"postrider/node"
)

func TestEndOfARunNeedsNoScan(t *testing.T) {
	t.Parallel()
	d := startDev(t, t.TempDir())
	api := adminapi.New(httpapi.NewAccess(httpapi.AccessOptions{}), adminapi.Options{Store: d.node.Store()})
	api.StopScans()

	for run, want := range map[string]string{"done": `"status":"done"`, "fail": `"status":"failed"`} {
		d.send(node.Input{Run: run})

		response := make(chan []byte, 1)
		go func() {
			request := httpapi.ResultRequest{Tenant: "default", Agent: "a", Run: run, Wait: time.Hour}
			body, _, _ := api.Result(t.Context(), request)
			response <- body
		}()
		testkit.Eventually(t, "the request waits", func() bool { return api.Waiting() == 1 })

		d.send(node.Input{Run: run, Type: run, Data: []byte(returned)})
		contains(t, testkit.Receive(t, "the result", response), want)
	}
}

func TestDoneRunIsHandedOverWithoutARead(t *testing.T) {
	t.Parallel()
	d := startDev(t, t.TempDir(), shareA)
	api := adminapi.New(httpapi.NewAccess(httpapi.AccessOptions{}), adminapi.Options{Store: d.node.Store()})
	api.StopScans()

	for run, state := range map[string]string{"workflow": returned, "handler": `{"progress":1}`} {
		d.send(node.Input{Run: run})

		response := make(chan []byte, 1)
		go func() {
			response <- api.AwaitNewRun(t.Context(), ops.ResultQuery{Tenant: "default", Agent: "a", Run: run})
		}()
		testkit.Eventually(t, "the request waits", func() bool { return api.Waiting() == 1 })

		d.send(node.Input{Run: run, Type: "done", Data: []byte(state)})
		if got, want := string(testkit.Receive(t, "the result", response)), string(d.result(run)); got != want {
			t.Errorf("the wait has returned %q, and a read %q", got, want)
		}
	}
}

func TestWaitFindsAChildThatWasAskedBeforeIt(t *testing.T) {
	t.Parallel()
	d := startDev(t, t.TempDir(), shareA)
	const asking = `{"postrider_journal":4,"open":[{"id":"t.0","kind":"ask","detach":true}]}`
	d.send(node.Input{Run: "parent", Type: "child", Data: []byte(asking)})
	d.send(node.Input{Agent: "b", Run: "secret", Type: "pay"})

	api := adminapi.New(httpapi.NewAccess(httpapi.AccessOptions{}), adminapi.Options{Store: d.node.Store()})
	response := make(chan []byte, 1)
	go func() {
		request := httpapi.ResultRequest{Tenant: "default", Agent: "a", Run: "parent", Wait: time.Hour}
		body, _, _ := api.Result(t.Context(), request)
		response <- body
	}()
	contains(t, testkit.Receive(t, "the result", response), "in a child workflow, a call awaits approval")
}

func TestEndThatARewindHasUndoneIsNotHandedOver(t *testing.T) {
	t.Parallel()
	d := startDev(t, t.TempDir(), shareA)
	store := d.node.Store()
	d.send(node.Input{Run: "r"})
	d.send(node.Input{Run: "r", Type: "done", Data: []byte(returned)})
	ended, err := query.ReadFamily(t.Context(), store, "default", "a", "r")
	if err != nil {
		t.Fatal(err)
	}
	d.post(runs+"r/rewind", `{"to":1}`)
	next := d.awaitResult(t.Context(), 1, httpapi.ResultRequest{Run: "r"})

	err = store.Write(t.Context(), func(_ context.Context, tx *sqlite.Tx) error { // as if the writer had stalled
		sqlite.Signal(store, tx, ended.Runs[0].Row, sqlite.End{Checkpoint: ended.Latest, State: []byte(returned)})
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}

	d.send(node.Input{Run: "r", Type: "done", Data: []byte(`{"postrider_journal":4,"outcome":{"result":"second"}}`)})
	contains(t, next(), `"result":"second"`)
}
