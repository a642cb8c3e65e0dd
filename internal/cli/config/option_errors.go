package config

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
	"postrider/internal/web/httpapi"
	"postrider/node"
)

// InFlagTerms rewrites an error about a node option so that it names the flag and has the right exit code. Most options
// are checked when the flags are parsed; these are the ones that only package node can check.
func InFlagTerms(err error) error {
	bad, ok := errors.AsType[*node.OptionError](err)
	if !ok {
		return err
	}

	err = bad.Err
	if strings.HasPrefix(bad.Option, "DeviceBroker") {
		err = fmt.Errorf("--device-broker: %w", err)
	}

	switch unhosted, _ := errors.AsType[*ingress.UnhostedError](err); {
	case unhosted != nil:
		return cmdkit.WithHint(cmdkit.Usagef("%s: %w", unhosted.Flag, err),
			"host it with --agent %[1]s=KIND:SPEC, or route its inputs to another node with --route %[1]s=NODE", unhosted.Agent)
	case bad.Option == "Name" && errors.Is(err, sqlite.ErrNotFound):
		return cmdkit.WithHint(&cmdkit.UsageError{Err: errors.Unwrap(err)}, FirstStartHint)
	case bad.Option == "Pure":
		return cmdkit.Usagef("--pure: %w", err)
	case bad.Option == "Unattended":
		return cmdkit.Usagef("--unattended: %w", err)
	case bad.Option == "ShareResults":
		return cmdkit.Usagef("--share-results: %w", err)
	case bad.Option == "Messaging.DeviceStatus":
		return cmdkit.Usagef("--device-status: %w", err)
	case bad.Option == "Routes":
		return cmdkit.Usagef("--route %w", err)
	case bad.Option == "Schedules":
		return cmdkit.Usagef("--schedule %w", err)
	case bad.Option == "PublicURL":
		return cmdkit.WithHint(cmdkit.Usagef("--public-url %w", err), "for example, --public-url https://edge-1.example.com:8420")
	case bad.Option == "TokenFile":
		return tokenFileError("--token-file", err)
	case bad.Option == "AdminTokenFile":
		return tokenFileError("--admin-token-file", err)
	case bad.Option == "TLS" && errors.Is(err, os.ErrNotExist):
		return fmt.Errorf("--tls-cert and --tls-key: %w", err)
	case bad.Option == "TLS" && errors.Is(err, os.ErrPermission):
		return cmdkit.WithHint(cmdkit.Usagef("--tls-cert and --tls-key: %w", err), "%s", secretAccessHint)
	case bad.Option == "TLS":
		return cmdkit.WithHint(cmdkit.Usagef("--tls-cert and --tls-key: %w", err),
			"use a certificate and its unencrypted key, both in PEM format; the key file must have mode 0600 or 0640")
	case bad.Option == "Listen" && errors.Is(err, syscall.EADDRINUSE):
		return cmdkit.WithHint(err, "use --listen 127.0.0.1:0 to pick a free port, or --listen off to disable HTTP")
	case bad.Option == "Listen", bad.Option == "Dev.BrokerAddr", errors.Is(err, os.ErrNotExist):
		return err
	}
	return &cmdkit.UsageError{Err: err}
}

// FirstStartHint is the hint for a node that has neither a database nor a name.
const FirstStartHint = "use --node NAME on the first start, which creates the database"

const secretAccessHint = "give the file the group of the user who runs postrider, and mode 0640: chgrp GROUP FILE; " +
	"chmod 640 FILE"

func tokenFileError(flag string, err error) error {
	if errors.Is(err, os.ErrPermission) {
		return cmdkit.WithHint(cmdkit.Usagef("%s: %w", flag, err), "%s", secretAccessHint)
	}
	if errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%s: %w", flag, err)
	}
	if errors.Is(err, httpapi.ErrSameToken) {
		return cmdkit.WithHint(cmdkit.Usagef("%s: %w", flag, err),
			"create a second token with (umask 077; head -c 24 /dev/urandom | base64 > FILE)")
	}
	if errors.Is(err, httpapi.ErrTokenLine) {
		return cmdkit.WithHint(cmdkit.Usagef("%s: %w", flag, err),
			"give each holder one line, 'full NAME TOKEN' or 'read-only NAME TOKEN', with a name and a token of its own")
	}
	return cmdkit.WithHint(cmdkit.Usagef("%s: %w", flag, err),
		"use a file with mode 0600 or 0640 that contains one line of at least 16 printable characters")
}
