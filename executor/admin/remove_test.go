package admin_test

import (
	"bytes"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"postrider/executor"
	"postrider/executor/admin"
	"postrider/internal/test/testkit"
)

// The node lists removed branches in its heads. A fold would otherwise treat them as undone after a restore.
func TestEveryRemovedRunOfANameKeepsItsBranches(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	for range 2 {
		n.Send("a", "r", "", `{"next": "done"}`)
		n.Settle()
		n.AckPending(1000, nil)
		n.Must(admin.RemoveRun(t.Context(), n.Store(), "d", "r", ""))
	}
	n.WantValue("SELECT group_concat(gen ORDER BY gen) FROM removed_branch", "1,2")
}

func TestRemovedRunCannotBeReadInTheFiles(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	marker := func(run int) string { return fmt.Sprintf("marker-%02d", run) }

	// The runs share pages, and the largest values take overflow pages.
	const runs = 20
	for run := range runs {
		data := `"` + strings.Repeat(marker(run), []int{1, 3, 20, 150, 5000}[run%5]) + `"`
		n.Send("a", fmt.Sprint("r", run), "", `{"state":`+data+`,"events":[{"type":"copy","data":`+data+`}],"next":"done"}`)
		n.Settle()
	}
	n.AckPending(1000, nil)

	for run := 0; run < runs; run += 2 {
		n.Must(admin.RemoveRun(t.Context(), n.Store(), "d", fmt.Sprint("r", run), ""))
	}
	n.WantValue("SELECT freelist_count FROM pragma_freelist_count", "0")

	// Closing a descriptor of the database in this process could release SQLite's locks.
	files, err := exec.CommandContext(t.Context(), "cat", n.Store().Path(), n.Store().Path()+"-wal").Output()
	testkit.Must(t, err)
	for run := range runs {
		if count := bytes.Count(files, []byte(marker(run))); (count == 0) != (run%2 == 0) {
			t.Errorf("the files have %s %d times", marker(run), count)
		}
	}
}

func TestRunIsNotRemovedWhileItIsNeeded(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ do, state string }{
		"pending":      {"UPDATE branch SET shipped = shipped - 1", "pending"},
		"dead":         {"INSERT INTO dead (branch, lsn, reason, attempts, first_us, last_us) VALUES (1, 2, 'poison', 3, 1, 1)", "dead"},
		"unreceipted":  {"INSERT INTO unreceipted (branch, lsn, receiver, since_us, sends, next_us) VALUES (1, 2, 'n2', 1, 1, 1)", ""},
		"still paused": {"UPDATE run SET status = 'paused'", "-"},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, singleAgent(scripted), noBackoff)
			n.FinishAndShipRun()
			n.Exec(c.do)
			before := dump(t, n.Store(), false)
			_, err := admin.RemoveRun(t.Context(), n.Store(), "d", "r", "")
			kept, ok := errors.AsType[*admin.Kept](err)
			if !errors.Is(err, executor.ErrConflict) || ok != (c.state != "-") || ok && kept.State != c.state {
				t.Errorf("error %v", err)
			}
			mustEqual(t, name, dump(t, n.Store(), false), before)
		})
	}
}
