package relay_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/record/ingress"
	"postrider/relay"
)

// publishedOn returns the payloads that have reached the broker on the topics that contain level, and checks their size.
func (l *linkFixture) publishedOn(level string) (payloads [][]byte) {
	l.t.Helper()
	for _, p := range l.broker.Published() {
		if strings.Contains(p.Topic, level) {
			if payloads = append(payloads, []byte(p.Payload)); len(p.Payload) > record.MaxControlBytes {
				l.t.Errorf("%d bytes on %s", len(p.Payload), p.Topic)
			}
		}
	}
	return payloads
}

func TestHeadsAreAnnouncedOnlyAfterAShipment(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := newLinkFixture(t)
		l.export("r", "event", "last", 20)
		<-time.After(30 * time.Second)
		heads := l.publishedOn("/heads/")
		if len(heads) == 0 || !strings.Contains(string(heads[0]), `"event_lsn":2`) {
			t.Fatalf("heads after 30 s: %s", heads)
		}
		<-time.After(2 * time.Minute)
		if n := len(l.publishedOn("/heads/")) - len(heads); n != 0 {
			t.Errorf("an idle node sent %d heads messages", n)
		}
	})
}

// All folds receive every reply, whichever topics its request names.
func TestReplyReplacesTheAnnouncement(t *testing.T) {
	t.Parallel()
	for _, topics := range []string{"", "both", record.ReadsNamed} {
		synctest.Test(t, func(t *testing.T) {
			l, part := newLinkFixture(t), record.Partition("t", "r")
			l.export("r", "event", "last", 20)
			<-time.After(5 * time.Second)
			l.relay.Load().HandleSync("t", part, control.Sync{Fold: "f", Topics: topics})
			<-time.After(time.Minute)
			named := len(l.publishedOn(fmt.Sprintf("/heads/%d/%s", part, nodeName)))
			if all := len(l.publishedOn("/heads/")); named != 1 || all != 1 {
				t.Errorf("topics %q: %d heads messages, %d of them on the node's topic; want 1", topics, all, named)
			}
		})
	}
}

// Each range is a request of its own, and all arrive at once. One round trip for each would take 30 s.
func TestResendsArePipelinedAndNoneIsDropped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const folds = 600
		l := newLinkFixture(t)
		l.export("r", "event", "e", 20)
		l.degrade(fastLink, 1<<30)
		g := control.Range{Node: nodeName, Run: "r", Branch: l.show(runKey{"t", "r"}).Branch, From: 2, To: 2}
		for i := range folds {
			l.relay.Load().HandleSync("t", record.Partition("t", "r"), control.Sync{Fold: fmt.Sprint("f", i), Ranges: []control.Range{g}})
		}
		<-time.After(20 * roundTrip)
		if n := len(l.publishedOn("/resend/")); n != 2*folds {
			t.Errorf("%d messages after 20 round trips, want %d", n, 2*folds)
		}
	})
}

func TestLongStateIsSentInParts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const tenants = 150
		l := &linkFixture{node: newNodeWith(t, discardStep)}
		var keys []runKey
		for i := range tenants {
			keys = append(keys, runKey{fmt.Sprintf("%064d", i), "r"})
		}
		l.submit("worker", "go", "null", keys...)
		<-time.After(5 * time.Second)
		topics := record.Topics{Root: root}
		birth := newBirth(l.box, "", relay.Copy{Instance: "i"})
		birth.AssumeNothingRetained()
		receiver := relay.NewReceiver(l.box, &ingress.Ingress{Topics: topics, Node: nodeName}, mqtt.Options{}, nil, relay.ReceiverOptions{})
		l.runRelay(relay.New(l.box, topics, l.broker.dial, relay.Options{Birth: birth, Receiver: receiver, Poll: time.Second}))
		<-time.After(15 * time.Second)
		announced := map[string]bool{}
		for _, payload := range l.publishedOn("/state") {
			b, err := control.ParseBirth(payload)
			if err != nil {
				t.Fatal(err)
			}
			for _, tenant := range b.Tenants {
				announced[tenant] = true
			}
		}
		if len(announced) != tenants {
			t.Errorf("%d tenants were announced, want %d", len(announced), tenants)
		}
	})
}
