//go:build faults

package e2e

import (
	"encoding/json"
	"fmt"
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

// TestContract checks what Postrider promises on every supported broker. The cases use the release binary as an operator
// would, and are the same for all brokers. brokerVariable selects the broker.
//
// A run of the counter agent has one event for its start and one for each input.
func TestContract(t *testing.T) {
	t.Parallel()
	shared := newContractBroker(t)
	for name, check := range map[string]func(*testing.T, *fleet){
		"ShipsInOrder":              shipsInOrder,
		"TopicKeepsCommitOrder":     topicKeepsCommitOrder,
		"BatchesArrive":             batchesArrive,
		"LateFoldCatchesUp":         lateFoldCatchesUp,
		"CommandsCountOnce":         commandsCountOnce,
		"SenderMissesARestore":      senderMissesARestore,
		"InputsWaitForAStoppedNode": inputsWaitForAStoppedNode,
		"OverlappingRulesStepOnce":  overlappingRulesStepOnce,
		"SecondDatabaseWaits":       secondDatabaseWaits,
		"DoctorPasses":              doctorPasses,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			check(t, newFleet(t, shared))
		})
	}
	t.Run("BrokerRestarts", func(t *testing.T) {
		t.Parallel()
		brokerRestarts(t, newFleet(t, newContractBroker(t)))
	})
}

// A backlog that is larger than a cloud broker's window and rate reaches a plain subscriber and the fold, each run in order.
func shipsInOrder(t *testing.T, f *fleet) {
	const each = 80
	runs := []string{"a", "b", "c"}
	consumer := f.subscribe(f.name + "/v1/default/events/#")
	fold, node := f.fold().start(), f.node("n")
	node.launch("--no-relay")
	node.post(each*len(runs), runs...)
	node.stop()
	node.start()

	arrived := map[string][]int{} // the LSNs of each run, in the order of their first arrival
	for missing := (each + 1) * len(runs); missing > 0; {
		m := testkit.Receive(t, "an event", consumer.C())
		if m.Ack == nil {
			t.Fatalf("the subscriber was disconnected: %v", consumer.Err())
		}
		m.Ack()
		var event struct {
			LSN int    `json:"id,string"`
			Run string `json:"partitionkey"`
		}
		if json.Unmarshal(m.Payload, &event) == nil && event.LSN > 0 && !slices.Contains(arrived[event.Run], event.LSN) {
			arrived[event.Run] = append(arrived[event.Run], event.LSN)
			missing--
		}
	}
	// A publish that the proxy discards is repeated after later ones. Only the fold can restore the order then.
	discarded := f.broker.cloud != nil && f.broker.cloud.Exceeded()[mqtttest.PublishRate] > 0
	for run, lsns := range arrived {
		if !slices.IsSorted(lsns) && !discarded {
			t.Errorf("the events of %s arrived in the order %v", run, lsns)
		}
	}
	fold.awaitHistory(node, (each+1)*len(runs))
	for _, run := range runs {
		var counts, want []int
		for line := range strings.Lines(fold.run("fold", "show", run, "-o", "jsonl")) {
			var event struct{ Data struct{ N int } }
			if err := json.Unmarshal([]byte(line), &event); err != nil {
				t.Fatal(err)
			}
			counts, want = append(counts, event.Data.N), append(want, len(want))
		}
		if len(counts) != each+1 || !slices.Equal(counts, want) {
			t.Errorf("the fold shows the counts %v for run %s, want 0 to %d", counts, run, each)
		}
	}
}

// Three runs take turns on one topic. Their backlog is in flight together, and a plain subscriber gets it in commit order.
func topicKeepsCommitOrder(t *testing.T, f *fleet) {
	const steps, each = 12, 20
	topic, script := f.name+"-devices/valve", filepath.Join(f.dir, "series.py")
	agent := fmt.Sprintf(`import json, sys
for line in sys.stdin:
    step = json.loads(line)
    messages = [{"topic": %q, "data": step["input"]["data"] + i} for i in range(%d)]
    print(json.dumps({"id": step["id"], "messages": messages}), flush=True)
`, topic, each)
	if err := os.WriteFile(script, []byte(agent), 0o600); err != nil {
		t.Fatal(err)
	}

	device, node := f.subscribe(topic), f.node("n", "--agent", "series=exec:python3 "+script)
	node.launch("--no-relay")
	awaitReady(t, node.http)
	for i := range steps {
		run := "r" + strconv.Itoa(i%3)
		node.run("send", "series", run, "--data", strconv.Itoa(i*each))
		node.awaitSteps(run, i/3+1)
	}
	node.stop()
	node.start()

	var arrived []int // in the order of their first arrival
	for len(arrived) < steps*each {
		m := testkit.Receive(t, "a message", device.C())
		if m.Ack == nil {
			t.Fatalf("the subscriber was disconnected: %v", device.Err())
		}
		m.Ack()
		if n, err := strconv.Atoi(string(m.Payload)); err == nil && !slices.Contains(arrived, n) {
			arrived = append(arrived, n)
		}
	}

	discarded := f.broker.cloud != nil && f.broker.cloud.Exceeded()[mqtttest.PublishRate] > 0 // as in shipsInOrder
	if !slices.IsSorted(arrived) && !discarded {
		t.Errorf("the messages arrived in the order %v", arrived)
	}
}

// A fold that starts after the node has gone quiet must find the node without any event, and fetch its history.
func lateFoldCatchesUp(_ *testing.T, f *fleet) {
	var runs []string
	for i := range 40 {
		runs = append(runs, "run-"+strconv.Itoa(i))
	}
	node := f.node("n").start()
	node.post(2*len(runs), runs...)
	awaitShipped(f.t, node.db)
	f.fold().start().awaitHistory(node, 3*len(runs))
}

// The broker is killed and loses whatever it had not saved. Shipping and MQTT inputs resume by themselves.
func brokerRestarts(_ *testing.T, f *fleet) {
	devices := f.name + "-devices"
	fold, node := f.fold().start(), f.node("n", "--subscribe", devices+"/+=counter/{1}").start()
	node.post(10, "r")
	fold.awaitHistory(node, 11)
	node.post(10, "r") // some of these are in flight
	f.broker.stop(syscall.SIGKILL)
	node.post(10, "r")
	f.broker.start()
	fold.awaitHistory(node, 31)
	node.awaitSubscribed(devices+"/probe", "probe")
	awaitReady(f.t, node.http)
	awaitReady(f.t, fold.http)
}

// Two nodes send each other commands, one of them nearly as large as a cloud broker allows. Each is executed once.
func commandsCountOnce(t *testing.T, f *fleet) {
	const each = 10
	large := filepath.Join(f.dir, "large.json")
	if err := os.WriteFile(large, []byte(strconv.Quote(strings.Repeat("x", 119_000))), 0o600); err != nil {
		t.Fatal(err)
	}
	a, b := f.node("a").start(), f.node("b").start()
	for i := range each {
		a.run("send", "counter@b", "from-a", "--id", strconv.Itoa(i))
		b.run("send", "counter@a", "from-b", "--id", strconv.Itoa(i))
	}
	a.run("send", "counter@b", "from-a", "--data", "@"+large)
	a.awaitReceipts()
	b.awaitReceipts()
	a.awaitSteps("from-b", each)
	b.awaitSteps("from-a", each+1)
}

// A receiver is restored from a backup that lacks a receipted command. The sender is stopped meanwhile, so it misses the
// receiver's birth message. It must still learn of the restore and repeat that command, which then counts once.
func senderMissesARestore(_ *testing.T, f *fleet) {
	sender, receiver := f.node("sender").start(), f.node("receiver").start()
	send := func(steps int) {
		sender.run("send", "counter@receiver", "r")
		sender.awaitReceipts()
		receiver.awaitSteps("r", steps)
	}
	backup := filepath.Join(f.dir, "receiver.backup")
	send(1)
	receiver.run("backup", backup)
	send(2)
	sender.stop()
	receiver.stop()
	receiver.run("restore", backup)
	receiver.start()
	awaitShipped(f.t, receiver.db) // the birth message precedes the events
	receiver.awaitSteps("r", 1)
	sender.start()
	receiver.awaitSteps("r", 2)
	send(3)
}

// The broker queues MQTT inputs while the node is stopped.
func inputsWaitForAStoppedNode(_ *testing.T, f *fleet) {
	const queued = 30
	devices := f.name + "-devices"
	node := f.node("n", "--subscribe", devices+"/+=counter/{1}").start()
	node.awaitSubscribed(devices+"/probe", "probe")
	node.stop()
	f.publish(devices+"/door", slices.Repeat([]string{"open"}, queued)...)
	f.publish(devices+"/last", "end")
	node.start()
	node.awaitSteps("last", 1)
	node.awaitSteps("door", queued)
}

// A broker may deliver a message once for each matching filter. Each rule must still get one input. The first two filters
// overlap in part, and both cover the third.
func overlappingRulesStepOnce(_ *testing.T, f *fleet) {
	const messages = 5
	devices := f.name + "-devices"
	node := f.node("n", "--subscribe", devices+"/+/temp=counter/temp-{1}", "--subscribe", devices+"/hall/+=counter/hall-{2}",
		"--subscribe", devices+"/hall/temp=counter/exact").start()
	node.awaitSubscribed(devices+"/first/temp", "temp-first")
	node.awaitSubscribed(devices+"/hall/first", "hall-first")
	f.publish(devices+"/hall/temp", slices.Repeat([]string{"21.5"}, messages)...)
	// These follow any second copies.
	node.awaitSubscribed(devices+"/last/temp", "temp-last")
	node.awaitSubscribed(devices+"/hall/last", "hall-last")
	for _, run := range []string{"temp-hall", "hall-temp", "exact"} {
		node.awaitSteps(run, messages)
	}
}

// An empty database is started under the name of a node that is online. It ships nothing, takes none of that node's inputs
// and says why. Once the node has stopped, it ships by itself, and the fold keeps both histories.
func secondDatabaseWaits(t *testing.T, f *fleet) {
	fold, original, sender := f.fold().start(), f.node("gw").start(), f.node("sender").start()
	original.post(3, "old")
	fold.awaitHistory(original, 4)

	second := f.node("gw")
	second.launch(f.broker.flags()...)
	second.post(2, "new")
	f.await("the second database says why it waits", func() error {
		_, body, err := testkit.Fetch(t.Context(), "http://"+second.http+"/readyz")
		if err == nil && !strings.Contains(string(body), "another database") {
			err = fmt.Errorf("/readyz: %s", body)
		}
		return err
	})
	sender.run("send", "counter@gw", "old")
	sender.awaitReceipts()
	original.awaitSteps("old", 4)
	fold.awaitHistory(original, 5)
	var outbox struct{ Shipped int }
	if second.decode(&outbox, "outbox", "stats"); outbox.Shipped > 0 {
		t.Errorf("the second database shipped %d records while the original was online", outbox.Shipped)
	}

	original.stop()
	fold.awaitHistory(second, 3)
	fold.awaitHistory(original, 5)
	if n := second.steps("old"); n > 0 {
		t.Errorf("the second database executed %d of the original's commands", n)
	}
}

// doctor approves of a working broker, and its probes disturb neither the running node nor the fold.
func doctorPasses(t *testing.T, f *fleet) {
	fold, node := f.fold().start(), f.node("n").start()
	node.post(1, "r")
	fold.awaitHistory(node, 2)
	var checks []struct{ Check, State, What string }
	node.decode(&checks, append([]string{"doctor"}, f.broker.flags()...)...)
	for _, c := range checks {
		if c.Check == "disk" || c.Check == "inputs" { // these depend on the machine's free space and file system
			continue
		}
		if c.State != "ok" && (c.State != "skip" || c.Check == "broker") {
			t.Errorf("check %s: %s: %s", c.Check, c.State, c.What)
		}
	}
	node.post(1, "r")
	fold.awaitHistory(node, 3)
	if dead := node.run("inbox", "dead", "-o", "jsonl"); dead != "" {
		t.Errorf("dead letters: %s", dead)
	}
}
