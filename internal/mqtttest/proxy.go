package mqtttest

import (
	"bufio"
	"io"
	"net"
	"sync"
	"testing"
	"time"
)

// Proxy is a TCP proxy before a broker that understands MQTT packets (no TLS, no websocket).
type Proxy struct {
	server

	// guarded by server.mu
	counts    Counts
	target    string
	drop      int // PUBACKs still to be dropped; -1: all
	cutAt     int // counts.Publishes at which to cut; 0: never
	stalled   bool
	delay     time.Duration
	rate      int
	onPublish func(Packet) Action
	onPacket  func(packet Packet, up bool) Action
}

// Counts is what a Proxy has seen since it was made.
type Counts struct {
	Connections    int // accepted
	Connects       int // CONNECT packets
	Publishes      int // PUBLISH packets from clients
	Pubacks        int // PUBACK packets from the broker, dropped ones included
	DroppedPubacks int
	Delivered      int // PUBLISH packets from the broker, Redelivered ones included
	Redelivered    int // those with the DUP flag
	ClientPubacks  int // PUBACK packets from clients
	Subscribes     int // SUBSCRIBE packets at QoS 1: what is kept
	Subacks        int // of any QoS
	Unsubscribes   int
	Pings          int // PINGREQ packets from clients
	Pongs          int // PINGRESP packets from the broker: it has read what came before the ping
	Disconnects    int
	Open           int // connections open now
}

// Action is what to do with a packet.
type Action int

// Pass forwards it, Drop swallows it, CutBefore cuts the connection instead of forwarding it, CutAfter after that, CutInside
// after its first half. AckAndDrop drops a PUBLISH and acknowledges it in the place of who should have got it. Split forwards
// it in two halves, with a pause between them.
const (
	Pass Action = iota
	Drop
	CutBefore
	CutAfter
	CutInside
	AckAndDrop
	Split
)

// splitDelay keeps TCP from joining the halves again.
const splitDelay = 2 * time.Millisecond

// NewProxy listens on 127.0.0.1 for clients of the broker at target (host:port).
func NewProxy(t testing.TB, target string) *Proxy {
	p := &Proxy{target: target}
	p.start(t, p.serveConn)
	return p
}

// DropPubacks drops the next n PUBACKs on their way to clients; all from now on if n < 0, none if 0.
func (p *Proxy) DropPubacks(n int) { p.set(func() { p.drop = max(n, -1) }) }

// CutAfterPublishes cuts all connections when n more PUBLISH packets of clients were forwarded; never if 0.
func (p *Proxy) CutAfterPublishes(n int) {
	p.set(func() {
		if p.cutAt = 0; n > 0 {
			p.cutAt = p.counts.Publishes + n
		}
	})
}

// Stall stops reading and forwarding, in both directions and on new connections too, which are still accepted.
func (p *Proxy) Stall(stall bool) { p.set(func() { p.stalled = stall }) }

// Delay forwards every packet that much later than it came, in both directions.
func (p *Proxy) Delay(d time.Duration) { p.set(func() { p.delay = d }) }

// Throttle limits what each connection forwards from its client to the broker, in bytes per second; 0: no limit.
func (p *Proxy) Throttle(rate int) { p.set(func() { p.rate = rate }) }

// OnPublish asks decide about every PUBLISH of a client, one at a time; nil: all pass. decide must not call the Proxy.
func (p *Proxy) OnPublish(decide func(Packet) Action) { p.set(func() { p.onPublish = decide }) }

// OnPacket asks decide about every packet, up to the broker and down to clients, one at a time; nil: all pass. What else is
// set goes first. decide must not call the Proxy.
func (p *Proxy) OnPacket(decide func(packet Packet, up bool) Action) {
	p.set(func() { p.onPacket = decide })
}

// Target is the broker's host:port.
func (p *Proxy) Target() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.target
}

// SetTarget lets new connections lead to another broker.
func (p *Proxy) SetTarget(addr string) { p.set(func() { p.target = addr }) }

// Counts is what was seen so far.
func (p *Proxy) Counts() Counts {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.counts
}

// Await waits until ok, and fails the test when that takes too long.
func (p *Proxy) Await(what string, ok func(Counts) bool) {
	p.t.Helper()
	p.await(what, func() bool { return ok(p.counts) })
}

func (p *Proxy) serveConn(client *peer) {
	p.set(func() { p.counts.Connections++; p.counts.Open++ })
	defer p.set(func() { p.counts.Open-- })
	broker, err := net.Dial("tcp", p.Target())
	if err != nil {
		return
	}
	var directions sync.WaitGroup
	directions.Go(func() { p.forward(client, client, broker, true) })
	directions.Go(func() { p.forward(client, broker, client.Conn, false) })
	ended := make(chan struct{})
	p.tasks.Go(func() { // both ends go together
		select {
		case <-client.done:
		case <-ended:
		}
		client.end()
		broker.Close()
		p.set(func() {}) // wakes who waits out a stall
	})
	directions.Wait()
	close(ended)
}

type delayedPacket struct {
	due   time.Time
	raw   []byte
	split bool
}

func (t delayedPacket) write(to io.Writer) error {
	rest := t.raw
	if t.split {
		n, err := to.Write(rest[:len(rest)/2])
		if err != nil {
			return err
		}
		rest = rest[n:]
		<-time.After(splitDelay)
	}
	_, err := to.Write(rest)
	return err
}

// forward reads packets from one side and hands them to a writer for the other, which waits out the delay. When the side
// has no more to say, the other is told so; any other end is the end of the whole connection.
func (p *Proxy) forward(client *peer, from, to net.Conn, up bool) {
	queue, written := make(chan delayedPacket, 4096), make(chan struct{})
	p.tasks.Go(func() {
		defer close(written)
		for item := range queue {
			if wait := time.Until(item.due); wait > 0 {
				select {
				case <-client.done:
				case <-time.After(wait):
				}
			}
			if !p.waitWhileStalled(client) {
				continue
			}
			if err := item.write(to); err != nil {
				client.end()
			}
		}
	})
	r := bufio.NewReaderSize(&throttledReader{from, p, client, up}, 4<<10)
	var err error
	for err == nil {
		err = p.forwardPacket(client, r, from, queue, up)
	}
	close(queue)
	<-written
	if tcp, ok := to.(*net.TCPConn); ok && err == io.EOF {
		_ = tcp.CloseWrite()
		return
	}
	client.end()
}

func (p *Proxy) forwardPacket(client *peer, r *bufio.Reader, from io.Writer, queue chan<- delayedPacket, up bool) error {
	packet, err := ReadPacket(r)
	if err != nil {
		return err
	}
	if !p.waitWhileStalled(client) {
		return net.ErrClosed
	}
	action, delay := p.classify(packet, up)
	switch action {
	case Drop:
		return nil
	case CutBefore:
		return net.ErrClosed
	case AckAndDrop:
		if packet.QoS() > 0 {
			_, err = from.Write([]byte{Puback << 4, 2, byte(packet.ID() >> 8), byte(packet.ID())})
		}
		return err
	}
	if action == CutInside {
		packet.Raw = packet.Raw[:len(packet.Raw)/2]
	}
	select {
	case queue <- delayedPacket{time.Now().Add(delay), packet.Raw, action == Split}:
	case <-client.done:
		return net.ErrClosed
	}
	if action == CutAfter || action == CutInside {
		return net.ErrClosed // forward cuts when this packet is written
	}
	return nil
}

// waitWhileStalled blocks during a stall and reports whether the connection is still open.
func (p *Proxy) waitWhileStalled(client *peer) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for {
		select {
		case <-client.done:
			return false
		default:
		}
		if !p.stalled {
			return true
		}
		p.change.Wait()
	}
}

// classify counts a packet and decides what to do with it.
func (p *Proxy) classify(packet Packet, up bool) (action Action, delay time.Duration) {
	p.set(func() {
		delay = p.delay
		c := &p.counts
		switch {
		case up && packet.Type == Connect:
			c.Connects++
		case up && packet.Type == Publish:
			c.Publishes++
			if p.onPublish != nil {
				action = p.onPublish(packet)
			}
			if p.cutAt == c.Publishes && action == Pass {
				action, p.cutAt = CutAfter, 0
			}
		case up && packet.Type == Puback:
			c.ClientPubacks++
		case up && packet.Type == Subscribe:
			c.Subscribes += int(packet.Raw[len(packet.Raw)-1])
		case up && packet.Type == Unsubscribe:
			c.Unsubscribes++
		case up && packet.Type == Pingreq:
			c.Pings++
		case up && packet.Type == Disconnect:
			c.Disconnects++
		case !up && packet.Type == Suback:
			c.Subacks++
		case !up && packet.Type == Pingresp:
			c.Pongs++
		case !up && packet.Type == Publish:
			c.Delivered++
			if packet.Dup() {
				c.Redelivered++
			}
		case !up && packet.Type == Puback:
			c.Pubacks++
			if p.drop != 0 {
				action, p.drop = Drop, max(p.drop-1, -1)
				c.DroppedPubacks++
			}
		}
		if p.onPacket != nil && action == Pass {
			action = p.onPacket(packet, up)
		}
	})
	return action, delay
}

// throttledReader reads no faster than the rate, a twentieth of a second's worth at a time.
type throttledReader struct {
	io.Reader
	p      *Proxy
	client *peer
	up     bool
}

func (r *throttledReader) Read(b []byte) (int, error) {
	r.p.mu.Lock()
	rate := r.p.rate
	r.p.mu.Unlock()
	if rate == 0 || !r.up {
		return r.Reader.Read(b)
	}
	n, err := r.Reader.Read(b[:max(1, min(len(b), rate/20))])
	select {
	case <-time.After(time.Duration(n) * time.Second / time.Duration(rate)):
	case <-r.client.done:
	}
	return n, err
}
