package mqtt

import (
	"encoding/binary"
	"sync/atomic"
	"time"
)

const (
	packetConnect    = 1
	packetConnack    = 2
	packetPublish    = 3
	packetPuback     = 4
	packetPingreq    = 12
	packetDisconnect = 14
)

// setKeepAlive writes the keepalive interval into a CONNECT packet, rounded up to whole seconds. paho is configured without
// a keepalive so that it sends no pings of its own.
func setKeepAlive(connect []byte, interval time.Duration) {
	_, n := binary.Uvarint(connect[1:]) // MQTT encodes the remaining length as a uvarint
	at := 1 + n
	at += 2 + int(binary.BigEndian.Uint16(connect[at:])) + 2 // protocol name, level, flags
	binary.BigEndian.PutUint16(connect[at:], uint16(min((interval+time.Second-1)/time.Second, 65535)))
}

// packetScanner finds the packet boundaries in a byte stream.
type packetScanner struct {
	kind   byte // type of the current packet; 0 between packets
	shift  uint // bit offset while reading the remaining length, then bodyState
	length int
	at     int
}

// scan returns the number of PUBACKs that end in p. If it sees a CONNACK, it stores the return code plus 1 in connack.
func (f *packetScanner) scan(p []byte, connack *atomic.Int32) (pubacks int) {
	for len(p) > 0 {
		switch {
		case f.kind == 0:
			*f = packetScanner{kind: max(p[0]>>4, 1)}
			p = p[1:]
			continue
		case f.shift != bodyState:
			f.length |= int(p[0]&0x7f) << f.shift
			if f.shift += 7; p[0]&0x80 == 0 || f.shift > 21 {
				f.shift = bodyState
			}
			p = p[1:]
		default:
			n := min(len(p), f.length-f.at)
			if f.kind == packetConnack && f.at <= 1 && f.at+n > 1 {
				connack.Store(int32(p[1-f.at]) + 1)
			}
			f.at += n
			p = p[n:]
		}
		if f.shift == bodyState && f.at == f.length {
			if f.kind == packetPuback {
				pubacks++
			}
			f.kind = 0
		}
	}
	return pubacks
}

const bodyState = 99
