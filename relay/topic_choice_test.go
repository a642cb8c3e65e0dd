package relay

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/record/ingress"
	"postrider/outbox"
)

// choosingRelay returns a relay of node "me" that never connects, with the given decisions.
func choosingRelay(noLegacy bool, named, legacy decision) (*Relay, *Receiver) {
	box, topics := outbox.New(nil, "me"), record.Topics{NoLegacy: noLegacy}
	v := NewReceiver(box, &ingress.Ingress{Topics: topics, Node: "me"}, mqtt.Options{}, nil, ReceiverOptions{})
	v.access.forms[namedForm].decision, v.access.forms[legacyForm].decision = named, legacy
	return New(box, topics, nil, Options{Receiver: v}), v
}

func (v *Receiver) observeState(db string, online bool) {
	b := control.Birth{Node: "peer", Instance: "i", Online: online, DB: db}
	v.exchange.peers.observe(record.Topic{Kind: record.NodeStateTopic, Node: "peer"}, b.Append(nil))
}

func formNames(messages []message) string {
	var names []string
	for _, m := range messages {
		names = append(names, map[bool]string{true: "named", false: "legacy"}[strings.HasSuffix(m.topic, "/me")])
	}
	return strings.Join(names, " ")
}

func TestTopicsOfACommand(t *testing.T) {
	t.Parallel()
	current := record.DatabaseID("peer")
	for name, c := range map[string]struct {
		noLegacy      bool
		named, legacy decision
		state         func(*Receiver)
		sends, size   int
		want          string
	}{
		"current receiver":        {named: allowed, state: func(v *Receiver) { v.observeState(current, true) }, want: "named"},
		"earlier receiver":        {named: allowed, state: func(v *Receiver) { v.observeState("", true) }, want: "legacy"},
		"unknown receiver":        {named: allowed, legacy: allowed, want: "named legacy"},
		"legacy denied":           {named: allowed, legacy: denied, want: "named"},
		"named denied":            {named: denied, state: func(v *Receiver) { v.observeState(current, true) }, want: "legacy"},
		"no decision":             {state: func(v *Receiver) { v.observeState(current, true) }, want: "named legacy"},
		"legacy off":              {noLegacy: true, state: func(v *Receiver) { v.observeState("", true) }, sends: 5, want: "named"},
		"online without receipt":  {named: allowed, state: func(v *Receiver) { v.observeState(current, true) }, sends: 2, want: "named legacy"},
		"offline without receipt": {named: allowed, state: func(v *Receiver) { v.observeState(current, false) }, sends: 2, want: "named"},
		"large first send":        {size: burstBytes, want: "named legacy"},
		"large first retry":       {size: burstBytes, sends: 1, want: "legacy"},
		"large second retry":      {size: burstBytes, sends: 2, want: "named"},
		"after a named receipt": {named: allowed, want: "named", state: func(v *Receiver) {
			v.exchange.peers.observe(record.Topic{Kind: record.ReceiptsTopic, Node: "me", Writer: "peer"}, nil)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, v := choosingRelay(c.noLegacy, c.named, c.legacy)
				if c.state != nil {
					c.state(v)
				}
				command := record.Record{Kind: record.Command, Node: "me", ToNode: "peer", Key: record.BranchKey{Tenant: "t"}}
				if got := formNames(r.commands.messages(t.Context(), &command, c.sends, make([]byte, c.size))); got != c.want {
					t.Errorf("got %q, want %q", got, c.want)
				}
			})
		})
	}
}

func TestTopicsOfHeads(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			noLegacy bool
			named    decision
			want     []string // for an earlier fold, ReadsBoth and ReadsNamed
		}{
			{false, allowed, []string{"legacy", "named", "named"}},
			{false, denied, []string{"legacy", "legacy", "named"}},
			{false, undecided, []string{"legacy", "named legacy", "named"}},
			{true, undecided, []string{"", "named", "named"}},
		} {
			r, _ := choosingRelay(c.noLegacy, c.named, undecided)
			var got []string
			for _, reads := range []string{"", record.ReadsBoth, record.ReadsNamed} {
				got = append(got, formNames(r.repair.headsMessages(t.Context(), syncRequest{tenant: "t", Sync: control.Sync{Topics: reads}}, nil)))
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("%+v: got %q", c, got)
			}
		}
	})
}

func TestWhichReceiptsAreAccepted(t *testing.T) {
	t.Parallel()
	r, v := choosingRelay(false, allowed, allowed)
	expect := func(why, writer string, want bool) {
		t.Helper()
		if got := v.exchange.acceptsReceipt(record.Topic{Kind: record.ReceiptsTopic, Node: "me", Writer: writer}, &record.Receipt{From: "peer"}); got != want {
			t.Errorf("%s: accepted is %t", why, got)
		}
	}
	expect("named", "peer", true)
	expect("another writer", "other", false)
	expect("legacy from an unknown node", "", true)
	v.observeState(record.DatabaseID("peer"), true)
	expect("legacy from a node that got no legacy command", "", false)
	r.commands.messages(t.Context(), &record.Record{Kind: record.Command, Node: "me", ToNode: "peer"}, sendsBeforeFallback, nil)
	expect("legacy after a legacy command", "", true)
	v.exchange.topics.NoLegacy = true
	expect("legacy while turned off", "", false)
	if got := testutil.ToFloat64(v.exchange.refusedReceipts); got != 2 {
		t.Errorf("%v refusals were counted, want 2", got)
	}
}
