package mqtt

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"net/url"
	"sync"
	"time"

	"github.com/eclipse/paho.mqtt.golang/packets"
)

// Protocol versions, as they appear in a CONNECT.
const (
	version311 = 4
	version5   = 5
)

const (
	// maxAccessPacket is how many bytes of each received packet are kept. Only other clients' messages are longer.
	maxAccessPacket = 4096
	firstFailure    = 0x80 // reason codes from here on are failures
)

// accessConn is the small part of MQTT 3.1.1 and MQTT 5 that AccessTester needs, because paho has no MQTT 5. It sends one
// request at a time.
type accessConn struct {
	link     *transport
	version  byte
	timeout  time.Duration // time limit for each reply
	maxQoS   byte
	quota    int // how many more QoS 2 messages may stay unreleased
	packetID uint16

	granted   map[string]bool // the filters subscribed on this connection
	roundTrip time.Duration   // round trip of the last SUBSCRIBE

	onMessage func(topic string, payload []byte)
	received  chan accessPacket // closed when reading fails
	reader    sync.WaitGroup
}

type accessPacket struct {
	kind byte
	body []byte
}

func dialAccess(ctx context.Context, u *url.URL, o Options, version byte) (*accessConn, error) {
	o.handshake = startHandshake(ctx, o.ConnectTimeout)
	defer o.handshake.stop()
	link, err := openTransport(o.handshake.ctx, u, o)
	if err != nil {
		return nil, err
	}
	c := &accessConn{link: link, version: version, timeout: o.ConnectTimeout, maxQoS: 1, quota: math.MaxUint16,
		granted: map[string]bool{}, onMessage: func(string, []byte) {}, received: make(chan accessPacket)}
	c.reader.Go(c.read)
	if err := c.connect(ctx, o); err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

func (c *accessConn) connect(ctx context.Context, o Options) error {
	const cleanSession, hasPassword, hasUser, keepAliveSeconds = 0x02, 0x40, 0x80, 60
	flags, payload := byte(cleanSession), appendMQTTString(nil, o.ClientID)
	if o.Username != "" {
		flags, payload = flags|hasUser, appendMQTTString(payload, o.Username)
	}
	if o.Password != "" {
		flags, payload = flags|hasPassword, appendMQTTString(payload, o.Password)
	}
	body := append(appendMQTTString(nil, "MQTT"), c.version, flags, 0, keepAliveSeconds)

	var connack []byte
	err := c.request(ctx, packets.Connect<<4, append(c.noProperties(body), payload...), func(p accessPacket) bool {
		connack = p.body
		return p.kind == packets.Connack
	})

	switch {
	case err != nil:
		return err
	case len(connack) >= 2 && connack[1] != 0:
		return &RefusedError{Code: connack[1]}
	case len(connack) < 2, c.version == version5 && len(connack) < 3:
		return fmt.Errorf("%w: the CONNACK is too short", ErrProtocol)
	case c.version == version5:
		c.maxQoS = 2
		properties, _ := cutProperties(connack[2:])
		c.readLimits(properties)
	}
	return nil
}

// readLimits takes the Receive Maximum and the Maximum QoS from the properties of a CONNACK.
func (c *accessConn) readLimits(properties []byte) {
	const receiveMaximum, maximumQoS = 0x21, 0x24
	for len(properties) >= 2 {
		id, value := properties[0], properties[1:]
		var size int
		switch id {
		case maximumQoS, 0x25, 0x28, 0x29, 0x2a: // one byte
			size = 1
		case receiveMaximum, 0x13, 0x22: // two bytes
			size = 2
		case 0x11, 0x27: // four bytes
			size = 4
		case 0x26: // a pair of strings
			_, rest := cutMQTTString(value)
			_, rest = cutMQTTString(rest)
			size = len(value) - len(rest)
		default: // a string or binary data
			_, rest := cutMQTTString(value)
			size = len(value) - len(rest)
		}
		if size > len(value) {
			return
		}

		switch id {
		case maximumQoS:
			c.maxQoS = 1 // the other valid value is 0, which Postrider cannot work with
		case receiveMaximum:
			c.quota = int(binary.BigEndian.Uint16(value))
		}
		properties = value[size:]
	}
}

// subscribe subscribes at QoS 0 and reports whether the broker granted the filter. It sends no request for a filter
// that it already has, because cloud brokers allow only a few requests a second.
func (c *accessConn) subscribe(ctx context.Context, filter string) (granted bool, err error) {
	if c.granted[filter] {
		return true, nil
	}
	began := time.Now()
	body := append(appendMQTTString(c.noProperties(c.appendNewID(nil)), filter), 0)
	err = c.request(ctx, packets.Subscribe<<4|2, body, func(p accessPacket) bool {
		if p.kind != packets.Suback || len(p.body) < 3 {
			return false
		}
		granted = p.body[len(p.body)-1] < firstFailure
		return true
	})
	c.granted[filter], c.roundTrip = granted, time.Since(began)
	return granted, err
}

// publish sends a message. Above QoS 0, it waits for the PUBACK or PUBREC and reports whether that shows a success.
func (c *accessConn) publish(ctx context.Context, topic string, payload []byte, qos byte) (accepted bool, err error) {
	header, body := packets.Publish<<4|qos<<1, appendMQTTString(nil, topic)
	if qos == 0 {
		return true, c.write(header, append(c.noProperties(body), payload...))
	}
	if qos == 2 {
		c.quota--
	}
	err = c.request(ctx, header, append(c.noProperties(c.appendNewID(body)), payload...), func(p accessPacket) bool {
		accepted = len(p.body) < 3 || p.body[2] < firstFailure
		return p.kind == packets.Puback || p.kind == packets.Pubrec
	})
	return accepted, err
}

func (c *accessConn) request(ctx context.Context, header byte, body []byte, isReply func(accessPacket) bool) error {
	if err := c.write(header, body); err != nil {
		return err
	}
	return c.await(ctx, c.timeout, isReply)
}

func (c *accessConn) write(header byte, body []byte) error {
	if _, err := c.link.Write(append(binary.AppendUvarint([]byte{header}, uint64(len(body))), body...)); err != nil {
		return fmt.Errorf("%w: %w", ErrPeerClosed, err)
	}
	return nil
}

// await reads packets until done returns true. It passes each message to onMessage first.
func (c *accessConn) await(ctx context.Context, timeout time.Duration, done func(accessPacket) bool) error {
	limit := time.After(timeout)
	for {
		select {
		case p, open := <-c.received:
			if !open || p.kind == packets.Disconnect {
				return ErrPeerClosed
			}

			if p.kind == packets.Publish { // at QoS 0, so it has no packet ID
				topic, payload := cutMQTTString(p.body)
				if c.version == version5 {
					_, payload = cutProperties(payload)
				}
				c.onMessage(topic, payload)
			}

			if done(p) {
				return nil
			}
		case <-limit:
			return fmt.Errorf("%w (%s)", ErrTimeout, timeout)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (c *accessConn) read() {
	defer close(c.received)
	r := bufio.NewReader(c.link)
	for {
		header, err := r.ReadByte()
		if err != nil {
			return
		}
		size, err := binary.ReadUvarint(r)
		if err != nil || size > math.MaxInt32 {
			return
		}
		body := make([]byte, min(size, maxAccessPacket))
		if _, err := io.ReadFull(r, body); err != nil {
			return
		}
		if _, err := r.Discard(int(size) - len(body)); err != nil {
			return
		}
		c.received <- accessPacket{header >> 4, body}
	}
}

func (c *accessConn) close() {
	_ = c.write(packets.Disconnect<<4, nil)
	c.link.Close()
	for range c.received { // unblocks the reader
	}
	c.reader.Wait()
}

func (c *accessConn) appendNewID(dst []byte) []byte {
	c.packetID++
	return binary.BigEndian.AppendUint16(dst, c.packetID)
}

// noProperties appends an empty property list if the version has properties.
func (c *accessConn) noProperties(dst []byte) []byte {
	if c.version == version5 {
		return append(dst, 0)
	}
	return dst
}

func appendMQTTString(dst []byte, s string) []byte {
	return append(binary.BigEndian.AppendUint16(dst, uint16(len(s))), s...)
}

// cutMQTTString splits b after its leading string. Both results are empty if b is too short.
func cutMQTTString(b []byte) (s string, rest []byte) {
	if len(b) < 2 || int(binary.BigEndian.Uint16(b)) > len(b)-2 {
		return "", nil
	}
	end := 2 + int(binary.BigEndian.Uint16(b))
	return string(b[2:end]), b[end:]
}

// cutProperties splits b after its leading property list. Both results are empty if b is too short.
func cutProperties(b []byte) (properties, rest []byte) {
	size, n := binary.Uvarint(b)
	if n <= 0 || size > uint64(len(b)-n) {
		return nil, nil
	}
	return b[n : n+int(size)], b[n+int(size):]
}
