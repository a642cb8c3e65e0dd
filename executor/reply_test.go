package executor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"testing"

	"postrider/agent"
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
		n.send("a", "r", "", ask(id, ""))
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
	for _, attributes := range []string{`{"from":{"node":"n","agent":"a","run":"r","id":"i"}}`, `{"Reply_To":"q"}`} {
		in := Input{Tenant: "d", Agent: "a", Type: "t", Data: []byte("{}"), Attributes: attributes}
		if _, err := Submit(t.Context(), n.store, in); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: got error %v, want ErrInvalid", attributes, err)
		}
	}
}
