package relay

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/retry"
)

// A node follows the states of the nodes with which it exchanges commands:
//
//	receiver of a command         its version selects the topics, and its epoch reveals a restore
//	sender of a waiting command   the wait is not reported while that node is offline
//
// The database lists most of them at each connection. Any other is added when a command, a receipt or a waiting command
// names it.

// retainedDelay is how long after the SUBACK a retained state is still expected.
const retainedDelay = 500 * time.Millisecond

// followedPeers is the set of those nodes.
type followedPeers struct {
	// changed tells the Receiver to update its control filters.
	changed retry.Wake

	mu     sync.Mutex
	byName map[string]*followedPeer
	// wildcard is true if the states of all nodes are subscribed.
	wildcard bool
}

type followedPeer struct {
	// used is true if follow has named the node since the last call of expire.
	used bool
	// subscribed is true once the node's state has been subscribed.
	subscribed bool
	// settle closes settled, when the node's retained state has arrived or is no longer expected.
	settled <-chan struct{}
	settle  func()
}

// follow adds a node. It returns a channel that is closed once it is pointless to wait for the node's state.
func (f *followedPeers) follow(node string) (settled <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()

	p := f.byName[node]
	if p == nil {
		p = &followedPeer{subscribed: f.wildcard, settled: alreadyDone, settle: func() {}}
		if !f.wildcard {
			wait, cancel := context.WithTimeout(context.Background(), accessTimeout)
			p.settled, p.settle = wait.Done(), cancel
			f.changed.Signal()
		}
		f.byName[node] = p
	}

	p.used = true
	return p.settled
}

// followedNodes returns the nodes whose states the Receiver must subscribe to.
func (x *peerExchange) followedNodes() []string {
	x.followed.mu.Lock()
	defer x.followed.mu.Unlock()
	return slices.Sorted(maps.Keys(x.followed.byName))
}

// statesSubscribed notes that the broker has answered the subscriptions to the states of these nodes.
func (x *peerExchange) statesSubscribed(nodes []string, wildcard bool) {
	f := &x.followed
	f.mu.Lock()
	defer f.mu.Unlock()

	f.wildcard = wildcard
	for _, node := range nodes {
		if p := f.byName[node]; !p.subscribed {
			p.subscribed = true
			time.AfterFunc(retainedDelay, p.settle)
		}
	}
	if len(f.byName) > len(nodes) { // added meanwhile, perhaps while a wildcard still covered them
		f.changed.Signal()
	}
}

// stateArrived ends the wait for a node's state.
func (f *followedPeers) stateArrived(node string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if p := f.byName[node]; p != nil {
		p.settle()
	}
}

// expire removes the nodes that follow was not called for since the last call. It returns the remaining ones, or nil
// if the states of all nodes arrive anyway.
func (f *followedPeers) expire() (remaining map[string]bool) {
	f.mu.Lock()
	defer f.mu.Unlock()

	remaining = map[string]bool{}
	for node, p := range f.byName {
		if !p.used {
			delete(f.byName, node)
			continue
		}
		p.used, remaining[node] = false, true
	}

	if f.wildcard {
		return nil
	}
	return remaining
}

// refreshPeers follows the nodes that the database names, and forgets those that are no longer needed.
func (x *peerExchange) refreshPeers(ctx context.Context) error {
	stored, err := x.box.Peers(ctx)
	if err != nil {
		return err
	}
	for _, node := range stored {
		x.followed.follow(node)
	}

	if remaining := x.followed.expire(); remaining != nil { // what is known about the others would become outdated
		x.peers.keep(remaining)
	}
	return nil
}

// awaitPeer follows a node and returns what is known about it. For a new node, it waits for the retained state.
func (x *peerExchange) awaitPeer(ctx context.Context, node string) peer {
	if settled := x.followed.follow(node); !x.peers.get(node).known {
		select {
		case <-settled:
		case <-ctx.Done():
		}
	}
	return x.peers.get(node)
}

// follow makes the receiver subscribe to a node's state. x may be nil.
func (x *peerExchange) follow(node string) {
	if x != nil {
		x.followed.follow(node)
	}
}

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

// startConnection notes that no state has arrived on the new connection yet.
func (x *peerExchange) startConnection() { x.heardFrom.Clear() }

// applyPeerState queues the commands again that the node's database may have lost in a restore.
func (x *peerExchange) applyPeerState(ctx context.Context, b *control.Birth) error {
	now := peerState{b.DB, b.Instance, b.Epoch, b.Online}
	if last := x.peers.get(b.Node).applied; last == now || last == (peerState{b.DB, b.Instance, b.Epoch, true}) {
		x.heardFrom.Store(b.Node, nil)
		return nil
	}

	again, doubtful, err := x.box.ReceiverAnnounced(ctx, b)
	if err != nil {
		return err
	}
	x.peers.update(b.Node, func(p *peer) { p.applied = now })
	x.heardFrom.Store(b.Node, nil)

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
	if last := x.peers.get(m.From).applied; control.IsLegacy(m.DB) && last.epoch == m.Epoch {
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
		if _, ok := x.heardFrom.Load(p.Name); ok {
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
