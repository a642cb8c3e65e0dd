package compat

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/released"
	"postrider/internal/test/testkit"
)

func TestPinOperatorJSON(t *testing.T) { testOperatorOutput(t, "json") }

// testOperatorOutput covers the commands that are new in 0.2.0, and the keys that older commands print for its features.
func testOperatorOutput(t *testing.T, format string) {
	t.Parallel()
	b := v020.loadUpgraded(t)
	var f facts
	add := func(label string, operands ...string) { f.addOutput(t, b, format, label, operands...) }

	add("--version")
	add("init", "python", "llm --lang llm")
	add("doctor", "--agent a=exec:agent.sh --broker-timeout 1m --broker "+startBroker(t)+toolFlags)
	add("backup --salvage", "backup.db")
	add("restore", "backup.db --db restored.db")

	add("runs show", "approve", "paused")
	add("rewind --dry-run", "paid --to 0 --inputs all", "effects --to 0")
	add("calls ls", "", "--status done")
	add("calls show", b.callID("paid"), b.callID("retry"))
	add("calls approve", b.callID("approve"))
	add("calls reject", b.callID("reject")+" --reason no")
	add("calls retry", b.callID("retry"))
	add("calls resolve", b.callID("resolve")+" --result 1", b.callID("fail")+" --error no")
	add("runs resume --all")
	add("outbox folds")
	add("outbox forget", "f1")
	add("audit")

	add("fold ls")
	add("fold nodes")
	add("fold events", "--type emitted")
	add("fold events --after=", "--run rewound")
	add("fold accept", "n1")

	// Whether doctor can estimate the growth depends on the date and the disk. testOutput covers those keys.
	f = slices.DeleteFunc(f, func(fact string) bool { return strings.Contains(fact, "(growth)") })
	released.CheckPin(t, "operator-"+format+".txt", f)
}

// Some keys appear only if a salvage loses rows, or if a restore may follow a rollback.
func TestPinRecoveryJSON(t *testing.T) {
	t.Parallel()
	var f facts

	f.addOutput(t, v020.loadUpgraded(t), "json", "restore", nodeDB)

	for _, table := range []string{"outbox", "checkpoint"} {
		b := v020.loadUpgraded(t)
		must(t, testkit.DamagePage(filepath.Join(b.dir, nodeDB), testkit.Page{Of: table, Type: "leaf", Percent: 50}))
		f.addOutput(t, b, "json", "backup --salvage", "backup.db")
	}

	released.CheckPin(t, "recovery-json.txt", f)
}

func TestPinCSVColumns(t *testing.T) {
	t.Parallel()
	b := v020.loadFixtures(t)
	var f facts
	for _, command := range []string{"fold ls", "fold nodes", "fold events", "fold events --after=", "fold waiting"} {
		header, _, _ := strings.Cut(b.run(command+" -o csv"), "\n")
		for i, column := range strings.Split(strings.TrimSpace(header), ",") {
			f.add("%s: column %02d %s", command, i+1, column)
		}
	}
	released.CheckPin(t, "csv.txt", f)
}

func TestPinOperatorExitCodes(t *testing.T) {
	t.Parallel()
	b := v020.loadUpgraded(t)
	operands := strings.NewReplacer("WAITING", b.callID("approve"), "UNCERTAIN", b.callID("retry"), "ADDR", mqtttest.Port(t))
	var f facts
	add := func(situation string, commands ...string) {
		for _, c := range commands {
			f.add("%d %s: %s", b.try(strings.Fields(operands.Replace(c))).code, situation, c)
		}
	}

	add("success", "init new", "audit", "calls ls", "fold nodes", "outbox folds")
	add("usage", "calls", "calls ls --status unknown", "calls reject WAITING", "calls resolve UNCERTAIN",
		"calls resolve UNCERTAIN --result {", "calls resolve UNCERTAIN --result 1 --error no", "runs resume paused --all",
		"inbox drop", "inbox requeue 1 --all", "rewind rewound", "runs ls -o csv", "fold events --after invalid",
		"init other --lang unknown", "chat")
	add("not found", "calls show unknown", "calls approve WAITING --tenant other", "outbox forget unknown",
		"fold accept unknown", "fold show rewound --history 9", "inbox requeue 9999", "outbox drop 9999",
		"rewind rewound --to 99")
	add("conflict", "calls approve UNCERTAIN", "calls retry WAITING", "runs resume done", "runs reopen paused",
		"inbox requeue 1", "outbox requeue 1", "init new",
		"fold events --after 64976854808d-51-1f48d2ce")
	add("unreachable", "fold verify --postgres postgres://user@ADDR/db")
	add("node stopped", "chat a")

	b.start("serve --no-relay --agent a=exec:agent.sh" + toolFlags)
	add("node running", "chat a", "chat unknown", "chat a done", "chat a approve")
	released.CheckPin(t, "operator-exit-codes.txt", f)
}
