package mqtttest

import (
	"bufio"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"time"
)

// Proxy is a TCP proxy in front of a broker. It parses MQTT packets in order to count them and inject faults. It does not
// support TLS or websockets.
type Proxy struct {
	server

	// guarded by server.mu
	counts    Counts
	target    string
	drop      int // number of PUBACKs still to drop; -1 for all
	cutAt     int // value of counts.Publishes at which to close the connection; 0 for never
	stalled   bool
	delay     time.Duration
	rate      int // from clients to the broker
	downRate  int
	onPublish func(Packet) Action
	onPacket  func(packet Packet, up bool) Action
}

// Counts holds the numbers of connections and packets that a Proxy has seen since it was created.
type Counts struct {
	Connections    int // connections accepted
	Connects       int // CONNECT packets
	Publishes      int // PUBLISH packets from clients
	Pubacks        int // PUBACK packets from the broker, including dropped ones
	DroppedPubacks int
	Delivered      int // PUBLISH packets from the broker at QoS 1
	Redelivered    int // PUBLISH packets from the broker with the DUP flag
	ClientPubacks  int // PUBACK packets from clients
	Subscribes     int // SUBSCRIBE packets at QoS 1, whose messages the broker queues for offline clients
	Subacks        int // SUBACK packets for any QoS
	Unsubscribes   int
	Pings          int // PINGREQ packets from clients
	Disconnects    int
	Open           int // connections open now
}

// Action is what a Proxy does with a packet.
type Action int

// Actions on a packet.
const (
	Pass        Action = iota // forward the packet
	Drop                      // discard the packet
	CutBefore                 // close the connection without forwarding the packet
	CutAfter                  // forward the packet, then close the connection
	CutInside                 // forward the first half of the packet, then close the connection
	AckAndDrop                // discard a PUBLISH and acknowledge it on behalf of its recipient
	Split                     // forward the packet in two halves, with a delay between them
	DenyFilters               // discard a SUBSCRIBE and refuse all of its filters on behalf of the broker
)

// splitDelay keeps TCP from joining the halves again.
const splitDelay = 2 * time.Millisecond

// NewProxy starts a Proxy on 127.0.0.1 that forwards to the broker at target (host:port).
func NewProxy(t testing.TB, target string) *Proxy {
	p := &Proxy{target: target}
	p.start(t, p.serveConn)
	return p
}

// DropPubacks drops the next n PUBACKs from the broker to clients. If n is negative it drops all of them, and 0 drops none.
func (p *Proxy) DropPubacks(n int) { p.set(func() { p.drop = max(n, -1) }) }

// CutAfterPublishes forwards n more PUBLISH packets from clients and then closes the connection that sent the last one. If
// n is 0, no connection is closed.
func (p *Proxy) CutAfterPublishes(n int) {
	p.set(func() {
		if p.cutAt = 0; n > 0 {
			p.cutAt = p.counts.Publishes + n
		}
	})
}

// Stall stops or resumes reading and forwarding in both directions. New connections are still accepted, and stall too.
func (p *Proxy) Stall(stall bool) { p.set(func() { p.stalled = stall }) }

// Delay delays every packet by d, in both directions.
func (p *Proxy) Delay(d time.Duration) { p.set(func() { p.delay = d }) }

// Throttle limits each connection's client-to-broker traffic to rate bytes per second. A rate of 0 means no limit.
func (p *Proxy) Throttle(rate int) { p.set(func() { p.rate = rate }) }

// ThrottleDown is Throttle for broker-to-client traffic.
func (p *Proxy) ThrottleDown(rate int) { p.set(func() { p.downRate = rate }) }

// OnPublish sets the function that chooses the action for each PUBLISH from a client; nil means Pass. Calls to decide are
// serialized, and decide must not call the Proxy.
func (p *Proxy) OnPublish(decide func(Packet) Action) { p.set(func() { p.onPublish = decide }) }

// OnPacket sets the function that chooses the action for each packet in either direction; nil means Pass. up is true for
// packets from a client to the broker. decide is called only for packets that the other settings let pass. Calls are
// serialized, and decide must not call the Proxy.
func (p *Proxy) OnPacket(decide func(packet Packet, up bool) Action) {
	p.set(func() { p.onPacket = decide })
}

// Target returns the broker's host:port.
func (p *Proxy) Target() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.target
}

// SetTarget sets the host:port of the broker that new connections are forwarded to.
func (p *Proxy) SetTarget(addr string) { p.set(func() { p.target = addr }) }

// Counts returns the current counts.
func (p *Proxy) Counts() Counts {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.counts
}

// Await waits until ok returns true for the current counts. It fails the test after testkit.Timeout.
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
	p.tasks.Go(func() { // close both sides together
		select {
		case <-client.done:
		case <-ended:
		}
		client.end()
		broker.Close()
		p.set(func() {}) // wake goroutines in waitWhileStalled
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

// forward reads packets from one side and queues them for a goroutine that writes them to the other side after the delay.
// On EOF it closes the write half of the other side. Any other error closes the whole connection.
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
	case DenyFilters:
		body := append(slices.Clone(packet.body[:2]), slices.Repeat([]byte{0x80}, len(packet.Filters()))...)
		_, err = from.Write(append([]byte{Suback << 4, byte(len(body))}, body...))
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
		return net.ErrClosed // forward closes the connection after this packet is written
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
		case !up && packet.Type == Publish && packet.QoS() > 0:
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

// throttledReader limits reads to the proxy's rate for their direction. Each read returns at most 50 ms worth of data.
type throttledReader struct {
	io.Reader
	p      *Proxy
	client *peer
	up     bool
}

func (r *throttledReader) Read(b []byte) (int, error) {
	r.p.mu.Lock()
	rate := r.p.rate
	if !r.up {
		rate = r.p.downRate
	}
	r.p.mu.Unlock()
	if rate == 0 {
		return r.Reader.Read(b)
	}
	n, err := r.Reader.Read(b[:max(1, min(len(b), rate/20))])
	select {
	case <-time.After(time.Duration(n) * time.Second / time.Duration(rate)):
	case <-r.client.done:
	}
	return n, err
}
