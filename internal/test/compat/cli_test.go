package compat

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/released"
	"postrider/internal/test/testkit"
	"postrider/internal/units"
)

var (
	helpFlag     = regexp.MustCompile(`(?m)^  (?:(-\w),|   ) (--[\w-]+)( \S+)?(.*(?:\n {8,}.*)*)`)
	helpDefault  = regexp.MustCompile(`\(default\s+(".*"|-?\d\S*|true|\[.*\])\)$`) // a value, not a description
	helpQuantity = regexp.MustCompile(`\b\d[\w.]*`)
	helpAliases  = regexp.MustCompile(`(?m)^Aliases:\n +(.*)`)
)

func TestPinCommandsAndFlags(t *testing.T) {
	t.Parallel()
	b := current(t, t.TempDir())
	global := parseFlags(b.run("--help"))
	var f, described facts
	var visit func(parent []string, name string)
	visit = func(parent []string, name string) {
		path := append(slices.Clone(parent), name)
		command := strings.Join(path, " ")
		if slices.Contains(f, command) {
			return
		}
		f.add("%s", command)
		help := b.run(strings.Join(path[1:], " ") + " --help")
		for _, flag := range parseFlags(help) {
			if parent == nil || !slices.Contains(global, flag) {
				f.add("%s %s", command, flag)
			}
		}
		described.addDescribedDefaults(command, help)
		if m := helpAliases.FindStringSubmatch(help); m != nil {
			for alias := range strings.SplitSeq(m[1], ", ") {
				visit(parent, alias)
			}
		}
		if len(path) > 2 || name == "help" { // the releases have two levels of commands
			return
		}
		// Shell completion lists subcommands however the help groups them.
		for line := range strings.Lines(b.try(slices.Concat([]string{"__complete"}, path[1:], []string{""})).stdout) {
			if sub, _, ok := strings.Cut(line, "\t"); ok && sub[0] != '-' {
				visit(path, sub)
			}
		}
	}
	visit(nil, "postrider")
	released.CheckPin(t, "commands.txt", f)
	released.CheckPin(t, "described-defaults.txt", described)
}

// parseFlags describes each flag in a help text: its name, whether it takes a value, its default and its shorthand.
func parseFlags(help string) (f facts) {
	for _, m := range helpFlag.FindAllStringSubmatch(help, -1) {
		shorthand, flag, placeholder, usage := m[1], m[2], m[3], m[4]
		if shorthand != "" {
			f.add("%s shorthand %s", flag, shorthand)
		}
		if placeholder != "" {
			flag += " VALUE"
		}
		f.add("%s", flag)
		if d := helpDefault.FindStringSubmatch(usage); d != nil { // on a line of its own, which an intended break can remove
			f.add("%s default %s", flag, plainValue(placeholder, d[1]))
		}
	}
	return f
}

// addDescribedDefaults adds the quantities in each default that the help describes in words, which may change.
func (f *facts) addDescribedDefaults(command, help string) {
	for _, m := range helpFlag.FindAllStringSubmatch(help, -1) {
		_, description, _ := strings.Cut(m[4], "(default:")
		for _, quantity := range helpQuantity.FindAllString(description, -1) {
			f.add("%s %s %s", command, m[2], quantity)
		}
	}
}

// plainValue spells a duration or size in one way, so that a default is compared by its value.
func plainValue(placeholder, value string) string {
	if d, err := units.ParseDuration(value); placeholder == " DURATION" && err == nil {
		return d.String()
	}
	if n, err := units.ParseSize(value); placeholder == " BYTES" && err == nil {
		return fmt.Sprint(n)
	}
	return value
}

// addOutput runs a command once with each of the operands. The label is the command without them, so that several calls
// add up to one description.
func (f *facts) addOutput(t *testing.T, b binary, format, label string, operands ...string) {
	t.Helper()
	if operands == nil {
		operands = []string{""}
	}
	for _, o := range operands {
		r := b.try(strings.Fields(label + " " + o + " -o " + format))
		if r.stdout == "" {
			t.Errorf("%s %s printed nothing: %s", label, o, r.stderr)
		}
		for line := range strings.Lines(r.stdout) {
			if format == "jsonl" && !json.Valid([]byte(line)) {
				t.Errorf("%s %s: line is not one JSON value: %s", label, o, line)
			}
		}
		f.addJSON(t, label, r.stdout)
	}
}

func TestPinJSONOutput(t *testing.T) { testOutput(t, "json") }

func testOutput(t *testing.T, format string) {
	t.Parallel()
	b := v010.loadUpgraded(t)
	var f facts
	add := func(label string, operands ...string) { f.addOutput(t, b, format, label, operands...) }
	add("version")
	add("bench", "--for 100ms")
	add("doctor", "--agent a=go:counter")
	add("runs ls")
	add("runs show", "effects", "rewound")
	add("runs steps", "rewound")
	add("inbox ls", "--run effects --data", "--run pending")
	add("inbox dead")
	add("outbox ls")
	add("outbox dead")
	add("outbox dead --causes")
	add("outbox stats")
	add("fold show", "rewound")
	add("fold show --branches", "rewound")
	b.execSQL(foldDB, `DELETE FROM record WHERE type = 'emitted'`) // gives verify differences to list
	add("fold verify", "--against "+nodeDB)
	add("backup", "backup.db")
	add("restore", "backup.db --db restored.db")
	add("inbox drop", "--all --db restored.db")
	add("outbox drop", "--all --db restored.db")
	add("inbox requeue", "--all")
	add("outbox requeue", "--all")
	add("runs resume", "paused")
	add("runs reopen", "failed")
	add("runs rm", "done")
	add("send", "b new")

	b.start("serve --agent a=exec:agent.sh --agent b=go:counter --broker " + startBroker(t))
	add("send --wait", "a live --data "+allEffects, "a@n2 remote")
	b.awaitShipped()
	tail := b.background("runs tail live --data --until-done -o " + format)
	tail.awaitOutput(`"status":"waiting"`)
	add("rewind", "live --to 0")
	tail.awaitOutput(`"rewind"`)
	b.run(`send a live --data {"error":{"code":"terminal","message":"rejected"}}`)
	tail.awaitOutput(`"dead"`)
	b.run(`send a live --data {"next":"done"}`)
	testkit.Receive(t, "runs tail to exit", tail.exited)
	f.addJSON(t, "runs tail", tail.output.String())
	released.CheckPin(t, "output-"+format+".txt", f)
}

func TestPinExitCodes(t *testing.T) {
	t.Parallel()
	b, closedPort := v010.loadUpgraded(t), mqtttest.Port(t)
	var f facts
	add := func(situation string, commands ...string) {
		for _, c := range commands {
			f.add("%d %s: %s", b.try(strings.Fields(strings.ReplaceAll(c, "ADDR", closedPort))).code, situation, c)
		}
	}
	const serve = "serve --no-relay --listen off --agent a=go:counter"
	add("success", "--help", "fold verify", "completion bash")
	add("usage", "unknown", "runs", "runs show", "runs ls --unknown", "runs ls -o xml", "send a r --data {", "version --db x",
		serve+" --db new.db", serve+" --agent b=unknown:x", serve+" --agent a=go:counter", serve+" --route b=n1", "relay --listen off --broker ftp://ADDR")
	add("not found", "runs show unknown", "fold show unknown", "send unknown r", "runs ls --db missing.db", "runs ls --db "+foldDB,
		serve+" --agent b=exec:./missing", serve+" --token-file missing", "relay --listen off --broker ADDR --db missing.db")
	add("conflict", "rewind rewound --to 0 --expect-step 9", "send a done --id first", "runs rm timers", "backup "+foldDB,
		serve+" --node other", "fold --listen off --broker ADDR --name other")
	add("unreachable", "bench --for 100ms --broker ADDR")
	add("node stopped", "send b r --wait --timeout 100ms")
	node := b.start("serve --no-relay --agent a=exec:agent.sh")
	add("node running", serve, `send a rejected --wait --data {"error":{"code":"terminal","message":"no"}}`,
		`send a busy --wait --timeout 100ms --data {"error":{"code":"busy","message":"later","retry_after":"1h"}}`)
	node.stop()
	b.execSQL(nodeDB, `UPDATE meta SET max_backlog = 1`)
	add("backlog limit", "send a r")
	b.execSQL(foldDB, `DELETE FROM record WHERE lsn = 1`)
	add("gap", "fold verify")
	b.execSQL(nodeDB, `PRAGMA user_version = 1000`)
	add("newer schema", "runs ls", "doctor")
	released.CheckPin(t, "exit-codes.txt", f)
}

func TestPinStepFrame(t *testing.T) {
	t.Parallel()
	b := current(t, t.TempDir())
	b.start("serve --no-relay --node n1 --agent a=exec:agent.sh --agent-procs 1 --max-attempts 2")
	b.run(`send a r --data {"state":1,"next":"continue"}`)
	b.run(`send a r --data {"error":{"code":"retryable","message":"unavailable"}}`)
	b.awaitSQL(`SELECT status = 'paused' FROM run`)
	var f facts
	for i, frame := range slices.Collect(strings.Lines(readFile(t, filepath.Join(b.dir, "frames.jsonl")))) {
		f.addJSON(t, fmt.Sprint("frame ", i+1), frame)
	}
	released.CheckPin(t, "step-frame.txt", f)
}
