//go:build faults

package e2e

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"postrider/internal/sqlite"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// house is a scenario for testdata/gateway/house.py. It has no fold, and its devices send only what a script says.
type house struct {
	*scenario
	connected int            // the position in the log after which the node must have connected
	judged    map[string]int // how many of each device's observations are checked
}

// newHouse returns a house with its broker and devices, but no node.
func newHouse(t *testing.T) *house {
	binary(t)
	h := &house{scenario: &scenario{t: t, log: &observationLog{start: time.Now()}}, judged: map[string]int{}}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("observations:\n%s", h.log.all())
		}
	})

	h.deviceBroker = startPersistentBroker(t)
	h.devices = &mqttDevices{t: t, log: h.log, broker: h.deviceBroker.addr}
	h.devices.connect()
	t.Cleanup(h.devices.disconnect)
	return h
}

// startHouse returns a house at rest. With a device broker, the uplink is down throughout.
func startHouse(t *testing.T, deviceBroker bool) *house {
	h := newHouse(t)
	broker, args := h.deviceBroker.addr, []string{
		"serve", "--node", "house", "--app", "python3 ../../../testdata/gateway/house.py",
		"--subscribe", "orders/+=order/{1}", "--agent-procs", "2",
	}
	if deviceBroker {
		broker, args = mqtttest.Port(t), append(args, "--device-broker", broker)
	}
	h.node = newFleet(t, &contractBroker{url: broker}).member(args)
	h.node.env = []string{"PYTHONPATH=" + filepath.Join(repositoryRoot(t), "sdk/python")}

	h.startNode()
	h.rest()
	return h
}

// publish sends a message at QoS 1, unless the flags of mosquitto_pub say otherwise.
func (h *house) publish(topic, payload string, flags ...string) {
	if len(flags) == 0 {
		h.devices.publish(topic, payload)
		return
	}

	host, port, _ := net.SplitHostPort(h.deviceBroker.addr)
	output(h.t, "mosquitto_pub", append([]string{"-h", host, "-p", port, "-t", topic, "-m", payload, "-q", "1"}, flags...)...)
}

func (h *house) publishOrder(order, eventType string) {
	h.publish("orders/"+order, fmt.Sprintf(`{"specversion":"1.0","source":"shop","type":%q,"id":%[1]q}`, eventType))
}

// step returns once a run has consumed an input from the command line.
func (h *house) step(agent, run, inputType, text string) {
	h.node.run("send", agent, run, "--type", inputType, "--data", strconv.Quote(text), "--wait")
}

// addSmokeRule takes effect at the node's next start.
func (h *house) addSmokeRule() { h.node.env = append(h.node.env, "SMOKE=1") }

// pass makes the stopped node find that time has passed within the same boot.
func (h *house) pass(d time.Duration) {
	h.editMeta("up_us = up_us - ?1, wall_us = wall_us - ?1, clock_us = clock_us - ?1", d.Microseconds())

	file := h.node.db + sqlite.ReceptionSuffix
	content, err := os.ReadFile(file)
	if err != nil {
		h.t.Error(err)
	}
	for _, line := range regexp.MustCompile(`\{.*`).FindAll(content, -1) { // each is padded to a fixed length
		var heard struct {
			Session string `json:"session"`
			sqlite.Instant
		}
		if err := json.Unmarshal(line, &heard); err != nil {
			h.t.Fatal(err)
		}

		heard.UpUS -= d.Microseconds()
		heard.WallUS -= d.Microseconds()
		encoded, _ := json.Marshal(heard)
		copy(line, fmt.Sprintf("%-*s", len(line), encoded))
	}
	if err := os.WriteFile(file, content, 0o600); err != nil {
		h.t.Fatal(err)
	}
}

// stepClock makes the stopped node find that the wall clock was set forward, or back if d is negative.
func (h *house) stepClock(d time.Duration) {
	h.editMeta("wall_us = wall_us - ?1, clock_us = clock_us - ?1", d.Microseconds())
}

// reboot makes the stopped node find that the machine has booted again.
func (h *house) reboot() { h.editMeta("boot = 'earlier'") }

func (h *house) editMeta(assignments string, args ...any) {
	db, err := sql.Open("sqlite", "file:"+h.node.db)
	if err != nil {
		h.t.Fatal(err)
	}
	defer db.Close()

	if _, err := db.ExecContext(h.t.Context(), "UPDATE meta SET "+assignments, args...); err != nil {
		h.t.Fatal(err)
	}
}

func (h *house) startNode() {
	h.connected = h.log.add(faultSource, "the node starts", 0)
	h.scenario.startNode()
}

func (h *house) startDeviceBroker() {
	h.connected = h.log.add(faultSource, "the broker starts", 0)
	h.scenario.startDeviceBroker()
}

// rest waits until the devices have seen all that will happen, so that a script can also judge what they have not seen.
func (h *house) rest() {
	h.t.Helper()
	h.until("the node has connected", func() bool { return len(h.log.all()[h.connected:].of("probe", "connected")) > 0 })
	h.ping()

	h.until("no call is due", func() bool {
		return h.node.run("calls", "ls", "--status", "pending,started", "-o", "jsonl") == ""
	})
	h.until("no input is due", h.inputsAreConsumed)
	h.until("no message is unsent", func() bool {
		return h.node.run("outbox", "ls", "--state", "pending", "--kind", "message", "-o", "jsonl") == ""
	})
	h.ping()
}

func (h *house) ping() {
	h.t.Helper()
	number := h.log.add("probe", "ping", 0)
	h.publish("probe/ping", strconv.Itoa(number))
	h.until("the node answers a ping", func() bool { return h.log.all().of("probe", "pong").has(number) })
}

// inputsAreConsumed ignores the runs that are paused or have ended.
func (h *house) inputsAreConsumed() bool {
	var runs []struct{ Run, Status string }
	h.node.decode(&runs, "runs", "ls")
	stopped := map[string]bool{}
	for _, r := range runs {
		stopped[r.Run] = r.Status == "paused" || r.Status == "done" || r.Status == "failed"
	}

	type input struct{ Run string }
	var due []input
	h.node.decode(&due, "inbox", "ls", "--state", "pending", "--state", "running")
	return !slices.ContainsFunc(due, func(in input) bool { return !stopped[in.Run] })
}

func (h *house) until(what string, ok func() bool) {
	h.t.Helper()
	testkit.Eventually(h.t, what, func() bool {
		if h.node.proc.exited() {
			h.t.Fatalf("the node has exited: %v", h.node.proc.err)
		}
		h.devices.receive(10 * time.Millisecond)
		return ok()
	})
}

// expect checks all that a device has seen since its previous check.
func (h *house) expect(rule, device string, want ...string) {
	h.t.Helper()
	var got []string
	for _, o := range h.log.all().from(device)[h.judged[device]:] {
		got = append(got, o.text())
	}

	h.judged[device] += len(got)
	if !slices.Equal(got, want) {
		h.t.Errorf("%q is violated: %s saw %q, want %q", rule, device, got, want)
	}
}
