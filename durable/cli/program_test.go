package cli_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"postrider/durable"
	"postrider/durable/cli"
	"postrider/internal/test/apptest"
	"postrider/internal/test/testkit"
)

// TestMain runs the shop if the test binary was started under that name. SHOP_VERSION stands for an edit of its code.
func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == "shop" {
		shopMain(os.Getenv("SHOP_VERSION"))
	}
	if len(os.Args) == 3 && os.Args[1] == "fake-app" {
		os.Exit(apptest.Main(os.Args[2]))
	}
	os.Exit(m.Run())
}

type Order struct {
	Cents int `json:"cents"`
}

func shopMain(version string) {
	if behavior, isService := strings.CutPrefix(version, "serve "); isService {
		serviceMain(behavior)
	}
	if scripts, hasTables := strings.CutPrefix(version, "tables "); hasTables {
		tablesMain(scripts)
	}

	flags := flag.NewFlagSet("", flag.ContinueOnError)
	bankURL := flags.String("bank-url", "none", "`URL` of the bank")
	if name, clashes := strings.CutPrefix(version, "flag "); clashes {
		flags.Bool(name, false, "")
	}

	var bank string
	setup := func(_ context.Context, log *slog.Logger) (func() error, error) {
		log.Info("connecting, as postrider serve would not")
		if bank = *bankURL; bank == "down" {
			return nil, fmt.Errorf("the bank is down: %w", context.DeadlineExceeded)
		}
		return func() error { log.Info("disconnecting"); return nil }, nil
	}
	charge := durable.NewTool("charge", func(context.Context, Order) (string, error) { return "paid at " + bank, nil })
	refund := durable.NewTool("refund", func(context.Context, Order) (string, error) { return "", nil })
	if version == "lost" {
		charge = durable.NewTool("charge", func(context.Context, Order) (string, error) { return "", io.EOF })
		cli.Main(shop(version, charge, refund), cli.Options{})
	}

	cli.Main(shop(version, charge.Idempotent().Describe("Charges the card."), refund.Approve()),
		cli.Options{Flags: flags, Setup: setup})
}

func shop(version string, charge, refund durable.Tool[Order, string]) durable.App {
	order := durable.NewWorkflow("order", func(w *durable.Workflow, o Order) (string, error) {
		if version == "mismatch" && o.Cents > 100 {
			_ = w.Sleep(time.Millisecond)
		}
		receipt, err := charge.Call(w, o)
		if err != nil {
			return "", err
		}
		if accepted, err := durable.Receive[bool](w, "decision", time.Hour); !accepted {
			_, refundErr := refund.Call(w, o)
			return "", errors.Join(err, refundErr)
		}
		return receipt, nil
	})

	stock := stockAgent(func(*struct{ Items int }) {})
	switch version {
	case "state":
		stock = stockAgent(func(*struct{ Items []string }) {})
	case "values":
		stock = stockAgent(func(s *struct{ Items int }) { s.Items++ })
	case "removed":
		return durable.App{charge, refund, stock}
	case "connect":
		greeter := durable.NewAgent("greeter", durable.OnConnect("hello", func(n *int, _ *durable.Step) error { *n++; return nil }))
		return durable.App{greeter}
	case "receipt":
		return receiptApp[struct{ ChargeID string }]()
	case "added field":
		return receiptApp[struct{ ChargeID, Note string }]()
	case "renamed field":
		return receiptApp[struct {
			ChargeID string `json:"charge_id"`
		}]()
	case "twice":
		return durable.App{charge, charge}
	}
	return durable.App{charge, refund, order, stock}
}

func stockAgent[S any](add func(*S)) durable.Declaration {
	return durable.NewAgent("stock",
		durable.On("add", func(s *S, _ *durable.Step, _ int) error { add(s); return nil }),
		durable.OnTopic(durable.Topic{Filter: "shelf/+"}, func(*S, *durable.Step, string) error { return nil }),
	).Pure()
}

// program runs the shop in a directory of its own.
type program struct {
	t       *testing.T
	dir     string
	version string
	env     []string
}

func newProgram(t *testing.T) *program {
	t.Parallel()
	return &program{t: t, dir: t.TempDir()}
}

func (p *program) command(out *testkit.Log, args ...string) *exec.Cmd {
	self, err := os.Executable()
	testkit.Must(p.t, err)
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	p.t.Cleanup(cancel)

	c := exec.CommandContext(ctx, self, args...)
	c.Args[0], c.Dir, c.Stdout, c.Stderr = "./shop", p.dir, out, out
	c.Env = append(append(os.Environ(), "SHOP_VERSION="+p.version, "GORACE=atexit_sleep_ms=0"), p.env...)
	return c
}

func (p *program) run(args ...string) (code int, output string) {
	var out testkit.Log
	c := p.command(&out, args...)
	_ = c.Run() // the exit code tells
	return c.ProcessState.ExitCode(), out.String()
}

// want runs a command, and checks its exit code and that its output matches each pattern.
func (p *program) want(wantCode int, command string, patterns ...string) string {
	p.t.Helper()
	code, out := p.run(strings.Fields(command)...)
	if code != wantCode {
		p.t.Fatalf("%s: exit code %d, want %d\n%s", command, code, wantCode, out)
	}
	match(p.t, out, patterns...)
	return out
}

func match(t *testing.T, out string, patterns ...string) {
	t.Helper()
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(out) {
			t.Errorf("no %q in:\n%s", pattern, out)
		}
	}
}

// await repeats a command until its output matches the pattern.
func (p *program) await(command, pattern string) (out string) {
	p.t.Helper()
	testkit.EventuallyEvery(p.t, 50*time.Millisecond, command+" prints "+pattern, func() bool {
		_, out = p.run(strings.Fields(command)...)
		return regexp.MustCompile(pattern).MatchString(out)
	})
	return out
}

// addApp gives all further commands an --app with that source.
func (p *program) addApp(source string) {
	self, err := os.Executable()
	testkit.Must(p.t, err)
	path := filepath.Join(p.dir, "app.json")

	testkit.Must(p.t, os.WriteFile(path+".new", []byte(source), 0o600))
	testkit.Must(p.t, os.Rename(path+".new", path))
	p.env = []string{"POSTRIDER_APP=" + self + " fake-app " + path}
}

// service is a running node.
type service struct {
	testkit.Log
	cmd    *exec.Cmd
	health string // the command that asks it
}

const serve = "serve --node shop --no-relay"

func (p *program) start(command string) *service {
	p.t.Helper()
	s := &service{}
	s.cmd = p.command(&s.Log, strings.Fields(command+" --listen 127.0.0.1:0")...)
	testkit.Must(p.t, s.cmd.Start())
	p.t.Cleanup(func() {
		if s.stop(syscall.SIGKILL); p.t.Failed() {
			p.t.Log(s.String())
		}
	})

	testkit.Eventually(p.t, "the node runs", func() bool { return s.Count("node runs")+s.Count("shop: ") > 0 })
	if s.Count("node runs") == 0 {
		p.t.Fatal("the node has not started")
	}
	s.health = "health --listen " + regexp.MustCompile(`node runs.* http=(\S+)`).FindStringSubmatch(s.String())[1]
	return s
}

func (s *service) stop(signal os.Signal) (code int) {
	_ = s.cmd.Process.Signal(signal) // it may have been stopped before
	_ = s.cmd.Wait()
	return s.cmd.ProcessState.ExitCode()
}

// order starts an order, and waits until it has been charged.
func (p *program) order(run string, cents int) {
	p.t.Helper()
	p.want(0, fmt.Sprintf(`send order %s --type start --data {"cents":%d}`, run, cents))
	p.await("runs show "+run, "decision")
}
