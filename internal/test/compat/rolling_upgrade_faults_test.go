//go:build faults

package compat

import (
	"fmt"
	"net"
	"os/exec"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// legacyACL has the lines that the manual of 0.6.0 adds to the example ACL for the legacy topics.
const legacyACL = `
pattern write postrider/v1/+/heads/+
pattern write postrider/v1/+/nodes/+/inbox
pattern write postrider/v1/nodes/+/receipts
pattern read postrider/v1/+/nodes/%u/inbox
pattern read postrider/v1/nodes/%u/receipts

user fold
topic read postrider/v1/+/heads/+
`

// Two nodes send each other commands, so n1 is upgraded before its receiver and before its sender, and n2 after both.
func TestFleetUpgradesOneMachineAtATime(t *testing.T) {
	t.Parallel()
	example := readFile(t, repoRoot+"/examples/mosquitto/acl")
	foldFirst, foldLast := []string{"fold", "n1", "n2"}, []string{"n1", "n2", "fold"}
	for _, c := range []struct {
		name, acl, flags string
		order            []string
	}{
		{"example ACL, fold first", example, "", foldFirst},
		{"example ACL, fold last", example, "", foldLast},
		{"example ACL, legacy topics off", example, " --legacy-topics=false", []string{"n1", "fold", "n2"}},
		{"ACL with legacy topics, fold first", example + legacyACL, "", foldFirst},
		{"ACL with legacy topics, fold last", example + legacyACL, "", foldLast},
		{"no ACL, fold first", "", "", foldFirst},
		{"no ACL, fold last", "", "", foldLast},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			f := newRollingFleet(t, startMosquitto(t, c.acl), c.flags)
			f.exchange()
			f.expectEachCommandOnce()

			for _, name := range c.order {
				f.exchange() // these commands or their receipts may be in flight at the stop
				f.stop(name)
				f.exchange()
				f.upgrade(name)
				f.exchange()
				f.expectEachCommandOnce()
				f.awaitDirectPolls()
			}
		})
	}
}

// rollingFleet is the nodes n1 and n2 and a fold, which start with the last release.
type rollingFleet struct {
	t        *testing.T
	flags    string
	machines map[string]binary
	running  map[string]*process
	sent     []string // the names of the commands that each node has sent to the other
	requests <-chan mqtt.Message
	polled   map[string]bool // the nodes that the fold has polled since either of them started
}

var otherNode = map[string]string{"n1": "n2", "n2": "n1"}

func newRollingFleet(t *testing.T, broker, flags string) *rollingFleet {
	o := mqtt.Options{Broker: broker, ClientID: "observer", Username: "observer",
		ConnectTimeout: testkit.Timeout, KeepAlive: testkit.Timeout, PingTimeout: testkit.Timeout, WriteTimeout: testkit.Timeout}
	observer, err := mqtt.Subscribe(t.Context(), o, mqtt.Subscription{Filters: []string{record.Topics{}.SyncFilter("")}})
	must(t, err)
	t.Cleanup(func() { observer.Close() })

	f := &rollingFleet{
		t: t, flags: " --broker " + broker + flags, requests: observer.C(),
		machines: map[string]binary{}, running: map[string]*process{}, polled: map[string]bool{},
	}
	for _, name := range []string{"fold", "n1", "n2"} {
		f.start(name, lastRelease(t, t.TempDir()))
	}
	return f
}

func (f *rollingFleet) start(name string, b binary) {
	command := "serve --agent a=exec:agent.sh --node " + name
	if name == "fold" {
		command = "fold"
	}
	f.machines[name] = b
	f.running[name] = b.start(command + " --broker-user " + name + f.flags)
}

func (f *rollingFleet) stop(name string) {
	f.running[name].stop()
	delete(f.running, name)
}

func (f *rollingFleet) upgrade(name string) {
	for len(f.requests) > 0 {
		f.readRequest()
	}
	if name == "fold" {
		clear(f.polled)
	}
	delete(f.polled, name)

	f.start(name, current(f.t, f.machines[name].dir))
}

// exchange has each node send the other a command, whose step emits the command's name. A node that is down sends it
// after its upgrade. A running node has shipped it by then, so that it waits at the broker for a receiver that is down.
func (f *rollingFleet) exchange() {
	name := fmt.Sprint("c", len(f.sent))
	f.sent = append(f.sent, name)

	for from, to := range otherNode {
		send := fmt.Sprintf(`send a sender-%s --data {"commands":[{"agent":"a@%s","run":"receiver-%[2]s","type":"t",`+
			`"data":{"events":[{"type":"emitted","data":%q}]}}]}`, from, to, name)
		if f.running[from] != nil {
			send += " --wait"
		}
		f.machines[from].run(send)
		if f.running[to] == nil {
			f.machines[from].awaitShipped()
		}
	}
}

// expectEachCommandOnce checks what the agents and the fold have seen, after all commands have their receipts.
func (f *rollingFleet) expectEachCommandOnce() {
	f.t.Helper()
	for node := range otherNode {
		f.machines[node].awaitStep("receiver-"+node, len(f.sent))
	}

	// A node that was down has missed receipts. It repeats those commands at once, instead of after half a minute.
	for node := range otherNode {
		b := f.machines[node]
		b.awaitShipped()
		testkit.EventuallyEvery(f.t, 500*time.Millisecond, "the receipts for "+node, func() bool {
			b.execSQL(nodeDB, resendCommands)
			return b.value(`SELECT count(*) FROM unreceipted`) == "0"
		})
	}

	fold := f.machines["fold"]
	for node := range otherNode {
		b, run := f.machines[node], "receiver-"+node
		var seen []string
		frame := regexp.MustCompile(`"run":"` + run + `".*"type":"emitted","data":"(\w+)"`)
		for _, m := range frame.FindAllStringSubmatch(readFile(f.t, filepath.Join(b.dir, "frames.jsonl")), -1) {
			seen = append(seen, m[1])
		}
		if !slices.Equal(seen, f.sent) {
			f.t.Fatalf("the agent of %s got the commands %q, want %q", node, seen, f.sent)
		}
		if dead := strings.TrimSpace(b.run("inbox dead -o jsonl")); dead != "" {
			f.t.Errorf("%s has dead letters:\n%s", node, dead)
		}
		fold.awaitHistory(run, f.sent...)
	}
	fold.expect("fold verify -o json", `"gaps":0`, `"conflicts":0`, `"malformed":0`)
}

// awaitDirectPolls waits until the fold has polled each node on the node's own topic. A fold of 0.6.0 would poll a node
// whose state lacks "direct" on the shared topics, which reach the whole fleet.
func (f *rollingFleet) awaitDirectPolls() {
	for len(f.polled) < len(otherNode) {
		f.readRequest()
	}
}

func (f *rollingFleet) readRequest() {
	m := testkit.Receive(f.t, "a poll on a direct sync topic", f.requests)
	topic, err := record.Topics{}.Parse(m.Topic)
	must(f.t, err)
	request, err := control.ParseSync(m.Payload)
	must(f.t, err)

	switch isPoll := len(request.Confirmed) > 0; {
	case request.Topics == "":
		f.t.Fatalf("a node of 0.6.0 would answer on a legacy topic: %s", m.Payload)
	case isPoll && topic.Kind != record.DirectSyncTopic:
		f.t.Fatalf("a poll on the shared topic %s: %s", m.Topic, m.Payload)
	case isPoll:
		f.polled[topic.Node] = true
	}
}

// startMosquitto returns the address of a broker with an ACL, or with none if acl is empty. It accepts any user name
// without a password.
func startMosquitto(t *testing.T, acl string) string {
	t.Helper()
	path, err := exec.LookPath("mosquitto")
	if err != nil {
		path = "/usr/sbin/mosquitto" // not in a normal user's PATH on Debian
	}
	me, err := user.Current() // as root, Mosquitto would switch to a user who cannot read the ACL
	must(t, err)

	broker, addr := binary{t, path, t.TempDir()}, mqtttest.Port(t)
	_, port, _ := strings.Cut(addr, ":")
	config := fmt.Sprintf("listener %s 127.0.0.1\nallow_anonymous true\nuser %s\n", port, me.Username)
	if acl != "" {
		broker.write("acl", acl)
		config += "acl_file acl\n"
	}
	broker.write("mosquitto.conf", config)

	broker.background("-c mosquitto.conf").await("Mosquitto to listen", func() bool {
		conn, err := net.Dial("tcp", addr)
		return err == nil && conn.Close() == nil
	})
	return addr
}
