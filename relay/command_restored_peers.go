package relay

import (
	"context"
	"sync"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/control"
)

// A restored node may have lost commands that it sent receipts for, so their senders repeat them. A sender learns of
// the restore from the node's state. If the sender was offline at the time, it depends on the retained state, which
// some brokers send only to exact filters or do not keep at all. The sender therefore also asks its receivers for their
// states.

// peerState is the part of another node's state that identifies the sender of its receipts.
type peerState struct {
	db, instance string
	epoch        int64
	online       bool
}

// peerStates holds the last state that was applied for each node.
type peerStates struct {
	byName sync.Map
	// current is the set of nodes whose states arrived on this connection. The others may have been restored since.
	current sync.Map
}

func (p *peerStates) set(node string, s peerState) {
	p.byName.Store(node, s)
	p.current.Store(node, nil)
}

// get returns the zero value for an unknown node.
func (p *peerStates) get(node string) peerState {
	v, _ := p.byName.Load(node)
	s, _ := v.(peerState)
	return s
}

// keep forgets all nodes but the given ones.
func (p *peerStates) keep(nodes map[string]bool) {
	for node := range p.byName.Range {
		if !nodes[node.(string)] {
			p.byName.Delete(node)
		}
	}
}

// startConnection notes that no state has arrived on the new connection yet.
func (x *peerExchange) startConnection() { x.announced.current.Clear() }

// applyPeerState queues the commands again that the node's database may have lost in a restore.
func (x *peerExchange) applyPeerState(ctx context.Context, b *control.Birth) error {
	now := peerState{b.DB, b.Instance, b.Epoch, b.Online}
	if last := x.announced.get(b.Node); last == now || last == (peerState{b.DB, b.Instance, b.Epoch, true}) {
		x.announced.set(b.Node, last)
		return nil
	}

	again, doubtful, err := x.box.ReceiverAnnounced(ctx, b)
	if err != nil {
		return err
	}
	x.announced.set(b.Node, now)

	if again > 0 {
		x.log.Info("receiving node was restored; resending its commands",
			"receiver", b.Node, "epoch", b.Epoch, "commands", again)
	}
	if doubtful > 0 {
		x.log.Warn("receiving node has a new epoch without evidence of a restore; "+
			"commands that it confirmed earlier are not resent",
			"receiver", b.Node, "epoch", b.Epoch, "commands", doubtful)
	}
	return nil
}

// applyReceipt stores a receipt. One from a 0.1.0 node has no database ID, so it gets the instance that has announced
// its epoch.
func (x *peerExchange) applyReceipt(ctx context.Context, m *record.Receipt) error {
	var instance string
	if last := x.announced.get(m.From); control.IsLegacy(m.DB) && last.epoch == m.Epoch {
		instance = last.instance
	}

	stored, err := x.box.ReceiptedBy(ctx, m, instance)
	if stored > 0 {
		x.follow(m.From)
	}
	return err
}

// askPeers obtains the states of the nodes that have sent receipts, unless the broker delivers them by itself. It runs
// once per connection. A node publishes its state when it gets an empty receipt that has Announce set. A 0.1.0 node
// does not, so askPeers returns the exact state topics of such nodes, for the Receiver to fetch.
func (x *peerExchange) askPeers(ctx context.Context, conn *mqtt.Subscriber) (legacyStates []string, err error) {
	peers, err := x.box.Receivers(ctx)
	if err != nil {
		return nil, err
	}
	stored, err := x.box.Standing(ctx)
	if err != nil {
		return nil, err
	}

	request := (&record.Receipt{From: x.box.Node(), Epoch: stored.Epoch, DB: stored.DB, Announce: true}).Append(nil)
	to := publishedTo{named: true}
	if len(peers) > 0 && !x.topics.NoLegacy {
		to = x.access.preferred(ctx)
	}

	for _, p := range peers {
		if _, ok := x.announced.current.Load(p.Name); ok {
			continue
		}

		for _, m := range to.messages(x.topics.Receipts(p.Name), x.box.Node(), request) {
			if err := conn.PublishQoS0(m.topic, m.payload); err != nil {
				return nil, err
			}
		}
		if !p.Identified {
			legacyStates = append(legacyStates, x.topics.NodeState(p.Name))
		}
	}
	return legacyStates, nil
}
