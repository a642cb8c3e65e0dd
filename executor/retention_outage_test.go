package executor

import (
	"fmt"
	"testing"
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
		if rows := j.value("SELECT count(*) FROM " + table); rows != want {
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
			more = j.value("SELECT count(*) FROM checkpoint") != "1" && batches < 100
			j.renewAfterRollback()
			j.renewAfterRollback()

			j.step("r", 1, `, "cancel": ["t"]`)
			j.step("r", 1)
			j.runRetention()
			j.checkStructure()
			if rows := j.value("SELECT (SELECT count(*) FROM checkpoint) || ' ' || count(*) FROM inbox"); rows != "1 1" {
				t.Errorf("steps and inputs: %s, want one of each", rows)
			}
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
	if left := j.pending(); len(left) > 0 {
		t.Errorf("the session leaves %d records unsent", len(left))
	}
	j.shipAndCompare(t)
}
