package mqtt

import (
	"encoding/binary"
	"fmt"
	"io"
	"runtime"
	"sync/atomic"
)

const (
	// MaxPayload is the size of the largest payload that is received whole. It allows for 8 MiB of data, the limit of an
	// input and of a step's records, in base64 and with an envelope.
	MaxPayload = 12 << 20
	// truncatedPayload is how many bytes are kept of a larger payload.
	truncatedPayload = 64 << 10
	// maxReply limits the remaining length of every packet other than a PUBLISH.
	maxReply = 1024
	// subackFailure is the only return code with which MQTT 3.1.1 refuses a filter.
	subackFailure = 0x80
)

// Read serves paho's reader. paho gets only the replies that match a request, because it panics on some others and takes
// any reply with the right packet ID for a PUBACK. Messages go straight to the consumer, because paho would hold two
// copies of a payload of any size.
func (c *conn) Read(p []byte) (int, error) {
	for len(c.reply) == 0 {
		if err := c.readPacket(); err != nil {
			return 0, c.end(classify("read", err), true)
		}
	}
	n := copy(p, c.reply)
	c.reply = c.reply[n:]
	return n, nil
}

// readPacket reads and handles one packet. It sets c.reply if paho must see the packet.
func (c *conn) readPacket() error {
	first, err := c.in.ReadByte()
	if err != nil {
		return err
	}
	kind := first >> 4
	if connected := c.connack.Load() != 0; connected == (kind == packetConnack) {
		return protocolError("unexpected packet of type %d; the first packet, and no other, must be a CONNACK", kind)
	}

	length, err := readLength(c.in)
	if err != nil {
		return err
	}
	if kind == packetPublish {
		return c.readMessage(first, length)
	}

	if length > maxReply {
		return protocolError("packet of type %d has %d bytes", kind, length)
	}
	packet := binary.AppendUvarint(append(c.replyBuffer[:0], first), uint64(length))
	body := c.replyBuffer[len(packet) : len(packet)+length]
	if _, err := io.ReadFull(c.in, body); err != nil {
		return err
	}

	forward, err := c.checkReply(kind, body)
	if forward {
		c.reply = c.replyBuffer[:len(packet)+length]
	}
	return err
}

// checkReply matches a packet with its request, and reports whether paho is waiting for it.
func (c *conn) checkReply(kind byte, body []byte) (forward bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	switch {
	case kind == packetConnack && len(body) >= 2: // an MQTT 5 broker may refuse the connection with a longer CONNACK
		c.connack.Store(int32(body[1]) + 1)
		return true, nil
	case kind == packetPingresp && len(body) == 0:
		c.inFlight.pingAnswered()
		c.inbound.pingAnswered()
		return false, nil
	case kind == packetPuback && len(body) == 2:
		size, found := c.inFlight.acked(binary.BigEndian.Uint16(body), c.lastReadTime())
		if found { // a repeated PUBACK is harmless
			c.window.release(size)
		}
		return found, nil
	case kind == packetSuback && len(body) >= 2, kind == packetUnsuback && len(body) == 2:
		id, codes := binary.BigEndian.Uint16(body), len(body)-2
		want, found := c.requests[id]
		switch {
		case !found || want.reply != kind:
			return false, protocolError("packet of type %d with ID %d answers no request", kind, id)
		case codes != want.codes:
			return false, protocolError("SUBACK has %d return codes for %d filters", codes, want.codes)
		}
		delete(c.requests, id)

		for i, code := range body[2:] {
			if code > 2 { // paho would drop the connection at a refusal with a code of MQTT 5
				body[2+i] = subackFailure
			}
		}
		return true, nil
	}
	return false, protocolError("unexpected packet of type %d with %d bytes", kind, len(body))
}

// readMessage reads the rest of a PUBLISH packet and delivers the message.
func (c *conn) readMessage(first byte, length int) error {
	qos := int(first >> 1 & 3)
	if qos > 1 {
		return protocolError("PUBLISH has QoS %d, but no subscription is above QoS 1", qos)
	}

	if length < 2 {
		return protocolError("PUBLISH has no topic")
	}
	if _, err := io.ReadFull(c.in, c.replyBuffer[:2]); err != nil {
		return err
	}
	topicSize := int(binary.BigEndian.Uint16(c.replyBuffer[:]))
	headSize := topicSize + 2*qos // with the packet ID
	size := length - 2 - headSize
	if size < 0 {
		return protocolError("PUBLISH of %d bytes is too short for its topic of %d bytes", length, topicSize)
	}

	kept := size
	if size > MaxPayload {
		kept = truncatedPayload
	}
	if c.awaitConsumer != nil {
		c.awaitConsumer(topicSize + kept)
	}
	if kept > MaxPayload/2 {
		// A burst of such payloads outpaces the concurrent collector, and several dead ones would add to the peak memory.
		runtime.GC()
	}

	if c.in.Buffered() < headSize+size {
		c.setPartialRead(true)
		defer c.setPartialRead(false)
	}
	body := make([]byte, headSize+kept)
	if _, err := io.ReadFull(c.in, body); err != nil {
		return err
	}
	if _, err := c.in.Discard(size - kept); err != nil {
		return err
	}

	m := Message{Topic: string(body[:topicSize]), Payload: body[headSize:], Size: size, Retained: first&1 != 0, Duplicate: first&8 != 0, Ack: func() {}}
	if qos == 1 {
		m.Ack = c.acknowledge(body[topicSize], body[topicSize+1])
	}
	m.Unqueued = c.inbound.messageRead(qos)
	c.deliver(m)
	return nil
}

// acknowledge returns a function that sends the PUBACK for a packet ID. The function sends it only once: the broker reuses
// the packet ID, so a second would acknowledge another message.
func (c *conn) acknowledge(high, low byte) func() {
	var acked atomic.Bool
	return func() {
		if acked.CompareAndSwap(false, true) {
			_, _ = c.Write([]byte{packetPuback << 4, 2, high, low})
		}
	}
}

// readLength reads a packet's remaining length.
func readLength(r io.ByteReader) (length int, err error) {
	for shift := 0; shift < 28; shift += 7 {
		b, err := r.ReadByte()
		if err != nil {
			return 0, err
		}
		if length |= int(b&0x7f) << shift; b&0x80 == 0 {
			return length, nil
		}
	}
	return 0, protocolError("remaining length has more than four bytes")
}

func protocolError(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrProtocol, fmt.Sprintf(format, args...))
}
