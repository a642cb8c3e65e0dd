package cli

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"syscall"

	"github.com/spf13/cobra"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
	"postrider/internal/mqtt/devbroker"
	"postrider/internal/ops"
	"postrider/node"
)

func (a *app) serveCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "serve",
		Short: "Run a node: host agents and ship their records to a broker",
		Long: `A node hosts agents, commits their steps to a database and ships the resulting records to a broker. The first start
creates the database and sets the node name permanently, so later starts may omit --node. Only one node process can
use a database at a time.

An app is a program, written with an SDK, that declares its own agents, tools, subscriptions and schedules:

  --app 'python3 app.py'

Besides those, there are four kinds of agents:

  --agent counter=exec:'python3 counter.py'   a child process, started with sh -c, that reads and writes JSON lines
  --agent counter=http://127.0.0.1:8000/step  a web service that receives the same JSON by POST; short for http:URL
  --agent helper=llm:helper.md                a language model, with its settings, tools and prompt in a Markdown file
  --agent counter=go:counter                  an agent compiled into the binary

After you edit the files of an app or an agent, run postrider reload.

` + brokerHelp + "\n\n" + inputsHelp,
		Example: "  postrider serve --node gw-1 --app 'python3 app.py' --broker tcp://broker:1883\n" +
			"  postrider serve --node gw-1 --app 'python3 app.py' --device-broker tcp://127.0.0.1:1883 \\\n" +
			"    --broker tls://fleet --broker-user gw-1 --broker-password-file /etc/postrider/password\n" +
			"  postrider serve --node gw-1 --agent counter=exec:'python3 counter.py' --broker off",
		Args: a.rejectFlags(a.noArgs, "tenant"),
	}
	return a.service(c, config.Serve, a.serve)
}

func (a *app) devCommand() *cobra.Command {
	sample := " Without --app and --agent, the node\nhosts the built-in sample agent, counter. "
	if a.program != nil {
		sample = " After a change of the built-in app,\nstart the command again. "
	}

	c := &cobra.Command{
		Use:   "dev",
		Short: "Run a node with an embedded broker and fold, for development",
		Long: `The node works as under serve, with an MQTT broker and a fold in its process.` + sample +
			`When the source files of an app or an exec agent change, it is reloaded before
its next step. The agents, subscriptions and schedules that an edit adds to an app or removes from it take effect too.

Two databases are created if they do not exist: the node's at --db, and the fold's next to it with the extension
.fold.db. The broker has no authentication, so anyone who can reach its address can use it. It keeps nothing on disk.

The start ends with the console's address and a command to try. On a terminal, the log has short, colored lines.
NO_COLOR=1 turns off the colors, and --log-format text gives the lines that serve writes.

` + inputsHelp,
		Example: "  postrider dev --app 'python3 app.py'\n" +
			"  postrider dev --app 'node app.mjs' --device-broker tcp://127.0.0.1:1883 --mqtt 127.0.0.1:0\n" +
			"  postrider dev --agent counter=exec:'python3 counter.py' --db /tmp/try.db",
		Args: a.rejectFlags(a.noArgs, "tenant"),
	}
	return a.service(c, config.Dev, a.serve)
}

const inputsHelp = `Send inputs with postrider send, or over HTTP to the --listen address. The node responds once the input is durable:

  curl -H 'Content-Type: application/json' -H 'Idempotency-Key: order-17' -d '{"hello": 1}' \
    http://127.0.0.1:8420/v1/tenants/default/agents/counter/runs/run-1/inputs

Listening on a non-loopback address requires --token-file FILE. The file must contain one line of at least 16
characters and must not be world-readable. With --token-file, --admin-token-file or --public-url, inputs require the
header 'Authorization: Bearer TOKEN', or the token as the Basic password. Metrics and health checks never require it.
The same URL accepts CloudEvents. With --tls-cert and --tls-key, it starts with https://.

The same address serves the admin API and the web console. They require --admin-token-file FILE, which contains a
different token, or one line for each holder: 'full NAME TOKEN' or 'read-only NAME TOKEN'. Changes to that file apply
without a restart. Only dev opens the API and the console without a token, and only with none of those three flags.`

// serve runs a node until ctx is canceled.
func (a *app) serve(ctx context.Context, s config.Settings) (err error) {
	a.warnAboutUnreadableScripts(slices.Concat(s.AgentSpecs, s.ToolOptions.Specs))

	// The tools' directory is beside the database, because the temporary directory may be in memory, and may not outlast
	// the process.
	s.ToolOptions.Dir, s.ToolOptions.Logger = ops.ToolDir(a.db), a.Log
	s.ToolOptions = s.ToolOptions.Share()

	h := &appNode{app: a, settings: s}
	if h.set, err = s.OpenApps(ctx); err != nil {
		return err
	}
	defer cmdkit.CloseApps(ctx, h.set)

	if s.Dev != nil && len(s.Apps) > 0 {
		if h.broker, err = devbroker.Start(s.Dev.BrokerAddr, a.Log); err != nil {
			return withBrokerPortHint(err, s.Dev.BrokerAddr)
		}
		defer h.broker.Close()
	}

	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if len(s.Apps) > 0 {
		watching.Go(func() { h.set.Run(ctx) })
	}

	err = h.run(ctx)
	if bad, ok := errors.AsType[*node.OptionError](err); ok && bad.Option == "Dev.BrokerAddr" {
		return withBrokerPortHint(bad.Err, s.Dev.BrokerAddr)
	}
	return err
}

// withBrokerPortHint explains a port in use. It usually belongs to the broker to which the home's devices are connected.
func withBrokerPortHint(err error, addr string) error {
	if !errors.Is(err, syscall.EADDRINUSE) {
		return err
	}

	host, port, _ := net.SplitHostPort(addr) // the broker has parsed it
	return cmdkit.WithHint(err, "if that is your devices' broker, such as Mosquitto, add --device-broker tcp://%s "+
		"--mqtt 127.0.0.1:0; otherwise stop the other program, or use --mqtt 127.0.0.1:0 to pick a free port",
		net.JoinHostPort(cmp.Or(host, "127.0.0.1"), port))
}

func (h *appNode) runUntilStopped(ctx context.Context, n *node.Node) error {
	h.running.Store(n)
	defer h.watchWAL(context.WithoutCancel(ctx), n.Store())()

	if h.hasServe() && ctx.Err() == nil {
		return h.runWithServe(ctx, n)
	}
	return n.Run(ctx)
}

// watchWAL lets an idle node poll less often until stop is called. Node.Run does not do this itself, so that programs can test
// an embedded node with synctest.
func (a *app) watchWAL(ctx context.Context, store *node.Store) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		if err := store.WatchWAL(ctx); err != nil {
			a.Log.Info("cannot watch the database for writes; polling instead", "err", err)
		}
	})
	return func() { cancel(); watching.Wait() }
}
