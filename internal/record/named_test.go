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
			check(Named(s.Receipts(a), b), receipt, Topic{Kind: ReceiptsTopic, Node: a, Writer: b})
			check(Named(s.Heads(a, 3), b), nil, Topic{Kind: HeadsTopic, Tenant: a, Part: 3, Writer: b})
			check(s.NodeInbox(a, b), nil, Topic{Kind: NodeInboxTopic, Tenant: a, Node: b})
			check(s.AgentInbox(a, b), nil, Topic{Kind: AgentInboxTopic, Tenant: a, Agent: b})
			for _, c := range names {
				check(Named(s.NodeInbox(a, b), c), nil, Topic{Kind: NodeInboxTopic, Tenant: a, Node: b, Writer: c})
			}
		}
	}
	for _, legacy := range []string{s.Receipts("a"), s.Heads("a", 3), s.NodeInbox("a", "b")} {
		for _, writer := range []string{"", "a b", "a/b"} {
			if p, err := s.Parse(Named(legacy, writer)); err == nil {
				t.Errorf("%s was parsed as %+v", Named(legacy, writer), p)
			}
		}
	}
}

func TestNodeInboxChecksTheWriter(t *testing.T) {
	t.Parallel()
	r := command()
	inbox, payload := Topics{}.NodeInbox("default", "edge-1"), string(r.AppendCloudEvent(nil))
	const external = `{"specversion":"1.0","id":"1","source":"/shop","type":"order","toagent":"counter"}`
	for _, c := range []struct {
		topic, payload string
		noLegacy       bool
		fault          string
		lsn            int64 // not 0 if a receipt is due
	}{
		{inbox, payload, false, "", r.LSN},
		{Named(inbox, r.Node), payload, false, "", r.LSN},
		{Named(inbox, r.Node), payload, true, "", r.LSN},
		{Named(inbox, "other"), payload, false, "names the writer other", 0},
		{inbox, payload, true, ErrLegacyTopic.Error(), 0},
		{Named(inbox, "shop"), external, true, "", 0},
		{inbox, external, true, ErrLegacyTopic.Error(), 0},
	} {
		in := newIngress(t)
		in.Topics.NoLegacy = c.noLegacy
		got := decodeOne(t, in, c.topic, c.payload)
		if !strings.Contains(got.Fault, c.fault) || (got.Fault == "") != (c.fault == "") || got.LSN != c.lsn || got.Named != (c.lsn > 0 && c.topic != inbox) {
			t.Errorf("%s, NoLegacy %t: fault %q, LSN %d, named %t", c.topic, c.noLegacy, got.Fault, got.LSN, got.Named)
		}
	}
}

func TestCompatibleAccessProbeIsValidForEarlierVersions(t *testing.T) {
	t.Parallel()
	probe := CompatibleAccessProbe("X1")
	receipt, receiptErr := ParseReceipt(probe)
	request, syncErr := ParseSync(probe)
	if !IsAccessProbe(probe) || receiptErr != nil || syncErr != nil || len(receipt.Items) > 0 || len(request.Ranges) == 0 {
		t.Errorf("%s: %v, %v", probe, receiptErr, syncErr)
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
