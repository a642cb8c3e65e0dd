package executor

import (
	"fmt"
	"testing"

	"postrider/agent"
)

func TestOnlyUnsentRecordsOutlastAnOutage(t *testing.T) {
	t.Parallel()
	j := newPipeline(t)
	for range 40 {
		j.step("r", 1)
	}
	j.o.KeepSteps = 10
	j.runRetention()

	for table, want := range map[string]string{"checkpoint": "10", "inbox": "10", "outbox": "41"} {
		if rows := j.Value("SELECT count(*) FROM " + table); rows != want {
			t.Errorf("table %s has %s rows, want %s", table, rows, want)
		}
	}
	j.shipAndCompare(t)
}

func (j *pipeline) shipAndCompare(t *testing.T) {
	t.Helper()
	f := j.openFold(t)
	defer f.Close()
	j.ship()
	j.apply(f, j.arrived)
	j.mustAgree(f)
}

// The unsent history has a timer, an abandoned branch and an abandoned end. The restore interrupts their pruning after
// each batch in turn.
func TestRestoreInTheMiddleOfPruningUnsentSteps(t *testing.T) {
	t.Parallel()
	for batches, more := 0, true; more && !t.Failed(); batches++ {
		t.Run(fmt.Sprint(batches), func(t *testing.T) {
			j := newPipeline(t)
			j.step("r", 2)
			j.drain(2)
			j.ack(2)
			for _, to := range []int{3, 2, 3} {
				j.step("r", 1, aTimer)
				j.step("r", 0)
				j.step("r", 1, aCommand)
				j.rewindTo("r", to)
			}
			j.step("r", 1)
			j.step("r", 1)

			j.o.KeepSteps = 1
			j.runBatches(batches)
			more = j.Value("SELECT count(*) FROM checkpoint") != "1" && batches < 100
			j.renewAfterRollback()
			j.renewAfterRollback()

			j.step("r", 1, `, "cancel": ["t"]`)
			j.step("r", 1)
			j.runRetention()
			j.checkStructure()
			j.WantValue("SELECT (SELECT count(*) FROM checkpoint) || ' ' || count(*) FROM inbox", "1 1")
			j.shipAndCompare(t)
		})
	}
}

// The PUBACKs arrive after a rewind has withheld the last records in flight, and retention has deleted them.
func TestLateAcknowledgementOfATruncatedBranch(t *testing.T) {
	t.Parallel()
	j := newPipeline(t)
	j.step("r", 1)
	j.step("r", 1)
	j.drain(10)
	j.rewindTo("r", 1)
	j.step("r", 1)
	j.o.KeepSteps = 1
	j.runRetention()

	for j.ack(len(j.out)); j.drain(10) > 0; {
		j.ack(len(j.out))
	}
	if left := j.Pending(); len(left) > 0 {
		t.Errorf("the session leaves %d records unsent", len(left))
	}
	j.shipAndCompare(t)
}

func TestSentDeviceMessagesLoseTheirPayloadsDuringAnOutage(t *testing.T) {
	t.Parallel()
	m := newQueueModel(t, t, true)
	wantPayloads := func(what, want string) {
		t.Helper()
		if got := m.Value("SELECT count(*) FROM outbox WHERE kind = 3 AND length(data) > 0"); got != want {
			t.Errorf("%s payloads are left, want %s: %s", got, want, what)
		}
		m.check()
	}
	for range 40 {
		m.step("r", queuedStep{Events: 1, Messages: []agent.Message{{Payload: make([]byte, 500)}}})
	}

	m.ship(1, 30, true)
	m.runRetention()
	wantPayloads("all are within KeepShipped", "40")

	m.age()
	wantPayloads("a dead letter and the pending messages", "11")
	if m.Value("SELECT sum(pgsize) < 32 << 10 FROM dbstat WHERE name = 'outbox'") != "1" {
		t.Error("the pages of the payloads are still in use")
	}

	m.renewAfterRollback()
	m.shipAll(1)
	m.o.KeepShipped, m.o.MaxDisk = 0, 64<<10
	m.age()
	wantPayloads("a dead letter and the newest step", "2")

	m.route(false)
	m.shipAll(0)
	if left := m.list("pending"); len(left) > 0 {
		t.Errorf("%d records did not ship", len(left))
	}
}
