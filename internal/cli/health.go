package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
	"postrider/internal/record"
	"postrider/internal/web/httpapi"
)

func (a *app) healthCommand() *cobra.Command {
	var listen string
	var allowDegraded bool
	var timeout time.Duration
	c := &cobra.Command{
		Use:   "health [node|relay|fold]",
		Short: "Ask a running node, relay or fold whether it is healthy",
		Long: `Ask a running process for the result of its health checks, as /readyz reports it, and print one line with the status
and its reasons. The exit code is 0 if the status is ok. It is 1 if the process is degraded or failing, is not running,
is still starting or does not respond.

A degraded process works, but lacks data or is behind, for example because the broker is unreachable. A restart does
not help it, and a node still accepts inputs. Use --allow-degraded if a failed check restarts the process or takes its
traffic away.

The process must have an HTTP listener. The argument selects the default address of that kind of process; --listen or
POSTRIDER_LISTEN overrides it. The request needs no token and never uses a proxy. It switches to HTTPS if the listener
requires that, and does not verify the certificate.`,
		Example:   "  postrider health\n  postrider health fold\n  postrider health --listen 0.0.0.0:9000 --allow-degraded",
		ValidArgs: []string{"node", "relay", "fold"},
		Args:      a.rejectFlags(a.args(0, "PROCESS"), "db", "tenant"),
	}
	f := c.Flags()
	f.StringVar(&listen, "listen", "", "`ADDR` on which the process listens (default: 127.0.0.1 and port 8420, 8421 or 8422)")
	f.BoolVar(&allowDegraded, "allow-degraded", false, "exit with 0 if the process is degraded")
	f.DurationVar(&timeout, "timeout", 5*time.Second, "fail if the process has not responded after `DURATION`")
	config.AllowVariables(f, "listen", "allow-degraded", "timeout")

	c.RunE = func(c *cobra.Command, args []string) error {
		addr, known := config.DefaultListeners[append(args, "node")[0]]
		switch {
		case !known:
			return cmdkit.Usagef("health: %q is not node, relay or fold", args[0])
		case timeout <= 0:
			return cmdkit.Usagef("--timeout must be positive")
		case f.Changed("listen"):
			addr = listen
		}

		health, err := askHealth(c.Context(), addr, timeout)
		if err != nil {
			return err
		}
		return a.reportHealth(health, allowDegraded)
	}
	return c
}

func (a *app) reportHealth(health httpapi.Readiness, allowDegraded bool) error {
	var reasons []string
	for _, check := range health.Checks {
		if check.Status != "ok" {
			reasons = append(reasons, check.Name+": "+record.Shorten(check.Detail, 600))
		}
	}
	line := strings.Join(append([]string{health.Status}, reasons...), " | ")

	var unhealthy error
	if health.Status != "ok" && (health.Status != "degraded" || !allowDegraded) {
		unhealthy = errors.New(line)
	}

	switch {
	case a.output != "table":
		text, _ := json.Marshal(health) // has only strings
		return errors.Join(a.printJSON(text), unhealthy)
	case unhealthy != nil:
		return unhealthy
	}
	_, err := fmt.Fprintln(a.Stdout, cmdkit.Escape(line))
	return err
}

// askHealth returns the readiness of the process whose --listen is addr. Every error leads to exit code 1, so none wraps
// its cause.
func askHealth(ctx context.Context, addr string, timeout time.Duration) (health httpapi.Readiness, err error) {
	if _, port, _ := net.SplitHostPort(addr); addr == "off" || port == "0" {
		return health, cmdkit.WithHint(fmt.Errorf("a process with --listen %s has no known address to ask", addr),
			"let it listen on a fixed port; other machines cannot reach an address such as 127.0.0.1:8420")
	}
	if err := config.CheckAddr(addr); err != nil {
		return health, fmt.Errorf("--listen: %w", err)
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	switch health, err = httpapi.AskReadiness(ctx, addr); {
	case err == nil:
		return health, nil
	case errors.Is(err, syscall.ECONNREFUSED):
		return health, cmdkit.WithHint(fmt.Errorf("no process is listening on %s", addr),
			"if it is running with another --listen, use that here too, or set POSTRIDER_LISTEN for both")
	case errors.Is(err, context.DeadlineExceeded):
		return health, fmt.Errorf("no response from %s within %s: the process is still starting, or hangs", addr, timeout)
	}
	return health, errors.New(err.Error())
}
