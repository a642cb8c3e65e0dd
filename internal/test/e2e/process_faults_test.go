//go:build faults

package e2e

import (
	"bytes"
	"cmp"
	"debug/buildinfo"
	"encoding/json"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"postrider/internal/test/bintest"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

func TestMain(m *testing.M) {
	if dir := os.Getenv(hostVariable); dir != "" {
		hostNodes(dir)
		return
	}

	os.Setenv("POSTRIDER_LISTEN", "off") // the default ports may be in use
	bintest.Main(m)
}

var binary = bintest.Release

func TestBuildsWithoutCgo(t *testing.T) {
	t.Parallel()
	info, err := buildinfo.ReadFile(binary(t))
	if err != nil || !slices.Contains(info.Settings, debug.BuildSetting{Key: "CGO_ENABLED", Value: "0"}) {
		t.Errorf("build settings: %v, %v", info, err)
	}
	if out := output(t, binary(t), "version", "-o", "json"); !strings.Contains(out, runtime.Version()) {
		t.Errorf("version: %s", out)
	}
}

// process is a background command that is killed when the test ends.
type process struct {
	*exec.Cmd
	done   chan struct{}
	stdout testkit.Log
	err    error // valid after done is closed
}

func spawn(t testing.TB, name string, args ...string) *process {
	t.Helper()
	return spawnCmd(t, exec.Command(name, args...))
}

func spawnCmd(t testing.TB, cmd *exec.Cmd) *process {
	t.Helper()
	s := &process{Cmd: cmd, done: make(chan struct{})}
	s.Stdout = &s.stdout
	s.SysProcAttr = cmp.Or(s.SysProcAttr, &syscall.SysProcAttr{})
	s.SysProcAttr.Setpgid = true // so that a signal reaches both strace and its child
	s.WaitDelay = 5 * time.Second
	if err := s.Start(); err != nil {
		t.Fatal(err)
	}
	go func() { s.err = s.Wait(); close(s.done) }()
	t.Cleanup(func() { s.stop(syscall.SIGKILL) })
	return s
}

func (s *process) exited() bool {
	select {
	case <-s.done:
		return true
	default:
		return false
	}
}

// stop signals the process group and waits for the process to exit. It may be called more than once.
func (s *process) stop(signal syscall.Signal) {
	if !s.exited() {
		_ = syscall.Kill(-s.Process.Pid, signal)
	}
	<-s.done
}

func succeeds(t *testing.T, bin string, args ...string) bool {
	s := spawn(t, bin, args...)
	<-s.done
	return s.err == nil
}

// output runs a command that must succeed, and returns its stdout.
func output(t testing.TB, name string, args ...string) string {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.Command(name, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(args, " "), err, &stderr)
	}
	return string(out)
}

type shownRun struct {
	Step  int64
	State json.RawMessage
}

func showRun(t *testing.T, bin, db string) (r shownRun) {
	t.Helper()
	if err := json.Unmarshal([]byte(output(t, bin, "runs", "show", "r", "--db", db, "-o", "json")), &r); err != nil {
		t.Fatal(err)
	}
	return r
}

// awaitReady waits until every readiness check at addr is ok, except those that may be degraded. The broker drops
// messages published before the process subscribes.
func awaitReady(t testing.TB, addr string, mayBeDegraded ...string) {
	t.Helper()
	testkit.Eventually(t, addr+" is ready and subscribed", func() bool {
		code, body, err := testkit.Fetch(t.Context(), "http://"+addr+"/readyz")
		var ready struct {
			Checks []struct{ Name, Status string }
		}
		if err != nil || code != http.StatusOK || json.Unmarshal(body, &ready) != nil {
			return false
		}

		for _, c := range ready.Checks {
			if c.Status != "ok" && !slices.Contains(mayBeDegraded, c.Name) {
				return false
			}
		}
		return true
	})
}

// awaitSlowly polls an expensive check until it returns nil. It gives up before the timeout of go test, which would print no
// logs and leave the processes running.
func awaitSlowly(t testing.TB, what string, check func() error) {
	t.Helper()
	var err error
	defer func() {
		if err != nil {
			t.Logf("%s: %v", what, err)
		}
	}()
	testkit.EventuallyEvery(t, 500*time.Millisecond, what, func() bool {
		if test, ok := t.(*testing.T); ok {
			if deadline, ok := test.Deadline(); ok && time.Until(deadline) < 15*time.Second {
				t.Fatalf("%s: the test is about to time out", what)
			}
		}
		err = check()
		return err == nil
	})
}

// awaitShipped waits until every input is consumed and every record is shipped. An empty outbox alone may only mean that
// the next step has not run yet.
func awaitShipped(t *testing.T, db string) {
	t.Helper()
	testkit.Eventually(t, "the inbox is empty", func() bool { return output(t, binary(t), "inbox", "ls", "--db", db, "-o", "jsonl") == "" })
	testkit.Eventually(t, "the outbox is empty", func() bool {
		return strings.Contains(output(t, binary(t), "outbox", "stats", "--db", db, "-o", "json"), `"pending":0,`)
	})
}

// startFold starts a fold, waits until it has subscribed, and returns its HTTP address.
func startFold(t *testing.T, broker, db string) (addr string) {
	t.Helper()
	addr = mqtttest.Port(t)
	spawn(t, binary(t), "fold", "--broker", broker, "--db", db, "--listen", addr)
	awaitReady(t, addr)
	return addr
}

func published(f *mqtttest.Fake, what string) (n int) {
	for _, p := range f.Published() {
		if strings.Contains(p.Payload, what) {
			n++
		}
	}
	return n
}
