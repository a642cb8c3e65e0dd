//go:build faults

package compat

import (
	"strings"
	"testing"
)

// These tests run the binary on the fixture of each format in testdata/stored/schema. They take too much processor time for the
// default run, in which package sqlite checks the upgrades of the same fixtures.

// The version 4 fixtures are the version 3 ones after an upgrade, a restore and some steps.
func TestVersion4FixturesOpen(t *testing.T) {
	t.Parallel()
	b := current(t, t.TempDir())
	for i := range fixtures {
		b.loadVersion(i, 4)
	}
	b.expect("inbox ls --run timers --data -o json", `"state":"waiting"`) // without an upgrade
	b.expect("outbox stats -o json", `"superseded":0`)
	b.upgrade().expectHealthyFile()
	b.expectHistory("rewound", "kept", "after", "upgraded")
	b.expect("fold verify -o json --against "+nodeDB, `"gaps":0`, `"faults":0`)
	b.run("backup backup.db") // verifies the checksums
}

// The version 5 fixture is the version 4 node after an upgrade, with a schedule, CloudEvent attributes and a retained message.
func TestVersion5FixtureOpens(t *testing.T) {
	t.Parallel()
	b := current(t, t.TempDir())
	b.loadVersion(0, 5)
	b.loadVersion(1, 5)
	b.expect("calls ls -o json", "[]") // without an upgrade
	b.upgrade().expectHealthyFile()
	b.expect("inbox ls --run event --data -o json", `"attributes":{"subject":"line-7","extensions":{"unit":"celsius"}}`)
	b.run("backup backup.db") // verifies the checksums, one of which covers attributes
	if got := b.try([]string{"runs", "show", "Living Room", "-o", "json"}); !strings.Contains(got.stdout, `"state":{"n":1}`) {
		t.Errorf("the scheduled run: %+v", got)
	}
}

// The version 6 fixture is the version 5 node after an upgrade, with calls.
func TestVersion6FixtureOpens(t *testing.T) {
	t.Parallel()
	b := current(t, t.TempDir())
	b.loadVersion(0, 6)
	b.expect("runs ls -o json", `"status":"paused"`) // without an upgrade
	b.expectHealthyFile()
	b.expect("calls ls -o json", `"status":"rejected"`, `"status":"uncertain"`, `"status":"cancelled"`)
	b.expect("calls show 01MAS2JS4S4MP5Y77AVZ23NA4V -o json", `"result":{"eur": 12.5, "note": "paid"}`)
	b.expect("calls approve 01MAS2JS6DAGN9NZSD0N9H5QJ7 -o json", `"was":"awaiting_approval","status":"pending"`)
	b.run("backup backup.db") // verifies the checksums
}

// The version 7 fixture is the version 6 node after an upgrade, which only adds an index.
func TestVersion7FixtureOpens(t *testing.T) {
	t.Parallel()
	b := current(t, t.TempDir())
	b.loadVersion(0, 7)
	b.expect("runs ls -o json", `"status":"paused"`, `"status":"failed"`) // without an upgrade
	b.expectHealthyFile()
	b.run("runs resume paused")
	b.run("backup backup.db") // verifies the checksums
}

// The version 8 fixture is the version 7 node after an upgrade, which counts its runs.
func TestVersion8FixtureOpens(t *testing.T) {
	t.Parallel()
	b := current(t, t.TempDir())
	b.loadVersion(0, 8)
	b.expectHealthyFile()
	b.expect("runs ls -o json", `"status":"done"`, `"status":"failed"`)
	b.run("runs resume paused")
	b.run("backup backup.db") // verifies the checksums
}

// The run "lamp" has one message that its device broker has acknowledged, and two that it has not.
func TestVersion10FixtureKeepsItsDeviceQueue(t *testing.T) {
	t.Parallel()
	b := current(t, t.TempDir())
	b.loadVersion(0, 10)
	b.expectHealthyFile()
	b.expect("outbox stats -o json", `"device_pending":2`)
	b.run("backup backup.db") // verifies the checksums

	b.start("relay --broker " + startBroker(t) + " --device-broker " + startBroker(t))
	b.awaitSQL("SELECT count(*) = 3 FROM record_state WHERE destination = 'lamp' AND state = 'shipped'")
}

// An operator has paused the run "held", which has a parallel call and two readings queued, and has cancelled two others.
func TestVersion11FixtureKeepsItsStoppedRuns(t *testing.T) {
	t.Parallel()
	b := current(t, t.TempDir())
	b.loadVersion(0, 11)
	b.expectHealthyFile()
	b.expect("runs show held -o json", `"status":"paused"`, `"pending":2`, `"held":true`)
	b.expect("calls ls --run held -o json", `"parallel":true,"held":true,"expires_at":"`, `"outcome":"expired"`)
	b.expect("calls ls --run forced -o json", `"outcome":"cancelled"`)
	b.run("backup backup.db") // verifies the checksums

	b.start("serve --no-relay --agent order=go:counter --latest meter/+")
	b.awaitSQL("SELECT count(*) = 1 FROM inbox WHERE type = 'postrider.run.cancel' AND consumed_step = 2")
	b.awaitSQL("SELECT count(*) = 1 FROM inbox WHERE topic = 'meter/1'")
	b.expect("runs show held -o json", `"status":"paused"`)
}

// The version 12 fixture is the version 11 node after an upgrade. Run asking has consumed a reply, and the runs pause and
// terminal have failed with these codes.
func TestVersion12FixtureKeepsItsReplyAndDetails(t *testing.T) {
	t.Parallel()
	b := current(t, t.TempDir())
	b.loadVersion(0, 12)
	b.expectHealthyFile()
	b.expect("runs show pause -o json", `"status":"paused"`, `"error_detail":"line 1\nline 2"`)
	b.expect("inbox dead --run terminal -o json", `"error_detail":"line 1\nline 2"`)
	b.expect("rewind asking --to 1 -o json", `"becomes":"pending again","reply_to":"q1"`)
	b.run("backup backup.db") // verifies the checksums
}

func TestFoldFixturesWithAFeedOpen(t *testing.T) {
	t.Parallel()
	for _, version := range []int{5, 6} {
		b := current(t, t.TempDir())
		b.loadVersion(1, version)
		b.expect("fold verify -o json", `"gaps":0`, `"pruned":48`)
		b.expect("fold ls --node n2 -o json", `"status":"undecided","events":2`)
		b.expect("fold nodes -o json", `"node":"n2","status":"unknown","announced":"online"`)
		// A consumer stored this cursor when the fixture was written.
		changes := b.run("fold events -o jsonl --after 64976854808d-51-1f48d2ce")
		if !strings.HasPrefix(changes, `{"op":"retract"`) || strings.Count(changes, `"op":"append"`) != 2 {
			t.Errorf("the feed continues with %s", changes)
		}
	}
}
