//go:build faults

package admin_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"postrider/executor/admin"
	"postrider/executor/internal/test/storetest"
	"postrider/internal/sqlite"
)

var recordActions = map[string]func(context.Context, *sqlite.Store, admin.Selection, string) ([]admin.Handled, error){"requeue": admin.RequeueRecords, "drop": admin.DropRecords}

func init() {
	runChild = func() {
		if path, action := storetest.Child(); action != "" {
			adminChild(path, action)
		}
	}
}

// adminChild is the child process of the test below. It kills itself after changing the 500th dead letter and before writing
// that audit row.
func adminChild(path, action string) {
	lines := 0
	store, err := sqlite.Open(context.Background(), path, sqlite.NodeSchema("n1", path), sqlite.Options{BeforeStatement: func(query string) error {
		if strings.Contains(query, "INTO audit") {
			if lines++; lines == 500 {
				storetest.Kill()
			}
		}
		return nil
	}})
	if err == nil {
		_, err = recordActions[action](context.Background(), store, admin.Selection{All: true}, "")
	}
	panic(fmt.Sprint("not killed: ", err))
}

// A process is killed halfway through requeuing, and then dropping, 1,000 dead letters. Each dead letter is changed together
// with its audit row or not at all. Repeating the command handles the rest, and none twice.
func TestKilledRequeueAndDropHandleEachDeadLetterOnce(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	for _, run := range []string{"r1", "r2"} {
		n.Send("a", run, "", `{"events":[`+strings.Repeat(`{"type":"e"},`, 499)+`{"type":"e"}]}`)
	}
	n.Settle()
	n.Exec("UPDATE branch SET shipped = exportable")
	n.Exec("INSERT INTO dead (branch, lsn, record, reason, attempts, first_us, last_us) SELECT branch, lsn, id, 'poison', 3, 1, 1 FROM outbox WHERE type = 'e'")
	for _, c := range []struct{ action, column string }{{"requeue", "requeued_us"}, {"drop", "dropped_us"}} {
		handled := func(want int) {
			t.Helper()
			letters := n.Value("SELECT count(" + c.column + ") || ' of ' || count(*) FROM dead d JOIN outbox o ON o.id = d.record")
			lines := n.Value("SELECT count(*) || ' for ' || count(DISTINCT subject) FROM audit WHERE action = ?", c.action)
			if letters != fmt.Sprintf("%d of 1000", want) || lines != fmt.Sprintf("%d for %[1]d", want) {
				t.Errorf("%s: %s dead letters were handled, want %d; got audit rows %q (rows for distinct subjects)", c.action, letters, want, lines)
			}
		}
		if killed, out := storetest.Spawn(t, n.Store().Path(), c.action); !killed {
			t.Fatalf("the child was not killed:\n%s", out)
		}
		handled(499 / batchSize * batchSize)
		if _, err := recordActions[c.action](t.Context(), n.Store(), admin.Selection{All: true}, ""); err != nil {
			t.Fatal(err)
		}
		handled(1000)
	}
}
