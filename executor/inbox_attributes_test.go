package executor

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

const (
	someAttributes = `{"subject":"s","time":"2026-01-31T13:00:00+01:00","extensions":{"n": 0.10}}`
	asReceived     = `s 2026-01-31T13:00:00+01:00 {"n": 0.10}`
)

// attributeLog is an agent that notes the attributes of each input, and then fails with the next of its errors, if any.
type attributeLog struct {
	seen []string
	errs []error
}

func (l *attributeLog) step(_ context.Context, s agent.Step) (_ agent.Effects, err error) {
	l.seen = append(l.seen, fmt.Sprintf("%s %s %s", s.Input.Subject, s.Input.Time, []byte(s.Input.Extensions)))
	if len(l.errs) > 0 {
		err, l.errs = l.errs[0], l.errs[1:]
	}
	return agent.Effects{}, err
}

func (n *node) sendEvent(agentName string, delay time.Duration) Submitted {
	n.T.Helper()
	out, err := Submit(context.Background(), n.store, Input{Tenant: "d", Agent: agentName, Run: "r", ID: "i", Type: "t", Data: []byte("{}"),
		In: delay, Attributes: someAttributes})
	if err != nil {
		n.T.Fatalf("send: %v", err)
	}
	return out
}

// deliver passes a command to node n2 in its wire format.
func (n *node) deliver(r *record.Record) {
	n.T.Helper()
	decoder := ingress.Ingress{Node: "n2"}
	if got := n.Deliver(decoder.Decode(decoder.Topics.Of(r), r.AppendCloudEvent(nil), false)...); len(got) != 1 || got[0] != record.Stored {
		n.T.Fatalf("the command's outcome is %v", got)
	}
	n.settle()
}

func TestAttributesSurviveEveryRedelivery(t *testing.T) {
	t.Parallel()
	log := &attributeLog{errs: []error{errors.New("retry"), &agent.Error{Code: agent.Terminal}}}
	n := newNode(t, singleAgent(log.step), noBackoff)
	row := n.sendEvent("a", time.Hour).Row
	n.settle()
	n.Want("before the input is due", log.seen, nil)
	n.Exec("UPDATE inbox SET due_us = 1")
	n.Exec("UPDATE run SET wake_us = 1")
	backup := filepath.Join(t.TempDir(), "backup.db")
	n.Must(sqlite.Backup(t.Context(), n.path, backup, nil))
	n.settle() // a retry, and then a dead letter
	n.Requeue(row)
	n.settle()
	n.RewindWith(admin.Rewinding{Tenant: "d", Run: "r", To: 0, AllInputs: true})
	n.settle()
	n.restore(t, backup, singleAgent(log.step), noBackoff)
	n.settle()
	n.Want("attributes", log.seen, slices.Repeat([]string{asReceived}, 5))
}

func TestAttributesAreHandedOver(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ agent, route string }{{"a@n2", "b=n3"}, {"a", "a=n2"}, {"a", "a=n2,best-effort"}} {
		var log attributeLog
		sender, receiver := newNode(t, map[string]agent.Agent{}, routed(c.route)), newNode(t, singleAgent(log.step), noBackoff)
		sender.sendEvent(c.agent, 0)
		sender.settle()
		for _, it := range sender.Pending() {
			if it.Kind == record.Command {
				receiver.deliver(&it.Record)
			}
		}
		_, err := NewForwarder(sender.store, sqlite.Node{Name: "n1"}).Forward(t.Context(), func(_ context.Context, r *record.Record) error {
			receiver.deliver(r)
			return nil
		})
		testkit.Must(t, err)
		receiver.Want(c.agent+" with route "+c.route, log.seen, []string{asReceived})
	}
}

// A restore in place copies a pending command to a new branch, with a new checksum.
func TestHandedOverAttributesSurviveARestore(t *testing.T) {
	t.Parallel()
	var log attributeLog
	j, receiver := newPipeline(t), newNode(t, singleAgent(log.step), noBackoff)
	j.Send("a@n2", "r", "first", "{}") // the first record of a branch is never moved
	j.sendEvent("a@n2", 0)
	j.settle()
	if out := j.restoreFrom(t, j.path); out.NewKeys == 0 {
		t.Error("no record was moved")
	}
	j.takeBackup(t) // verifies every checksum
	j.Want("outcomes", j.deliverCommands(receiver), []string{"t stored", "t stored"})
	j.Want("attributes", log.seen, []string{"  ", asReceived})
}

func TestMalformedAttributesFromANodeMakeADeadLetter(t *testing.T) {
	t.Parallel()
	n, in := newNode(t, singleAgent(scripted), noBackoff), fromNode("n2", 1, 1, "a", "r", "i", "{}", 1)
	in.Attributes = `{"extensions":1}`
	n.Deliver(in)
	n.Want("inbox", n.Inbox(), []string{"i dead nowhere: attributes: are malformed: extensions is not an object"})
}

// The text of the message fits into a record, but the text and the JSON together do not.
func TestPaddedMessageIsHandedOverAsText(t *testing.T) {
	t.Parallel()
	n, number := newNode(t, map[string]agent.Agent{}, routed("b=n2")), strings.Repeat("1", 200<<10)
	decoder := ingress.Ingress{Node: "n1", Rules: []ingress.Rule{{Filter: "x", Agent: "b", Run: "r"}}}
	n.Deliver(append(decoder.Decode("x", []byte(number+"\x00"), false), decoder.Decode("x", []byte("1\x00"), false)...)...)
	n.settle()
	var data []string
	for _, it := range n.Pending() {
		if it.Kind == record.Command {
			data = append(data, strings.ReplaceAll(string(it.Data), number, "…"))
		}
	}
	n.Want("commands", data, []string{`{"topic":"x","text":"…\u0000","retained":false}`, `{"topic":"x","text":"1\u0000","json":1,"retained":false}`})
}

// Only a CloudEvent may be repeated in another encoding, and only with the same type.
func TestRepeatInAnotherEncoding(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Send("a", "r", "i", `{"s":"<"}`)
	for _, c := range []struct {
		typ              string
		event, duplicate bool
	}{{"t", true, true}, {"t", false, false}, {"other", true, false}} {
		out, err := Submit(t.Context(), n.store, Input{Tenant: "d", Agent: "a", Run: "r", ID: "i", Type: c.typ, Data: []byte(`{"s": "\u003c"}`), CloudEvent: c.event})
		if out.Duplicate != c.duplicate || errors.Is(err, ErrConflict) == c.duplicate {
			t.Errorf("%+v: %+v, %v", c, out, err)
		}
	}
}

// An earlier version stored the event undecoded, because its topic did not give a valid run name.
func TestRequeuedMisnamedEventHasItsAttributes(t *testing.T) {
	t.Parallel()
	var log attributeLog
	n := newNode(t, singleAgent(log.step), noBackoff)
	n.Deliver(ingress.Inbound{Tenant: "default", Agent: "a", Type: ingress.TypeRaw, Source: "mqtt:z/Küche",
		Data: []byte(`{"specversion":"1.0","id":"1","source":"/s","type":"hot","subject":"s","time":"now","n":1,
			"expirytime":"2100-01-01T00:00:00Z"}`),
		Fault: `run z-{1} of the topic "z-Küche" has a character other than A-Z, a-z, 0-9, _ and -`})
	n.upgradeAgain()
	n.WantValue("SELECT date(round((expires_us - steady_us + wall_us) / 1e6), 'unixepoch') FROM inbox, meta", "2100-01-01")
	n.Must(admin.Requeue(t.Context(), n.store, admin.Selection{All: true}, ""))
	n.settle()
	n.Want("attributes", log.seen, []string{`s now {"n":1}`})
}
