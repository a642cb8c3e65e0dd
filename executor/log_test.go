package executor

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"postrider/internal/sqlite"
	"postrider/internal/testkit"
)

func TestCommitErrorsAreThrottled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log testkit.Log
		n := newNode(t, singleAgent(adder), Options{Logger: log.Logger()})
		n.send("a", "r", "", "1")
		for range 3 {
			n.before = func(string) error { n.before = nil; return sqlite.ErrFull }
			n.work(t.Context(), 1, &worker{pool: newPool(nil, 1, 1)})
		}
		if strings.Count(log.String(), "step could not be stored") != 1 {
			t.Errorf("log: %s", &log)
		}
	})
}

func TestMaintenanceErrorsDoNotHideEachOther(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log testkit.Log
		o := routed("b=n2")
		o.Logger, o.DedupWindow, o.Poll = log.Logger(), time.Second, time.Second
		n := newNode(t, nil, o)
		n.send("b", "r", "x", "{}")
		faults := map[string]string{"INSERT INTO outbox": "hand-over fault", "INTO age": "retention fault", "UPDATE seen": "purge fault"}
		n.before = func(statement string) error {
			for text, fault := range faults {
				if strings.Contains(statement, text) {
					return errors.New(fault)
				}
			}
			return nil
		}
		n.start(t)
		<-time.After(150 * time.Second)
		// One line a minute each. The first purge of input IDs comes after a minute.
		for fault, want := range map[string]int{"hand-over fault": 3, "retention fault": 3, "purge fault": 2} {
			if got := log.Count(fault); got != want {
				t.Errorf("%s was logged %d times, want %d", fault, got, want)
			}
		}
	})
}
