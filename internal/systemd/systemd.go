// Package systemd reports a process's readiness, status and progress to systemd, for units with Type=notify and WatchdogSec.
// It also gives log lines their priority in the journal. It does neither unless the service manager has set
// NOTIFY_SOCKET or JOURNAL_STREAM, respectively.
package systemd

import (
	"context"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"postrider/internal/retry"
)

const (
	// startPoll is the time between progress checks until the process is ready.
	startPoll = 20 * time.Millisecond

	// minInterval is the time between the first reports, while connections are being established.
	minInterval = time.Second

	maxInterval = 15 * time.Second
	maxStatus   = 500 // bytes; systemd discards a message of more than 4 KiB
)

// Supervised reports whether a service manager expects notifications from this process.
func Supervised() bool { return os.Getenv("NOTIFY_SOCKET") != "" }

// Notifier sends notifications. Failures to send are logged. Its methods are not safe for concurrent use.
type Notifier struct {
	log      *slog.Logger
	send     func(state string) error
	throttle retry.Throttle
}

// NewNotifier returns a notifier for the socket in NOTIFY_SOCKET.
func NewNotifier(log *slog.Logger) *Notifier {
	return &Notifier{log: log, send: func(state string) error {
		_, err := daemon.SdNotify(false, state)
		return err
	}}
}

// Status sets the line that systemctl status shows.
func (n *Notifier) Status(text string) {
	text = strings.Join(strings.Fields(text), " ") // a newline would start another assignment
	if len(text) > maxStatus {
		text = text[:maxStatus] + "..."
	}
	n.notify("STATUS=" + strings.ToValidUTF8(text, ""))
}

// Run reports readiness once progress returns nil. From then on it sends watchdog keep-alives only while progress returns nil, and
// keeps the status line current. When ctx ends, it reports that the process is stopping.
func (n *Notifier) Run(ctx context.Context, progress func() error, status func(context.Context) string) {
	defer n.notify(daemon.SdNotifyStopping + "\nSTATUS=") // systemd would show the last status of a stopped unit
	for progress() != nil {
		if !retry.Sleep(ctx, startPoll) {
			return
		}
	}
	n.notify(daemon.SdNotifyReady)

	timeout, err := daemon.SdWatchdogEnabled(false)
	if err != nil {
		n.log.Warn("ignoring an invalid watchdog setting", "err", err)
	}
	limit := maxInterval
	if timeout > 0 {
		limit = min(limit, timeout/4)
	}

	for interval := min(minInterval, limit); ; interval = min(2*interval, limit) {
		next := time.Now().Add(interval)
		if err := progress(); err != nil {
			n.Status("stalled: " + err.Error())
			if n.throttle.Allow("stalled") {
				n.log.Error("no progress; withholding watchdog notifications", "err", err)
			}
		} else {
			if timeout > 0 {
				n.notify(daemon.SdNotifyWatchdog)
			}
			if text := status(ctx); ctx.Err() == nil {
				n.Status(text)
			}
		}

		if !retry.Sleep(ctx, time.Until(next)) {
			return
		}
	}
}

func (n *Notifier) notify(state string) {
	if err := n.send(state); err != nil && n.throttle.Allow("send") {
		n.log.Warn("cannot notify systemd", "err", err)
	}
}
