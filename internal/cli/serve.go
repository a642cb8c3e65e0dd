package cli

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"postrider/node"
)

func (a *app) serveCommand() *cobra.Command {
	n := serveFlags{Options: node.Defaults()}
	c := &cobra.Command{
		Use:   "serve",
		Short: "Run a node: agents, and the relay that ships what they decided",
		Long: `Run the agents of one node over one database, which is made when it is missing, and ship what they decided to a broker.
The node's name is fixed with its first start; later it may be left out. One process at a time runs a database.

  --agent counter=exec:'python3 counter.py'   a child process that speaks JSON lines, started by sh -c
  --agent counter=go:counter                  compiled in

` + brokerHelp + "\n\n" + inputsHelp,
		Example: "  postrider serve --broker tcp://broker:1883 --node line-1 --agent counter=exec:'python3 counter.py'\n" +
			"  postrider serve --broker tls://broker --broker-user line-1 --broker-password-file /etc/postrider/password --agent counter=go:counter\n" +
			"  postrider serve --no-relay --node line-1 --agent counter=go:counter",
		Args: a.rejectFlags(a.noArgs, "tenant"),
	}
	brokerFlags(c.Flags(), &n.Broker, "")
	var noRelay bool
	c.Flags().BoolVar(&noRelay, "no-relay", false, "ship nothing; a relay of its own does")
	n.register(c.Flags(), "`NAME` of the node, unique in its fleet; needed by the first start")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if err := n.check(c.Flags()); err != nil {
			return err
		}
		switch {
		case len(n.agentSpecs) == 0:
			return withHint(usagef("--agent NAME=KIND:SPEC is missing"), "--agent counter=go:counter hosts the built-in sample")
		case noRelay && n.Broker != node.Broker{}:
			return usagef("--broker… and --no-relay exclude each other")
		case !noRelay && n.Broker.URL == "":
			return withHint(usagef("--broker URL is missing"), "--no-relay runs the node without one; postrider relay ships then")
		case noRelay && slices.ContainsFunc([]string{"on-poison", "receipt-timeout", "public", "subscribe"}, c.Flags().Changed):
			return withHint(usagef("--on-poison, --receipt-timeout, --public and --subscribe are the relay's, which --no-relay leaves out"), "postrider relay takes them")
		}
		if err := checkBrokerFlags(n.Broker); err != nil && !noRelay {
			return err
		}
		if err := checkRecipients(n.Messaging, n.accepts); err != nil {
			return err
		}
		return untilSignal(c.Context(), a, a.serve, n)
	}
	return c
}

func (a *app) devCommand() *cobra.Command {
	n := serveFlags{Options: node.Defaults()}
	c := &cobra.Command{
		Use:   "dev",
		Short: "Run a node with a broker and a fold of its own, for a developer machine",
		Long: `Run a node as serve does, together with an MQTT broker in the same process and a fold that counts what arrives. Databases
are made when they are missing: --db, and beside it one of the same name with .fold.db for the fold. The broker is open to
everybody who reaches its address, and forgets everything when it ends.

` + inputsHelp,
		Example: "  postrider dev --agent counter=exec:'python3 counter.py'\n  postrider dev --agent counter=go:counter --mqtt 127.0.0.1:0 --db /tmp/try.db",
		Args:    a.rejectFlags(a.noArgs, "tenant"),
	}
	n.Dev = &node.Dev{}
	c.Flags().StringVar(&n.Dev.BrokerAddr, "mqtt", "127.0.0.1:1883", "`ADDR` the broker listens on; port 0 takes a free one")
	n.register(c.Flags(), "`NAME` of the node (default the host's name)")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if err := n.check(c.Flags()); err != nil {
			return err
		}
		if err := checkAddr("mqtt", n.Dev.BrokerAddr); err != nil {
			return err
		}
		if _, port, _ := net.SplitHostPort(n.Listen); n.Listen == n.Dev.BrokerAddr && port != "0" {
			return usagef("--mqtt and --listen are one address: %s", n.Listen)
		}
		if len(n.agentSpecs) == 0 {
			n.agentSpecs = []string{"counter=go:counter"}
			a.Log.Info("no --agent was given; the built-in sample is hosted", "agent", n.agentSpecs[0])
		}
		if err := checkRecipients(n.Messaging, n.accepts); err != nil {
			return err
		}
		return untilSignal(c.Context(), a, a.serve, n)
	}
	return c
}

const inputsHelp = `Inputs come from postrider send, and over HTTP on --listen, which answers once they are durable:

  curl -H 'Content-Type: application/json' -H 'Idempotency-Key: order-17' -d '{"hello": 1}' \
    http://127.0.0.1:8420/v1/tenants/default/agents/counter/runs/run-1/inputs

An address other than a loopback one takes --token-file FILE: one line of at least 16 characters, in a file that not
everybody can read. With it, inputs need the header 'Authorization: Bearer TOKEN'. Metrics and health never do.`

// serve runs a node until ctx ends.
func (a *app) serve(ctx context.Context, f serveFlags) (err error) {
	f.Logger, f.exec.Logger = a.Log, a.Log
	if f.Agents, err = hostAgents(f.agentSpecs, f.exec); err != nil {
		return err
	}
	n, err := node.Open(ctx, a.db, f.Options)
	if err != nil {
		return err
	}
	if f.Dev != nil {
		a.Log.Info("to try it, run this in another terminal", "command", a.exampleSend(f.agentSpecs[0]))
	}
	return errors.Join(n.Run(ctx), n.Close())
}

// exampleSend returns a command that sends an input to the agent of one --agent.
func (a *app) exampleSend(spec string) string {
	name, _, _ := strings.Cut(spec, "=")
	command := programName() + " send " + name + " run-1"
	if a.db != "postrider.db" {
		command += " --db " + a.db
	}
	return command
}
