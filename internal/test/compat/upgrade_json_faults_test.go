//go:build faults

package compat

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

// listings returns the JSON of audit, runs ls, and runs show for every run, by command.
func (b binary) listings() map[string]any {
	b.t.Helper()
	all := map[string]any{}
	add := func(command string) string {
		out := scheduledTime.ReplaceAllString(b.run(command+" -o json"), `"${1}_at":"scheduled"`)
		decoder := json.NewDecoder(strings.NewReader(out))
		decoder.UseNumber()
		var value any
		must(b.t, decoder.Decode(&value))
		all[command] = value
		return out
	}

	add("audit --limit 1000")
	add("runs ls --pending-failure")
	var runs []struct{ Tenant, Run string }
	must(b.t, json.Unmarshal([]byte(add("runs ls --tenant=")), &runs))
	if len(runs) == 0 {
		b.t.Fatal("there are no runs")
	}
	for _, r := range runs {
		add("runs show " + r.Run + " --tenant " + r.Tenant)
	}
	return all
}

// withoutNewFields returns a JSON value without the members that the same place in old lacks.
func withoutNewFields(value, old any) any {
	switch value := value.(type) {
	case map[string]any:
		oldObject, _ := old.(map[string]any)
		kept := map[string]any{}
		for key, member := range value {
			if oldMember, ok := oldObject[key]; ok {
				kept[key] = withoutNewFields(member, oldMember)
			}
		}
		return kept
	case []any:
		if oldArray, _ := old.([]any); len(oldArray) == len(value) {
			kept := make([]any, len(value))
			for i := range value {
				kept[i] = withoutNewFields(value[i], oldArray[i])
			}
			return kept
		}
	}
	return value
}

// expectEqualListings upgrades the node database. The last release, and the current binary before and after that, must agree.
func (b binary) expectEqualListings() {
	b.t.Helper()
	old, before := lastRelease(b.t, b.dir).listings(), b.listings()
	b.try(strings.Fields("runs resume unknown")) // opens the database for writing
	b.awaitSQL("SELECT count(*) FROM sqlite_schema WHERE name = 'postrider_wait'")
	after := b.listings()

	for command, want := range old {
		if !reflect.DeepEqual(before[command], after[command]) {
			b.t.Errorf("%s before the upgrade:\n%v\nafter it:\n%v", command, before[command], after[command])
		}
		if got := withoutNewFields(after[command], want); !reflect.DeepEqual(got, want) {
			b.t.Errorf("%s:\n%v\nbut %s prints\n%v", command, got, last.Version, want)
		}
	}
}

func TestUpgradeKeepsTheListingsOfEveryRelease(t *testing.T) {
	t.Parallel()
	since(v010).each(t, func(t *testing.T, r *release) { r.loadFixtures(t).expectEqualListings() })
}

const serveFailures = "serve --no-relay --node n1 --app app.sh --agent b=exec:agent.sh --max-attempts 1000 --max-continue 1 " +
	"--admin-token-file admin-token"

// writeFailures leaves waits, pending failures, failed attempts and actions of named operators in a new database.
func (b binary) writeFailures() {
	b.t.Helper()
	b.write("admin-token", "full alice "+adminToken+"\n")
	node := b.start(serveFailures)
	send := func(agent, run, data string, flags ...string) {
		b.t.Helper()
		if r := b.try(append([]string{"send", agent, run, "--data", data}, flags...)); r.code != 0 {
			b.t.Fatalf("send to %s: %+v", run, r)
		}
	}

	const failing, waiting = `"pending_failure":"call charge: \"declined\" <ü>",`, `"waiting":["receive address"],`
	padding := `"padding":"` + strings.Repeat("x", 20_000) + `",`
	for run, members := range map[string]string{
		"failing": failing + waiting,
		"large":   waiting + padding,
		"both":    failing + waiting + padding,
		"forced":  failing + waiting,
		"asking":  `"waiting":["ask b quote"],"open":[{"id":"1","kind":"ask","name":"b quote"}],`,
	} {
		send("flow", run, `{"state":{"postrider_journal":4,`+members+`"journal":[]}}`, "--wait")
	}
	b.run("runs cancel forced --force")

	const terminal = `{"error":{"code":"terminal","message":"no"}}`
	send("b", "peer", `{"commands":[{"agent":"flow","run":"asking","type":"reply","reply_to":"ask:1","data":`+terminal+`}]}`)
	send("flow", "unstarted", terminal, "--type", "start")
	send("b", "refused", `{"unknown":1}`)
	send("b", "similar", `{"error":{"code":"retryable","message":"invalid effects: of the meter"}}`)
	send("b", "busy", `{"error":{"code":"busy","message":"later","retry_after":"1h"}}`)
	send("b", "broken", `{"error":{"code":"broken","message":"old code"}}`)
	send("b", "looping", `{"next":"continue"}`)
	b.awaitSQL("SELECT count(*) = 2 FROM inbox WHERE outcome = 'dead'")
	b.awaitSQL("SELECT count(*) = 6 FROM run WHERE last_error IS NOT NULL")

	for _, action := range [][2]string{{"pause", `{"reason":"by bob"}`}, {"resume", `{}`}} {
		if res, body := node.request("POST /v1/tenants/default/agents/b/runs/peer/"+action[0], action[1], asAdmin); res.StatusCode != 200 {
			b.t.Fatalf("%s: %s", action[0], body)
		}
	}
	b.try([]string{"runs", "pause", "peer", "--reason", "by bob"})
	node.stop()

	// The commands refuse a reason of several lines, but other details may have them.
	for _, detail := range []string{"by carol\nby dave\nlines", "by two words\nlines", "lines\nby dave\n", "by \nlines"} {
		b.execSQL(nodeDB, fmt.Sprintf("INSERT INTO audit (at_us, action, subject, detail) VALUES (1, 'salvage', 's', '%s')", detail))
	}
}

func TestUpgradeKeepsWaitsFailuresAndOperators(t *testing.T) {
	t.Parallel()
	b := current(t, t.TempDir())
	lastRelease(t, b.dir).writeFailures()
	lastRelease(t, b.dir).run("backup old.backup")
	b.expectEqualListings()

	// An upgraded file, a restored backup of the last release, and a new file store the same.
	restored, fresh := current(t, t.TempDir()), current(t, t.TempDir())
	restored.run("restore " + filepath.Join(b.dir, "old.backup"))
	fresh.writeFailures()
	for query, want := range map[string]string{
		`SELECT name || ' ' || last_error_code FROM run WHERE last_error_code IS NOT NULL ORDER BY name`: "" +
			"broken broken, busy busy, forced cancelled, looping loop, refused refused_reply",
		`SELECT concat_ws(' ', name, ask, failure IS NOT NULL, CAST(waits AS TEXT) ->> '$.Waiting[0]')
			FROM postrider_wait JOIN run ON run.id = run ORDER BY name`: "" +
			"asking 1 1, both 1 receive address, failing 1, large 0 receive address",
		`SELECT reason_code FROM inbox WHERE type = 'start'`:                                    "terminal",
		`SELECT action || ' ' || quote(detail) FROM audit WHERE operator = 'alice' ORDER BY id`: "pause 'by bob', resume 'by an operator'",
		`SELECT process FROM setup WHERE process GLOB 'failure *' OR process GLOB 'waits *'`:    "",
	} {
		for name, b := range map[string]binary{"upgraded": b, "restored": restored, "new": fresh} {
			db := b.open(nodeDB)
			if got := strings.Join(db.Column(query), ", "); got != want {
				t.Errorf("%s: %s\ngives %q, want %q", name, query, got, want)
			}
			must(t, db.Close())
		}
	}

	// The next attempt gets the code of one that the last release has made.
	b.write("frames.jsonl", "")
	node := b.start(serveFailures)
	for run, code := range map[string]string{"refused": "refused_reply", "similar": "other"} {
		var frame string
		node.await("an attempt of run "+run, func() bool {
			for frame = range strings.Lines(readFile(t, filepath.Join(b.dir, "frames.jsonl"))) {
				if strings.Contains(frame, `"run":"`+run+`"`) && strings.HasSuffix(frame, "\n") {
					return true
				}
			}
			return false
		})
		if !strings.Contains(frame, `"last_error_code":"`+code+`"`) {
			t.Errorf("no code %s in %s", code, frame)
		}
	}
}
