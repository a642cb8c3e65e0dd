//go:build faults

package compat

import (
	"strings"
	"testing"

	"postrider/internal/record"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

const (
	serveSender   = "serve --node n1 --agent a=exec:agent.sh --route counter=n2 --route fast=n2,best-effort --broker "
	serveReceiver = "serve --node n2 --agent counter=go:counter --agent fast=go:counter --broker "
)

// The receiver is offline and has no retained state, so the sender cannot know its version. The sender stops before the
// receiver returns, so no retry can help.
func TestCommandsForAReceiverOfUnknownVersion(t *testing.T) {
	t.Parallel()
	bothWays(t, func(t *testing.T, sender, receiver binary) {
		receiver.dir = t.TempDir()
		broker := startBroker(t)
		receiver.start(serveReceiver + broker).stop()
		publish(t, broker, record.Topics{}.NodeState("n2"), true, "")

		sending := sender.start(serveSender + broker)
		sender.run("send counter durable --wait")
		sender.run("send fast direct --wait")
		sender.awaitShipped()
		sending.stop()
		receiver.start(serveReceiver + broker)
		receiver.awaitStep("durable", 1)
		receiver.awaitStep("direct", 1)
		receiver.awaitSQL(`SELECT count(*) = 2 FROM inbox`)
	})
}

// The release's session has a command queued on the legacy topic when the node is upgraded and turns those topics off.
func TestQueuedLegacyCommandBecomesADeadLetter(t *testing.T) {
	t.Parallel()
	receiver, broker := current(t, t.TempDir()), startBroker(t)
	lastRelease(t, receiver.dir).start(serveReceiver + broker).stop()
	publish(t, broker, record.Topics{}.NodeInbox("default", "n2"), false,
		`{"specversion":"1.0","id":"1","source":"/shop","type":"t","toagent":"counter","torun":"r"}`)

	receiver.start(serveReceiver + broker + " --legacy-topics=false")
	receiver.awaitSQL(`SELECT outcome = 'dead' FROM inbox`)
	receiver.expect("inbox dead -o jsonl", "legacy topics are turned off")
}

// A node answers each fold on the topics that this fold reads.
func TestLateFoldsOfBothVersions(t *testing.T) {
	t.Parallel()
	dir, broker := t.TempDir(), startBroker(t)
	node := current(t, dir)
	node.start("serve --node n1 --agent a=exec:agent.sh --broker " + broker)
	node.emit("r", "one")
	node.awaitShipped()

	for fold, flags := range map[binary]string{current(t, t.TempDir()): " --legacy-topics=false", lastRelease(t, t.TempDir()): ""} {
		p := fold.start("fold --broker " + broker + flags)
		p.await("the event", func() bool {
			return strings.Contains(fold.try(strings.Fields("fold show r -o jsonl")).stdout, `"data":"one"`)
		})
	}
}

func TestDoctorDisturbsNoReleasedProcess(t *testing.T) {
	t.Parallel()
	dir, broker := t.TempDir(), startBroker(t)
	legacyOnly := mqtttest.NewProxy(t, broker)
	legacyOnly.OnPublish(func(p mqtttest.Packet) mqtttest.Action {
		if topic, err := (record.Topics{}).Parse(p.Topic()); err == nil && topic.Writer != "" {
			return mqtttest.CutBefore
		}
		return mqtttest.Pass
	})
	old := lastRelease(t, dir)
	fold, node := old.start("fold --broker "+broker), old.start("serve --node n1 --agent a=exec:agent.sh --broker "+broker)
	doctor := "doctor --broker-timeout " + testkit.Timeout.String()
	current(t, t.TempDir()).expect(doctor+" -o jsonl --node n1 --broker "+broker, `"check":"topics","state":"ok"`, `"check":"sync","state":"ok"`)
	out := current(t, dir).try(strings.Fields(doctor + " --broker " + legacyOnly.Addr())).stdout
	if !strings.Contains(out, "it allows only the legacy topics") {
		t.Errorf("doctor on a database of %s:\n%s", last.Version, out)
	}
	old.emit("r", "one")
	old.verifyFold()
	old.expect("fold verify -o json", `"malformed":0`)
	old.awaitSQL(`SELECT count(*) = 1 FROM inbox`)
	for _, p := range []*process{fold, node} {
		if out := p.output.String(); strings.Contains(out, "dropped a message") || strings.Contains(out, "invalid sync") || strings.Contains(out, "malformed") {
			t.Errorf("%s reacted to a probe:\n%s", last.Version, out)
		}
	}
}

// The last release has taken the retained message, which the broker repeats for the upgraded node.
func TestUpgradeRepeatsNoRetainedInput(t *testing.T) {
	t.Parallel()
	dir, broker := t.TempDir(), startBroker(t)
	publish(t, broker, "sensor", true, "1")
	old, serve := lastRelease(t, dir), serveReceiver+broker+" --subscribe sensor=counter/sensor"
	p := old.start(serve)
	old.awaitStep("sensor", 1)
	p.stop()

	node := current(t, dir)
	node.start(serve + " --broker-timeout " + testkit.Timeout.String()) // a reconnect before the SUBACK would subscribe again
	publish(t, broker, record.Named(record.Topics{}.NodeInbox("default", "n2"), "shop"), false,
		`{"specversion":"1.0","id":"1","source":"/shop","type":"t","toagent":"counter","torun":"named"}`)
	node.awaitStep("named", 1)
	node.expect("runs show sensor -o json", `"state":{"n":1}`)
	node.awaitSQL(`SELECT count(*) = 2 FROM inbox`)
}
