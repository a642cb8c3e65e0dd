package mqtttest

import (
	"bufio"
	"net"
	"slices"
	"sync"
	"testing"
)

// Fake is a scripted broker for injecting specific faults. By default it accepts every client and acknowledges every
// PUBLISH. It delivers a message only back to the connection that published it, and only if that connection subscribed to
// the exact topic. Its methods change this behaviour and may be called at any time.
type Fake struct {
	server

	// guarded by server.mu
	connack     func(conn int) int
	login       func(user, password string) bool
	publish     func(FakePublish) Response
	suback      byte
	ignorePings bool
	conns       int
	published   []FakePublish
	acked       []uint16
	live        map[int]*fakeConn
}

// FakePublish is a PUBLISH packet that a Fake received.
type FakePublish struct {
	Conn    int // connection number, starting at 1
	Topic   string
	Payload string
	Retain  bool
	ID      uint16
}

// Response is how a Fake responds to a PUBLISH.
type Response int

// Responses to a PUBLISH.
const (
	Ack           Response = iota // acknowledge the message
	Ignore                        // do nothing
	Close                         // close the connection
	AckAndDiscard                 // acknowledge the message but do not deliver it, as brokers do when access is denied
)

// NoConnack, when returned by the OnConnect function, makes the Fake send no CONNACK.
const NoConnack = -1

type fakeConn struct {
	*peer
	write  sync.Mutex
	topics []string // subscribed topics; used only by serveConn
}

func (c *fakeConn) send(b ...byte) {
	c.write.Lock()
	defer c.write.Unlock()
	_, _ = c.Write(b)
}

// NewFake starts a Fake that listens on 127.0.0.1.
func NewFake(t testing.TB) *Fake {
	f := &Fake{suback: 1, live: map[int]*fakeConn{}}
	f.start(t, f.serveConn)
	return f
}

// NewMemoryFake returns a Fake that opens no socket, so it works inside a synctest bubble. Connect to it with Serve.
func NewMemoryFake(t testing.TB) *Fake {
	f := &Fake{suback: 1, live: map[int]*fakeConn{}}
	f.init(t, f.serveConn)
	return f
}

// Serve serves the client on c in the background.
func (f *Fake) Serve(c net.Conn) { f.set(func() { f.addPeer(c) }) }

// OnConnect sets the function that returns the CONNACK code for each connection, numbered from 1. If it is nil, the code is
// 0 (accepted).
func (f *Fake) OnConnect(code func(conn int) int) { f.set(func() { f.connack = code }) }

// OnLogin sets the function that checks credentials. A rejected client gets CONNACK code 4. If ok is nil, all are accepted.
func (f *Fake) OnLogin(ok func(user, password string) bool) { f.set(func() { f.login = ok }) }

// OnPublish sets the function that chooses the response to each PUBLISH; nil means Ack. decide must not call the Fake.
func (f *Fake) OnPublish(decide func(FakePublish) Response) { f.set(func() { f.publish = decide }) }

// Suback sets the SUBACK return code for every filter. The code 0x80 refuses the subscription.
func (f *Fake) Suback(code byte) { f.set(func() { f.suback = code }) }

// IgnorePings sets whether pings go unanswered.
func (f *Fake) IgnorePings(ignorePings bool) { f.set(func() { f.ignorePings = ignorePings }) }

// Send sends raw bytes to the connection with that number, if it is open.
func (f *Fake) Send(conn int, raw ...byte) {
	f.mu.Lock()
	c := f.live[conn]
	f.mu.Unlock()
	if c != nil {
		c.send(raw...)
	}
}

// Published returns the PUBLISH packets received so far, in arrival order.
func (f *Fake) Published() []FakePublish {
	f.mu.Lock()
	defer f.mu.Unlock()
	return append([]FakePublish(nil), f.published...)
}

// Acked returns the packet IDs of the PUBACKs received from clients, in arrival order.
func (f *Fake) Acked() []uint16 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return append([]uint16(nil), f.acked...)
}

// Await waits until ok returns true for the packets published so far. It fails the test after testkit.Timeout.
func (f *Fake) Await(what string, ok func([]FakePublish) bool) {
	f.t.Helper()
	f.await(what, func() bool { return ok(f.published) })
}

func (f *Fake) serveConn(p *peer) {
	c := &fakeConn{peer: p}
	var n int
	f.set(func() { f.conns++; n = f.conns; f.live[n] = c })
	defer f.set(func() { delete(f.live, n) })
	for r := bufio.NewReader(p); ; {
		packet, err := ReadPacket(r)
		if err != nil || !f.handlePacket(c, n, packet) {
			return
		}
	}
}

// handlePacket replies to a packet and reports whether to keep the connection.
func (f *Fake) handlePacket(c *fakeConn, n int, packet Packet) bool {
	f.mu.Lock()
	connack, login, publish, suback, ignorePings := f.connack, f.login, f.publish, f.suback, f.ignorePings
	f.mu.Unlock()
	id := packet.ID()
	hi, lo := byte(id>>8), byte(id)
	switch packet.Type {
	case Connect:
		code := 0
		if connack != nil {
			code = connack(n)
		}
		if login != nil && !login(packet.Login()) {
			code = 4
		}
		if code == NoConnack {
			return true
		}
		c.send(Connack<<4, 2, 0, byte(code))
		return code == 0
	case Publish:
		seen := FakePublish{n, packet.Topic(), string(packet.Payload()), packet.Retain(), id}
		f.set(func() { f.published = append(f.published, seen) })
		answer := Ack
		if publish != nil {
			answer = publish(seen)
		}
		if (answer == Ack || answer == AckAndDiscard) && packet.QoS() > 0 {
			c.send(Puback<<4, 2, hi, lo)
		}
		if answer == Ack && slices.Contains(c.topics, seen.Topic) {
			n := 2 + len(seen.Topic) + len(seen.Payload) // must be under 16 KiB to fit in two length bytes
			head := []byte{Publish << 4, byte(n&127 | 128), byte(n >> 7), byte(len(seen.Topic) >> 8), byte(len(seen.Topic))}
			c.send(append(head, seen.Topic+seen.Payload...)...)
		}
		return answer != Close
	case Subscribe:
		codes := []byte{}
		for rest := packet.body[2:]; len(rest) >= 3; {
			size := min(len(rest), 3+int(rest[0])<<8+int(rest[1]))
			c.topics = append(c.topics, string(rest[2:size-1]))
			rest = rest[size:]
			codes = append(codes, suback)
		}
		c.send(append([]byte{Suback << 4, byte(2 + len(codes)), hi, lo}, codes...)...)
	case Puback:
		f.set(func() { f.acked = append(f.acked, id) })
	case Unsubscribe:
		c.send(Unsuback<<4, 2, hi, lo)
	case Pingreq:
		if !ignorePings {
			c.send(Pingresp<<4, 0)
		}
	case Disconnect:
		return false
	}
	return true
}
