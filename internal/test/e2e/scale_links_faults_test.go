//go:build faults

package e2e

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"postrider/internal/record"
	"postrider/internal/test/mqtttest"
)

// slowLinkRate is 64 kbit/s, in bytes a second.
const slowLinkRate = 8000

// meter is the link of one real node. It counts the bytes of all MQTT packets.
type meter struct {
	*mqtttest.Proxy
	node           string
	received, sent atomic.Int64
	foreign        atomic.Pointer[string] // the topic of a message that the node got although it concerns another
}

func newMeter(t testing.TB, broker, node string) *meter {
	m := &meter{Proxy: mqtttest.NewProxy(t, broker), node: node}
	m.OnPacket(func(p mqtttest.Packet, up bool) mqtttest.Action {
		if up {
			m.sent.Add(int64(len(p.Raw)))
			return mqtttest.Pass
		}

		m.received.Add(int64(len(p.Raw)))
		if p.Type == mqtttest.Publish && !concerns(p.Topic(), node) {
			m.foreign.Store(new(p.Topic()))
		}
		return mqtttest.Pass
	})
	return m
}

// concerns reports whether a topic names the node, or carries the requests to all nodes.
func concerns(topic, node string) bool {
	parsed, _ := record.Topics{}.Parse(topic)
	return parsed.Kind == record.SyncTopic || parsed.Node == node || slices.Contains(strings.Split(topic, "/"), node)
}

// lossyLink connects the fold to the broker. It acknowledges and drops the events of the inputs with lostPrefix, unless
// they are resent.
type lossyLink struct {
	*mqtttest.Proxy
	delivered atomic.Int64 // messages for the fold

	mu              sync.Mutex
	dropped, resent map[string]bool // by eventName
}

func newLossyLink(t testing.TB, broker string) *lossyLink {
	l := &lossyLink{Proxy: mqtttest.NewProxy(t, broker), dropped: map[string]bool{}, resent: map[string]bool{}}
	l.OnPacket(l.decide)
	return l
}

func (l *lossyLink) decide(p mqtttest.Packet, up bool) mqtttest.Action {
	if up || p.Type != mqtttest.Publish {
		return mqtttest.Pass
	}

	l.delivered.Add(1)
	if !bytes.Contains(p.Payload(), []byte(`"`+lostPrefix+"-")) {
		return mqtttest.Pass
	}
	e, err := record.ParseCloudEvent(p.Payload())
	if err != nil {
		return mqtttest.Pass
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	name := eventName(e.Node, e.Key.Run, int(e.LSN))
	if strings.Contains(p.Topic(), "/resend/") {
		l.resent[name] = true
		return mqtttest.Pass
	}
	l.dropped[name] = true
	return mqtttest.AckAndDrop
}

func eventName(node, run string, lsn int) string { return fmt.Sprintf("%s|%s|%d", node, run, lsn) }
