//go:build faults

package compat

import (
	"encoding/json"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"postrider/internal/test/released"
)

// These tests cover what 0.5.0 offers to a node without a fleet: --broker off, daily backups and their health checks.
// They also cover its additions for apps: deferred steps, and the codes of errors.

// awaitDegraded waits until a health check is degraded.
func (p *process) awaitDegraded(check string) {
	p.t.Helper()
	type result struct{ Name, Status string }
	p.await(check+" is degraded", func() bool {
		var health struct{ Checks []result }
		_, body := p.request("GET /readyz", "")
		must(p.t, json.Unmarshal([]byte(body), &health))
		return slices.Contains(health.Checks, result{check, "degraded"})
	})
}

func TestPinBrokerOff(t *testing.T) {
	t.Parallel()
	b := current(t, t.TempDir())
	earlier := b.start("serve --no-relay --node n1 --agent a=exec:agent.sh")
	b.run("send a backlog --wait --data " + allEffects)
	earlier.stop()

	const serve = "serve --broker off --agent a=exec:agent.sh"
	var f facts
	for _, c := range []string{
		"outbox release", serve + " --listen off --batch", serve + " --listen off --subscribe hall=a",
	} {
		f.add("exit code %d: %s", b.try(strings.Fields(c)).code, c)
	}

	node := b.start(serve)
	b.emit("backlog", "later")
	node.awaitDegraded("backlog")
	f.addOutput(t, b, "json", "outbox release")
	b.awaitShipped()

	f.add("dead letters: %s", b.value(`SELECT group_concat(kind ORDER BY kind) FROM record_state WHERE state = 'dead'`))
	released.CheckPin(t, "broker-off.txt", f)
}

func TestPinDailyBackups(t *testing.T) {
	t.Parallel()
	b := v050.loadUpgraded(t)
	var f facts
	for _, format := range []string{"json", "jsonl"} {
		f.addOutput(t, b, format, "backup . --keep 1")
	}

	for _, c := range []string{"backup . --keep -1", "backup missing --keep 1", "backup . --keep 1 --same-disk=false"} {
		f.add("exit code %d: %s", b.try(strings.Fields(c)).code, c)
	}
	released.CheckPin(t, "daily-backups.txt", f)
}

// The current version must count a release's backups as its own, and report the failures that the release has noted.
func TestReleasedBackupsAndReportsContinue(t *testing.T) {
	t.Parallel()
	const serve = "serve --broker off --node n1 --agent a=go:counter"
	b := current(t, t.TempDir())
	old := lastRelease(t, b.dir)
	old.start(serve).stop()
	b.write(nodeDB, "") // loses the database
	old.start(serve).stop()

	old.run("backup . --keep 2")
	old.run("backup . --keep 2")
	old.try(strings.Fields("backup missing --keep 2"))
	before, err := filepath.Glob(filepath.Join(b.dir, "*.backup"))
	must(t, err)

	node := b.start(serve)
	node.awaitDegraded("data_loss")
	node.awaitDegraded("backup")

	b.run("backup . --keep 2")
	after, err := filepath.Glob(filepath.Join(b.dir, "*.backup"))
	must(t, err)
	if len(before) != 2 || len(after) != 2 || after[0] != before[1] {
		t.Fatalf("the backups were %q and are %q, want only the oldest replaced", before, after)
	}
	b.run("restore --db restored.db " + filepath.Base(after[0]))
}

// A deferred run takes inputs, and its step without input comes when the process has ended.
func TestPinDeferredSteps(t *testing.T) {
	t.Parallel()
	b := current(t, t.TempDir())
	b.write("declaration.json", `{"version":1,"strict":true,"agents":[{"name":"a","kind":"workflow","concurrent":true,`+
		`"inputs":[{"type":"start","needs_data":true,"example":1}]}]}`)
	node := b.start("serve --broker off --node n1 --app app.sh")

	const deferring = `send a deferred --wait --data {"next":"continue","defer":true}`
	b.run(deferring)
	b.run(deferring)
	node.await("the deferral", func() bool { return strings.Contains(node.metrics(), "postrider_runs_deferred 1") })

	var f facts
	f.add("steps while deferred: %s", b.value(`SELECT head_step FROM branch`))
	b.run("reload")
	b.awaitStep("deferred", 3)
	node.stop()

	f.addRequests(t, b)
	released.CheckPin(t, "deferred.txt", f)
}

// The SDKs branch on these codes.
func TestPinErrorCodes(t *testing.T) {
	t.Parallel()
	c := newNodeClient(t, "--max-attempts 2 --tool-max-result 1KB --tool large=exec:cat --idempotent large")
	var f facts

	c.b.run(`send a refused --data {"unknown":1}`)
	c.b.run(`send a retried --data {"error":{"code":"retryable","message":"m"}}`)
	c.b.run(`send a large --data {"calls":[{"tool":"large","args":{"text":"` + strings.Repeat("x", 2000) + `"}}]}`)
	c.b.awaitSQL(`SELECT count(*) = 2 FROM run WHERE name IN ('refused', 'retried') AND status = 'paused'`)
	c.b.awaitStep("large", 2)

	c.b.run(`send a raised --wait --data {"next":"fail","state":{"postrider_journal":4,"outcome":{"error":"no"}}}`)
	f.addOutput(t, c.b, "json", "runs ls --search raised")

	c.b.run("send a unstarted --in 1000h")
	_, problem := c.server.request("POST "+runsOfA+"unstarted/cancel", "{}", asAdmin)
	var codes struct{ Code string }
	must(t, json.Unmarshal([]byte(problem), &codes))
	f.add("cancellation before the first step: code %s", codes.Code)
	c.server.stop()

	errorCode := regexp.MustCompile(`"(last_)?error_code":"\w+"`)
	for line := range strings.Lines(readFile(t, filepath.Join(c.b.dir, "frames.jsonl"))) {
		var frame struct{ Run string }
		must(t, json.Unmarshal([]byte(line), &frame))
		if code := errorCode.FindString(line); code != "" {
			f.add("request %s: %s", frame.Run, code)
		}
	}
	released.CheckPin(t, "error-codes.txt", f)
}
