package executor

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

const bedroom = "Спальня"

// mustBeNamed checks that the only run for a text has that original name, and has announced it.
func (n *node) mustBeNamed(text string) {
	n.T.Helper()
	run := record.RunName(text)
	got := n.Value("SELECT COALESCE(original_name, '') FROM run WHERE name = ?", run)
	started := n.Value(`SELECT CAST(o.data AS TEXT) FROM outbox o JOIN branch b ON b.id = o.branch JOIN run r ON r.id = b.run
		WHERE r.name = ? AND o.type = ?`, run, record.TypeRunStarted)
	if got != text || started != `{"agent":"a","original_name":"`+text+`"}` {
		n.T.Errorf("run %s has the original name %q and has started with %s, want %q", run, got, started, text)
	}
}

// deliverCommands passes all commands that the node has for node n2 to receiver.
func (n *node) deliverCommands(receiver *node) {
	n.T.Helper()
	for _, it := range n.Pending() {
		if it.Kind == record.Command {
			receiver.deliver(&it.Record)
		}
	}

	forward := func(_ context.Context, r *record.Record) error {
		receiver.deliver(r)
		return nil
	}
	if _, err := NewForwarder(n.store, sqlite.Node{Name: "n1"}).Forward(context.Background(), forward); err != nil {
		n.T.Fatalf("forward: %v", err)
	}
}

func TestEveryLocalSenderNamesTheRun(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	decoder := ingress.Ingress{Node: "n1", Public: []string{"a"}, Rules: []ingress.Rule{{Filter: "z/+", Agent: "a", Run: "{1}"}}}
	event := func(run string) []byte {
		return fmt.Appendf(nil, `{"specversion":"1.0","id":"1","source":"/s","type":"t","toagent":"a","torun":%q,"data":{}}`, run)
	}

	n.Send("a", "by submit", "", "{}")
	n.Send("a", "sender", "", `{"commands": [{"run": "by command", "type": "t", "data": {}}]}`)
	n.Deliver(decoder.Decode("z/by rule", []byte("{}"), false)...)
	n.Deliver(decoder.Decode("postrider/v1/d/agents/a/inbox", event("by public inbox"), false)...)
	n.Deliver(decoder.Decode("postrider/v1/d/nodes/n1/inbox/shop", event("by node inbox"), false)...)
	delayed := Input{Tenant: "d", Agent: "a", Run: "by delay", Type: "t", Data: []byte("{}"), In: time.Hour}
	n.Must(Submit(t.Context(), n.store, delayed))
	n.settle()

	for _, way := range []string{"submit", "command", "rule", "public inbox", "node inbox", "delay"} {
		n.mustBeNamed("by " + way)
	}
	if got := n.Value("SELECT count(*) FROM inbox WHERE original_name IS NOT NULL OR attributes LIKE '%original%'"); got != "0" {
		t.Errorf("%s inputs of local runs store the name too", got)
	}
}

func TestOriginalNameReachesAnotherNode(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ agent, route string }{{"a@n2", "b=n3"}, {"a", "a=n2"}, {"a", "a=n2,best-effort"}} {
		sender := newNode(t, map[string]agent.Agent{"s": agent.Func(scripted)}, routed(c.route))
		receiver := newNode(t, singleAgent(scripted), noBackoff)
		sender.Send(c.agent, "an input", "", "{}")
		sender.Send("s", "sender", "", `{"commands": [{"agent": "`+c.agent+`", "run": "a command", "type": "t", "data": {}}]}`)
		sender.settle()

		sender.deliverCommands(receiver)
		receiver.mustBeNamed("an input")
		receiver.mustBeNamed("a command")
	}
}

func TestOriginalNameFollowsAnAgentThatMoves(t *testing.T) {
	t.Parallel()
	n, receiver := newNode(t, singleAgent(scripted), noBackoff), newNode(t, singleAgent(scripted), noBackoff)
	n.Send("a", bedroom, "", "{}")
	n.restart(t, map[string]agent.Agent{}, routed("a=n2"))
	n.settle()

	n.deliverCommands(receiver)
	receiver.mustBeNamed(bedroom)
}

func TestRequeuedDeadLetterNamesTheRun(t *testing.T) {
	t.Parallel()
	n := newNode(t, map[string]agent.Agent{"b": agent.Func(scripted)}, noBackoff)
	decoder := ingress.Ingress{Node: "n1", Rules: []ingress.Rule{{Filter: "z/+", Agent: "a", Run: "{1}"}}}
	n.Deliver(decoder.Decode("z/"+bedroom, []byte("{}"), false)...)
	if in, err := query.ReadInput(t.Context(), n.store, 1); err != nil || in.State != query.InputDead || in.OriginalName != bedroom {
		t.Errorf("the dead letter: %+v, %v", in, err)
	}

	n.restart(t, singleAgent(scripted), noBackoff)
	n.Must(admin.Requeue(t.Context(), n.store, admin.Selection{All: true}, ""))
	n.mustBeNamed(bedroom)
}

func TestRunLearnsItsOriginalNameAndKeepsIt(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	run := record.RunName(bedroom)
	n.Send("a", run, "1", "{}")
	if got := n.Show(run).OriginalName; got != "" {
		t.Fatalf("the run has the original name %q", got)
	}
	if again := n.Send("a", bedroom, "1", "{}"); !again.Duplicate {
		t.Error("the input is no duplicate under the run's other name")
	}

	n.settle()
	backup := filepath.Join(t.TempDir(), "backup.db")
	n.Rewind(run, 0)
	n.Must(sqlite.Backup(t.Context(), n.path, backup, nil))
	n.restore(t, backup, singleAgent(scripted), noBackoff)
	if got := n.Show(run).OriginalName; got != bedroom {
		t.Errorf("the run has the original name %q", got)
	}
}

func TestOriginalNameNeverMakesAnInputTooLarge(t *testing.T) {
	t.Parallel()
	sender, receiver := newNode(t, map[string]agent.Agent{}, routed("a=n2")), newNode(t, singleAgent(adder), noBackoff)
	sender.Exec("UPDATE meta SET max_record = 1000")
	subject := `{"subject":"` + strings.Repeat("s", ingress.MaxAttributes) + `"}`
	for _, in := range []Input{
		{Run: strings.Repeat("я", 30_000), Data: []byte("1")},
		{Run: "full data", Data: []byte(`"` + strings.Repeat("d", 998) + `"`)},
		{Run: "full attributes" + strings.Repeat(".", 200), Data: []byte("1"), Attributes: subject},
	} {
		in.Tenant, in.Agent, in.Type = "d", "a", "t"
		sender.Must(Submit(t.Context(), sender.store, in))
	}
	sender.settle()

	sender.deliverCommands(receiver)
	if got := receiver.Value("SELECT count(*) || ' ' || count(original_name) FROM run"); got != "3 0" {
		t.Errorf("the number of runs and of their original names is %s", got)
	}
}

func TestHoleCarriesTheOriginalName(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	run := n.Send("a", bedroom, "", "{}").Run
	n.Exec("UPDATE branch SET shipped = 1, gone_lsn = 1")

	request := control.Range{Run: run, Branch: n.Show(run).Branch, From: 1, To: 1}
	answer, err := outbox.New(n.store, n.node).Answer(t.Context(), "d", request)
	if err != nil || answer.Hole == nil || answer.Hole.OriginalName != bedroom {
		t.Errorf("the hole is %+v: %v", answer.Hole, err)
	}
}
