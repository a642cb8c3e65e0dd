//go:build faults

package e2e

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// Button presses switch the lamp while the uplink is cut or hangs, each process is killed, and the run is rewound.
func TestGatewayControlsDevicesThroughFaults(t *testing.T) {
	t.Parallel()
	localAddr, fleetAddr := mqtttest.Port(t), mqtttest.Port(t)
	localBroker, fleetBroker := mosquittoAt(t, localAddr), mosquittoAt(t, fleetAddr)
	uplink := mqtttest.NewProxy(t, fleetAddr)
	devices := newFleet(t, &contractBroker{url: "tcp://" + localAddr})
	fold := newFleet(t, &contractBroker{url: "tcp://" + fleetAddr}).fold().start()

	pidFile := filepath.Join(t.TempDir(), "agent.pid")
	node := newFleet(t, &contractBroker{url: uplink.URL()}).member([]string{"serve", "--node", "home",
		"--device-broker", localAddr, "--subscribe", "home/button=lamp/r",
		"--agent", "lamp=exec:exec python3 ../../../testdata/agents/lamp.py " + pidFile}).start()

	var lamp *process
	plugIn := func() {
		host, port, _ := net.SplitHostPort(localAddr)
		lamp = spawn(t, "stdbuf", "-oL", "mosquitto_sub", "-d", "-v", "-h", host, "-p", port, "-q", "1", "-t", "home/lamp")
		testkit.Eventually(t, "the lamp subscribes", func() bool { return lamp.stdout.Count("Subscribed") > 0 })
	}
	awaitSubscribed := func(value string) {
		testkit.Eventually(t, "the subscription at the device broker is "+value, func() bool {
			_, body, _ := testkit.Fetch(t.Context(), "http://"+node.http+"/metrics")
			return strings.Contains(string(body), "\npostrider_device_inbound_connected "+value)
		})
	}

	// A press has an ID, so it counts once even if the node is killed before its PUBACK.
	var presses int
	var live []int
	press := func() {
		for range 5 {
			presses++
			live = append(live, presses)
			devices.publish("home/button",
				fmt.Sprintf(`{"specversion":"1.0","id":"%d","source":"button","type":"press","data":%[1]d}`, presses))
		}
	}
	lit := 0 // the last press that the lamp has shown
	switchLamp := func() {
		t.Helper()
		press()
		line := func(n int) string { return fmt.Sprintf("home/lamp %d\n", n) }
		testkit.Eventually(t, line(presses), func() bool { return strings.Contains(lamp.stdout.String(), line(presses)) })

		for seen, last := lamp.stdout.String(), 0; lit < presses; lit++ {
			at := strings.Index(seen, line(lit+1))
			if at < last {
				t.Fatalf("press %d is missing or out of order:\n%s", lit+1, seen)
			}
			last = at
		}
	}
	rewind := func(steps int) {
		live = live[:len(live)-steps]
		node.run("rewind", "r", "--to", strconv.Itoa(len(live)))
	}
	killNode := func() {
		press()
		node.proc.stop(syscall.SIGKILL)
		press() // these wait at the device broker
		node.launch(node.broker.flags()...)
	}

	plugIn()
	switchLamp()
	fold.awaitHistory(node, 1+len(live))

	uplink.Refuse(true)
	uplink.Cut()
	switchLamp()
	rewind(7) // two of these steps have reached the fold
	switchLamp()
	killNode()
	switchLamp()

	text, err := os.ReadFile(pidFile)
	pid, _ := strconv.Atoi(string(text))
	if err != nil || pid <= 1 || syscall.Kill(pid, syscall.SIGKILL) != nil {
		t.Fatalf("kill the agent %q: %v", text, err)
	}
	switchLamp()

	localBroker.stop(syscall.SIGKILL)
	lamp.stop(syscall.SIGKILL)
	awaitSubscribed("0")
	mosquittoAt(t, localAddr)
	awaitSubscribed("1")
	plugIn()
	switchLamp()

	uplink.Stall(true)
	uplink.Refuse(false)
	killNode()
	switchLamp()

	fold.proc.stop(syscall.SIGKILL)
	uplink.Stall(false)
	awaitShipped(t, node.db)
	switchLamp()
	fleetBroker.stop(syscall.SIGKILL) // with the events that it has queued for the fold
	rewind(2)
	switchLamp()

	mosquittoAt(t, fleetAddr)
	fold.start()
	awaitShipped(t, node.db)
	fold.await("the fold has exactly the live presses", func() error {
		var events []struct{ Data int }
		fold.decode(&events, "fold", "events", "--type", "pressed", "--limit", "1000")

		var got []int
		for _, e := range events {
			got = append(got, e.Data)
		}
		if slices.Sort(got); !slices.Equal(got, live) {
			return fmt.Errorf("got %v, want %v", got, live)
		}
		_, err := fold.try("fold", "verify", "--against", node.db)
		return err
	})
}
