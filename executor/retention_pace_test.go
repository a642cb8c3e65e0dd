package executor

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// On a slow disk, a pause in proportion to the time spent deleting would let more rows expire than the next pass deletes.
func TestDeletingDoesNotPostponeTheNextRetentionPass(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, singleAgent(scripted), noBackoff)
		n.Steps("r", 1, 40)
		n.AckPending(1000, nil)
		n.before = func(statement string) error {
			if strings.HasPrefix(statement, "DELETE FROM checkpoint") || strings.HasPrefix(statement, "UPDATE run SET oldest") {
				<-time.After(10 * time.Second)
			}
			return nil
		}
		n.o.KeepSteps = 1
		n.runRetention()
		if got := fmt.Sprint(n.Value("SELECT oldest FROM run"), " ", n.cleaner.Delay()); got != "40 1m0s" {
			t.Errorf("the oldest step and the pause after the pass are %s, want 40 1m0s", got)
		}
	})
}

// Between two searches for expired runs, the passes of retention do not examine the runs.
func TestExpirySearchesEightTimesInAPeriod(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, singleAgent(scripted), Options{KeepIdle: 8 * time.Hour, KeepShipped: 8 * time.Hour})
		n.Steps("r", 1, 1)
		n.AckPending(1000, nil)
		n.Exec("INSERT INTO unreceipted SELECT live, 1, 'n2', 1, 1, 9e15 FROM run")
		n.runRetention()
		<-time.After(8 * time.Hour)
		n.runRetention()
		n.Exec("DELETE FROM unreceipted")
		for _, runs := range []string{"1", "0"} {
			<-time.After(31 * time.Minute)
			for more := true; more; {
				var err error
				if more, err = n.cleaner.RunBatch(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			if got := n.Value("SELECT count(*) FROM run"); got != runs {
				t.Fatalf("%s runs are left, want %s", got, runs)
			}
		}
	})
}
