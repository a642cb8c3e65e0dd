package mqtt

import (
	"encoding/binary"
	"math/bits"
	"time"
)

const (
	packetConnect     = 1
	packetConnack     = 2
	packetPublish     = 3
	packetPuback      = 4
	packetSubscribe   = 8
	packetSuback      = 9
	packetUnsubscribe = 10
	packetUnsuback    = 11
	packetPingreq     = 12
	packetPingresp    = 13
	packetDisconnect  = 14
)

// setKeepAlive writes the keepalive interval into a CONNECT packet, rounded up to whole seconds. paho is configured without
// a keepalive so that it sends no pings of its own.
func setKeepAlive(connect []byte, interval time.Duration) {
	_, n := binary.Uvarint(connect[1:]) // MQTT encodes the remaining length as a uvarint
	at := 1 + n
	at += 2 + int(binary.BigEndian.Uint16(connect[at:])) + 2 // protocol name, level, flags
	binary.BigEndian.PutUint16(connect[at:], uint16(min((interval+time.Second-1)/time.Second, 65535)))
}

// packetBody returns what follows the fixed header of a packet.
func packetBody(packet []byte) []byte {
	_, n := binary.Uvarint(packet[1:])
	return packet[1+n:]
}

// publishID returns the packet ID of a PUBLISH at QoS 1.
func publishID(packet []byte) uint16 {
	body := packetBody(packet)
	return binary.BigEndian.Uint16(body[2+int(binary.BigEndian.Uint16(body)):])
}

// publishSize returns the size of a PUBLISH packet at QoS 1.
func publishSize(topic string, payload []byte) int {
	length := 2 + len(topic) + 2 + len(payload)
	return 1 + (bits.Len(uint(length))+6)/7 + length
}

// expectedReply describes the reply to a SUBSCRIBE or UNSUBSCRIBE.
type expectedReply struct {
	reply byte // packet type
	codes int  // number of return codes
}

// parseRequest returns the packet ID of a SUBSCRIBE or UNSUBSCRIBE, and the reply that it calls for.
func parseRequest(packet []byte) (uint16, expectedReply) {
	body := packetBody(packet)
	if packet[0]>>4 == packetUnsubscribe {
		return binary.BigEndian.Uint16(body), expectedReply{reply: packetUnsuback}
	}
	want := expectedReply{reply: packetSuback}
	for rest := body[2:]; len(rest) > 0; want.codes++ {
		rest = rest[2+int(binary.BigEndian.Uint16(rest))+1:] // length, filter, QoS
	}
	return binary.BigEndian.Uint16(body), want
}
