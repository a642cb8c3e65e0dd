package executor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"postrider/agent"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
)

// asking hosts two agents. Agent a is scripted. Agent b replies to every command, with the command's data.
type asking struct {
	got []agent.Input // the inputs of both agents, in order
}

func (k *asking) agents() map[string]agent.Agent {
	return map[string]agent.Agent{
		"a": agent.Func(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
			k.got = append(k.got, *s.Input)
			return scripted(ctx, s)
		}),
		"b": agent.Func(func(_ context.Context, s agent.Step) (agent.Effects, error) {
			k.got = append(k.got, *s.Input)
			from := s.Input.From
			return agent.Effects{Commands: []agent.Command{{
				Agent: from.Agent + "@" + from.Node, Run: from.Run, Type: "answer", Data: s.Input.Data, ReplyTo: from.ID,
			}}}, nil
		}),
	}
}

// ask returns the effects of a command for agent b. fields are more members of the command, each followed by a comma.
func ask(id, fields string) string {
	quoted, _ := json.Marshal(id)
	return fmt.Sprintf(`{"commands": [{%s "agent": "b", "run": "desk", "type": "ask", "id": %s, "data": {}}]}`, fields, quoted)
}

func TestReplyReachesTheAskingRun(t *testing.T) {
	t.Parallel()
	for _, id := range []string{"q", "", `a/b "c" \ é <😀>`} {
		var k asking
		n := newNode(t, k.agents(), noBackoff)
		n.Send("a", "r", "", ask(id, ""))
		n.settle()

		if len(k.got) != 3 {
			t.Fatalf("the agents got %+v, want an input, a command and its reply", k.got)
		}
		outside, command, reply := k.got[0], k.got[1], k.got[2]
		if id == "" {
			id = command.ID
		}
		if outside.From != nil || outside.ReplyTo != "" {
			t.Errorf("the outside input is %+v", outside)
		}
		if want := (agent.Sender{Node: "n1", Agent: "a", Run: "r", ID: id}); *command.From != want || command.ReplyTo != "" {
			t.Errorf("the command is %+v from %+v, want it from %+v", command, command.From, want)
		}
		if want := (agent.Sender{Node: "n1", Agent: "b", Run: "desk", ID: reply.ID}); *reply.From != want || reply.ReplyTo != id {
			t.Errorf("the reply is %+v from %+v, want one to %q from %+v", reply, reply.From, id, want)
		}
	}
}

func TestSubmitCannotForgeASender(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	for _, attributes := range []string{
		`{"from":{"node":"n","agent":"a","run":"r","id":"i"}}`, `{"Reply_To":"q"}`, `{"types":{}}`,
	} {
		in := Input{Tenant: "d", Agent: "a", Type: "t", Data: []byte("{}"), Attributes: attributes}
		if _, err := Submit(t.Context(), n.store, in); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: got error %v, want ErrInvalid", attributes, err)
		}
	}
}

func TestInvalidReplyToFailsTheStep(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Send("a", "r", "", `{"commands": [{"type": "t", "reply_to": "a\nb"}]}`)
	n.settle()
	if d := n.Show("r"); d.Step != 0 || !strings.Contains(d.LastError, "commands[0].reply_to: ") {
		t.Errorf("the run is at step %d with the error %q", d.Step, d.LastError)
	}
}

// passCommands delivers the commands of n to another node, over durable and best-effort routes.
func (n *node) passCommands(t *testing.T, to *node) {
	t.Helper()
	n.settle()
	for _, it := range n.AckPending(1000, nil) {
		if it.Kind == record.Command {
			to.deliver(&it.Record)
		}
	}

	send := func(_ context.Context, r *record.Record) error { to.deliver(r); return nil }
	if _, err := NewForwarder(n.store, sqlite.Node{Name: "n1"}).Forward(t.Context(), send); err != nil {
		t.Fatal(err)
	}
}

func TestSenderSurvivesEveryWayToAnotherNode(t *testing.T) {
	t.Parallel()
	const id = `a/b "c" \ é <😀>`
	for name, c := range map[string]struct{ agent, route, fields string }{
		"addressed":   {agent: "a@n2", route: "x=n2"},
		"routed":      {agent: "b", route: "b=n2"},
		"best effort": {agent: "b", route: "b=n2,best-effort"},
		"delayed":     {agent: "a@n2", route: "x=n2", fields: `"at": "2001-01-01T00:00:00Z",`},
	} {
		t.Run(name, func(t *testing.T) {
			var got []agent.Input
			receive := agent.Func(func(_ context.Context, s agent.Step) (agent.Effects, error) {
				if got = append(got, *s.Input); len(got) == 1 {
					return agent.Effects{}, &agent.Error{Code: agent.Terminal}
				}
				return agent.Effects{}, nil
			})
			sender := newNode(t, singleAgent(scripted), routed(c.route))
			middle := newNode(t, map[string]agent.Agent{}, routed("a=n2", "b=n2"))
			receiver := newNode(t, map[string]agent.Agent{"a": receive, "b": receive}, noBackoff)

			quoted, _ := json.Marshal(id)
			sender.Send("a", "r", "", fmt.Sprintf(`{"commands": [{%s "agent": %q, "run": "desk", "type": "t", "id": %s, "reply_to": %[3]s}]}`,
				c.fields, c.agent, quoted))
			sender.passCommands(t, middle)
			middle.passCommands(t, receiver)
			receiver.Requeue(1)
			receiver.settle()

			if len(got) != 2 {
				t.Fatalf("the receiver got %+v, want the command before and after its requeue", got)
			}
			for _, in := range got {
				want := agent.Sender{Node: "n1", Agent: "a", Run: "r", ID: id}
				if in.From == nil || *in.From != want || in.ReplyTo != id {
					t.Errorf("got %+v from %+v, want a reply to %q from %+v", in, in.From, id, want)
				}
			}
		})
	}
}

func TestEventCannotForgeASender(t *testing.T) {
	t.Parallel()
	var k asking
	n := newNode(t, k.agents(), noBackoff)
	const from = `{"node":"n","agent":"a","run":"r","id":"i"}`
	event := fmt.Appendf(nil, `{"specversion":"1.0","id":"1","source":"/s","type":"t","toagent":"a","data":{},`+
		`"from":%s,"reply_to":"q","types":{},"form":true,"subject":%q,"inputattributes":%q}`,
		from, `","from":`+from+`,"x":"`, `{"from":`+from+`}`)

	decoder := ingress.Ingress{Node: "n1"}
	topic := decoder.Topics.NodeInbox("d", "n1", "shop")
	n.Deliver(decoder.Decode(topic, event, false)...)
	n.settle()
	if len(k.got) != 1 || k.got[0].From != nil || k.got[0].ReplyTo != "" || k.got[0].Types != nil || k.got[0].Form {
		t.Errorf("the agent got %+v", k.got)
	}
}

func TestOversizedTypesDoNotFailTheStep(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Send("a", "r", "", `{"commands":[{"type":"typed","data":{},"types":{"py":"`+strings.Repeat("x", ingress.MaxTypes)+`"}}]}`)
	n.settle()
	n.wantCount(1, "inbox WHERE type = 'typed' AND consumed_branch IS NOT NULL AND length(attributes) < 1000")
}
