package record

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// DefaultRoot is the topic root used when none is configured.
const DefaultRoot = "postrider"

// Topics builds and parses the MQTT topics under one root. The zero value uses DefaultRoot. Name arguments must have passed
// CheckName. In the methods that return filters, an empty tenant matches every tenant.
//
// Heads, NodeInbox and Receipts return legacy topics. Named adds the writer's name to them.
type Topics struct {
	Root     string
	NoLegacy bool // neither publish to the legacy topics nor accept messages from them
}

func (t Topics) base() string {
	if t.Root == "" {
		return DefaultRoot + "/v1/"
	}
	return t.Root + "/v1/"
}

// Events returns the topic for a run's events. They all share one topic, because MQTT guarantees order only within a topic.
func (t Topics) Events(tenant, node, run string) string {
	return t.base() + tenant + "/events/" + strconv.Itoa(Partition(tenant, run)) + "/" + node + "/" + run
}

// NodeInbox returns the topic on which other nodes send commands to the agents of node.
func (t Topics) NodeInbox(tenant, node string) string {
	return t.base() + tenant + "/nodes/" + node + "/inbox"
}

// AgentInbox returns the topic on which any publisher can send inputs to a public agent.
func (t Topics) AgentInbox(tenant, agent string) string {
	return t.base() + tenant + "/agents/" + agent + "/inbox"
}

// NodeState returns the topic that holds the retained birth message or will of node.
func (t Topics) NodeState(node string) string { return t.base() + "nodes/" + node + "/state" }

// Receipts returns the topic on which the node named sender receives the receipts for its commands.
func (t Topics) Receipts(sender string) string { return t.base() + "nodes/" + sender + "/receipts" }

// Sync returns the topic on which folds send sync requests to the nodes of a tenant.
func (t Topics) Sync(tenant string, part int) string {
	return t.base() + tenant + "/sync/" + strconv.Itoa(part)
}

// Heads returns the topic on which the nodes of a tenant reply with their heads.
func (t Topics) Heads(tenant string, part int) string {
	return t.base() + tenant + "/heads/" + strconv.Itoa(part)
}

// Resend returns the topic on which a node resends a run's events to the fold that requested them.
func (t Topics) Resend(tenant, fold, node, run string) string {
	return t.base() + tenant + "/resend/" + fold + "/" + strconv.Itoa(Partition(tenant, run)) + "/" + node + "/" + run
}

// Of returns the topic that r is published to. For a command, that is the legacy topic.
func (t Topics) Of(r *Record) string {
	switch r.Kind {
	case Command:
		return t.NodeInbox(r.Key.Tenant, r.ToNode)
	case Message:
		return r.Topic
	default:
		return t.Events(r.Key.Tenant, r.Node, r.Key.Run)
	}
}

// EventsFilters returns the filters for the events of the given partitions.
func (t Topics) EventsFilters(tenant string, parts []int) []string {
	return t.partFilters(tenant, "/events/", "/#", parts)
}

// HeadsFilters returns the filters for the legacy heads topics of the given partitions.
func (t Topics) HeadsFilters(tenant string, parts []int) []string {
	return t.partFilters(tenant, "/heads/", "", parts)
}

// NamedHeadsFilter returns the filter for the named heads topics of all partitions.
//
// A filter per partition would take a fold beyond the 50 subscriptions that cloud brokers allow, because its session may
// already have 49. heads/<part>/# cannot serve both forms either: AWS IoT Core does not match it with heads/<part>.
func (t Topics) NamedHeadsFilter(tenant string) string {
	return t.base() + orAny(tenant) + "/heads/+/+"
}

// ResendFilters returns the filters for a fold's resend topics in the given partitions.
//
// The filters end in /+/+ instead of /#. nats-server allows 63 QoS 1 filters per session and counts a filter that ends in #
// twice. With the events filters of all partitions, # here would bring the total to 64. "make test-nats" covers this.
func (t Topics) ResendFilters(tenant, fold string, parts []int) []string {
	return t.partFilters(tenant, "/resend/"+fold+"/", "/+/+", parts)
}

// SyncFilter returns the filter for the sync requests sent to a tenant's nodes.
func (t Topics) SyncFilter(tenant string) string { return t.base() + orAny(tenant) + "/sync/+" }

// NodeInboxFilter returns the filter for the commands sent to node on the legacy topic.
func (t Topics) NodeInboxFilter(tenant, node string) string { return t.NodeInbox(orAny(tenant), node) }

// AgentInboxFilter returns the filter for the inputs sent to a public agent.
func (t Topics) AgentInboxFilter(tenant, agent string) string {
	return t.AgentInbox(orAny(tenant), agent)
}

// NodeStateFilter returns the filter for the birth messages and wills of all nodes.
func (t Topics) NodeStateFilter() string { return t.NodeState("+") }

// partFilters returns one filter per partition. A wider filter would deliver other consumers' partitions too, which would
// defeat scaling out.
func (t Topics) partFilters(tenant, before, after string, parts []int) []string {
	filters := make([]string, 0, len(parts))
	for _, p := range parts {
		filters = append(filters, t.base()+orAny(tenant)+before+strconv.Itoa(p)+after)
	}
	return filters
}

func orAny(tenant string) string {
	if tenant == "" {
		return "+"
	}
	return tenant
}

// CheckTopic validates the topic of a raw message. The topic must be 1 to 65535 bytes of UTF-8 without control characters,
// noncharacters or wildcards. It must not start with $, and must not be the root or a topic under the root.
func (t Topics) CheckTopic(s string) error {
	if s == "" {
		return errors.New("is empty")
	}
	if len(s) > maxTopic {
		return fmt.Errorf("%.40q… is longer than %d bytes", s, maxTopic)
	}
	if err := checkTopicText(s); err != nil {
		return err
	}
	root := strings.TrimSuffix(t.base(), "/v1/")
	if rest, ok := strings.CutPrefix(s, root); ok && (rest == "" || rest[0] == '/') {
		return fmt.Errorf("%.40q is under %s, which is reserved for Postrider", s, root)
	}
	return nil
}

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
)

// Topic is a parsed topic. Fields that do not apply to its Kind are zero.
type Topic struct {
	Kind                           TopicKind
	Tenant, Node, Run, Agent, Fold string
	Writer                         string // the last level of a named topic
	Part                           int
}

// Parse parses the topic of a received message. It rejects invalid names. It also rejects a partition that does not match the
// run, so that a consumer never accepts a run from another partition.
//
// The receipts that a node named "inbox" sends to a node named "nodes" or "agents" share their topic with an inbox of the
// tenant "nodes". Parse returns the inbox. ParseReceived tells them apart.
func (t Topics) Parse(s string) (Topic, error) {
	rest, ok := strings.CutPrefix(s, t.base())
	if !ok {
		return Topic{}, fmt.Errorf("topic %.80q is not under %s", s, t.base())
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
	// These two cases come first. They are safe for a tenant named "nodes", because a partition is never "state" or "receipts".
	case len(l) == 3 && l[0] == "nodes" && l[2] == "state":
		p = Topic{Kind: NodeStateTopic, Node: l[1]}
	case len(l) == 3 && l[0] == "nodes" && l[2] == "receipts":
		p = Topic{Kind: ReceiptsTopic, Node: l[1]}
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

// Carries returns an error if r does not belong on topic p. Brokers grant permissions by topic, so the identity that a record
// claims must match the topic it arrived on.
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
