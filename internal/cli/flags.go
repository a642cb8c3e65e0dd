package cli

import (
	"errors"
	"fmt"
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
	"postrider/node"
)

const envPrefix = "POSTRIDER_"

// valueError returns the reason why pflag rejected a value, without pflag's own wording.
func valueError(err error) error {
	bad, ok := errors.AsType[*pflag.InvalidValueError](err)
	switch {
	case !ok:
		return err
	case bad.GetFlag().Value.Type() == "bool":
		return fmt.Errorf("%q is not true or false", bad.GetValue())
	}
	return bad.Unwrap()
}

// environmentValue returns a variable without the carriage returns that an environment file saved on Windows leaves at the
// end of each line. It keeps one if a file has that name, because earlier versions created databases with such names.
func environmentValue(name string) string {
	value := os.Getenv(name)
	if strings.HasSuffix(value, "\r") {
		if _, err := os.Stat(value); err == nil {
			return value
		}
	}
	return strings.TrimRight(strings.ReplaceAll(value, "\r\n", "\n"), "\r")
}

// applyEnvironment sets each flag that is not on the command line from its environment variable.
func (a *app) applyEnvironment(c *cobra.Command) (err error) {
	c.Flags().VisitAll(func(f *pflag.Flag) {
		name := envPrefix + strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_"))
		value := environmentValue(name)
		if err != nil || f.Changed || value == "" || f.Name == "help" || slices.Contains(a.ignoredFlags, f.Name) {
			return
		}
		values := []string{value}
		if _, repeated := f.Value.(pflag.SliceValue); repeated {
			values = strings.FieldsFunc(value, func(r rune) bool { return r == '\n' })
		}
		for _, v := range values {
			if invalid := c.Flags().Set(f.Name, v); invalid != nil {
				err = usagef("environment variable %s: %w", name, valueError(invalid))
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

// prepare applies the environment, validates the global flags and creates the logger.
func (a *app) prepare(c *cobra.Command) error {
	if completing(c) { // the request is for another command, whose flags are not parsed yet
		c.Root().SetErr(io.Discard)
		return nil
	}
	if err := a.applyEnvironment(c); err != nil {
		return err
	}
	if f := c.Flags().Lookup("db"); f != nil && f.Value.String() == "" {
		return usagef("--db must not be empty")
	}
	if f := c.Flags().Lookup("run"); f != nil { // it may be a device's own name
		if err := f.Value.Set(a.resolveRun(f.Value.String())); err != nil {
			return err
		}
	}
	if formats := outputFormats(c); !slices.Contains(formats, a.output) {
		last := len(formats) - 1
		return usagef("--output: %q is not %s or %s", a.output, strings.Join(formats[:last], ", "), formats[last])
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

// requireTenant rejects an empty --tenant. Commands that act on a single run call it.
func (a *app) requireTenant() error {
	if a.tenant == "" {
		return usagef("--tenant: this command requires a single tenant, but '' selects all tenants")
	}
	return nil
}

func topicRootFlag(f *pflag.FlagSet, root *string) {
	f.StringVar(root, "topic-root", record.DefaultRoot, "root `TOPIC` that prefixes Postrider's topics; nodes and folds must use the same one")
	setFlagGroup(f, groupBroker, "topic-root")
}

// legacyTopicsFlag defines --legacy-topics, which is true by default, and stores its inverse in off.
func legacyTopicsFlag(f *pflag.FlagSet, off *bool) {
	f.VarPF((*invertedBool)(off), "legacy-topics", "",
		"also use the topics that do not name their writer, which earlier versions need; turn off with --legacy-topics=false").NoOptDefVal = "true"
	setFlagGroup(f, groupBroker, "legacy-topics")
}

// invertedBool is a boolean flag that stores the opposite of its value.
type invertedBool bool

func (b *invertedBool) Type() string   { return "bool" }
func (b *invertedBool) String() string { return strconv.FormatBool(!bool(*b)) }

func (b *invertedBool) Set(s string) error {
	on, err := strconv.ParseBool(s)
	if err == nil {
		*b = invertedBool(!on)
	}
	return err
}

func listenFlag(f *pflag.FlagSet, addr *string, ownDefault string) {
	f.StringVar(addr, "listen", ownDefault, "serve metrics and health checks on `ADDR`; port 0 picks a free port, \"off\" disables HTTP")
	setFlagGroup(f, groupHTTP, "listen")
}

func adminTokenFlag(f *pflag.FlagSet, path *string) {
	f.StringVar(path, "admin-token-file", "", "enable the admin API and the web console on --listen, with the token in `FILE`")
	setFlagGroup(f, groupHTTP, "admin-token-file")
}

func tlsFlags(f *pflag.FlagSet, files *node.TLS) {
	f.StringVar(&files.CertFile, "tls-cert", "", "serve HTTPS on --listen with the certificate chain in `FILE`, in PEM format; a renewed file needs no restart")
	f.StringVar(&files.KeyFile, "tls-key", "", "private key `FILE` for --tls-cert; mode 0600 or 0640")
	setFlagGroup(f, groupHTTP, "tls-cert", "tls-key")
}

// checkListen validates the flags of the HTTP listener, and replaces the address "off" with "".
func checkListen(f *pflag.FlagSet, addr *string, files node.TLS) error {
	// An empty value, as from an unset shell variable, must not turn encryption off.
	if (f.Changed("tls-cert") || f.Changed("tls-key")) && (files.CertFile == "" || files.KeyFile == "") {
		return usagef("--tls-cert and --tls-key must be used together, and must not be empty")
	}
	if f.Changed("admin-token-file") && f.Lookup("admin-token-file").Value.String() == "" { // dev would be open instead
		return usagef("--admin-token-file must not be empty")
	}
	if *addr == "off" {
		*addr = ""
		return nil
	}
	return checkAddr("listen", *addr)
}

func checkAddr(flag, addr string) error {
	if addr == "" {
		return usagef("--%s must not be empty", flag)
	}
	if _, port, err := net.SplitHostPort(addr); err != nil {
		return usagef("--%s: %q is not host:port", flag, addr)
	} else if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return usagef("--%s: %q is not a valid port", flag, port)
	}
	return nil
}
