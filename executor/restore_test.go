package executor

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"postrider/agent"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// backupAgent returns an agent that can back up its node while its own step is in flight.
func (n *node) backupAgent(to string) agent.Func {
	return func(ctx context.Context, s agent.Step) (agent.Effects, error) {
		switch {
		case s.Input == nil:
		case s.Input.Type == "fail":
			return agent.Effects{}, &agent.Error{Code: agent.Terminal, Message: "told to"}
		case s.Input.Type == "save":
			if _, err := sqlite.Backup(ctx, n.path, to, nil); err != nil {
				n.T.Errorf("backup: %v", err)
			}
			return agent.Effects{State: []byte(`"saved"`)}, nil
		}
		return scripted(ctx, s)
	}
}

// restore stops the node, restores a backup and starts the node again.
func (n *node) restore(t *testing.T, from string, agents map[string]agent.Agent, o Options) sqlite.Restored {
	t.Helper()
	testkit.Must(t, n.store.Close())
	out, err := sqlite.Restore(t.Context(), from, n.path, RenewRestored, sqlite.RestoreOptions{})
	testkit.Must(t, err)
	n.open(t, agents, o)
	return out
}

// runSummaries lists the status, attempts and state of every run.
func (n *node) runSummaries() (list []string) {
	n.T.Helper()
	rows, err := n.store.Reader().Query("SELECT name, status, attempts, claim_step IS NULL FROM run WHERE name <> '~node' ORDER BY name")
	testkit.Must(n.T, err)
	defer rows.Close()
	for rows.Next() {
		var name, status string
		var attempts int
		var free bool
		testkit.Must(n.T, rows.Scan(&name, &status, &attempts, &free))
		list = append(list, fmt.Sprintf("%s %s after %d attempts, in flight %v, state %s", name, status, attempts, !free, n.Show(name).State))
	}
	return list
}

func TestRestoredRunsContinueFromTheBackup(t *testing.T) {
	t.Parallel()
	saved := filepath.Join(t.TempDir(), "backup")
	o := routed("b=n2")
	var n *node
	agents := singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) { return n.backupAgent(saved)(ctx, s) })
	n = newNode(t, agents, o)
	submit := func(run, typ, data string) {
		t.Helper()
		n.Must(Submit(t.Context(), n.store, Input{Tenant: "d", Agent: "a", Run: run, Type: typ, Data: []byte(data), Source: "cli"}))
	}
	submit("done", "t", `{"next": "done"}`)
	submit("paused", "t", "{}")
	submit("paused", "fail", "{}")
	submit("timer", "t", `{"commands": [{"type": "t", "in": "1h"}]}`)
	submit("idle", "t", `{"events": [{"type": "e"}]}`)
	n.Send("b", "elsewhere", "x-1", "{}") // leaves as a record of ~node
	n.settle()
	submit("saver", "save", "{}")
	n.settle()
	before := n.runSummaries()
	commands := n.Commands()
	if len(commands) != 1 {
		t.Fatalf("handed over: %q", commands)
	}
	exported := map[string][]string{}
	for _, run := range []string{"done", "paused", "timer", "idle"} {
		exported[run] = n.Exported(run)
	}
	submit("idle", "t", `{"events": [{"type": "lost"}]}`)
	submit("late", "t", "{}")
	n.settle()

	n.AckPending(1000, nil) // records that were shipped since the backup keep their keys
	out := n.restore(t, saved, singleAgent(scripted), o)
	after := n.runSummaries()
	for i, s := range before {
		if strings.HasPrefix(s, "saver ") { // its step did not commit
			before[i] = "saver ready after 0 attempts, in flight false, state null"
		}
	}
	n.Want("runs", after, before)
	n.checkRunCounts(t)
	for run, list := range exported {
		last := len(list)
		n.Want(run, n.Exported(run), append(list, fmt.Sprint(last+1, " ", record.TypeBranchOpened), fmt.Sprint(last+2, " ", record.TypeNodeRestored)))
		if epoch := n.Value("SELECT b.epoch FROM run r JOIN branch b ON b.id = r.live WHERE r.name = ?", run); epoch != fmt.Sprint(out.Epoch) {
			t.Errorf("the live branch of run %s has epoch %s, want %d", run, epoch, out.Epoch)
		}
	}
	n.Want("handed over", n.Commands(), commands)

	n.Send("b", "elsewhere", "x-2", "{}")
	n.settle()
	n.MustBe("saver", "idle", "1")
	if list := n.Commands(); len(list) != 2 || !strings.Contains(list[1], "x-2") || !strings.HasPrefix(list[1], "~node 4:") {
		t.Errorf("handed over: %q", list)
	}
}
