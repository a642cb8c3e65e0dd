package mqtttest

import (
	"bufio"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// The limits that a Cloud enforces. Each is the stricter of the quotas of AWS IoT Core and Azure Event Grid.
const (
	cloudFiltersPerSubscribe = 8
	cloudSubscribesPerSecond = 5 // SUBSCRIBE and UNSUBSCRIBE packets together
	cloudSubscriptions       = 50
	cloudInFlight            = 100
	cloudPublishesPerSecond  = 100
	cloudPayloadBytes        = 128 << 10
	cloudTopicLevels         = 8
	cloudTopicBytes          = 256
	cloudRetainedPerSecond   = 1 // per topic; AWS has such a quota, but the figure is assumed

	// cloudDelay is how long after its SUBACK a subscription takes effect, and how much later its retained message arrives.
	// AWS documents both delays, but not their length.
	cloudDelay = 200 * time.Millisecond
)

// Limit names a rule of a Cloud that a client can exceed.
type Limit string

// Exceeding one of these limits closes the connection.
const (
	FiltersPerSubscribe Limit = "filters per SUBSCRIBE"
	SubscribeRate       Limit = "subscribe requests per second"
	Subscriptions       Limit = "subscriptions per session"
	PayloadSize         Limit = "payload size"
	TopicSize           Limit = "topic levels or length"
)

// A PUBLISH that exceeds one of these limits is discarded without a PUBACK.
const (
	InFlight     Limit = "publishes in flight"
	PublishRate  Limit = "publishes per second"
	RetainedRate Limit = "retained publishes per second and topic"
)

// Cloud is a proxy that makes a broker behave like a cloud service. It enforces each [Limit]. A subscription takes effect
// some time after its SUBACK. A retained message arrives later still, and only if the filter is exactly its topic.
//
// It does not limit traffic from the broker to clients, connection rates or the lifetime of sessions, and it grants every
// subscription. It understands MQTT 3.1.1, and MQTT 5 packets without properties.
type Cloud struct {
	server
	target string

	// guarded by server.mu
	now      func() time.Time // the clock for the rate limits
	exceeded map[Limit]int
	sessions map[string]map[string]bool // the filters of each client ID
	retained map[string]*rateWindow     // by topic
}

// NewCloud starts a Cloud on 127.0.0.1 that forwards to the broker at target (host:port).
func NewCloud(t testing.TB, target string) *Cloud {
	c := &Cloud{target: target, now: time.Now, exceeded: map[Limit]int{}, sessions: map[string]map[string]bool{}, retained: map[string]*rateWindow{}}
	c.start(t, c.serveConn)
	return c
}

// Exceeded returns how often each limit has been exceeded. Limits that were always kept are absent.
func (c *Cloud) Exceeded() map[Limit]int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.exceeded)
}

// rateWindow holds the times of the requests that were allowed in the last second.
type rateWindow []time.Time

func (w *rateWindow) allow(now time.Time, limit int) bool {
	*w = slices.DeleteFunc(*w, func(t time.Time) bool { return now.Sub(t) >= time.Second })
	if len(*w) >= limit {
		return false
	}
	*w = append(*w, now)
	return true
}

// cloudConn is one connection through a Cloud. Several goroutines write to each side, one whole packet per Write.
type cloudConn struct {
	*Cloud
	client *peer
	broker net.Conn

	// guarded by server.mu
	clientID              string
	properties            int // bytes of an empty property list: 1 in MQTT 5, otherwise 0
	inFlight              int
	publishes, subscribes rateWindow
	awaitsRetained        map[string]bool // filters whose retained message has not arrived yet
}

func (c *Cloud) serveConn(client *peer) {
	broker, err := net.Dial("tcp", c.target)
	if err != nil {
		return
	}
	conn := &cloudConn{Cloud: c, client: client, broker: broker, awaitsRetained: map[string]bool{}}
	var down sync.WaitGroup
	down.Go(func() {
		defer client.end()
		conn.forwardDown()
	})
	conn.forwardUp()
	client.end()
	// Closing with unread data would reset the connection, and the broker could lose the client's last packets.
	_ = broker.(*net.TCPConn).CloseWrite()
	_ = broker.SetReadDeadline(time.Now().Add(time.Second))
	down.Wait()
	broker.Close()
}

// forwardUp forwards the client's packets until the connection ends or must be closed.
func (c *cloudConn) forwardUp() {
	later, flush := delayLine(c.broker)
	defer flush() // an acknowledged subscription must reach the session even if the client leaves
	for r := bufio.NewReader(c.client); ; {
		p, err := ReadPacket(r)
		if err != nil {
			return
		}
		switch c.check(p) {
		case "":
		case InFlight, PublishRate, RetainedRate:
			continue
		default:
			return
		}
		switch p.Type {
		case Subscribe:
			_, granted := p.filters(c.properties)
			body := slices.Concat(p.body[:2+c.properties], granted)
			later(p.Raw)
			_, err = c.client.Write(append([]byte{Suback << 4, byte(len(body))}, body...))
		case Unsubscribe:
			later(p.Raw) // it must not overtake a SUBSCRIBE
		case Disconnect:
			flush()
			_, _ = c.broker.Write(p.Raw)
			return
		default:
			_, err = c.broker.Write(p.Raw)
		}
		if err != nil {
			return
		}
	}
}

// check accounts for a packet from the client. It returns the limit that the packet exceeds, or "".
func (c *cloudConn) check(p Packet) (exceeded Limit) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch p.Type {
	case Connect:
		c.clientID, c.properties = p.connect()
	case Publish:
		exceeded = c.checkPublish(p)
	case Subscribe, Unsubscribe:
		exceeded = c.checkFilters(p)
	}
	if exceeded != "" {
		c.exceeded[exceeded]++
	}
	return exceeded
}

func (c *cloudConn) checkPublish(p Packet) Limit {
	topic := p.Topic()
	if p.Retain() && c.retained[topic] == nil {
		c.retained[topic] = &rateWindow{}
	}
	switch {
	case topicTooLarge(topic):
		return TopicSize
	case len(p.Payload()) > cloudPayloadBytes:
		return PayloadSize
	case c.inFlight >= cloudInFlight:
		return InFlight
	case !c.publishes.allow(c.now(), cloudPublishesPerSecond):
		return PublishRate
	case p.Retain() && !c.retained[topic].allow(c.now(), cloudRetainedPerSecond):
		return RetainedRate
	}
	if p.QoS() > 0 {
		c.inFlight++
	}
	return ""
}

func (c *cloudConn) checkFilters(p Packet) Limit {
	filters, _ := p.filters(c.properties)
	session := map[string]bool{}
	maps.Copy(session, c.sessions[c.clientID])
	for _, f := range filters {
		if p.Type == Subscribe {
			session[f], c.awaitsRetained[f] = true, true
		} else {
			delete(session, f)
		}
	}
	switch {
	case p.Type == Subscribe && len(filters) > cloudFiltersPerSubscribe:
		return FiltersPerSubscribe
	case slices.ContainsFunc(filters, topicTooLarge):
		return TopicSize
	case len(session) > cloudSubscriptions:
		return Subscriptions
	case !c.subscribes.allow(c.now(), cloudSubscribesPerSecond):
		return SubscribeRate
	}
	c.sessions[c.clientID] = session
	return ""
}

func topicTooLarge(topic string) bool {
	return len(topic) > cloudTopicBytes || strings.Count(topic, "/") >= cloudTopicLevels
}

// forwardDown forwards the broker's packets until the broker closes the connection. It ignores write errors, because
// forwardUp notices when the client has left.
func (c *cloudConn) forwardDown() {
	later, flush := delayLine(c.client)
	defer flush()
	for r := bufio.NewReader(c.broker); ; {
		p, err := ReadPacket(r)
		if err != nil {
			return
		}
		exact := false
		c.set(func() {
			switch {
			case p.Type == Connack && len(p.body) > 0 && p.body[0]&1 == 0: // no session is present
				delete(c.sessions, c.clientID)
			case p.Type == Puback, p.Type == pubrec:
				c.inFlight--
			case p.Type == Publish && p.Retain():
				exact = c.awaitsRetained[p.Topic()]
				delete(c.awaitsRetained, p.Topic())
			}
		})
		switch {
		case p.Type == Suback: // forwardUp has answered already
		case p.Type != Publish || !p.Retain():
			_, _ = c.client.Write(p.Raw)
		case exact:
			later(p.Raw)
		case p.QoS() > 0:
			_, _ = c.broker.Write([]byte{Puback << 4, 2, byte(p.ID() >> 8), byte(p.ID())})
		}
	}
}

// delayLine returns a function that writes packets to conn in order, each after cloudDelay. flush writes the waiting
// packets at once and ends the line; it may be called more than once.
func delayLine(conn net.Conn) (later func(raw []byte), flush func()) {
	queue, hurry := make(chan delayedPacket, cloudSubscriptions), make(chan struct{})
	var writer sync.WaitGroup
	writer.Go(func() {
		for p := range queue {
			select {
			case <-time.After(time.Until(p.due)):
			case <-hurry:
			}
			_ = p.write(conn) // the connection's reader notices a failure
		}
	})
	later = func(raw []byte) { queue <- delayedPacket{due: time.Now().Add(cloudDelay), raw: raw} }
	return later, sync.OnceFunc(func() {
		close(hurry)
		close(queue)
		writer.Wait()
	})
}

// pubrec is the packet type that acknowledges a PUBLISH at QoS 2.
const pubrec = 5

// connect returns the client ID of a CONNECT, and the length of an empty property list in its protocol version.
func (p Packet) connect() (clientID string, properties int) {
	if len(p.body) > 6 && p.body[6] == 5 {
		properties = 1
	}
	clientID, _ = cutString(p.body[min(10+properties, len(p.body)):])
	return clientID, properties
}

// filters returns the topic filters of a SUBSCRIBE or UNSUBSCRIBE, and for a SUBSCRIBE the QoS of each.
func (p Packet) filters(properties int) (filters []string, qos []byte) {
	for rest := p.body[min(2+properties, len(p.body)):]; len(rest) > 0; {
		var filter string
		filter, rest = cutString(rest)
		filters = append(filters, filter)
		if p.Type == Subscribe && len(rest) > 0 {
			qos, rest = append(qos, rest[0]), rest[1:]
		}
	}
	return filters, qos
}

// cutString splits a length-prefixed string from the front of b.
func cutString(b []byte) (s string, rest []byte) {
	if len(b) < 2 {
		return "", nil
	}
	n := min(len(b), 2+int(b[0])<<8+int(b[1]))
	return string(b[2:n]), b[n:]
}
