//go:build faults

package compat

import (
	"strings"
	"testing"

	"postrider/internal/record"
	"postrider/internal/test/testkit"
)

const (
	serveSender   = "serve --node n1 --agent a=exec:agent.sh --route counter=n2 --route fast=n2,best-effort --broker "
	serveReceiver = "serve --node n2 --agent counter=go:counter --agent fast=go:counter --broker "
)

// The receiver is offline and has no retained state, so a sender of 0.6.0 also sends a copy on the legacy topic, which
// the receiver's session still has. The sender stops before the receiver returns, so no retry can help.
func TestCommandsForAReceiverOfUnknownVersion(t *testing.T) {
	t.Parallel()
	bothWays(t, func(t *testing.T, sender, receiver binary) {
		receiver.dir = t.TempDir()
		broker := startBroker(t)
		lastRelease(t, receiver.dir).start(serveReceiver + broker).stop()
		publish(t, broker, record.Topics{}.NodeState("n2"), true, "")

		sending := sender.start(serveSender + broker)
		sender.run("send counter durable --wait")
		sender.run("send fast direct --wait")
		sender.awaitShipped()
		sending.stop()
		receiver.start(serveReceiver + broker)
		receiver.awaitStep("durable", 1)
		receiver.awaitStep("direct", 1)
		publish(t, broker, record.Topics{}.NodeInbox("default", "n2", "test"), false, // arrives after the copies
			`{"specversion":"1.0","id":"1","source":"/test","type":"t","toagent":"counter","torun":"last"}`)
		receiver.awaitStep("last", 1)
		if n := receiver.value(`SELECT count(*) FROM inbox`); n != "3" {
			t.Errorf("the receiver has %s inputs and dead letters, want 3 inputs", n)
		}
	})
}

// A program follows the release's manual, and publishes to the legacy inbox. The upgraded node loses nothing silently.
func TestCommandOnTheLegacyTopicBecomesADeadLetter(t *testing.T) {
	t.Parallel()
	receiver, broker := current(t, t.TempDir()), startBroker(t)
	lastRelease(t, receiver.dir).start(serveReceiver + broker + " --subscribe stale=counter").stop()
	send := func(level string) {
		publish(t, broker, "postrider/v1/default/nodes/n2/inbox"+level, false,
			`{"specversion":"1.0","id":"1","source":"/shop","type":"t","toagent":"counter","torun":"r"}`)
	}

	send("") // queued
	receiver.start(serveReceiver + broker + " --legacy-topics=false").awaitOutput("removed subscriptions")
	send("")
	receiver.awaitSQL(`SELECT count(*) = 2 FROM inbox WHERE outcome = 'dead'`)
	receiver.expect("inbox dead -o jsonl", "append /NAME")

	send("/shop")
	receiver.awaitStep("r", 1)
}

func TestLegacyTopicsCannotBeTurnedOn(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"serve --agent a=go:counter", "relay", "fold"} {
		got := current(t, t.TempDir()).try(strings.Fields(command + " --broker " + startBroker(t) + " --legacy-topics=true"))
		if got.code != 2 || !strings.Contains(got.stderr, "upgrade all nodes and folds to 0.6.0 first") {
			t.Errorf("%s: %+v", command, got)
		}
	}
}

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
	old := lastRelease(t, dir)
	fold, node := old.start("fold --broker "+broker), old.start("serve --node n1 --agent a=exec:agent.sh --broker "+broker)
	doctor := "doctor --broker-timeout " + testkit.Timeout.String()
	current(t, t.TempDir()).expect(doctor+" -o jsonl --node n1 --broker "+broker, `"check":"topics","state":"ok"`, `"check":"sync","state":"ok"`)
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
	publish(t, broker, record.Topics{}.NodeInbox("default", "n2", "shop"), false,
		`{"specversion":"1.0","id":"1","source":"/shop","type":"t","toagent":"counter","torun":"named"}`)
	node.awaitStep("named", 1)
	node.expect("runs show sensor -o json", `"state":{"n":1}`)
	node.awaitSQL(`SELECT count(*) = 2 FROM inbox`)
}
