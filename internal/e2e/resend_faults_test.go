//go:build faults

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/testkit"
)

// A real broker is killed with all that it has confirmed, and its sessions: the fold gets it from the node.
func TestBrokerThatForgetsWhatItConfirmed(t *testing.T) {
	t.Parallel()
	bin, dir := binary(t), t.TempDir()
	db, foldDB := filepath.Join(dir, "n.db"), filepath.Join(dir, "f.db")
	broker, url := anyBroker(t)
	fold := func() *spawned {
		return spawn(t, bin, "fold", "--broker", url, "--db", foldDB, "--listen", "off")
	}
	first := fold()
	testkit.Eventually(t, "the fold has its database", func() bool { _, err := os.Stat(foldDB); return err == nil })
	first.end(syscall.SIGTERM)
	spawn(t, bin, "serve", "--broker", url, "--node", "n", "--agent", "counter=go:counter", "--db", db, "--listen", "off")
	testkit.Eventually(t, "an input is taken", func() bool {
		return exec.Command(bin, "send", "counter", "r0", "--id", "0", "--db", db).Run() == nil
	})
	for i := range 10 {
		output(t, bin, "send", "counter", "r"+strconv.Itoa(i%3), "--id", strconv.Itoa(i), "--db", db)
	}
	testkit.Eventually(t, "run r1 is taken back to its first step", func() bool {
		return exec.Command(bin, "rewind", "r1", "--to", "1", "--db", db).Run() == nil
	})
	awaitShipped(t, db)
	broker.end(syscall.SIGKILL)
	spawn(t, broker.Path, broker.Args[1:]...)
	fold()
	var out []byte
	defer func() { t.Logf("%s", out) }()
	testkit.Eventually(t, "the fold has the node's history", func() bool {
		var err error
		out, err = exec.Command(bin, "fold", "verify", "--db", foldDB, "--against", db, "-o", "json").CombinedOutput()
		return err == nil && strings.Contains(string(out), `"runs":3,`)
	})
}
