//go:build faults

package e2e

import (
	"path/filepath"
	"testing"

	"postrider/internal/test/testkit"
)

func TestLongStopTimeoutExtendsThatOfSystemd(t *testing.T) {
	t.Parallel()
	s := supervise(t, "serve", "--no-relay", "--node", "n", "--agent", "counter=go:counter", "--listen", "off",
		"--db", filepath.Join(t.TempDir(), "n.db"), "--stop-timeout", "5m")
	s.await("READY=1")

	s.stopCleanly()
	testkit.Eventually(t, "the notification", func() bool {
		return s.notifications.Count("STOPPING=1\nEXTEND_TIMEOUT_USEC=310000000\n") == 1
	})
}
