package relay_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/outbox"
	"postrider/relay"
)

// hookedRelay is a relay that has shipped one run, and whose database reads a test can intercept.
type hookedRelay struct {
	*linkFixture
	log        testkit.Log
	beforeRead atomic.Pointer[func(query string)]
	stop       func()
}

func newHookedRelay(t *testing.T, key runKey) *hookedRelay {
	h := &hookedRelay{linkFixture: &linkFixture{node: newNode(t)}}
	box := outbox.New(testkit.OpenStore(t, h.store.Path(), nodeName, sqlite.Options{BeforeRead: func(query string) error {
		if hook := h.beforeRead.Load(); hook != nil {
			(*hook)(query)
		}
		return nil
	}}), nodeName)

	birth := newBirth(box, "", relay.Copy{Instance: "i"})
	birth.AssumeNothingRetained()
	receiver := relay.NewReceiver(box, &ingress.Ingress{Node: nodeName}, mqtt.Options{}, nil, relay.ReceiverOptions{})
	o := relay.Options{Birth: birth, Receiver: receiver, Logger: h.log.Logger()}
	h.stop = h.runRelay(relay.New(box, record.Topics{Root: root}, h.broker.dial, o))

	h.submit("worker", "go", "null", key)
	<-time.After(5 * time.Second)
	return h
}

// A stalled disk must not use up the time that a stopping node allows the broker.
func TestStoppingNodeAnnouncesItselfDespiteSlowReads(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := newHookedRelay(t, runKey{"t", "r"})
		h.beforeRead.Store(new(func(query string) {
			if strings.Contains(query, "first_epoch") {
				<-time.After(2 * time.Second)
			}
		}))
		h.stop()

		states := h.publishedOn("/state")
		last, err := control.ParseBirth(states[len(states)-1])
		if err != nil || last.Online || len(last.Last) != 1 || len(h.publishedOn("/heads/")) == 0 {
			t.Errorf("the last state is %+v: %v; log:\n%s", last, err, &h.log)
		}
	})
}

// The connection is lost while the relay looks for commands to retry, of which there are none.
func TestLostConnectionIsNotBlamedOnCommandRetries(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		key := runKey{"t", "r"}
		h := newHookedRelay(t, key)
		h.beforeRead.Store(new(func(query string) {
			if strings.Contains(query, "FROM unreceipted") && h.broker.connections() == 1 {
				h.broker.Cut()
				<-time.After(time.Millisecond) // until the session has noticed
			}
		}))
		h.submit("worker", "go", "null", key)
		<-time.After(3 * time.Second)

		h.relay.Load().HandleSync(key.tenant, record.Partition(key.tenant, key.run), control.Sync{Fold: "wall"})
		<-time.After(time.Second)
		replies, conns := len(h.publishedOn("/heads/")), h.broker.connections()
		if replies != 1 || conns != 2 || h.log.Count("unreceipted") > 0 {
			t.Errorf("got %d replies and %d connections, want 1 and 2; log:\n%s", replies, conns, &h.log)
		}
	})
}
