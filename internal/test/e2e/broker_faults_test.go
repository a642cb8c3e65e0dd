//go:build faults

package e2e

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// mosquitto runs a real broker on a free port. lines are added to its configuration.
func mosquitto(t *testing.T, lines ...string) (broker *process, url string) {
	t.Helper()
	addr := mqtttest.Port(t)
	return mosquittoAt(t, addr, lines...), "tcp://" + addr
}

func mosquittoAt(t testing.TB, addr string, lines ...string) (broker *process) {
	t.Helper()
	conf := filepath.Join(t.TempDir(), "mosquitto.conf")
	_, port, _ := strings.Cut(addr, ":")
	if err := os.WriteFile(conf, []byte("listener "+port+" 127.0.0.1\nallow_anonymous true\nmax_queued_messages 0\n"+strings.Join(lines, "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	path := tool(t, "apt-get install mosquitto", "mosquitto", "/usr/sbin/mosquitto") // not in a normal user's PATH on Debian
	return listening(t, spawn(t, path, "-c", conf), addr)
}

// anyBroker starts a broker for tests that need no special configuration. It runs mosquitto, or nats-server under
// make test-nats.
func anyBroker(t *testing.T) (broker *process, url string) {
	t.Helper()
	if os.Getenv(brokerVariable) != "nats" {
		return mosquitto(t)
	}
	addr := mqtttest.Port(t)
	return natsAt(t, addr)(), "tcp://" + addr
}

func listening(t testing.TB, broker *process, addr string) *process {
	t.Helper()
	testkit.Eventually(t, "the broker listens", func() bool {
		if broker.exited() {
			t.Fatalf("%s exited: %v\n%s", broker.Path, broker.err, &broker.stdout)
		}
		c, err := net.Dial("tcp", addr)
		if err != nil {
			return false
		}
		c.Close()
		return true
	})
	return broker
}

// Node, relay and fold run as separate processes against a real broker, which stalls midway and then resumes.
func TestEverythingArrivesThroughARealBroker(t *testing.T) {
	t.Parallel()
	bin, dir := binary(t), t.TempDir()
	db, foldDB := filepath.Join(dir, "n.db"), filepath.Join(dir, "f.db")
	broker, url := anyBroker(t)
	startFold(t, url, foldDB)
	spawn(t, bin, "serve", "--no-relay", "--node", "n", "--agent", "counter=go:counter", "--db", db)
	testkit.Eventually(t, "an input is accepted", func() bool {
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
	relay.stop(syscall.SIGKILL)
	relay = spawn(t, bin, "relay", "--broker", url, "--db", db)
	output(t, bin, "send", "counter", "r1", "--id", "7", "--wait", "--db", db) // a duplicate, to wait for step 3 of r1
	output(t, bin, "rewind", "r1", "--to", "2", "--db", db)
	if err := broker.Process.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	send(40, 60)
	relay.stop(syscall.SIGKILL)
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
	testkit.Eventually(t, "the fold has the live lineage of r1", func() bool {
		out, err := exec.Command(bin, "fold", "show", "r1", "--db", foldDB, "-o", "json").Output()
		return err == nil && strings.Contains(string(out), fmt.Sprintf(`"branch":%q,"lsn":%d,`, node.Branch, node.LSN))
	})
	if out, err := exec.Command(bin, "fold", "verify", "--db", foldDB).CombinedOutput(); err != nil {
		t.Errorf("fold verify: %v\n%s", err, out)
	}
}

// The broker delivers one message at a time and queues at most 100 for an offline subscriber. It acknowledges and drops the
// rest, but the fold still ends up with every event.
func TestBrokerWithTightLimits(t *testing.T) {
	t.Parallel()
	bin, dir := binary(t), t.TempDir()
	db, foldDB := filepath.Join(dir, "n.db"), filepath.Join(dir, "f.db")
	_, url := mosquitto(t, "max_inflight_messages 1", "max_queued_messages 100")
	fold := func() *process { return spawn(t, bin, "fold", "--broker", url, "--db", foldDB, "--listen", "off") }
	first := fold()
	held := func() (n int64) {
		var v struct{ Records int64 }
		out, _ := exec.Command(bin, "fold", "verify", "--db", foldDB, "-o", "json").Output() // fails while events are missing
		if json.Unmarshal(out, &v) != nil {
			return -1
		}
		return v.Records
	}
	node := &devNode{t: t, http: mqtttest.Port(t), client: http.DefaultClient}
	spawn(t, bin, "serve", "--broker", url, "--node", "n", "--agent", "counter=go:counter", "--db", db, "--listen", node.http)
	testkit.Eventually(t, "an input is accepted", func() bool { return node.post("r", "0", "{}") })
	testkit.Eventually(t, "the fold has the events of the first step", func() bool { return held() == 2 })
	first.stop(syscall.SIGTERM)
	for i := 1; i <= 150; i++ {
		testkit.Eventually(t, "an input is accepted", func() bool { return node.post("r", strconv.Itoa(i), "{}") })
	}
	awaitShipped(t, db)
	fold()
	testkit.Eventually(t, "the fold has the node's history", func() bool {
		return held() == 152 && exec.Command(bin, "fold", "verify", "--db", foldDB, "--against", db).Run() == nil
	})
}

// A real broker is killed and loses its sessions and every message that it acknowledged. The node resends the events to the fold.
func TestFoldRecoversEventsLostByTheBroker(t *testing.T) {
	t.Parallel()
	bin, dir := binary(t), t.TempDir()
	db, foldDB := filepath.Join(dir, "n.db"), filepath.Join(dir, "f.db")
	broker, url := anyBroker(t)
	fold := func() *process {
		return spawn(t, bin, "fold", "--broker", url, "--db", foldDB, "--listen", "off")
	}
	first := fold()
	testkit.Eventually(t, "the fold has its database", func() bool { _, err := os.Stat(foldDB); return err == nil })
	first.stop(syscall.SIGTERM)
	spawn(t, bin, "serve", "--broker", url, "--node", "n", "--agent", "counter=go:counter", "--db", db, "--listen", "off")
	testkit.Eventually(t, "an input is accepted", func() bool {
		return exec.Command(bin, "send", "counter", "r0", "--id", "0", "--db", db).Run() == nil
	})
	for i := range 10 {
		output(t, bin, "send", "counter", "r"+strconv.Itoa(i%3), "--id", strconv.Itoa(i), "--db", db)
	}
	testkit.Eventually(t, "run r1 is rewound to step 1", func() bool {
		return exec.Command(bin, "rewind", "r1", "--to", "1", "--db", db).Run() == nil
	})
	awaitShipped(t, db)
	broker.stop(syscall.SIGKILL)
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
