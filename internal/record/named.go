package record

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
)

// Heads, commands and receipts each have two topics. The named topic ends in the name of the node that writes to it, so
// a broker's ACL can stop other nodes from using it. The legacy topic lacks that level. Version 0.1.0 knows only the
// legacy topics.

// ErrLegacyTopic is the reason for refusing a message when Topics.NoLegacy is set.
var ErrLegacyTopic = errors.New("the topic does not name its writer, and legacy topics are turned off")

// The values of control.Sync.Topics. A 0.1.0 fold sends neither, and reads only the legacy topics.
const (
	ReadsNamed = "named"
	ReadsBoth  = "both"
)

// Named returns the named form of a legacy topic. With the writer "+", it returns a filter.
func Named(legacy, writer string) string { return legacy + "/" + writer }

// Accepted returns the filters for the named form of a legacy topic or filter and, unless NoLegacy is set, for the
// legacy form.
func (t Topics) Accepted(legacy string) []string {
	if t.NoLegacy {
		return []string{Named(legacy, "+")}
	}
	return []string{legacy, Named(legacy, "+")}
}

// Legacy reports whether p is a heads, node inbox or receipts topic without a writer.
func (p *Topic) Legacy() bool {
	return p.Writer == "" && (p.Kind == HeadsTopic || p.Kind == NodeInboxTopic || p.Kind == ReceiptsTopic)
}

// CheckWriter returns an error if p names a writer other than node, which is the sender that the payload claims.
func (p *Topic) CheckWriter(node string) error {
	if p.Writer != "" && p.Writer != node {
		return fmt.Errorf("the message claims to be from node %s, but its topic names the writer %s", node, p.Writer)
	}
	return nil
}

// ParseReceived is like Parse, but uses the payload to resolve the topics that can be either an inbox or named
// receipts.
func (t Topics) ParseReceived(topic string, payload []byte) (Topic, error) {
	for _, sender := range [...]string{"nodes", "agents"} {
		if !strings.HasSuffix(topic, "/receipts/inbox") || topic != Named(t.Receipts(sender), "inbox") {
			continue
		}
		if _, err := ParseReceipt(payload); err == nil {
			return Topic{Kind: ReceiptsTopic, Node: sender, Writer: "inbox"}, nil
		}
	}
	return t.Parse(topic)
}

const accessProbePrefix = `{"probe":"access-`

// AccessProbe returns a message that only tests whether the broker allows a topic. Nodes and folds ignore it. id must
// have passed CheckName.
func AccessProbe(id string) []byte { return []byte(accessProbePrefix + id + `"}`) }

// CompatibleAccessProbe returns an AccessProbe that a 0.1.0 node also ignores on a receipts or sync topic. It reads as
// an empty receipt, and as a request for the events of a node that does not exist.
func CompatibleAccessProbe(id string) []byte {
	return fmt.Appendf(nil, `%[1]s%[2]s","from":%[2]q,"fold":%[2]q,`+
		`"ranges":[{"node":%[2]q,"run":%[2]q,"branch":"%026[3]d","from":1,"to":1}]}`,
		accessProbePrefix, id, 0)
}

// Probe returns a topic of the tenant with arbitrary further levels, for an AccessProbe.
func (t Topics) Probe(tenant string, levels ...string) string {
	return t.Base() + tenant + "/" + strings.Join(levels, "/")
}

// IsAccessProbe reports whether a payload starts like an AccessProbe.
func IsAccessProbe(payload []byte) bool { return bytes.HasPrefix(payload, []byte(accessProbePrefix)) }
