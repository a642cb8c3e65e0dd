//go:build faults

package e2e

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// tmpfs mounts a temporary file system of the given size in MiB.
func tmpfs(t *testing.T, mib int) string {
	t.Helper()
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%dm", mib)); err != nil {
		t.Fatalf("mount: %v", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, 0); err != nil {
			t.Errorf("unmount: %v", err)
		}
	})
	return dir
}

// fill fills the file system of dir until at most left bytes are free.
func fill(t *testing.T, dir string, left int64) {
	t.Helper()
	f, err := os.OpenFile(filepath.Join(dir, "filler"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for block := make([]byte, 4096); ; {
		var disk syscall.Statfs_t
		if err := syscall.Statfs(dir, &disk); err != nil {
			t.Fatal(err)
		}
		if disk.Bfree*uint64(disk.Bsize) <= uint64(left) {
			return
		}
		if _, err := f.Write(block); errors.Is(err, syscall.ENOSPC) {
			return
		} else if err != nil {
			t.Fatal(err)
		}
	}
}

func (d *devNode) get(path string) (code int, body string) {
	resp, err := d.client.Get("http://" + d.http + path)
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		d.t.Error(err)
	}
	return resp.StatusCode, string(b)
}

// A node's disk fills up, first past the free-space limit and then completely. The node refuses inputs on every transport.
// Once space is free, every accepted input is processed. No record is shipped twice, and warnings are not repeated.
func TestNodeRecoversFromAFullDisk(t *testing.T) {
	dir, bin := tmpfs(t, 64), binary(t)
	logged, logging := filepath.Join(t.TempDir(), "log"), filepath.Join(t.TempDir(), "logging")
	if err := os.WriteFile(logging, fmt.Appendf(nil, "#!/bin/sh\nexec %s \"$@\" 2>>%s\n", bin, logged), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("POSTRIDER_MIN_FREE_DISK", strconv.Itoa(16<<20))
	d := &devNode{t: t, bin: logging, db: filepath.Join(dir, "n.db"), http: mqtttest.Port(t), mqtt: mqtttest.Port(t), client: &http.Client{}}
	d.start()
	for i := range 20 {
		if !d.post("run-1", strconv.Itoa(i), "{}") {
			t.Fatal("an input was rejected although the disk has space")
		}
	}
	fill(t, dir, 6<<20) // well below the limit, because truncating the WAL may free some space
	if d.post("run-1", "refused", "{}") {
		t.Error("an input was accepted with free space below the limit")
	}
	var exit *exec.ExitError
	if err := exec.Command(bin, "send", "counter", "run-1", "--id", "refused", "--db", d.db).Run(); !errors.As(err, &exit) || exit.ExitCode() != 6 {
		t.Errorf("send: %v", err)
	}
	if code, body := d.get("/readyz"); code != http.StatusServiceUnavailable || !strings.Contains(body, "inputs are refused below 16.0 MiB") {
		t.Errorf("%d %s", code, body)
	}
	c, err := mqtt.Dial(t.Context(), mqtt.Options{Broker: "tcp://" + d.mqtt, ClientID: "sender"})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for i := range 30 {
		del := c.Publish(record.Topics{}.AgentInbox("default", "counter"), false,
			fmt.Appendf(nil, `{"specversion":"1.0","id":"%d","source":"/s","type":"message","inputid":"m%d","torun":"run-1","data":1}`, i, i))
		if <-del.Done(); del.Error() != nil {
			t.Fatal(del.Error())
		}
	}
	testkit.Eventually(t, "inputs wait at the broker", func() bool {
		_, body := d.get("/readyz")
		return strings.Contains(body, "inputs cannot be stored since")
	})
	fill(t, dir, 0)
	for i := range 20 {
		if d.post("run-1", fmt.Sprintf("full-%d", i), "{}") {
			t.Error("an input was accepted on a full disk")
		}
	}
	if err := os.Remove(filepath.Join(dir, "filler")); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "an input is accepted again", func() bool { return d.post("run-1", "last", "{}") })
	testkit.Eventually(t, "each accepted input is consumed", func() bool {
		return strings.Contains(output(t, bin, "runs", "show", "run-1", "--db", d.db, "-o", "json"), `"state":{"n":51}`)
	})
	awaitShipped(t, d.db)
	if _, metrics := d.get("/metrics"); !strings.Contains(metrics, "\npostrider_relay_redelivered_total 0\n") || !strings.Contains(metrics, "\npostrider_relay_published_total 52\n") {
		t.Errorf("records were shipped again:\n%s", metrics)
	}
	b, err := os.ReadFile(logged)
	if err != nil {
		t.Fatal(err)
	}
	lines := map[string]int{}
	for line := range strings.Lines(string(b)) {
		if _, message, ok := strings.Cut(line, "msg="); ok && !strings.Contains(line, "level=INFO") {
			message, _, _ = strings.Cut(message, "=")
			lines[message]++
		}
	}
	for message, n := range lines {
		if n > 2 { // warnings repeat once a minute, and the test may take longer than that
			t.Errorf("logged %d times: %s", n, message)
		}
	}
}

// Without any flag, a node takes several times the size of its disk in inputs, and says what it has deleted.
func TestNodeMakesRoomByDefault(t *testing.T) {
	t.Parallel()
	d := &devNode{t: t, db: filepath.Join(tmpfs(t, 12), "n.db"), http: mqtttest.Port(t), client: &http.Client{}}
	d.proc = spawn(t, binary(t), "serve", "--broker", "off", "--node", "n", "--db", d.db, "--listen", d.http,
		"--agent", "counter=go:counter")
	awaitReady(t, d.http)

	for i := range 600 {
		testkit.Eventually(t, "an input is accepted", func() bool {
			return d.post("r", strconv.Itoa(i), strconv.Quote(strings.Repeat("x", 50_000)))
		})
	}
	for format, want := range map[string]string{"table": "warning: The disk was low", "json": `"cause":"low_disk"`} {
		if out := output(t, binary(t), "status", "--db", d.db, "-o", format); !strings.Contains(out, want) {
			t.Errorf("status lacks %q:\n%s", want, out)
		}
	}
}

// One restart with a retention setting is enough on a disk without a free byte.
func TestRetentionRecoversFromAFullDisk(t *testing.T) {
	for setting, signal := range map[string]syscall.Signal{"KEEP_STEPS=2": syscall.SIGTERM, "MAX_DISK=2MB": syscall.SIGKILL} {
		t.Run(setting, func(t *testing.T) {
			dir := tmpfs(t, 12)
			d := &devNode{t: t, db: filepath.Join(dir, "n.db"), http: mqtttest.Port(t), client: &http.Client{}}
			args := []string{"serve", "--no-relay", "--node", "n", "--db", d.db, "--listen", d.http,
				"--agent", "counter=go:counter"}

			t.Setenv("POSTRIDER_MAX_DISK", "0")
			d.proc = spawn(t, binary(t), args...)
			awaitReady(t, d.http)
			for i := 0; d.post("r", strconv.Itoa(i), strconv.Quote(strings.Repeat("x", 50_000))); {
				i++
			}
			fill(t, dir, 0)
			d.proc.stop(signal)
			fill(t, dir, 0)

			name, value, _ := strings.Cut(setting, "=")
			t.Setenv("POSTRIDER_"+name, value)
			d.proc = spawn(t, binary(t), args...)
			testkit.Eventually(t, "an input is accepted", func() bool { return d.post("r", "last", "{}") })
		})
	}
}

// Writes fail as they do after a read-only remount or on a broken disk. The node accepts no input while they fail. When they
// work again, it continues and consumes each input once.
func TestNodeSurvivesFailingWrites(t *testing.T) {
	t.Parallel()
	bin := binary(t)
	for _, fault := range []string{"EROFS", "EIO"} {
		t.Run(fault, func(t *testing.T) {
			d := &devNode{t: t, bin: bin, db: filepath.Join(t.TempDir(), "n.db"), http: mqtttest.Port(t), mqtt: mqtttest.Port(t), client: &http.Client{}}
			d.start()
			for i := range 10 {
				if !d.post("run-1", strconv.Itoa(i), "{}") {
					t.Fatal("an input was rejected")
				}
			}
			trace := filepath.Join(t.TempDir(), "trace")
			strace := spawn(t, "strace", "-f", "-p", strconv.Itoa(d.proc.Process.Pid), "-o", trace, "-e", "trace=pwrite64,ftruncate", "-e", "inject=pwrite64,ftruncate:error="+fault)
			answered := make(chan bool, 1)
			awaitTraced(t, d.proc.Process.Pid)
			go func() { answered <- d.post("run-1", "10", "{}") }()
			testkit.Eventually(t, "/readyz reports the failure", func() bool { code, _ := d.get("/readyz"); return code == http.StatusServiceUnavailable })
			select {
			case yes := <-answered:
				if yes {
					t.Error("an input was accepted although it cannot be written")
				}
				answered <- yes
			default:
			}
			strace.stop(syscall.SIGINT)
			<-answered // either result is fine, because the same input is sent again
			testkit.Eventually(t, "the input is accepted", func() bool { return d.post("run-1", "10", "{}") })
			testkit.Eventually(t, "each input is consumed", func() bool {
				return strings.Contains(output(t, bin, "runs", "show", "run-1", "--db", d.db, "-o", "json"), `"state":{"n":11}`)
			})
		})
	}
}

func TestBenchDoesNotFillASmallDisk(t *testing.T) {
	t.Parallel()
	dir := tmpfs(t, 64)
	out, err := exec.Command(binary(t), "bench", "--dir", dir).CombinedOutput()
	if left, _ := os.ReadDir(dir); err == nil || len(left) > 0 || !strings.Contains(string(out), "67 MB free") {
		t.Errorf("%v, leaving %v: %s", err, left, out)
	}
}
