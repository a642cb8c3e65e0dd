package record

import (
	"strings"
	"testing"
)

// Tenants and nodes may have the names of fixed levels.
func TestNamedTopicsParseWithAnyNames(t *testing.T) {
	t.Parallel()
	var s Topics
	names := []string{"nodes", "heads", "inbox", "receipts", "agents", "events", "resend", "sync", "state", "3", "x"}
	receipt := (&Receipt{From: "inbox"}).Append(nil)
	check := func(topic string, payload []byte, want Topic) {
		if got, err := s.ParseReceived(topic, payload); err != nil || got != want {
			t.Errorf("%s: got %+v, %v; want %+v", topic, got, err, want)
		}
	}
	for _, a := range names {
		for _, b := range names {
			check(s.Receipts(a, b), receipt, Topic{Kind: ReceiptsTopic, Node: a, Writer: b})
			check(s.Heads(a, 3, b), nil, Topic{Kind: HeadsTopic, Tenant: a, Part: 3, Writer: b})
			check(s.Base()+a+"/nodes/"+b+"/inbox", nil, Topic{Kind: NodeInboxTopic, Tenant: a, Node: b})
			check(s.AgentInbox(a, b), nil, Topic{Kind: AgentInboxTopic, Tenant: a, Agent: b})
			for _, c := range names {
				check(s.NodeInbox(a, b, c), nil, Topic{Kind: NodeInboxTopic, Tenant: a, Node: b, Writer: c})
			}
		}
	}
	for _, writer := range []string{"", "a b", "a/b"} {
		for _, topic := range []string{s.Receipts("a", writer), s.Heads("a", 3, writer), s.NodeInbox("a", "b", writer)} {
			if p, err := s.Parse(topic); err == nil {
				t.Errorf("%s was parsed as %+v", topic, p)
			}
		}
	}
}

func TestCheckCloudLimits(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("n", 64)
	for _, c := range []struct{ root, tenant, node, want string }{
		{"", "", long, ""},
		{"a/b", "", "n", "9 levels"},
		{"", long, long, "282 bytes"},
		{strings.Repeat("r", 110), "", "n", "263 bytes"},
	} {
		err := Topics{Root: c.root}.CheckCloudLimits(c.tenant, "", c.node)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
