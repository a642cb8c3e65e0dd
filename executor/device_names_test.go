package executor

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"testing"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

func TestEverySenderReachesADevicesRunByItsOwnName(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	run := record.RunName("Living Room")
	if got := n.Send("a", "Living Room", "sent", "{}").Run; got != run {
		t.Errorf("Submit reports the run %q, want %s", got, run)
	}
	n.Send("a", "sender", "", `{"commands": [{"run": "Living Room", "type": "t", "id": "c", "data": {}}, {"agent": "a@n2", "run": "Living Room", "type": "t"}]}`)
	n.settle()
	decoder := ingress.Ingress{Node: "n1", Public: []string{"a"}}
	event := `{"specversion": "1.0", "id": "1", "source": "/s", "type": "t", "torun": "Living Room", "data": {}}`
	n.Must(Receive(t.Context(), n.store, decoder.Decode("postrider/v1/d/agents/a/inbox", []byte(event), false)))
	n.settle()
	if got, want := n.StepInputs(run), []string{"sent", "pr:n1/d/sender/c", "/s 1"}; !slices.Equal(got, want) {
		t.Errorf("the run consumed %q, want %q", got, want)
	}
	if got := n.Value("SELECT to_run FROM outbox WHERE to_node = 'n2'"); got != run {
		t.Errorf("the command for another node names the run %q, want %s", got, run)
	}
	if in, err := query.FindInput(t.Context(), n.store, "d", "Living Room", "sent"); err != nil || in.Run != run {
		t.Errorf("FindInput: %+v, %v", in, err)
	}
}

// upgradeAgain lets the upgrade to version 15 see the rows that a test has stored in the form of an earlier release.
func (n *node) upgradeAgain() {
	n.T.Helper()
	n.Exec("PRAGMA user_version = 14")
	store, err := sqlite.Open(context.Background(), n.store.Path(), sqlite.NodeSchema("", n.store.Path()), sqlite.Options{})
	testkit.Must(n.T, err)
	testkit.Must(n.T, store.Close())
}

func TestDeadLettersWithAnInvalidRunNameCanBeRequeued(t *testing.T) {
	t.Parallel()
	var seen []string
	n := newNode(t, singleAgent(func(_ context.Context, s agent.Step) (agent.Effects, error) {
		seen = append(seen, s.Run+" "+s.Input.Type+" "+string(s.Input.Data))
		return agent.Effects{}, nil
	}), noBackoff)
	const (
		released = `run z-{1} of the topic "z-Küche" has a character other than A-Z, a-z, 0-9, _ and -`
		later    = `expand z-{1} from the topic: run name "z-Küche" has a character other than A-Z, a-z, 0-9, _ and -`
		event    = `{"specversion": "1.0", "id": "1", "source": "/s", "type": "hot", "data": 1.50}`
	)
	cases := []struct{ reason, payload, refusal string }{
		{released, `{"t": 21.50}`, ""},
		{later, `ON`, ""},
		{released, event, ""},
		{released, event, "belongs to another input"},
		{released, strings.Replace(event, "1.0", "0.3", 1), "is malformed"},
		{released + " (the first 65536 of 9000000 bytes are kept)", "1", "bytes are kept"},
		{"not a CloudEvent", "1", "not a CloudEvent"},
	}
	for _, c := range cases {
		dead := ingress.Inbound{Tenant: "default", Agent: "a", Type: ingress.TypeRaw, Source: "mqtt:z/Küche", Data: []byte(c.payload), Fault: c.reason}
		n.Must(Receive(t.Context(), n.store, []ingress.Inbound{dead}))
	}
	n.upgradeAgain()
	n.WantValue("SELECT count(*) FROM inbox WHERE outcome = 'dead'", strconv.Itoa(len(cases)))

	handled, err := admin.Requeue(t.Context(), n.store, admin.Selection{All: true}, "")
	if err != nil || len(handled) != len(cases) {
		t.Fatalf("requeued %+v: %v", handled, err)
	}
	for i, c := range cases {
		h := handled[i]
		if (h.Refused == nil) != (c.refusal == "") || h.Refused != nil && !strings.Contains(h.Refused.Text, c.refusal) {
			t.Errorf("dead letter %d: refusal %v, want %q", h.Row, h.Refused, c.refusal)
		}
		if c.refusal == "belongs to another input" { // it is valid, so the upgrade has decoded it
			continue
		}
		if h.Refused != nil && n.Value("SELECT CAST(data AS TEXT) || run_name FROM inbox WHERE id = ?", h.Row) != c.payload {
			t.Errorf("dead letter %d was refused, but changed", h.Row)
		}
	}
	n.settle()
	run := record.RunName("z-Küche")
	want := []string{
		run + ` mqtt.message {"topic":"z/Küche","json":{"t": 21.50},"retained":false}`,
		run + ` mqtt.message {"topic":"z/Küche","text":"ON","retained":false}`,
		run + ` hot 1.50`,
	}
	if !slices.Equal(seen, want) {
		t.Errorf("the agent saw\n%q\nwant\n%q", seen, want)
	}
}
