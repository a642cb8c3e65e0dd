package mqtttest

import (
	"bufio"
	"fmt"
	"io"
)

// Packet types.
const (
	Connect     = 1
	Connack     = 2
	Publish     = 3
	Puback      = 4
	Subscribe   = 8
	Suback      = 9
	Unsubscribe = 10
	Unsuback    = 11
	Pingreq     = 12
	Pingresp    = 13
	Disconnect  = 14
)

// Packet is one MQTT 3.1.1 packet.
type Packet struct {
	Type  byte
	Flags byte
	Raw   []byte // the whole packet as received
	body  []byte
}

// Dup reports whether a PUBLISH has the DUP flag set.
func (p Packet) Dup() bool { return p.Flags&8 != 0 }

// QoS returns the QoS level of a PUBLISH.
func (p Packet) QoS() byte { return p.Flags >> 1 & 3 }

// Retain reports whether a PUBLISH has the RETAIN flag set.
func (p Packet) Retain() bool { return p.Flags&1 != 0 }

// Topic returns the topic of a PUBLISH.
func (p Packet) Topic() string {
	topic, _, _ := p.publish()
	return topic
}

// Payload returns the payload of a PUBLISH.
func (p Packet) Payload() []byte {
	_, _, payload := p.publish()
	return payload
}

// ID returns the packet ID, or 0 if the packet has none.
func (p Packet) ID() uint16 {
	switch {
	case p.Type == Publish:
		_, id, _ := p.publish()
		return id
	case p.Type >= Puback && p.Type <= Unsuback && len(p.body) >= 2:
		return uint16(p.body[0])<<8 | uint16(p.body[1])
	}
	return 0
}

// Filters returns the topic filters of a SUBSCRIBE or UNSUBSCRIBE.
func (p Packet) Filters() []string {
	filters, _ := p.filters(0)
	return filters
}

// Login returns the user name and password of a CONNECT. Each is "" if absent.
func (p Packet) Login() (user, password string) {
	if p.Type != Connect || len(p.body) < 10 {
		return "", ""
	}
	flags, rest := p.body[7], p.body[10:]
	next := func() (s string) {
		if len(rest) >= 2 {
			n := min(len(rest), 2+int(rest[0])<<8+int(rest[1]))
			s, rest = string(rest[2:n]), rest[n:]
		}
		return s
	}
	next() // skip the client ID
	if flags&4 != 0 {
		_, _ = next(), next() // skip the will topic and payload
	}
	if flags&0x80 != 0 {
		user = next()
	}
	if flags&0x40 != 0 {
		password = next()
	}
	return user, password
}

func (p Packet) publish() (topic string, id uint16, payload []byte) {
	if p.Type != Publish || len(p.body) < 2 {
		return "", 0, nil
	}
	n := 2 + int(p.body[0])<<8 + int(p.body[1])
	if len(p.body) < n {
		return "", 0, nil
	}
	topic, payload = string(p.body[2:n]), p.body[n:]
	if p.QoS() > 0 && len(payload) >= 2 {
		id, payload = uint16(payload[0])<<8|uint16(payload[1]), payload[2:]
	}
	return topic, id, payload
}

// ReadPacket reads the next packet.
func ReadPacket(r *bufio.Reader) (Packet, error) {
	first, err := r.ReadByte()
	if err != nil {
		return Packet{}, err
	}
	raw, length := []byte{first}, 0
	for shift := 0; ; shift += 7 {
		b, err := r.ReadByte()
		if err != nil {
			return Packet{}, err
		}
		raw = append(raw, b)
		length |= int(b&0x7f) << shift
		if b&0x80 == 0 {
			break
		}
		if shift == 21 {
			return Packet{}, fmt.Errorf("mqtttest: remaining length field is longer than 4 bytes")
		}
	}
	head := len(raw)
	raw = append(raw, make([]byte, length)...)
	if _, err := io.ReadFull(r, raw[head:]); err != nil {
		return Packet{}, err
	}
	return Packet{Type: first >> 4, Flags: first & 15, Raw: raw, body: raw[head:]}, nil
}
