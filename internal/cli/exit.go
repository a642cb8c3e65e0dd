package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"

	"postrider/executor"
	"postrider/fold"
	"postrider/internal/demo"
	"postrider/internal/kind"
	"postrider/internal/mqtt"
	"postrider/internal/sqlite"
	"postrider/node"
)

const (
	exitFailure     = 1
	exitUsage       = 2
	exitNotFound    = 3 // or a database that cannot be used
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
	{sqlite.ErrNotFound, exitNotFound, "postrider dev and postrider serve make a database; --db FILE names another one"},
	{sqlite.ErrAccess, exitNotFound, "it takes write access to the file, to those beside it (-wal, -shm) and to their folder, also for reading"},
	{sqlite.ErrForeign, exitNotFound, "--db FILE names the database"},
	{sqlite.ErrGone, exitNotFound, "put the file back and start again; what was sent meanwhile is lost"},
	{sqlite.ErrNewer, exitNotFound, "use the version of postrider that wrote it, or a later one"},
	{sqlite.ErrOlder, exitNotFound, "starting its node, or its fold, upgrades it"},
	{demo.ErrViolated, exitFailure, "--keep leaves both databases to look into"},
	{executor.ErrNotFound, exitNotFound, ""},
	{fold.ErrNotFound, exitNotFound, ""},
	{os.ErrNotExist, exitNotFound, ""},
	{kind.ErrNoProgram, exitNotFound, "a program is looked for in PATH, or by its path from here; chmod +x makes one of a script"},
	{sqlite.ErrUnfinished, exitNotFound, "run that postrider restore again; the old database is beside it, its name ends in .before- and a number"},
	{sqlite.ErrExists, exitConflict, "choose another name, or remove that file first"},
	{sqlite.ErrLocked, exitConflict, "end that process first, or choose another database with --db FILE"},
	{fold.ErrOtherName, exitConflict, "leave --name out, or choose another database with --db FILE"},
	{sqlite.ErrOtherNode, exitConflict, "leave --node out, or choose another database with --db FILE"},
	{executor.ErrConflict, exitConflict, ""},
	{syscall.EADDRINUSE, exitConflict, "is another postrider dev running? --mqtt 127.0.0.1:0 takes a free port"},
	{syscall.EADDRNOTAVAIL, exitUsage, "an address to listen on is one of this machine's, such as 127.0.0.1:0"},
	{mqtt.ErrUnreachable, exitUnreachable, "does the broker run at this address?"},
	{mqtt.ErrTimeout, exitUnreachable, "does the broker hang, or is something else at this address?"},
	{sqlite.ErrBusy, exitTryLater, "try again"},
	{executor.ErrRefused, exitTryLater, "it is again once there is room; --min-free-disk, --max-wal and --max-backlog of the node set the limits"},
	{sqlite.ErrFull, exitTryLater, "make room, and try again"},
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
	if sqlite.IsOutage(err) {
		return exitTryLater, "the disk has a fault, or takes no writes; once it does, try again"
	}
	return exitFailure, ""
}

// diagnosticHint returns the hint for a failed check. It also covers broker errors that never end a command.
func diagnosticHint(err error) string {
	_, refused := errors.AsType[*mqtt.RefusedError](err)
	_, denied := errors.AsType[*mqtt.SubscribeError](err)
	switch {
	case refused:
		return "--broker-user, --broker-password-file and --broker-client-id say who this is; the broker's log may say more"
	case denied, errors.Is(err, mqtt.ErrNotDelivered):
		return "the broker's access rules have to let this user publish and subscribe below --topic-root"
	case errors.Is(err, mqtt.ErrCredentials):
		return "--broker-password-file, --broker-ca, --broker-cert and --broker-key name the files; those with a secret have mode 0600 or 0640"
	case errors.Is(err, mqtt.ErrTimeout), errors.Is(err, mqtt.ErrPeerClosed), errors.Is(err, mqtt.ErrProtocol):
		return "does MQTT run at this address, and with this scheme: tcp://, tls://, ws:// or wss://?"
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
		return withHint(&usageError{errors.Unwrap(err)}, "the first start makes the database and needs --node NAME")
	case bad.Option == "Routes":
		return usagef("--route %w", err)
	case bad.Option == "TokenFile" && errors.Is(err, os.ErrNotExist):
		return fmt.Errorf("--token-file: %w", err)
	case bad.Option == "TokenFile":
		return withHint(usagef("--token-file: %w", err), "it has one line of at least 16 printable characters, and mode 0600 or 0640")
	case bad.Option == "Listen" && errors.Is(err, syscall.EADDRINUSE):
		return withHint(err, "--listen 127.0.0.1:0 takes a free port, --listen off none")
	case bad.Option == "Listen", bad.Option == "Dev.BrokerAddr", errors.Is(err, os.ErrNotExist):
		return err
	}
	return &usageError{err}
}
