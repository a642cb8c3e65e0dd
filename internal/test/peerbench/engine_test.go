package peerbench

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/dbos-inc/dbos-transact-golang/dbos"
	restate "github.com/restatedev/sdk-go"
	"github.com/restatedev/sdk-go/server"

	"postrider/durable"
	"postrider/internal/test/benchtest"
	"postrider/internal/test/testkit"
	"postrider/node"
)

const (
	operations = 10
	maxAtOnce  = 32
)

func increment(_ context.Context, n int) (int, error) { return n + 1, nil }

// startApp starts a node without a broker, and returns a function that runs a workflow on it.
func startApp(b *testing.B, operation string) func() (int, error) {
	tool := durable.NewTool("increment", increment)
	addTen := durable.NewWorkflow("add", func(w *durable.Workflow, n int) (_ int, err error) {
		for i := 0; i < operations && err == nil; i++ {
			if operation == "call" {
				n, err = tool.Call(w, n)
			} else {
				n, err = durable.Run(w, "increment", n, increment)
			}
		}
		return n, err
	})

	options := node.Options{Name: "bench", Logger: slog.New(slog.DiscardHandler)}
	n, err := durable.App{tool, addTen}.Open(b.Context(), filepath.Join(b.TempDir(), "node.db"), options)
	benchtest.Must(b, err)

	var running sync.WaitGroup
	running.Go(func() {
		if err := n.Run(b.Context()); err != nil {
			b.Error(err)
		}
	})
	b.Cleanup(func() {
		running.Wait()
		benchtest.Must(b, n.Close())
	})

	return func() (int, error) {
		ctx, cancel := context.WithTimeout(b.Context(), testkit.Timeout)
		defer cancel()

		run := rand.Text()
		if err := addTen.Start(ctx, n, run, 0); err != nil {
			return 0, err
		}
		return addTen.Result(ctx, n, run)
	}
}

// addTenInDBOS has numbers as text, for the serializer verbatim.
func addTenInDBOS(ctx dbos.Context, number string) (_ string, err error) {
	for i := 0; i < operations && err == nil; i++ {
		number, err = dbos.RunAsStep(ctx, func(context.Context) (string, error) {
			n, err := strconv.Atoi(number)
			return strconv.Itoa(n + 1), err
		}, dbos.WithStepName("increment"))
	}
	return number, err
}

func (p *peer) addTen() (int, error) {
	handle, err := dbos.RunWorkflow(p.ctx, addTenInDBOS, "0")
	if err != nil {
		return 0, err
	}

	number, err := handle.GetResult(dbos.WithHandleTimeout(testkit.Timeout))
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(number)
}

func addTenInRestate(ctx restate.WorkflowContext, n int) (int, error) {
	for range operations {
		next, err := restate.Run(ctx, func(ctx restate.RunContext) (int, error) { return increment(ctx, n) })
		if err != nil {
			return 0, err
		}
		n = next
	}
	return n, nil
}

// startRestateApp serves the workflow at a host:port, and returns a function that runs it through the server's ingress.
// The server and the app keep one bidirectional HTTP/2 stream for each workflow, so nothing is replayed. The build tag
// nethttpomithttp2 would prevent that.
func startRestateApp(b *testing.B, address, ingress string) func() (int, error) {
	addTen := restate.NewWorkflow("add").Handler("run", restate.NewWorkflowHandler(addTenInRestate))
	app := server.NewRestate().WithLogger(slog.DiscardHandler, true).Bind(addTen)

	var running sync.WaitGroup
	running.Go(func() {
		if err := app.Start(b.Context(), address); err != nil {
			b.Error(err)
		}
	})
	b.Cleanup(running.Wait)

	client := http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: maxAtOnce}, Timeout: testkit.Timeout}
	return func() (int, error) {
		response, err := client.Post(ingress+"/add/"+rand.Text()+"/run", "application/json", strings.NewReader("0"))
		if err != nil {
			return 0, err
		}
		defer response.Body.Close()

		text, err := io.ReadAll(response.Body)
		if err != nil {
			return 0, err
		}
		if response.StatusCode != http.StatusOK {
			return 0, fmt.Errorf("run a workflow on Restate: %s: %s", response.Status, text)
		}
		return strconv.Atoi(string(text))
	}
}
