package cli

import (
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"postrider/internal/record"
)

const envPrefix = "POSTRIDER_"

// expectedValue says what the value of a flag has to be.
func expectedValue(f *pflag.Flag) string {
	switch f.Value.Type() {
	case "bool":
		return "true or false"
	case "duration":
		return "a duration such as 5m"
	}
	return "a number that fits" // there are no others that refuse text
}

// applyEnvironment takes flags that were not given from the environment.
func (a *app) applyEnvironment(c *cobra.Command) (err error) {
	c.Flags().VisitAll(func(f *pflag.Flag) {
		name := envPrefix + strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_"))
		value := os.Getenv(name)
		if err != nil || f.Changed || value == "" || f.Name == "help" || slices.Contains(a.ignoredFlags, f.Name) {
			return
		}
		values := []string{value}
		if _, repeated := f.Value.(pflag.SliceValue); repeated {
			values = strings.FieldsFunc(value, func(r rune) bool { return r == '\n' })
		}
		for _, v := range values {
			if c.Flags().Set(f.Name, v) != nil {
				err = usagef("environment variable %s: %q is not %s", name, v, expectedValue(f))
				return
			}
		}
		a.fromEnv = append(a.fromEnv, f.Name)
	})
	return err
}

// onCommandLine reports whether a flag was set on the command line, not by the environment.
func (a *app) onCommandLine(c *cobra.Command, flag string) bool {
	return c.Flags().Changed(flag) && !slices.Contains(a.fromEnv, flag)
}

// prepare takes in the environment and checks the flags that all commands share.
func (a *app) prepare(c *cobra.Command) error {
	if completing(c) { // in the name of another command, whose flags are not known yet
		c.Root().SetErr(io.Discard)
		return nil
	}
	if err := a.applyEnvironment(c); err != nil {
		return err
	}
	if f := c.Flags().Lookup("db"); f != nil && f.Value.String() == "" {
		return usagef("--db: the name of a file is missing")
	}
	switch a.output {
	case "table", "json", "jsonl":
	default:
		return usagef("--output: %q is not table, json or jsonl", a.output)
	}
	if a.tenant != "" {
		if err := record.CheckName(a.tenant); err != nil {
			return usagef("--tenant or POSTRIDER_TENANT: %w", err)
		}
	}
	var o slog.HandlerOptions
	var level slog.Level
	if err := level.UnmarshalText([]byte(a.logLevel)); err != nil {
		return usagef("--log-level: %q is not debug, info, warn or error", a.logLevel)
	}
	o.Level = level
	switch a.logFormat {
	case "text":
		a.Log = slog.New(slog.NewTextHandler(a.Stderr, &o))
	case "json":
		a.Log = slog.New(slog.NewJSONHandler(a.Stderr, &o))
	default:
		return usagef("--log-format: %q is not text or json", a.logFormat)
	}
	return nil
}

// requireTenant is for commands that are about one run.
func (a *app) requireTenant() error {
	if a.tenant == "" {
		return usagef("--tenant: a run has one; '' stands for all of them")
	}
	return nil
}

func topicRootFlag(f *pflag.FlagSet, root *string) {
	f.StringVar(root, "topic-root", record.DefaultRoot, "`TOPIC` above all topics, the same for nodes and folds")
}

func listenFlag(f *pflag.FlagSet, addr *string, ownDefault string) {
	f.StringVar(addr, "listen", ownDefault, "`ADDR` of metrics and health over HTTP; port 0 takes a free one, off is none")
}

// checkListen refuses what is no address, and turns off into "".
func checkListen(addr *string) error {
	if *addr == "off" {
		*addr = ""
		return nil
	}
	return checkAddr("listen", *addr)
}

func checkAddr(flag, addr string) error {
	if addr == "" {
		return usagef("--%s: an address is missing", flag)
	}
	if _, port, err := net.SplitHostPort(addr); err != nil {
		return usagef("--%s: %q is not host:port", flag, addr)
	} else if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return usagef("--%s: %q is not a port", flag, port)
	}
	return nil
}
