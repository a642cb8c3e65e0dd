package executor

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/outbox"
)

// The parent in these tests is run p of agent a on node n1, and its child is run c of agent b. Both are scripted, so a
// question's data says what the child does.
const (
	parentAsker = `{"node":"n1","agent":"a","run":"p","id":"ask:1"}`
	startEntry  = `{"kind":"start","asker":` + parentAsker + `}`
	invalidData = `7`
)

var startedChild = childWith(`"journal":[` + startEntry + `]`)

func childWith(members string) string {
	return `{"cancellable":true,"state":{"postrider_journal":2,` + members + `}}`
}

// familyAgents are scripted, but only consume answers. A cancellation ends the run, and answers the parent.
func familyAgents() map[string]agent.Agent {
	step := agent.Func(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
		switch {
		case s.Cancelled:
			answer := agent.Command{Agent: "a@n1", Run: "p", ReplyTo: "ask:1", Type: "reply.failure", Data: s.Input.Data}
			return agent.Effects{Next: agent.Fail, Commands: []agent.Command{answer}}, nil
		case s.Input.ReplyTo != "":
			return agent.Effects{}, nil
		}
		return scripted(ctx, s)
	})
	return map[string]agent.Agent{"a": step, "b": step}
}

func newSecondNode(t *testing.T) *node {
	n := withFixture(t, &node{path: filepath.Join(t.TempDir(), "node.db")})
	n.Name = "n2"
	n.Executor = New(testkit.OpenStore(t, n.path, "n2", sqlite.Options{}), "n2", familyAgents(), noBackoff)
	testkit.Must(n.T, n.recoverClaims(t.Context()))
	return n
}

// parentDoes takes only the parent's steps.
func (n *node) parentDoes(effects string) {
	n.T.Helper()
	n.Send("a", "p", "", effects)
	n.workOn("p")
}

func questionFor(to, inputType, data string) string {
	return fmt.Sprintf(`{"agent":%q,"run":"c","id":"ask:1","type":%q,"data":%s}`, to, inputType, data)
}

func cancellationFor(to string) string {
	return fmt.Sprintf(
		`{"agent":%q,"run":"c","id":"cancel:1","type":"postrider.ask.cancel","data":{"id":"ask:1","reason":"late"}}`, to)
}

func (n *node) ask(to, inputType, data string) {
	n.parentDoes(`{"commands":[` + questionFor(to, inputType, data) + `]}`)
}

func (n *node) cancelChild(to string) {
	n.parentDoes(`{"cancel":["ask:1"],"commands":[` + cancellationFor(to) + `]}`)
}

// question selects the question's row in the inbox or the outbox.
func (n *node) question(table string) admin.Selection {
	var row int64
	fmt.Sscan(n.Value("SELECT id FROM "+table+" WHERE input_id = 'pr:n1/d/p/ask:1'"), &row)
	return admin.Selection{Rows: []int64{row}}
}

// wantAnswers settles, and checks the answers that the parent has consumed on its live branch by a part of each.
func (n *node) wantAnswers(parts ...string) {
	n.T.Helper()
	n.settle()
	got := strings.FieldsFunc(n.Value(`SELECT group_concat(type || ' ' || CAST(data AS TEXT), char(10) ORDER BY consumed_step)
		FROM inbox
		WHERE attributes ->> 'reply_to' = 'ask:1' AND consumed_branch = (SELECT live FROM run WHERE name = 'p')`),
		func(c rune) bool { return c == '\n' })
	if !slices.EqualFunc(got, parts, strings.Contains) {
		n.T.Errorf("the parent has got the answers %q, want %q; the inbox has %q", got, parts, n.Inbox())
	}
}

func (n *node) wantCount(want int, from string) {
	n.T.Helper()
	if got := n.Value("SELECT count(*) FROM " + from); got != fmt.Sprint(want) {
		n.T.Errorf("%s: %s rows, want %d; the inbox has %q", from, got, want, n.Inbox())
	}
}

// outgoing settles, and returns the commands that a relay would now send.
func (n *node) outgoing() (list []record.Record) {
	n.settle()
	for _, it := range n.Pending() {
		if it.Kind == record.Command && !it.Withheld {
			list = append(list, it.Record)
		}
	}
	return list
}

// take receives commands one by one, by way of their wire format, and settles after each.
func (n *node) take(list []record.Record) {
	decoder := ingress.Ingress{Node: n.node}
	for _, r := range list {
		n.Deliver(decoder.Decode(decoder.Topics.Of(&r), r.AppendCloudEvent(nil), false)...)
		n.settle()
	}
}

// holdQuestion puts the question on probation, and returns a function that makes it a dead letter of the outbox.
func (n *node) holdQuestion() (reject func()) {
	ctx, box, items := context.Background(), n.newOutbox(), n.Pending()
	box.OnDeadCommand(AnswerDeadCommand)
	fence, err := box.Lease(ctx, "test")
	n.Must(fence, err)

	started, q := items[0], &items[1]
	testkit.Must(n.T, box.Ack(ctx, fence, []outbox.Shipped{{Branch: q.Branch, LSN: started.LSN, Bytes: started.Bytes}}))
	testkit.Must(n.T, box.Hold(ctx, fence, q.Branch, q.LSN))
	return func() { n.Must(box.Tried(ctx, fence, q, outbox.Trial{Cause: "refused", Strike: true, Limit: 1})) }
}
