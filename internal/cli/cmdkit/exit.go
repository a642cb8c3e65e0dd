package cmdkit

import (
	"context"
	"crypto/x509"
	"errors"
	"os"
	"syscall"

	"postrider/executor"
	"postrider/fold"
	"postrider/internal/cli/demo"
	"postrider/internal/cli/starter"
	"postrider/internal/host/subprocess"
	"postrider/internal/mqtt"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

// The exit codes of failed commands.
const (
	ExitFailure     = 1
	ExitUsage       = 2
	ExitNotFound    = 3 // also for a database that cannot be used
	ExitConflict    = 4
	ExitUnreachable = 5
	ExitTryLater    = 6
	ExitTimeout     = 124
)

const damageHint = "the database is damaged; for a node, salvage it or restore a backup; " +
	"see docs/operating/troubleshooting.md#the-database-is-damaged"

// exitStatuses maps errors to exit codes, and to the hint used when the command gave none. The first match wins.
var exitStatuses = []struct {
	err  error
	code int
	hint string
}{
	{executor.ErrInvalid, ExitUsage, ""},
	{sqlite.ErrSideFile, ExitUsage, "choose another name"},
	{sqlite.ErrNotFound, ExitNotFound,
		"create a database with postrider dev or postrider serve, or select another with --db FILE"},
	{sqlite.ErrAccess, ExitNotFound,
		"even reading needs write access to the database, its side files and their directory; " +
			"run the command as their owner, or fix them with chown and chmod"},
	{sqlite.ErrForeign, ExitNotFound, "select the database with --db FILE"},
	{sqlite.ErrGone, ExitNotFound, "put the file back and restart; inputs sent in the meantime are lost"},
	{sqlite.ErrNewer, ExitNotFound, "use the version of postrider that wrote the database, or a later one"},
	{sqlite.ErrOlder, ExitNotFound, "start the node or fold that owns the database to upgrade it"},
	{demo.ErrViolated, ExitFailure, "use --keep to keep both databases for inspection"},
	{executor.ErrNotFound, ExitNotFound, ""},
	{fold.ErrNotFound, ExitNotFound, ""},
	{fold.ErrUnknownNode, ExitNotFound, ""},
	{fold.ErrCursorExpired, ExitNotFound, ""},
	{fold.ErrForeignCursor, ExitConflict, ""},
	{outbox.ErrUnknownFold, ExitNotFound, ""},
	{os.ErrNotExist, ExitNotFound, ""},
	{subprocess.ErrNoShell, ExitNotFound, "use one program with its arguments, or an image that has a shell"},
	{subprocess.ErrNoInterpreter, ExitNotFound,
		"name an installed interpreter in the script's first line, and save the file with LF line endings"},
	{subprocess.ErrNoProgram, ExitNotFound,
		"put the program in PATH or give its path from the current directory; make a script executable with chmod +x"},
	{sqlite.ErrUnfinished, ExitNotFound,
		"run the same postrider restore again; the old database is in the same directory, " +
			"with the suffix .before-NUMBER"},
	{sqlite.ErrExists, ExitConflict, "choose another name, or remove that file first"},
	{starter.ErrExists, ExitConflict, "choose another directory, or remove that file first"},
	{starter.ErrNotSDK, ExitConflict, "choose another directory, or move that out of the way first"},
	{starter.ErrInsideSDK, ExitUsage, "name the directory above it"},
	{starter.ErrEdited, ExitConflict, "save your changes elsewhere, remove those files, and repeat the command"},
	{sqlite.ErrLocked, ExitConflict, "stop that process first, or select another database with --db FILE"},
	{fold.ErrOtherName, ExitConflict, "omit --name, or select another database with --db FILE"},
	{sqlite.ErrOtherNode, ExitConflict, "omit --node, or select another database with --db FILE"},
	{sqlite.ErrHasTables, ExitConflict, ""},
	{executor.ErrConflict, ExitConflict, ""},
	{syscall.EADDRINUSE, ExitConflict,
		"check whether a broker such as Mosquitto or another postrider dev is running, " +
			"or use --mqtt 127.0.0.1:0 to pick a free port"},
	{syscall.EADDRNOTAVAIL, ExitUsage, "listen on an address of this machine, such as 127.0.0.1:0"},
	{ErrNoNode, ExitUnreachable, ""},
	{mqtt.ErrUnreachable, ExitUnreachable, "check that the broker is running at this address"},
	{mqtt.ErrTimeout, ExitUnreachable,
		"check that the broker is responding and that no other service uses this address"},
	{sqlite.ErrBusy, ExitTryLater, "retry the command"},
	{executor.ErrRefused, ExitTryLater,
		"retry when the node is back within its limits, which are set by --min-free-disk, --max-wal and --max-backlog"},
	{sqlite.ErrFull, ExitTryLater, "free some disk space and retry"},
	{sqlite.ErrTooLarge, ExitTryLater,
		"FAT32 limits a file to 4 GiB, so use a drive with ext4 or exFAT; on another file system, check ulimit -f"},
	{os.ErrPermission, ExitFailure, "run the command with sudo, or as a user who has access to that file"},
	{context.DeadlineExceeded, ExitTimeout, ""},
}

// ExitStatus returns the exit code for err, and the hint to print if err has none.
func ExitStatus(err error) (code int, hint string) {
	if _, ok := errors.AsType[*UsageError](err); ok {
		return ExitUsage, ""
	}

	for _, e := range exitStatuses {
		switch {
		case !errors.Is(err, e.err):
		case sqlite.IsDamage(err):
			return e.code, damageHint
		default:
			return e.code, e.hint
		}
	}

	if sqlite.IsDamage(err) {
		return ExitFailure, damageHint
	}
	if sqlite.IsOutage(err) {
		return ExitTryLater, "check whether the disk is failing or read-only, and retry when it accepts writes"
	}
	return ExitFailure, ""
}

// DiagnosticHint returns the hint for a failed doctor check or benchmark. It also covers broker errors that other
// commands retry instead of returning.
func DiagnosticHint(err error) string {
	_, refused := errors.AsType[*mqtt.RefusedError](err)
	_, denied := errors.AsType[*mqtt.SubscribeError](err)
	switch {
	case refused:
		return "check --broker-user, --broker-password-file and --broker-client-id; the broker's log may have details"
	case denied, errors.Is(err, mqtt.ErrNotDelivered):
		return "in the broker's access rules, allow this user to publish and subscribe under --topic-root"
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return "give the broker's CA certificate with --broker-ca"
	case errors.Is(err, mqtt.ErrCredentials):
		return "check --broker-password-file, --broker-ca, --broker-cert and --broker-key; " +
			"password and key files must have mode 0600 or 0640"
	case errors.Is(err, mqtt.ErrTimeout), errors.Is(err, mqtt.ErrPeerClosed), errors.Is(err, mqtt.ErrProtocol):
		return "check that an MQTT broker listens at this address and that the scheme is right: tcp://, tls://, " +
			"ws:// or wss://"
	}

	_, hint := ExitStatus(err)
	return hint
}
