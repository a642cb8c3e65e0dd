package record

import (
	"fmt"
	"strconv"
	"strings"
)

// TopicKind identifies the purpose of a topic.
type TopicKind int

// The kinds of topic under a root.
const (
	EventsTopic TopicKind = iota + 1
	NodeInboxTopic
	AgentInboxTopic
	NodeStateTopic
	ReceiptsTopic
	SyncTopic
	HeadsTopic
	ResendTopic
	DirectSyncTopic
)

// Topic is a parsed topic. Fields that do not apply to its Kind are zero.
type Topic struct {
	Kind                           TopicKind
	Tenant, Node, Run, Agent, Fold string
	Writer                         string // the last level of a heads, node inbox or receipts topic; see Legacy
	Part                           int
}

// Parse parses the topic of a received message. It rejects invalid names. It also rejects a partition that does not
// match the run, so that a consumer never accepts a run from another partition.
//
// The receipts that a node named "inbox" sends to a node named "nodes" or "agents" share their topic with an inbox of
// the tenant "nodes". Parse returns the inbox. ParseReceived tells them apart.
func (t Topics) Parse(s string) (Topic, error) {
	rest, ok := strings.CutPrefix(s, t.Base())
	if !ok {
		return Topic{}, fmt.Errorf("topic %.80q is not under %s", s, t.Base())
	}

	// The buffer holds one level more than the longest valid topic, so that a longer topic matches no case below.
	var buf [7]string
	l := buf[:0]
	for more := true; more && len(l) < cap(l); {
		var level string
		level, rest, more = strings.Cut(rest, "/")
		l = append(l, level)
	}

	var p Topic
	var part string
	var named bool
	switch {
	// These two cases come first. They are safe for a tenant named "nodes", because a partition is never "state" or
	// "receipts".
	case len(l) == 3 && l[0] == "nodes" && l[2] == "state":
		p = Topic{Kind: NodeStateTopic, Node: l[1]}
	case len(l) == 3 && l[0] == "nodes" && l[2] == "receipts":
		p = Topic{Kind: ReceiptsTopic, Node: l[1]}
	case len(l) == 3 && l[1] == "sync" && strings.HasPrefix(l[2], directPrefix):
		p = Topic{Kind: DirectSyncTopic, Tenant: l[0], Node: l[2][len(directPrefix):]}
	case len(l) == 3 && l[1] == "sync":
		p, part = Topic{Kind: SyncTopic, Tenant: l[0]}, l[2]
	case len(l) == 3 && l[1] == "heads":
		p, part = Topic{Kind: HeadsTopic, Tenant: l[0]}, l[2]
	case len(l) == 4 && l[1] == "nodes" && l[3] == "inbox":
		p = Topic{Kind: NodeInboxTopic, Tenant: l[0], Node: l[2]}
	case len(l) == 4 && l[1] == "agents" && l[3] == "inbox":
		p = Topic{Kind: AgentInboxTopic, Tenant: l[0], Agent: l[2]}
	// This case precedes the next one, because a node may be named "heads" but a partition is never "receipts".
	case len(l) == 4 && l[0] == "nodes" && l[2] == "receipts":
		p, named = Topic{Kind: ReceiptsTopic, Node: l[1]}, true
	case len(l) == 4 && l[1] == "heads":
		p, part, named = Topic{Kind: HeadsTopic, Tenant: l[0]}, l[2], true
	case len(l) == 5 && l[1] == "nodes" && l[3] == "inbox":
		p, named = Topic{Kind: NodeInboxTopic, Tenant: l[0], Node: l[2]}, true
	case len(l) == 5 && l[1] == "events":
		p, part = Topic{Kind: EventsTopic, Tenant: l[0], Node: l[3], Run: l[4]}, l[2]
	case len(l) == 6 && l[1] == "resend":
		p, part = Topic{Kind: ResendTopic, Tenant: l[0], Fold: l[2], Node: l[4], Run: l[5]}, l[3]
	default:
		return Topic{}, fmt.Errorf("topic %.80q is not a Postrider topic", s)
	}
	if named {
		p.Writer = l[len(l)-1]
	}

	if err := p.check(part, named); err != nil {
		return Topic{}, fmt.Errorf("topic %.80q: %w", s, err)
	}
	if part != "" {
		p.Part, _ = strconv.Atoi(part)
	}

	return p, nil
}

func (p *Topic) check(part string, named bool) error {
	hasTenant := p.Kind != NodeStateTopic && p.Kind != ReceiptsTopic
	hasPartition := p.Kind == SyncTopic || p.Kind == HeadsTopic
	hasRun := p.Kind == EventsTopic || p.Kind == ResendTopic

	for _, level := range [...]struct {
		has     bool
		name, s string
	}{
		{hasTenant, "tenant", p.Tenant},
		{!hasPartition && p.Kind != AgentInboxTopic, "node", p.Node},
		{p.Kind == AgentInboxTopic, "agent", p.Agent},
		{p.Kind == ResendTopic, "fold", p.Fold},
		{named, "writer", p.Writer},
	} {
		if !level.has {
			continue
		}
		if err := CheckName(level.s); err != nil {
			return fmt.Errorf("%s %w", level.name, err)
		}
	}

	if hasPartition {
		if n, err := parsePartition(part); err != nil || strconv.Itoa(n) != part {
			return fmt.Errorf("partition %.20q is not in 0-%d", part, Partitions-1)
		}
	}

	if hasRun {
		if err := CheckRun(p.Run); err != nil {
			return fmt.Errorf("run %w", err)
		}
		if own := strconv.Itoa(Partition(p.Tenant, p.Run)); part != own {
			return fmt.Errorf("partition %.20q does not match the run's partition %s", part, own)
		}
	}

	return nil
}

// Carries returns an error if r does not belong on topic p. Brokers grant permissions by topic, so the identity that a
// record claims must match the topic it arrived on.
func (p *Topic) Carries(r *Record) error {
	ok := r.Key.Tenant == p.Tenant
	switch p.Kind {
	case EventsTopic, ResendTopic:
		ok = ok && r.Kind == Event && r.Node == p.Node && r.Key.Run == p.Run
	case NodeInboxTopic:
		ok = ok && r.Kind == Command
	default:
		ok = false
	}

	if !ok {
		return fmt.Errorf("%s LSN %d does not belong on this topic (tenant %q, node %q, run %q)",
			r.Source(), r.LSN, p.Tenant, p.Node, p.Run)
	}
	return p.CheckWriter(r.Node)
}
