package mqtt

import "time"

// inFlightPackets tracks the PUBLISH packets that await a PUBACK, and how far the broker is known to have read. Packets are
// numbered from 1 in the order in which they were sent.
type inFlightPackets struct {
	packets map[uint16]sentPacket // by packet ID
	bytes   int

	last uint64 // number of the last packet sent
	// answered is the last packet that the broker is known to have read: it has replied to it, or to a ping that
	// followed it.
	answered uint64
	pings    int    // unanswered pings
	lastPing uint64 // value of last when the latest ping was sent

	largestAcked int       // size of the largest acknowledged packet
	second       time.Time // start of the second that acks counts
	acks         int
	peakAcks     int // the most PUBACKs in one second
}

type sentPacket struct {
	number uint64
	size   int
}

func (f *inFlightPackets) sent(id uint16, size int) {
	f.last++
	f.packets[id] = sentPacket{f.last, size}
	f.bytes += size
}

// acked removes a packet and returns its size, if it was in flight.
func (f *inFlightPackets) acked(id uint16, now time.Time) (size int, found bool) {
	p, found := f.packets[id]
	if !found {
		return 0, false
	}
	delete(f.packets, id)
	f.bytes -= p.size
	f.answered, f.largestAcked = max(f.answered, p.number), max(f.largestAcked, p.size)
	if now.Sub(f.second) >= time.Second {
		f.second, f.acks = now, 0
	}
	f.acks++
	f.peakAcks = max(f.peakAcks, f.acks)
	return p.size, true
}

func (f *inFlightPackets) pingSent() { f.pings, f.lastPing = f.pings+1, f.last }

func (f *inFlightPackets) pingAnswered() {
	if f.pings = max(f.pings-1, 0); f.pings == 0 {
		f.answered = max(f.answered, f.lastPing)
	}
}

// skipped counts the unacknowledged packets up to a number. It leaves out packets that are much larger than any that the
// broker has acknowledged, because their size may be the reason.
func (f *inFlightPackets) skipped(upTo uint64) (n int) {
	for _, p := range f.packets {
		if p.number <= upTo && p.size <= 2*f.largestAcked {
			n++
		}
	}
	return n
}
