package devbroker

import (
	"math"
	"slices"
	"testing"

	mochi "github.com/mochi-mqtt/server/v2"
	"github.com/mochi-mqtt/server/v2/packets"
)

type countingQueue struct {
	*mochi.Inflight
	lookups int
}

func (q *countingQueue) Get(id uint16) (packets.Packet, bool) {
	q.lookups++
	return q.Inflight.Get(id)
}

// The client waits for its CONNACK meanwhile, so a short queue must not cost a lookup of every packet ID.
func TestListingAQueueStopsAtItsHighestPacketID(t *testing.T) {
	t.Parallel()
	for _, ids := range [][]uint16{{}, {1}, {7, 3, 5}, {math.MaxUint16, 1}} {
		q, highest := &countingQueue{Inflight: mochi.NewInflights()}, 0
		for i, id := range ids {
			q.Set(packets.Packet{PacketID: id, Created: int64(i)})
			highest = max(highest, int(id))
		}
		if got := queuedIDs(q); !slices.Equal(got, ids) || q.lookups > highest {
			t.Errorf("got %v after %d lookups, want %v after at most %d", got, q.lookups, ids, highest)
		}
	}
}
