package cli

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"os/signal"
	"sync"
	"syscall"

	"github.com/spf13/cobra"

	"postrider/internal/cli/config"
	"postrider/internal/cli/demo"
)

func (a *app) demoCommand() *cobra.Command {
	var d demo.Options
	c := &cobra.Command{
		Use:   "demo",
		Short: "Run a ten-second demo of a broker outage and recovery",
		Long: `Run a node, an MQTT broker and a fold (the consumer) in this process, using a temporary directory. Eight runs of the
built-in counter agent process their inputs while the broker is down. Then the broker returns. While the backlog ships,
acknowledgements (PUBACKs) are lost, the relay panics and a run is rewound. Finally the node's and the fold's databases
are compared record by record. The exit code is 1 if any record was lost, counted twice or delivered out of order.

The demo reads and writes nothing outside its directory, so it rejects --db and --tenant. With -o json it prints only
the final figures. Logs are shown only if --log-level is set or the demo fails.`,
		Example: "  postrider demo\n  postrider demo --keep\n  postrider demo -o json",
		Args:    a.rejectFlags(a.noArgs, "db", "tenant"),
	}
	c.Flags().BoolVar(&d.Keep, "keep", false, "keep both databases and print commands for inspecting them")
	config.AllowVariables(c.Flags(), "keep")
	c.RunE = func(c *cobra.Command, _ []string) error {
		d.JSON = a.output != "table"
		var lines firstLines
		if d.Plain = c.Flags().Changed("log-level"); !d.Plain {
			a.Log = slog.New(slog.NewTextHandler(&lines, &slog.HandlerOptions{Level: slog.LevelWarn}))
		}
		err := untilSignal(c.Context(), a, a.runDemo, d)
		if stdout := (*os.PathError)(nil); err != nil && !(errors.As(err, &stdout) && stdout.Path == os.Stdout.Name()) {
			_, _ = a.warningOutput().Write(lines.b.Bytes())
		}
		return err
	}
	return c
}

// firstLines is a writer that keeps about the first 16 KiB of log lines and discards the rest.
type firstLines struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *firstLines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.b.Len() < 16<<10 {
		l.b.Write(p)
	}
	return len(p), nil
}

func (a *app) runDemo(ctx context.Context, o demo.Options) error {
	signal.Ignore(syscall.SIGPIPE) // a closed pipe becomes a write error, so the demo can clean up
	o.Out, o.Self, o.Log = a.Stdout, programName(), a.Log
	return demo.Run(ctx, o)
}
