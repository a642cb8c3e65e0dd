package devbroker

import (
	"bytes"
	"cmp"
	"log/slog"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	mochi "github.com/mochi-mqtt/server/v2"
	"github.com/mochi-mqtt/server/v2/packets"

	"postrider/internal/retry"
)

// sessions is a mochi hook that works around six defects in the session handling of mochi v2.7.9:
//
//  1. Messages that were queued for an offline session within the same second are sent in random order, because mochi sorts
//     them by uint16(Created) and Created is in seconds. The hook uses Created as a counter, and renumbers the messages from
//     0 when the client reconnects so that 16 bits are enough to order them.
//  2. A message is lost if it is published after mochi copies a session's queue and before it registers the new connection.
//     The hook blocks publishing until the takeover is complete.
//  3. In the same window a message may be sent before the CONNACK, which clients reject.
//  4. When a connection takes over a session, the old connection's will may be published after the new connection's first
//     messages ("offline" after "online"). If the old connection had a clean session, its end also removes the new one from
//     the client list. The hook ends the old connection first.
//  5. mochi looks up the client's packet IDs and its own in the same map. It refuses a SUBSCRIBE (0x91) that has the ID of a
//     queued message, so the hook hides the ID from the lookup. It acknowledges such an UNSUBSCRIBE without applying it, so
//     the hook applies it. A client that publishes and receives on one session still loses messages, because its PUBLISH
//     ends the delivery that has the same ID.
//  6. A SUBSCRIBE with a wildcard reads the retained topics without the lock that publishes and wills hold to change them.
//     The hook makes them wait for the SUBSCRIBE (TestSubscribeWhileRetainedMessagesChange).
type sessions struct {
	mochi.HookBase
	server  *mochi.Server
	log     *slog.Logger
	counter atomic.Int64
	// routing is read-locked to publish a message or a will, and write-locked to take over a session or to subscribe.
	routing  sync.RWMutex
	warnMu   sync.Mutex
	throttle retry.Throttle
	dropped  int64 // droppedTotal at the last warning
}

func (h *sessions) ID() string { return "sessions" }

func (h *sessions) Provides(b byte) bool {
	return bytes.IndexByte([]byte{
		mochi.OnConnectAuthenticate, mochi.OnACLCheck, mochi.OnSessionEstablish, mochi.OnPacketSent, mochi.OnPublish,
		mochi.OnPacketProcessed, mochi.OnSubscribe, mochi.OnUnsubscribe, mochi.OnPacketEncode, mochi.OnWill,
	}, b) >= 0
}

func (h *sessions) OnConnectAuthenticate(*mochi.Client, packets.Packet) bool { return true }
func (h *sessions) OnACLCheck(*mochi.Client, string, bool) bool              { return true }

// OnSessionEstablish runs before mochi looks for a session with this client ID. It ends the previous connection, blocks
// publishing, and moves the queued messages to the new connection.
func (h *sessions) OnSessionEstablish(cl *mochi.Client, pk packets.Packet) {
	var old *mochi.Client
	for {
		old, _ = h.server.Clients.Get(cl.ID)
		if old != nil {
			c := old.Net.Conn.(*conn)
			c.abort() // old.Stop could be treated as a DISCONNECT, which would suppress the will
			<-c.ended
		}
		h.routing.Lock()
		if now, _ := h.server.Clients.Get(cl.ID); now == old || now == nil {
			old = now
			break
		}
		h.routing.Unlock() // another connection with this ID took over first
	}
	cl.Net.Conn.(*conn).setUnlock(h.routing.Unlock)
	if old != nil && !old.Properties.Clean && !pk.Connect.Clean {
		moveInflight(old.State.Inflight, cl.State.Inflight)
	}
}

// moveInflight moves a session's queued messages and renumbers them. mochi would copy them and sort them for deletion,
// which delays the CONNACK by seconds.
func moveInflight(from, to *mochi.Inflight) {
	for i, id := range queuedIDs(from) {
		if pk, ok := from.Get(id); ok {
			pk.Created = int64(i)
			to.Set(pk)
			from.Delete(id)
		}
	}
}

// queue is the part of mochi.Inflight that queuedIDs needs.
type queue interface {
	Len() int
	Get(id uint16) (packets.Packet, bool)
}

// queuedIDs returns the packet IDs of the queued messages, oldest first. It avoids GetAll, which copies and sorts the large
// packets. mochi assigns IDs upward from 1 on each connection, so the search usually ends early.
func queuedIDs(q queue) []uint16 {
	n := q.Len()
	created := make(map[uint16]int64, n)
	for id := uint16(0); id < math.MaxUint16 && len(created) < n; id++ {
		if pk, ok := q.Get(id + 1); ok {
			created[id+1] = pk.Created
		}
	}
	return slices.SortedFunc(maps.Keys(created), func(a, b uint16) int {
		return cmp.Or(cmp.Compare(created[a], created[b]), cmp.Compare(a, b))
	})
}

// OnPacketSent completes a takeover. Once the CONNACK is sent, the new connection is in the client list.
func (h *sessions) OnPacketSent(cl *mochi.Client, pk packets.Packet, _ []byte) {
	if pk.FixedHeader.Type == packets.Connack {
		cl.Net.Conn.(*conn).release()
	}
}

// OnPublish runs before a message is delivered to subscribers, on the sender's goroutine.
func (h *sessions) OnPublish(cl *mochi.Client, pk packets.Packet) (packets.Packet, error) {
	h.routing.RLock()
	cl.Net.Conn.(*conn).setUnlock(h.routing.RUnlock)
	pk.Created = 1<<16 + h.counter.Add(1)
	return pk, nil
}

// OnPacketProcessed releases the lock that OnPublish or OnSubscribe took.
func (h *sessions) OnPacketProcessed(cl *mochi.Client, pk packets.Packet, _ error) {
	cl.Net.Conn.(*conn).release()
	if pk.FixedHeader.Type == packets.Publish && h.droppedTotal() > 0 {
		h.warn()
	}
}

// OnWill runs before a will is published. The connection is ending, and the listener then releases the lock.
func (h *sessions) OnWill(cl *mochi.Client, will mochi.Will) (mochi.Will, error) {
	h.routing.RLock()
	cl.Net.Conn.(*conn).setUnlock(h.routing.RUnlock)
	return will, nil
}

// OnSubscribe hides the packet ID before mochi looks it up. OnPacketEncode restores it in the SUBACK.
func (h *sessions) OnSubscribe(cl *mochi.Client, pk packets.Packet) packets.Packet {
	h.routing.Lock()
	cl.Net.Conn.(*conn).setUnlock(h.routing.Unlock)
	cl.Net.Conn.(*conn).subscribeID, pk.PacketID = pk.PacketID, 0
	return pk
}

// OnUnsubscribe runs after mochi looks up the packet ID and before it acts on the result. If a queued message has the same
// ID, mochi will skip the unsubscription, so OnUnsubscribe performs it.
func (h *sessions) OnUnsubscribe(cl *mochi.Client, pk packets.Packet) packets.Packet {
	if _, taken := cl.State.Inflight.Get(pk.PacketID); !taken {
		return pk
	}
	for _, sub := range pk.Filters {
		if h.server.Topics.Unsubscribe(sub.Filter, cl.ID) {
			atomic.AddInt64(&h.server.Info.Subscriptions, -1)
		}
	}
	return pk
}

func (h *sessions) OnPacketEncode(cl *mochi.Client, pk packets.Packet) packets.Packet {
	if pk.FixedHeader.Type == packets.Suback {
		pk.PacketID = cl.Net.Conn.(*conn).subscribeID
	}
	return pk
}

func (h *sessions) droppedTotal() int64 {
	return atomic.LoadInt64(&h.server.Info.InflightDropped) + atomic.LoadInt64(&h.server.Info.MessagesDropped)
}

// warn logs the number of newly dropped messages, at most once a minute.
func (h *sessions) warn() {
	h.warnMu.Lock()
	defer h.warnMu.Unlock()
	if dropped := h.droppedTotal(); dropped != h.dropped && h.throttle.Allow("dropped") {
		h.log.Warn("broker dropped acknowledged messages because a subscriber's queue is full", "messages", dropped-h.dropped)
		h.dropped = dropped
	}
}
