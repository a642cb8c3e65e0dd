package compat

import (
	"bytes"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/released"
)

// toolFlags give a node the tool pay, whose calls need an approval, and the tool lost, whose calls become uncertain.
const toolFlags = " --tool pay=exec:cat --approve pay --tool lost=exec:lost.sh "

// unattendedFlags give a node the unattended agent u, and a disk budget.
const unattendedFlags = " --agent u=exec:agent.sh --unattended u --max-disk 1GB "

// This test is not parallel, so it finishes before any other test reads the databases.
func TestPinDatabases(t *testing.T) {
	if last.ShouldRecord("node.sql") {
		writeFixtures(t)
	}
	since(v010).each(t, func(t *testing.T, r *release) {
		r.loadFixtures(t).run("backup backup.db") // verifies the checksums
	})
}

// writeFixtures has the last release create a node and a fold database, and saves them as SQL.
func writeFixtures(t *testing.T) {
	b, broker := current(t, t.TempDir()), startBroker(t)
	proxy := mqtttest.NewProxy(t, broker)
	proxy.OnPublish(func(p mqtttest.Packet) mqtttest.Action {
		if bytes.Contains(p.Payload(), []byte("undeliverable")) {
			return mqtttest.CutBefore
		}
		return mqtttest.Pass
	})

	const serve = "serve --node n1 --max-attempts 1 --agent a=exec:agent.sh --agent b=exec:agent.sh" + toolFlags + unattendedFlags

	folder, node := b.start("fold --name f1 --broker "+broker), b.start(serve+"--broker "+proxy.Addr())
	b.emit("rewound", "kept", "undone")
	b.awaitFolded()
	b.run("rewind rewound --to 1 --reason test")
	b.emit("rewound", "after")
	b.run(`send a timers --wait --data {"commands":[{"id":"soon","type":"t","in":"1h","data":{"events":[{"type":"emitted","data":"fired"}]}},` +
		`{"id":"late","type":"t","in":"1000h","data":{"next":"fail"}}]}`)
	b.run(`send a done --id first --wait --data {"next":"done"}`)
	b.run(`send a failed --data {"next":"fail"}`)
	b.run(`send b dead --data {"error":{"code":"terminal","message":"rejected"}}`)
	b.run(`send b paused --data {"error":{"code":"retryable","message":"unavailable"}}`)
	b.awaitSQL(`SELECT count(*) = 0 FROM run WHERE status IN ('ready', 'running')`)
	b.awaitFolded()
	b.emit("poison", "before", "undeliverable", "after")
	b.awaitFolded()
	b.failUnattended()
	b.reportProblem(broker)
	b.makeCalls()
	b.awaitFolded()
	b.awaitOutput("outbox folds -o json", `"lag":0`)
	node.stop()
	folder.stop()

	node = b.start(serve + "--no-relay")
	b.emit("backlog", "one", "two", "withheld")
	b.run("rewind backlog --to 2")
	b.emit("backlog", "three")
	b.run("send a effects --wait --data " + allEffects)
	b.leaveUnsentRecords()
	node.stop()
	b.run("send b pending")

	b.saveDumps(t)
}

// makeCalls leaves a finished call in the run paid, and a call in a run for each decision that an operator can make.
func (b binary) makeCalls() {
	const send = `send a %s --wait --data {"calls":[{"id":"c","tool":%q,"args":{"eur":12.50}}]}`
	for _, run := range []string{"paid", "approve", "reject"} {
		b.run(fmt.Sprintf(send, run, "pay"))
	}
	for _, run := range []string{"retry", "resolve", "fail"} {
		b.run(fmt.Sprintf(send, run, "lost"))
	}
	b.run("calls approve --reason checked " + b.callID("paid"))
	b.awaitStep("paid", 2)
	b.awaitSQL(`SELECT count(*) = 3 FROM call WHERE status = 'uncertain'`)
}

// failUnattended gives agent u a dead letter in the run skipped, and a call with the outcome uncertain in the run unsure.
func (b binary) failUnattended() {
	b.run(`send u skipped --data {"error":{"code":"pause","message":"m"}}`)
	b.run(`send u skipped --wait --data {"state":1}`)
	b.run(`send u unsure --data {"calls":[{"id":"c","tool":"lost"}]}`)
	b.awaitStep("unsure", 2)
	b.awaitSQL(`SELECT count(*) = 2 FROM outbox WHERE type = 'postrider.agent.failure'`)
}

// reportProblem tells the fold that the node gw refuses inputs.
func (b binary) reportProblem(broker string) {
	publish(b.t, broker, "postrider/v1/nodes/gw/state", true, `{"node":"gw","instance":"i","epoch":1,"online":true,`+
		`"problems":[{"check":"store","status":"refusing","reason":"the disk is full"}]}`)
	b.awaitOutput("fold nodes -o json", `"health":"refusing"`)
}

// leaveUnsentRecords leaves a dropped message, a question with types, and the reports of two expired records. The node
// must have no relay.
func (b binary) leaveUnsentRecords() {
	b.run(`send a expired --wait --data {"messages":[{"topic":"bell/set","text":"on","expires_in":"1ms"}],` +
		`"commands":[{"agent":"a@n2","run":"r","type":"t","expires_in":"1ms"}]}`)
	b.run(`send a dropped --wait --data {"messages":[{"topic":"valve/set","text":"on"}]}`)
	b.run("outbox drop --pending --run dropped")
	b.run("send u asking --wait --data " + remoteQuestion)
	b.awaitSQL(`SELECT count(*) = 2 FROM outbox WHERE type LIKE 'postrider.%.expired'`)
}

// remoteQuestion makes agent.sh ask a run on the node n2, which refuses the question.
const remoteQuestion = `{"commands":[{"id":"ask:1","agent":"a@n2","run":"asked","type":"question","types":{"py":"t"},` +
	`"data":{"error":{"code":"terminal","message":"m"}}}]}`

// saveDumps writes the files that loadDumps reads.
func (b binary) saveDumps(t *testing.T) {
	header := "-- Written by Postrider " + last.Version + ". See writeFixtures in internal/test/compat.\n"
	for _, f := range fixtures {
		db := b.open(f.file)
		defer db.Close()
		last.Write(t, f.dump, header+strings.Join(db.Dump(), "\n")+"\n")
	}
	last.Write(t, "node.epoch", released.PortableEpoch(readFile(t, filepath.Join(b.dir, nodeDB+".epoch"))))
}
