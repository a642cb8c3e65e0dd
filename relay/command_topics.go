package relay

import (
	"context"
	"maps"
	"sync"

	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/outbox"
)

// sendsBeforeFallback is the number of unreceipted sends after which the receiver's version counts as unknown.
const sendsBeforeFallback = 2

// peer is what this process knows about another node. The zero value means nothing is known.
type peer struct {
	// readsNamed is valid only if known is true.
	known      bool
	readsNamed bool
	offline    bool
	// sentLegacy is true if a command was sent on the legacy topic since the peer's last named receipt.
	sentLegacy bool
	// applied is the last of its states whose effects are stored.
	applied peerState
}

// peerTable holds the peers by name.
type peerTable struct {
	mu    sync.Mutex
	peers map[string]peer
}

func (t *peerTable) get(node string) peer {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.peers[node]
}

func (t *peerTable) update(node string, change func(*peer)) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.peers == nil {
		t.peers = map[string]peer{}
	}
	p := t.peers[node]
	change(&p)
	t.peers[node] = p
}

// keep forgets all nodes but the given ones.
func (t *peerTable) keep(nodes map[string]bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.peers, func(node string, _ peer) bool { return !nodes[node] })
}

// observe learns a peer's version from its state, or from a receipt that it sent on a named topic.
func (t *peerTable) observe(topic record.Topic, payload []byte) {
	switch {
	case topic.Kind == record.NodeStateTopic:
		if b, err := control.ParseBirth(payload); err == nil && b.Node == topic.Node {
			t.update(b.Node, func(p *peer) { p.known, p.readsNamed, p.offline = true, !control.IsLegacy(b.DB), !b.Online })
		}
	case topic.Kind == record.ReceiptsTopic && !topic.Legacy():
		t.update(topic.Writer, func(p *peer) { *p = peer{known: true, readsNamed: true, applied: p.applied} })
	}
}

// messages returns the one or two messages that deliver a command which has already been sent the given number of times.
func (c *commandSender) messages(ctx context.Context, command *record.Record, sends int, payload []byte) []message {
	to := c.forms(ctx, command.ToNode, sends)

	// Retries of a large command alternate, to spare a slow link.
	if to.named && to.legacy && sends > 0 && 2*len(payload) > burstBytes {
		to = publishedTo{named: sends%2 == 0, legacy: sends%2 == 1}
	}

	if c.exchange != nil && to.legacy {
		c.exchange.peers.update(command.ToNode, func(p *peer) { p.sentLegacy = true })
	}
	return to.messages(c.topics.Of(command), command.Node, payload)
}

// followReceivers subscribes to the states of the nodes that the commands among items are for. Several new receivers then
// share one wait for their states.
func (c *commandSender) followReceivers(items []outbox.Item) {
	for i := range items {
		if it := &items[i]; it.Kind == record.Command {
			c.exchange.follow(it.ToNode)
		}
	}
}

func (c *commandSender) forms(ctx context.Context, receiver string, sends int) publishedTo {
	x := c.exchange
	x.follow(receiver)
	if c.topics.NoLegacy || x == nil { // without a receiver, the relay learns nothing about the broker or other nodes
		return publishedTo{named: c.topics.NoLegacy, legacy: !c.topics.NoLegacy}
	}

	named := x.access.decision(ctx, namedForm)
	p := x.awaitPeer(ctx, receiver)
	certain := p.known && (sends < sendsBeforeFallback || p.offline)

	switch {
	case named == denied, certain && !p.readsNamed:
		return publishedTo{legacy: true}
	case named == undecided:
		return publishedTo{named: true, legacy: true}
	case certain:
		return publishedTo{named: true}
	}
	return publishedTo{named: true, legacy: x.access.decision(ctx, legacyForm) != denied}
}
