package executor

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

func TestCommitErrorsAreThrottled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log testkit.Log
		n := newNode(t, singleAgent(adder), Options{Logger: log.Logger()})
		n.Send("a", "r", "", "1")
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
		n.Send("b", "r", "x", "{}")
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

// newLoggingNode is newNode with a store that logs to log.
func newLoggingNode(t *testing.T, log *testkit.Log, agents map[string]agent.Agent, o Options) *node {
	t.Helper()
	n := newNode(t, agents, o)
	n.storeLog, o.Logger = log.Logger(), log.Logger()
	n.restart(t, agents, o)
	return n
}

func TestEveryNewDeadLetterIsLogged(t *testing.T) {
	t.Parallel()
	send := func(data string) func(*node) {
		return func(n *node) { n.Send("a", "r", "", data) }
	}
	for reason, cause := range map[string]func(*node){
		"agent says terminal":               send(`{"unknown": 1}`),
		"expired before its step":           send(`{"commands": [{"type": "t", "in": "2s", "expires_in": "1s"}]}`),
		"expired before it was handed over": send(`{"commands": [{"agent": "a@n2", "run": "r", "type": "t", "in": "2s", "expires_in": "1s"}]}`),
		"the run ended with the step":       send(`{"commands": [{"type": "t"}], "next": "done"}`),
		"not a CloudEvent": func(n *node) {
			n.Must(Receive(context.Background(), n.store, []ingress.Inbound{{Run: "r", Data: []byte("secret"), Fault: "not a CloudEvent"}}))
		},
	} {
		runInBubble(t, reason, func(t *testing.T) {
			var log testkit.Log
			n := newLoggingNode(t, &log, singleAgent(scripted), noBackoff)
			cause(n)
			n.settle()
			advance(2 * time.Second)
			n.settle()
			row := n.Value("SELECT id FROM inbox WHERE outcome = 'dead'")
			_, line, _ := strings.Cut(log.String(), "input stored as a dead letter")
			line, _, _ = strings.Cut(line, "\n")
			if !strings.Contains(line, " n="+row+" ") || !strings.Contains(line, " run=r ") || !strings.Contains(line, reason) || strings.Contains(line, "secret") {
				t.Errorf("dead letter %s; log: %s", row, &log)
			}
		})
	}
}
