package cli_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"postrider/durable"
	"postrider/durable/cli"
	"postrider/internal/test/testkit"
	"postrider/node"
)

// serviceMain is the shop with a Serve that behaves as named.
func serviceMain(behavior string) {
	charge := durable.NewTool("charge", func(context.Context, int) (string, error) { return "paid", nil })
	sale := durable.NewWorkflow("sale", charge.Call)
	wait := durable.NewWorkflow("wait", func(w *durable.Workflow, _ int) (bool, error) {
		return durable.Receive[bool](w, "never", durable.Forever)
	})

	var log *slog.Logger
	setup := func(_ context.Context, l *slog.Logger) (func() error, error) {
		log = l
		return func() error { log.Info("disconnecting"); return nil }, nil
	}

	calls := 0
	serve := func(ctx context.Context, n *node.Node) error {
		server := &http.Server{Addr: "127.0.0.1:0"}
		log.Info("entered Serve")

		switch behavior {
		case "last request":
			<-ctx.Done()
			calls++
			ctx, run := context.WithoutCancel(ctx), fmt.Sprint("last-", calls)
			if err := sale.Start(ctx, n, run, 5); err != nil {
				return err
			}
			receipt, err := sale.Result(ctx, n, run)
			log.Info("answered", "run", run, "receipt", receipt)
			return err
		case "endless request":
			ctx := context.WithoutCancel(ctx)
			if err := wait.Start(ctx, n, "w", 0); err != nil {
				return err
			}
			_, err := wait.Result(ctx, n, "w")
			log.Info("answered", "err", err)
			return err
		case "closes":
			context.AfterFunc(ctx, func() { _ = server.Close() })
			return server.ListenAndServe()
		case "ignores":
			return server.ListenAndServe()
		case "returns":
			context.AfterFunc(ctx, func() { log.Info("context ended") })
			return nil
		case "fails":
			return fmt.Errorf("no port: %w", context.Canceled)
		case "closes early":
			return net.ErrClosed
		case "fails late":
			<-ctx.Done()
			return errors.New("not flushed")
		}
		panic("no route")
	}
	cli.Main(durable.App{charge, sale, wait}, cli.Options{Setup: setup, Serve: serve})
}

// startService returns once Serve has been called.
func (p *program) startService(behavior, command string) *service {
	p.t.Helper()
	p.version = "serve " + behavior
	s := p.start(command)
	testkit.Eventually(p.t, "Serve is called", func() bool { return s.Count("entered Serve") > 0 })
	return s
}

func TestSignalStopsServeThenTheNodeThenCleansUp(t *testing.T) {
	const impatient = serve + " --stop-timeout 50ms"
	for _, c := range []struct {
		behavior, command string
		code              int
		output            string
	}{
		{"last request", serve, 0, `(?s)answered.*receipt=paid.*disconnecting\n$`},
		{"endless request", impatient, 0, `(?s)has not returned.*answered.*the node has stopped.*disconnecting\n$`},
		{"closes", serve, 0, `disconnecting\n$`},
		{"ignores", impatient, 0, `(?s)has not returned.*disconnecting\n$`},
		{"fails late", serve, 1, `disconnecting\nshop: serve: not flushed\n$`},
	} {
		t.Run(c.behavior, func(t *testing.T) {
			p := newProgram(t)
			s := p.startService(c.behavior, c.command)
			if c.behavior == "endless request" {
				p.await("runs show w", "never")
			}

			if code := s.stop(syscall.SIGTERM); code != c.code {
				t.Errorf("exit code %d, want %d", code, c.code)
			}
			match(t, s.String(), c.output)
		})
	}
}

func TestFailureOfServeStopsTheNode(t *testing.T) {
	for behavior, output := range map[string]string{
		"fails":        `disconnecting\nshop: serve: no port: context canceled\n$`,
		"closes early": `disconnecting\nshop: serve: use of closed network connection\n$`,
		"panics":       `(?s)serve_test.go:\d+.*disconnecting\nshop: serve: panic: no route\n$`,
	} {
		t.Run(behavior, func(t *testing.T) {
			p := newProgram(t)
			p.version = "serve " + behavior
			p.want(1, serve+" --listen off", output)
			p.want(0, "runs ls") // which does not call Serve
		})
	}
}

func TestNodeOutlivesAServeThatReturnsNil(t *testing.T) {
	p := newProgram(t)
	s := p.startService("returns", serve)

	p.want(0, "send sale s --type start --data 5")
	p.await("runs show s", "status +done")
	if s.Count("context ended") > 0 {
		t.Error("the context has ended before a signal")
	}
	if code := s.stop(syscall.SIGINT); code != 0 {
		t.Errorf("exit code %d", code)
	}
}

func TestFailureOfTheNodeEndsServe(t *testing.T) {
	p := newProgram(t)
	s := p.startService("fails late", serve)

	testkit.Must(t, os.Remove(filepath.Join(p.dir, "postrider.db")))
	if err := s.cmd.Wait(); err == nil {
		t.Error("the exit code is 0")
	}
	match(t, s.String(), `(?s)disconnecting\nshop: .+serve: not flushed`)
}

func TestServeGetsTheNodeThatDevRestarts(t *testing.T) {
	p := newProgram(t)
	p.addApp(`{"agents": [{"name": "clerk"}]}`)
	s := p.startService("last request", "dev --mqtt 127.0.0.1:0")

	p.addApp(`{"agents": [{"name": "clerk"}, {"name": "porter"}]}`)
	testkit.Eventually(t, "Serve is called again", func() bool { return s.Count("entered Serve") == 2 })
	if code := s.stop(syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d", code)
	}
	match(t, s.String(), `(?s)run=last-1 receipt=paid.*run=last-2 receipt=paid`)
}

func TestDevDoesNotLeaveServeWithAClosedNode(t *testing.T) {
	p := newProgram(t)
	p.addApp(`{"agents": [{"name": "clerk"}]}`)
	s := p.startService("ignores", "dev --mqtt 127.0.0.1:0 --stop-timeout 50ms")

	p.addApp(`{"agents": [{"name": "clerk"}, {"name": "porter"}]}`)
	if err := s.cmd.Wait(); err == nil {
		t.Error("the exit code is 0")
	}
	match(t, s.String(), "shop: restart the node: the program's Serve ignores the end of its context")
}
