//go:build faults

package e2e

import (
	"bytes"
	"debug/buildinfo"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"postrider/internal/mqtttest"
	"postrider/internal/testkit"
)

// spawned is a command that the end of the test kills.
type spawned struct {
	*exec.Cmd
	done   chan struct{}
	stdout testkit.Log
	err    error // after done
}

func spawn(t *testing.T, name string, args ...string) *spawned {
	t.Helper()
	s := &spawned{Cmd: exec.Command(name, args...), done: make(chan struct{})}
	s.Stdout = &s.stdout
	s.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // strace and what it runs end together
	s.WaitDelay = 5 * time.Second
	if err := s.Start(); err != nil {
		t.Fatal(err)
	}
	go func() { s.err = s.Wait(); close(s.done) }()
	t.Cleanup(func() { s.end(syscall.SIGKILL) })
	return s
}

func (s *spawned) ended() bool {
	select {
	case <-s.done:
		return true
	default:
		return false
	}
}

// end signals the process and waits for it; ending it again is fine.
func (s *spawned) end(signal syscall.Signal) {
	if !s.ended() {
		_ = syscall.Kill(-s.Process.Pid, signal)
	}
	<-s.done
}

// output runs a command to its end.
func output(t *testing.T, name string, args ...string) string {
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

const syncs = "fsync,fdatasync"

var injected = regexp.MustCompile(`(?m)^.*(fsync|fdatasync)\(.*\(INJECTED\)$`)

// breakSyncs lets every fsync of a running process fail until mend is called. failures counts those that did.
func breakSyncs(t *testing.T, pid int) (failures func() int, mend func()) {
	t.Helper()
	trace := filepath.Join(t.TempDir(), "trace")
	strace := spawn(t, "strace", "-f", "-p", strconv.Itoa(pid), "-o", trace, "-e", "trace="+syncs, "-e", "inject="+syncs+":error=EIO")
	awaitTraced(t, pid)
	failures = func() int { return failed(t, trace) }
	return failures, func() { strace.end(syscall.SIGINT) }
}

// awaitTraced waits until strace has all threads of a process, which it takes one by one.
func awaitTraced(t *testing.T, pid int) {
	t.Helper()
	testkit.Eventually(t, "strace is attached", func() bool {
		threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid))
		for _, status := range threads {
			if b, err := os.ReadFile(status); err != nil || strings.Contains(string(b), "TracerPid:\t0\n") {
				return false
			}
		}
		return err == nil && len(threads) > 0
	})
}

// failed counts the failures that a trace has.
func failed(t *testing.T, trace string) int {
	t.Helper()
	b, err := os.ReadFile(trace)
	if err != nil && !errors.Is(err, os.ErrNotExist) { // it appears with the first call
		t.Fatal(err)
	}
	return len(injected.FindAll(b, -1))
}

func published(f *mqtttest.Fake, what string) (n int) {
	for _, p := range f.Published() {
		if strings.Contains(p.Payload, what) {
			n++
		}
	}
	return n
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

// While a node's fsyncs fail, no step of it counts and no record of it ships; when they work again it goes on exactly
// where it was.
func TestNothingShipsThatWasNotSynced(t *testing.T) {
	t.Parallel()
	bin, broker, db := binary(t), mqtttest.NewFake(t), filepath.Join(t.TempDir(), "n.db")
	serve := spawn(t, bin, "serve", "--node", "n", "--agent", "counter=go:counter", "--broker", broker.URL(), "--db", db)
	testkit.Eventually(t, "the first input is taken", func() bool {
		return exec.Command(bin, "send", "counter", "r", "--id", "1", "--db", db).Run() == nil
	})
	testkit.Eventually(t, "the first step is shipped", func() bool { return published(broker, `"n":1`) > 0 })
	awaitShipped(t, db)
	failures, mend := breakSyncs(t, serve.Process.Pid)
	output(t, bin, "send", "counter", "r", "--id", "2", "--db", db) // by another process, whose disk works
	testkit.Eventually(t, "several fsyncs have failed", func() bool { return failures() >= 4 })
	if n := published(broker, `"n":2`); n != 0 {
		t.Errorf("the second step was shipped %d times and is not durable", n)
	}
	mend()
	testkit.Eventually(t, "the second step is shipped", func() bool { return published(broker, `"n":2`) > 0 })
	output(t, bin, "send", "counter", "r", "--id", "3", "--db", db)
	testkit.Eventually(t, "the third step is shipped", func() bool { return published(broker, `"n":3`) > 0 })
	if r := showRun(t, bin, db); r.Step != 3 || string(r.State) != `{"n":3}` {
		t.Errorf("run is at step %d with state %s after three inputs", r.Step, r.State)
	}
}

// A sender whose commit cannot be synced gets no answer, and none that says yes.
func TestSenderIsNotAnsweredWithoutSync(t *testing.T) {
	t.Parallel()
	bin, broker, db := binary(t), mqtttest.NewFake(t), filepath.Join(t.TempDir(), "n.db")
	serve := spawn(t, bin, "serve", "--node", "n", "--agent", "counter=go:counter", "--broker", broker.URL(), "--db", db)
	testkit.Eventually(t, "the first input is taken", func() bool {
		return exec.Command(bin, "send", "counter", "r", "--id", "1", "--db", db).Run() == nil
	})
	serve.end(syscall.SIGTERM)
	trace := filepath.Join(t.TempDir(), "trace")
	send := spawn(t, "strace", "-f", "-o", trace, "-e", "trace="+syncs, "-e", "inject="+syncs+":error=EIO",
		bin, "send", "counter", "r", "--id", "2", "--db", db)
	testkit.Eventually(t, "several fsyncs have failed, or the sender gave up", func() bool { return failed(t, trace) >= 4 || send.ended() })
	if send.ended() && send.err == nil {
		t.Error("the sender says yes")
	}
	send.end(syscall.SIGKILL)
	if out := send.stdout.String(); out != "" {
		t.Errorf("the sender was answered: %q", out)
	}
}

// Rows that a process killed inside its fsync left behind are visible and not durable. A relay whose own
// fsync fails ships none of them; one that can sync ships them once they are durable.
func TestRelayShipsNothingBeforeItsBarrier(t *testing.T) {
	t.Parallel()
	bin := binary(t)
	died := 0
	for at := 1; at <= 12; at++ {
		t.Run(fmt.Sprintf("killed-at-%d", at), func(t *testing.T) {
			broker, db := mqtttest.NewFake(t), filepath.Join(t.TempDir(), "n.db")
			first := spawn(t, bin, "serve", "--node", "n", "--agent", "counter=go:counter", "--no-relay", "--db", db)
			testkit.Eventually(t, "an input is taken", func() bool {
				return exec.Command(bin, "send", "counter", "r", "--id", "0", "--db", db).Run() == nil
			})
			first.end(syscall.SIGTERM)
			for i := 1; i <= 5; i++ {
				output(t, bin, "send", "counter", "r", "--id", strconv.Itoa(i), "--db", db)
			}
			// Calls are counted per thread, so the place differs from run to run.
			killed := spawn(t, "strace", "-f", "-qq", "-o", filepath.Join(t.TempDir(), "trace"), "-e", "trace="+syncs,
				"-e", fmt.Sprintf("inject=%s:signal=KILL:when=%d", syncs, at),
				bin, "serve", "--no-relay", "--agent", "counter=go:counter", "--db", db)
			testkit.Eventually(t, "the node is killed or has done all its steps", func() bool {
				out, _ := exec.Command(bin, "runs", "show", "r", "--db", db, "-o", "json").Output()
				return killed.ended() || strings.Contains(string(out), `"state":{"n":6}`)
			})
			if killed.end(syscall.SIGTERM); killed.ProcessState.Sys().(syscall.WaitStatus).Signal() == syscall.SIGKILL {
				died++
			}
			relayTrace := filepath.Join(t.TempDir(), "trace")
			broken := spawn(t, "strace", "-f", "-qq", "-o", relayTrace, "-e", "trace="+syncs, "-e", "inject="+syncs+":error=EIO",
				bin, "relay", "--broker", broker.URL(), "--db", db)
			testkit.Eventually(t, "the relay's fsyncs have failed", func() bool { return failed(t, relayTrace) >= 3 || broken.ended() })
			if failed(t, relayTrace) == 0 {
				t.Fatal("no fsync failed: that proves nothing")
			}
			broken.end(syscall.SIGKILL)
			if n := len(broker.Published()); n != 0 {
				t.Fatalf("%d records were shipped by a relay that could not make them durable", n)
			}
			spawn(t, bin, "relay", "--broker", broker.URL(), "--db", db)
			spawn(t, bin, "serve", "--no-relay", "--agent", "counter=go:counter", "--db", db)
			testkit.Eventually(t, "all six steps are shipped", func() bool { return published(broker, `"n":6`) > 0 })
			if r := showRun(t, bin, db); r.Step != 6 || string(r.State) != `{"n":6}` {
				t.Errorf("run is at step %d with state %s after six inputs", r.Step, r.State)
			}
			for n := 1; n <= 6; n++ {
				if published(broker, fmt.Sprintf(`"n":%d`, n)) == 0 {
					t.Errorf("step %d was never shipped", n)
				}
			}
		})
	}
	if died < 3 {
		t.Errorf("only %d of the processes were killed inside an fsync", died)
	}
}

// mosquitto runs a real broker on a free port; lines are more of its configuration.
func mosquitto(t *testing.T, lines ...string) (broker *spawned, url string) {
	t.Helper()
	addr := mqtttest.Port(t)
	return mosquittoAt(t, addr, lines...), "tcp://" + addr
}

func mosquittoAt(t *testing.T, addr string, lines ...string) (broker *spawned) {
	t.Helper()
	conf := filepath.Join(t.TempDir(), "mosquitto.conf")
	_, port, _ := strings.Cut(addr, ":")
	if err := os.WriteFile(conf, []byte("listener "+port+" 127.0.0.1\nallow_anonymous true\nmax_queued_messages 0\n"+strings.Join(lines, "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	path, err := exec.LookPath("mosquitto")
	if err != nil {
		path = "/usr/sbin/mosquitto" // where Debian puts it, off a user's path
	}
	return listening(t, spawn(t, path, "-c", conf), addr)
}

// anyBroker is for tests that set nothing: mosquitto, or the nats-server that POSTRIDER_TEST_NATS names (make test-nats).
func anyBroker(t *testing.T) (broker *spawned, url string) {
	t.Helper()
	path := os.Getenv("POSTRIDER_TEST_NATS")
	if path == "" {
		return mosquitto(t)
	}
	addr, dir := mqtttest.Port(t), t.TempDir()
	conf := filepath.Join(dir, "nats.conf")
	text := fmt.Appendf(nil, "server_name: test\nhost: 127.0.0.1\nport: -1\njetstream { store_dir: %q }\nmqtt { listen: %q }\n", dir, addr)
	if err := os.WriteFile(conf, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return listening(t, spawn(t, path, "-c", conf), addr), "tcp://" + addr
}

func listening(t *testing.T, broker *spawned, addr string) *spawned {
	t.Helper()
	testkit.Eventually(t, "the broker listens", func() bool {
		c, err := net.Dial("tcp", addr)
		if err != nil {
			return false
		}
		c.Close()
		return true
	})
	return broker
}

// The whole way on a real broker, which stops answering in the middle and goes on: every process of its own.
func TestEverythingArrivesThroughARealBroker(t *testing.T) {
	t.Parallel()
	bin, dir := binary(t), t.TempDir()
	db, foldDB := filepath.Join(dir, "n.db"), filepath.Join(dir, "f.db")
	broker, url := anyBroker(t)
	startFold(t, url, foldDB)
	spawn(t, bin, "serve", "--no-relay", "--node", "n", "--agent", "counter=go:counter", "--db", db)
	testkit.Eventually(t, "an input is taken", func() bool {
		return exec.Command(bin, "send", "counter", "r0", "--id", "0", "--db", db).Run() == nil
	})
	relay := spawn(t, bin, "relay", "--broker", url, "--db", db)
	send := func(from, to int) {
		for i := from; i < to; i++ {
			output(t, bin, "send", "counter", fmt.Sprintf("r%d", i%3), "--id", strconv.Itoa(i), "--db", db)
		}
	}
	send(1, 20)
	if err := broker.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	send(20, 40)
	relay.end(syscall.SIGKILL)
	relay = spawn(t, bin, "relay", "--broker", url, "--db", db)
	output(t, bin, "send", "counter", "r1", "--id", "7", "--wait", "--db", db) // once more, to wait for its step, the third
	output(t, bin, "rewind", "r1", "--to", "2", "--db", db)
	if err := broker.Process.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	send(40, 60)
	relay.end(syscall.SIGKILL)
	spawn(t, bin, "relay", "--broker", url, "--db", db)
	awaitShipped(t, db)
	for r, want := range map[string]int64{"r0": 20, "r2": 20} {
		testkit.Eventually(t, "the fold has all of "+r, func() bool {
			out, err := exec.Command(bin, "fold", "show", r, "--db", foldDB, "-o", "json").Output()
			var shown struct{ LSN int64 }
			return err == nil && json.Unmarshal(out, &shown) == nil && shown.LSN == want+1
		})
	}
	var node struct {
		Branch string
		LSN    int64
	}
	if err := json.Unmarshal([]byte(output(t, bin, "runs", "show", "r1", "--db", db, "-o", "json")), &node); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the fold has the live line of r1", func() bool {
		out, err := exec.Command(bin, "fold", "show", "r1", "--db", foldDB, "-o", "json").Output()
		return err == nil && strings.Contains(string(out), fmt.Sprintf(`"branch":%q,"lsn":%d,`, node.Branch, node.LSN))
	})
	if out, err := exec.Command(bin, "fold", "verify", "--db", foldDB).CombinedOutput(); err != nil {
		t.Errorf("fold verify: %v\n%s", err, out)
	}
}

var binaryDir string

func TestMain(m *testing.M) {
	var err error
	if binaryDir, err = os.MkdirTemp("", "postrider-e2e"); err != nil {
		panic(err)
	}
	defer os.RemoveAll(binaryDir)
	os.Setenv("POSTRIDER_LISTEN", "off") // the default ports may be in use
	m.Run()
}

var build = sync.OnceValues(func() ([]byte, error) {
	return exec.Command("make", "-C", "../..", "build", "BINARY="+filepath.Join(binaryDir, "postrider")).CombinedOutput()
})

// binary returns the path of the release binary, which is built once.
func binary(t *testing.T) string {
	t.Helper()
	if out, err := build(); err != nil {
		t.Fatalf("build: %v\n%s", err, out)
	}
	return filepath.Join(binaryDir, "postrider")
}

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

// startFold returns the HTTP address of a new fold once that has subscribed.
func startFold(t *testing.T, broker, db string) (addr string) {
	t.Helper()
	addr = mqtttest.Port(t)
	spawn(t, binary(t), "fold", "--broker", broker, "--db", db, "--listen", addr)
	awaitReady(t, addr)
	return addr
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
