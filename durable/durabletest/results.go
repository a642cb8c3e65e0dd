package durabletest

import (
	"context"

	"postrider/executor/query"
	"postrider/internal/record"
	"postrider/internal/record/journal"
	"postrider/internal/sqlite"
	"postrider/node"
)

// Run describes a run.
type Run struct {
	Status    string // idle, waiting (for a timer or a function of Run), running, paused, done, failed or unhosted
	Step      int64  // the number of its last step
	State     []byte // JSON: an agent's state, or a workflow's journal
	LastError string // why it is paused, or else the reason of its newest dead letter

	Progress string // JSON: a workflow's last Status
	Result   string // JSON: set once a workflow is done
	Error    string // set once a workflow has failed
}

// Show reads a run. If a bug has paused or aborted the run, or if it is unattended and has continued after an uncertain
// call, the test now counts as expecting that.
func (n *Node) Show(run string) Run {
	n.T.Helper()
	n.settle()

	var r query.RunDetail
	n.read(func(ctx context.Context, s *node.Store) (err error) {
		r, err = query.Show(ctx, s, record.DefaultTenant, node.RunName(run))
		return err
	})
	n.problems.expect(r.Run)

	j, _ := journal.Summarize(r.State)
	return Run{
		Status: r.Status, Step: r.Step, State: r.State, LastError: r.LastError,
		Progress: string(j.Progress), Result: string(j.Outcome.Result), Error: j.Outcome.Error,
	}
}

// Calls returns the tool of each call that has started, oldest first.
func (n *Node) Calls() []string {
	n.T.Helper()
	return n.list("SELECT tool FROM call WHERE attempts > 0 ORDER BY id")
}

// Messages returns the MQTT messages that the app has published, each as its topic, a space and its payload.
func (n *Node) Messages() []string {
	n.T.Helper()
	return n.list("SELECT topic || ' ' || CAST(data AS TEXT) FROM outbox WHERE kind = 3 ORDER BY id")
}

// Events returns the type of each event that the app has emitted, oldest first.
func (n *Node) Events() []string {
	n.T.Helper()
	return n.list("SELECT type FROM outbox WHERE kind = 1 AND type NOT LIKE 'postrider.%' ORDER BY id")
}

// EventData returns the JSON data of the events of one type, oldest first.
func (n *Node) EventData(typ string) []string {
	n.T.Helper()
	return n.list("SELECT data FROM outbox WHERE kind = 1 AND type = ? ORDER BY id", typ)
}

func (n *Node) list(statement string, args ...any) (list []string) {
	n.T.Helper()
	n.wait()
	n.read(func(ctx context.Context, s *node.Store) (err error) {
		list, err = sqlite.All(ctx, s, "read the results", statement, args, func(text *string) []any { return []any{text} })
		return err
	})
	return list
}
