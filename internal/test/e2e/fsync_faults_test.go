//go:build faults

package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

const syncs = "fsync,fdatasync"

var injected = regexp.MustCompile(`(?m)^.*(fsync|fdatasync)\(.*\(INJECTED\)$`)

// breakSyncs makes every fsync of a running process fail until repair is called. failures returns the number of failed calls.
func breakSyncs(t *testing.T, pid int) (failures func() int, repair func()) {
	t.Helper()
	trace := filepath.Join(t.TempDir(), "trace")
	strace := spawn(t, "strace", "-f", "-p", strconv.Itoa(pid), "-o", trace, "-e", "trace="+syncs, "-e", "inject="+syncs+":error=EIO")
	awaitTraced(t, pid)
	failures = func() int { return injectedFailures(t, trace) }
	return failures, func() { strace.stop(syscall.SIGINT) }
}

// awaitTraced waits until strace is attached to every thread of a process. It attaches to them one at a time.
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

// injectedFailures counts the injected failures in an strace output file.
func injectedFailures(t *testing.T, trace string) int {
	t.Helper()
	b, err := os.ReadFile(trace)
	if err != nil && !errors.Is(err, os.ErrNotExist) { // the file may not exist before the first traced call
		t.Fatal(err)
	}
	return len(injected.FindAll(b, -1))
}

// While a node's fsyncs fail, no step commits and no record is shipped. When they work again, the node continues where it
// stopped.
func TestNothingShipsThatWasNotSynced(t *testing.T) {
	t.Parallel()
	bin, broker, db := binary(t), mqtttest.NewFake(t), filepath.Join(t.TempDir(), "n.db")
	serve := spawn(t, bin, "serve", "--node", "n", "--agent", "counter=go:counter", "--broker", broker.URL(), "--db", db)
	testkit.Eventually(t, "the first input is accepted", func() bool {
		return exec.Command(bin, "send", "counter", "r", "--id", "1", "--db", db).Run() == nil
	})
	testkit.Eventually(t, "the first step is shipped", func() bool { return published(broker, `"n":1`) > 0 })
	awaitShipped(t, db)
	failures, repair := breakSyncs(t, serve.Process.Pid)
	output(t, bin, "send", "counter", "r", "--id", "2", "--db", db) // from another process, whose fsyncs work
	testkit.Eventually(t, "several fsyncs have failed", func() bool { return failures() >= 4 })
	if n := published(broker, `"n":2`); n != 0 {
		t.Errorf("the second step was shipped %d times although it is not durable", n)
	}
	repair()
	testkit.Eventually(t, "the second step is shipped", func() bool { return published(broker, `"n":2`) > 0 })
	output(t, bin, "send", "counter", "r", "--id", "3", "--db", db)
	testkit.Eventually(t, "the third step is shipped", func() bool { return published(broker, `"n":3`) > 0 })
	if r := showRun(t, bin, db); r.Step != 3 || string(r.State) != `{"n":3}` {
		t.Errorf("run is at step %d with state %s after three inputs", r.Step, r.State)
	}
}

// If its commit cannot be synced, postrider send prints no result and does not report success.
func TestSendDoesNotSucceedWithoutFsync(t *testing.T) {
	t.Parallel()
	bin, broker, db := binary(t), mqtttest.NewFake(t), filepath.Join(t.TempDir(), "n.db")
	serve := spawn(t, bin, "serve", "--node", "n", "--agent", "counter=go:counter", "--broker", broker.URL(), "--db", db)
	testkit.Eventually(t, "the first input is accepted", func() bool {
		return exec.Command(bin, "send", "counter", "r", "--id", "1", "--db", db).Run() == nil
	})
	serve.stop(syscall.SIGTERM)
	trace := filepath.Join(t.TempDir(), "trace")
	send := spawn(t, "strace", "-f", "-o", trace, "-e", "trace="+syncs, "-e", "inject="+syncs+":error=EIO",
		bin, "send", "counter", "r", "--id", "2", "--db", db)
	testkit.Eventually(t, "several fsyncs have failed, or the sender gave up", func() bool { return injectedFailures(t, trace) >= 4 || send.exited() })
	if send.exited() && send.err == nil {
		t.Error("send succeeded although its fsyncs failed")
	}
	send.stop(syscall.SIGKILL)
	if out := send.stdout.String(); out != "" {
		t.Errorf("send printed a result: %q", out)
	}
}

// A process that is killed during an fsync leaves rows that are visible but not durable. A relay whose own fsync fails ships
// none of them. A relay that can sync ships them once they are durable.
func TestRelayShipsNothingBeforeItsBarrier(t *testing.T) {
	t.Parallel()
	bin := binary(t)
	died := 0
	for at := 1; at <= 12; at++ {
		t.Run(fmt.Sprintf("killed-at-%d", at), func(t *testing.T) {
			broker, db := mqtttest.NewFake(t), filepath.Join(t.TempDir(), "n.db")
			first := spawn(t, bin, "serve", "--node", "n", "--agent", "counter=go:counter", "--no-relay", "--db", db)
			testkit.Eventually(t, "an input is accepted", func() bool {
				return exec.Command(bin, "send", "counter", "r", "--id", "0", "--db", db).Run() == nil
			})
			first.stop(syscall.SIGTERM)
			for i := 1; i <= 5; i++ {
				output(t, bin, "send", "counter", "r", "--id", strconv.Itoa(i), "--db", db)
			}
			// strace counts calls per thread, so the point of the kill varies between test runs.
			killed := spawn(t, "strace", "-f", "-qq", "-o", filepath.Join(t.TempDir(), "trace"), "-e", "trace="+syncs,
				"-e", fmt.Sprintf("inject=%s:signal=KILL:when=%d", syncs, at),
				bin, "serve", "--no-relay", "--agent", "counter=go:counter", "--db", db)
			testkit.Eventually(t, "the node is killed or has done all its steps", func() bool {
				out, _ := exec.Command(bin, "runs", "show", "r", "--db", db, "-o", "json").Output()
				return killed.exited() || strings.Contains(string(out), `"state":{"n":6}`)
			})
			if killed.stop(syscall.SIGTERM); killed.ProcessState.Sys().(syscall.WaitStatus).Signal() == syscall.SIGKILL {
				died++
			}
			relayTrace := filepath.Join(t.TempDir(), "trace")
			broken := spawn(t, "strace", "-f", "-qq", "-o", relayTrace, "-e", "trace="+syncs, "-e", "inject="+syncs+":error=EIO",
				bin, "relay", "--broker", broker.URL(), "--db", db)
			testkit.Eventually(t, "the relay's fsyncs have failed", func() bool { return injectedFailures(t, relayTrace) >= 3 || broken.exited() })
			if injectedFailures(t, relayTrace) == 0 {
				t.Fatal("inconclusive: no fsync failed")
			}
			broken.stop(syscall.SIGKILL)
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
