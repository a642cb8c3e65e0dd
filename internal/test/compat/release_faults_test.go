//go:build faults

package compat

import (
	"fmt"
	"strings"
	"testing"

	"postrider/internal/test/testkit"
)

// bothWays runs a test with the last release and the current version in each order. They share a directory.
func bothWays(t *testing.T, test func(t *testing.T, first, second binary)) {
	t.Run("released first", func(t *testing.T) {
		t.Parallel()
		dir := t.TempDir()
		test(t, lastRelease(t, dir), current(t, dir))
	})
	t.Run("current first", func(t *testing.T) {
		t.Parallel()
		dir := t.TempDir()
		test(t, current(t, dir), lastRelease(t, dir))
	})
}

func TestNodeAndFoldOfDifferentVersions(t *testing.T) {
	t.Parallel()
	bothWays(t, func(t *testing.T, node, fold binary) {
		broker := startBroker(t)
		node.start("serve --node n1 --agent a=exec:agent.sh --broker " + broker)
		node.emit("early", "one", "undone")
		node.awaitShipped()
		node.run("rewind early --to 1")
		node.emit("early", "two")
		node.awaitShipped()

		// The broker had no subscriber and dropped those events, so the fold must request a resend.
		fold.start("fold --broker " + broker)
		fold.awaitFolded()
		fold.expectHistory("early", "one", "two")

		node.emit("live", "one", "undone")
		fold.awaitFolded()
		fold.expectHistory("live", "one", "undone")
		node.run("rewind live --to 1")
		node.emit("live", "two")
		current(t, fold.dir).verifyFold() // a release cannot read a newer format
		fold.expectHistory("live", "one", "two")
	})
}

func TestCommandsBetweenVersions(t *testing.T) {
	t.Parallel()
	bothWays(t, func(t *testing.T, sender, receiver binary) {
		receiver.dir = t.TempDir()
		broker := startBroker(t)
		sender.start("serve --node n1 --agent a=exec:agent.sh --route counter=n2 --broker " + broker)
		serveReceiver := "serve --node n2 --agent counter=go:counter --broker " + broker
		receiver.start(serveReceiver).stop() // the broker keeps its session
		sender.run(`send a r --wait --data {"commands":[{"agent":"counter@n2","run":"r","type":"command","data":9007199254740993}]}`)
		sender.run(`send counter r --wait --type routed`)
		// A sender ignores a receipt that arrives before it has stored the PUBACK, and resends the command after 30 s.
		sender.awaitShipped()
		receiver.start(serveReceiver)
		receiver.awaitStep("r", 2)
		sender.awaitSQL(`SELECT count(*) = 2 AND NOT EXISTS (SELECT 1 FROM unreceipted) FROM receipt WHERE outcome IN ('stored', 'duplicate')`)
		receiver.expect("runs steps r -o jsonl", `"input_type":"command"`, `"input_type":"routed"`)
		receiver.awaitSQL(`SELECT CAST(data AS TEXT) = '9007199254740993' FROM inbox`)
		receiver.expect("runs show r -o json", `"state":{"n":2}`)
	})
}

func TestReleaseAcceptsACommandWithAttributes(t *testing.T) {
	t.Parallel()
	sender, receiver, broker := current(t, t.TempDir()), lastRelease(t, t.TempDir()), startBroker(t)
	serveReceiver := "serve --node n2 --agent counter=go:counter --broker " + broker
	receiver.start(serveReceiver).stop() // the broker keeps its session
	node := sender.start("serve --node n1 --agent a=exec:agent.sh --broker " + broker)
	code, body, err := testkit.Fetch(t.Context(), node.url+"/v1/tenants/default/agents/counter@n2/runs/r/inputs",
		`{"specversion":"1.0","id":"7","source":"/s","type":"hot","subject":"s","time":"now","n":1}`, "Content-Type: application/cloudevents+json")
	if code != 202 {
		t.Fatalf("%d %s %v", code, body, err)
	}
	sender.awaitSQL(`SELECT count(*) = 1 FROM outbox WHERE attributes IS NOT NULL`)
	receiver.start(serveReceiver)
	receiver.awaitStep("r", 1)
	receiver.expect("runs steps r -o jsonl", `"input_type":"hot"`)

	for _, size := range []int{1, 70_000} { // a release rejects attributes over 64 KiB
		sender.run(`send a s --wait --data {"commands":[{"agent":"counter@n2","run":"r","type":"t","types":{"py":"` +
			strings.Repeat("x", size) + `"}}]}`)
	}
	receiver.awaitStep("r", 3)
}

// The current version continues on the last release's databases. That release refuses a file of a newer format.
func TestUpgradeContinuesOnTheReleasesDatabases(t *testing.T) {
	t.Parallel()
	const serve = "serve --node n1 --agent a=exec:agent.sh "
	dir, broker := t.TempDir(), startBroker(t)
	old, upgraded := lastRelease(t, dir), current(t, dir)
	var history, formats []string
	for turn, b := range []binary{old, upgraded} {
		fold, node := b.start("fold --broker "+broker), b.start(serve+"--broker "+broker)
		online, offline := fmt.Sprint("online-", turn), fmt.Sprint("offline-", turn)
		b.emit("r", online)
		upgraded.verifyFold()
		b.expectHistory("r", append(history, online)...)
		node.stop()
		fold.stop()

		// Leave a backlog and a rewind for the next version.
		node = b.start(serve + "--no-relay")
		b.emit("r", offline, "withheld")
		node.stop()
		history = append(history, online, offline)
		b.run(fmt.Sprint("rewind r --to ", len(history)))
		b.expectHealthyFile()
		upgraded.expectHealthyFile()
		formats = append(formats, b.value("PRAGMA user_version"))
	}
	if out := upgraded.run("fold verify -o json"); strings.Contains(out, `"databases"`) || !strings.Contains(out, `"runs":1,`) {
		t.Errorf("the events from before the upgrade did not join the database: %s", out)
	}

	got := old.try([]string{"runs", "ls"})
	if formats[0] == formats[1] {
		old.expectHealthyFile()
	} else if got.code != 3 || !strings.Contains(got.stderr, "schema "+formats[1]) {
		t.Errorf("%s on an upgraded database: %+v", last.Version, got)
	}
}
