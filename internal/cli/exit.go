package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"

	"postrider/executor"
	"postrider/fold"
	"postrider/internal/cli/demo"
	"postrider/internal/cli/starter"
	"postrider/internal/host/kind"
	"postrider/internal/mqtt"
	"postrider/internal/sqlite"
	"postrider/internal/web/httpapi"
	"postrider/node"
	"postrider/outbox"
)

const (
	exitFailure     = 1
	exitUsage       = 2
	exitNotFound    = 3 // also used for a database that cannot be used
	exitConflict    = 4
	exitUnreachable = 5
	exitTryLater    = 6
	exitTimeout     = 124
)

// exitStatuses maps errors to exit codes, and to the hint used when the command gave none. The first match wins.
var exitStatuses = []struct {
	err  error
	code int
	hint string
}{
	{executor.ErrInvalid, exitUsage, ""},
	{sqlite.ErrSideFile, exitUsage, "choose another name"},
	{sqlite.ErrNotFound, exitNotFound, "create a database with postrider dev or postrider serve, or select another with --db FILE"},
	{sqlite.ErrAccess, exitNotFound, "even reading needs write access to the database, its side files and their directory; run the command as their owner, or fix them with chown and chmod"},
	{sqlite.ErrForeign, exitNotFound, "select the database with --db FILE"},
	{sqlite.ErrGone, exitNotFound, "put the file back and restart; inputs sent in the meantime are lost"},
	{sqlite.ErrNewer, exitNotFound, "use the version of postrider that wrote the database, or a later one"},
	{sqlite.ErrOlder, exitNotFound, "start the node or fold that owns the database to upgrade it"},
	{demo.ErrViolated, exitFailure, "use --keep to keep both databases for inspection"},
	{executor.ErrNotFound, exitNotFound, ""},
	{fold.ErrNotFound, exitNotFound, ""},
	{fold.ErrUnknownNode, exitNotFound, ""},
	{fold.ErrCursorExpired, exitNotFound, ""},
	{fold.ErrForeignCursor, exitConflict, ""},
	{outbox.ErrUnknownFold, exitNotFound, ""},
	{os.ErrNotExist, exitNotFound, ""},
	{kind.ErrNoProgram, exitNotFound, "put the program in PATH or give its path from the current directory; make a script executable with chmod +x"},
	{kind.ErrNoInterpreter, exitNotFound, "name an installed interpreter in the script's first line, and save the file with LF line endings"},
	{sqlite.ErrUnfinished, exitNotFound, "run the same postrider restore again; the old database is in the same directory, with the suffix .before-NUMBER"},
	{sqlite.ErrExists, exitConflict, "choose another name, or remove that file first"},
	{starter.ErrExists, exitConflict, "choose another directory, or remove that file first"},
	{sqlite.ErrLocked, exitConflict, "stop that process first, or select another database with --db FILE"},
	{fold.ErrOtherName, exitConflict, "omit --name, or select another database with --db FILE"},
	{sqlite.ErrOtherNode, exitConflict, "omit --node, or select another database with --db FILE"},
	{executor.ErrConflict, exitConflict, ""},
	{syscall.EADDRINUSE, exitConflict, "check whether a broker such as Mosquitto or another postrider dev is running, or use --mqtt 127.0.0.1:0 to pick a free port"},
	{syscall.EADDRNOTAVAIL, exitUsage, "listen on an address of this machine, such as 127.0.0.1:0"},
	{errNoNode, exitUnreachable, ""},
	{mqtt.ErrUnreachable, exitUnreachable, "check that the broker is running at this address"},
	{mqtt.ErrTimeout, exitUnreachable, "check that the broker is responding and that no other service uses this address"},
	{sqlite.ErrBusy, exitTryLater, "retry the command"},
	{executor.ErrRefused, exitTryLater, "retry when the node is back within its limits, which are set by --min-free-disk, --max-wal and --max-backlog"},
	{sqlite.ErrFull, exitTryLater, "free some disk space and retry"},
	{os.ErrPermission, exitFailure, "run the command with sudo, or as a user who has access to that file"},
	{context.DeadlineExceeded, exitTimeout, ""},
}

func exitStatus(err error) (code int, hint string) {
	if _, ok := errors.AsType[*usageError](err); ok {
		return exitUsage, ""
	}
	for _, e := range exitStatuses {
		if errors.Is(err, e.err) {
			return e.code, e.hint
		}
	}
	if sqlite.IsDamage(err) {
		return exitFailure, "the database is damaged; for a node, run postrider doctor for the steps to recover"
	}
	if sqlite.IsOutage(err) {
		return exitTryLater, "check whether the disk is failing or read-only, and retry when it accepts writes"
	}
	return exitFailure, ""
}

// diagnosticHint returns the hint for a failed doctor check or benchmark. It also covers broker errors that other commands
// retry instead of returning.
func diagnosticHint(err error) string {
	_, refused := errors.AsType[*mqtt.RefusedError](err)
	_, denied := errors.AsType[*mqtt.SubscribeError](err)
	switch {
	case refused:
		return "check --broker-user, --broker-password-file and --broker-client-id; the broker's log may have details"
	case denied, errors.Is(err, mqtt.ErrNotDelivered):
		return "in the broker's access rules, allow this user to publish and subscribe under --topic-root"
	case errors.Is(err, mqtt.ErrCredentials):
		return "check --broker-password-file, --broker-ca, --broker-cert and --broker-key; password and key files must have mode 0600 or 0640"
	case errors.Is(err, mqtt.ErrTimeout), errors.Is(err, mqtt.ErrPeerClosed), errors.Is(err, mqtt.ErrProtocol):
		return "check that an MQTT broker listens at this address and that the scheme is right: tcp://, tls://, ws:// or wss://"
	}
	_, hint := exitStatus(err)
	return hint
}

// inFlagTerms rewrites an error about a node option so that it names the flag and has the right exit code. Most options are
// checked when the flags are parsed; these are the ones that only package node can check.
func inFlagTerms(err error) error {
	bad, ok := errors.AsType[*node.OptionError](err)
	if !ok {
		return err
	}
	switch err = bad.Err; {
	case bad.Option == "Name" && errors.Is(err, sqlite.ErrNotFound):
		return withHint(&usageError{errors.Unwrap(err)}, "use --node NAME on the first start, which creates the database")
	case bad.Option == "Routes":
		return usagef("--route %w", err)
	case bad.Option == "Schedules":
		return usagef("--schedule %w", err)
	case bad.Option == "TokenFile":
		return tokenFileError("--token-file", err)
	case bad.Option == "AdminTokenFile":
		return tokenFileError("--admin-token-file", err)
	case bad.Option == "TLS" && errors.Is(err, os.ErrNotExist):
		return fmt.Errorf("--tls-cert and --tls-key: %w", err)
	case bad.Option == "TLS" && errors.Is(err, os.ErrPermission):
		return withHint(usagef("--tls-cert and --tls-key: %w", err), "%s", secretAccessHint)
	case bad.Option == "TLS":
		return withHint(usagef("--tls-cert and --tls-key: %w", err), "use a certificate and its unencrypted key, both in PEM format; the key file must have mode 0600 or 0640")
	case bad.Option == "Listen" && errors.Is(err, syscall.EADDRINUSE):
		return withHint(err, "use --listen 127.0.0.1:0 to pick a free port, or --listen off to disable HTTP")
	case bad.Option == "Listen", bad.Option == "Dev.BrokerAddr", errors.Is(err, os.ErrNotExist):
		return err
	}
	return &usageError{err}
}

const secretAccessHint = "give the file the group of the user who runs postrider, and mode 0640: chgrp GROUP FILE; chmod 640 FILE"

func tokenFileError(flag string, err error) error {
	if errors.Is(err, os.ErrPermission) {
		return withHint(usagef("%s: %w", flag, err), "%s", secretAccessHint)
	}
	if errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%s: %w", flag, err)
	}
	if errors.Is(err, httpapi.ErrSameToken) {
		return withHint(usagef("%s: %w", flag, err), "create a second token with (umask 077; head -c 24 /dev/urandom | base64 > FILE)")
	}
	return withHint(usagef("%s: %w", flag, err), "use a file with mode 0600 or 0640 that contains one line of at least 16 printable characters")
}
