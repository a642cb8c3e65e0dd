//go:build faults

package e2e

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// supervised is a process whose notify socket belongs to the test.
type supervised struct {
	*process
	t             *testing.T
	notifications testkit.Log // one per line
	seen          int         // bytes of notifications that await has consumed
}

func supervise(t *testing.T, args ...string) *supervised {
	t.Helper()
	dir, _ := unprivilegedDir(t) // the path of a socket must be short
	socket, err := net.ListenPacket("unixgram", filepath.Join(dir, "notify"))
	if err != nil {
		t.Fatal(err)
	}
	s, done := &supervised{t: t}, make(chan struct{})
	go func() {
		defer close(done)
		for b := make([]byte, 4096); ; {
			n, _, err := socket.ReadFrom(b)
			if err != nil {
				return
			}
			s.notifications.Write(append(b[:n:n], '\n'))
		}
	}()
	t.Cleanup(func() { socket.Close(); <-done })
	cmd := exec.Command(binary(t), args...)
	cmd.Env = append(os.Environ(), "NOTIFY_SOCKET="+socket.LocalAddr().String(), "WATCHDOG_USEC=400000")
	s.process = spawnCmd(t, cmd)
	return s
}

// await waits for each text in turn, in the notifications after the previous match. The process must not exit meanwhile.
func (s *supervised) await(texts ...string) {
	s.t.Helper()
	for _, text := range texts {
		testkit.Eventually(s.t, s.Args[1]+" sends "+text, func() bool {
			i := strings.Index(s.notifications.String()[s.seen:], text)
			if i >= 0 {
				s.seen += i + len(text)
			} else if s.exited() && text != "STOPPING=1" {
				s.t.Fatalf("%s exited (%v) before it sent %s:\n%s", s.Args[1], s.err, text, s.notifications.String())
			}
			return i >= 0
		})
	}
}

// awaitNext is await for notifications that are sent from now on.
func (s *supervised) awaitNext(texts ...string) {
	s.t.Helper()
	s.seen = len(s.notifications.String())
	s.await(texts...)
}

func (s *supervised) stopCleanly() {
	s.t.Helper()
	if s.stop(syscall.SIGTERM); s.err != nil {
		s.t.Errorf("%s: %v", s.Args[1], s.err)
	}
}

func TestWatchdogIgnoresABrokerOutage(t *testing.T) {
	t.Parallel()
	dir, broker := t.TempDir(), mqtttest.StartBroker(t)
	broker.Down()
	at := func(db string) []string { return []string{"--broker", broker.URL(), "--db", filepath.Join(dir, db)} }
	alone := supervise(t, "serve", "--no-relay", "--node", "b", "--agent", "counter=go:counter", "--db", filepath.Join(dir, "b.db"))
	alone.await("READY=1", "WATCHDOG=1", "STATUS=ok\n")
	all := []*supervised{
		supervise(t, append(at("a.db"), "serve", "--node", "a", "--agent", "counter=go:counter")...),
		supervise(t, append(at("b.db"), "relay")...),
		supervise(t, append(at("fold.db"), "fold")...),
	}
	for _, s := range all {
		s.await("READY=1", "STATUS=degraded | ", "broker unreachable", "WATCHDOG=1", "WATCHDOG=1")
	}
	if err := broker.Up(); err != nil {
		t.Fatal(err)
	}
	for _, s := range all {
		s.await("STATUS=ok\n", "WATCHDOG=1")
	}
	for _, s := range all {
		s.stopCleanly()
		s.await("STOPPING=1")
	}
}

func TestFullDiskCausesNoRestart(t *testing.T) {
	t.Parallel()
	dir, broker := tmpfs(t, 16), mqtttest.StartBroker(t)
	db := filepath.Join(dir, "n.db")
	start := func() []*supervised {
		return []*supervised{
			supervise(t, "serve", "--broker", broker.URL(), "--db", db, "--node", "a", "--agent", "counter=go:counter", "--schedule", "@every 1s=counter/r"),
			supervise(t, "fold", "--broker", broker.URL(), "--db", filepath.Join(dir, "fold.db")),
		}
	}
	// resume frees the disk once every process waits for it.
	resume := func(all []*supervised) {
		for _, s := range all {
			s.await("STATUS=waiting for free disk space", "STATUS=waiting for free disk space")
			if strings.Contains(s.notifications.String(), "READY=1") {
				t.Errorf("ready on a full disk:\n%s", s.notifications.String())
			}
		}
		output(t, "rm", filepath.Join(dir, "filler"))
		for _, s := range all {
			s.await("READY=1", "STATUS=ok\n")
		}
	}
	fill(t, dir, 0)
	all := start() // no database exists yet
	resume(all)

	for _, s := range all {
		testkit.Eventually(t, "the store is failing", func() bool {
			fill(t, dir, 0) // each time, because the processes release the space of their WALs
			return strings.Contains(s.notifications.String(), "STATUS=failing | store: ")
		})
		s.awaitNext("WATCHDOG=1", "WATCHDOG=1")
	}
	output(t, "rm", filepath.Join(dir, "filler"))
	for _, s := range all {
		s.awaitNext("STATUS=ok\n")
	}
	for _, s := range all {
		s.stopCleanly()
	}

	output(t, "rm", db+".spare") // with which the node would start
	fill(t, dir, 0)
	cmd := exec.Command(binary(t), "serve", "--no-relay", "--db", db, "--agent", "counter=go:counter")
	if out, _ := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != 6 {
		t.Errorf("without systemd: exit code %d\n%s", cmd.ProcessState.ExitCode(), out)
	}
	resume(start())
}

func TestAgentsDoNotInheritTheNotifySocket(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	db, env := filepath.Join(dir, "n.db"), filepath.Join(dir, "env")
	s := supervise(t, "serve", "--no-relay", "--node", "a", "--db", db, "--agent", "a=exec:env >"+env+".new; mv "+env+".new "+env+"; cat >/dev/null")
	s.await("READY=1")
	output(t, binary(t), "send", "a", "r", "--db", db)
	var b []byte
	testkit.Eventually(t, "the agent has started", func() bool { b, _ = os.ReadFile(env); return len(b) > 0 })
	if text := string(b); strings.Contains(text, "NOTIFY_SOCKET=") || strings.Contains(text, "WATCHDOG_USEC=") {
		t.Error("the agent has systemd's variables")
	}
}
