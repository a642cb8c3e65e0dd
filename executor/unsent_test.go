package executor

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/internal/test/testkit"
	"postrider/outbox"
)

const (
	expiringOff  = `"messages": [{"topic": "valve", "text": "OFF", "expires_in": "1h"}]`
	reportsQuery = "SELECT group_concat(CAST(data AS TEXT), ' ') FROM outbox WHERE type LIKE 'postrider.%.expired'"
	valveReport  = `{"run":"r","topic":"valve","count":1}`
)

// mustReport lets time pass, and checks the data of all events about expired records.
func (n *expiringNode) mustReport(after time.Duration, want ...string) {
	n.T.Helper()
	n.clock.Advance(after)
	for more := true; more; {
		var err error
		if more, err = n.unsent.runBatch(context.Background()); err != nil {
			n.T.Fatalf("%v", err)
		}
	}
	if got := n.Value(reportsQuery); got != strings.Join(want, " ") {
		n.T.Fatalf("the reports are %s, want %s", got, want)
	}
}

// skipExpired acknowledges the pending records as the relay does.
func (n *expiringNode) skipExpired() {
	box := outbox.New(n.store, "n1")
	n.drain(100)
	for _, it := range n.out {
		s := outbox.Shipped{Branch: it.Branch, LSN: it.LSN, Bytes: it.Bytes, Recorded: it.Recorded}
		if box.Expired(&it.Record) {
			s.Expired = []int64{it.LSN}
		}
		testkit.Must(n.T, box.Ack(context.Background(), n.fence, []outbox.Shipped{s}))
	}
	n.session()
}

func TestExpiredMessageIsReportedOnce(t *testing.T) {
	t.Parallel()
	n := newExpiringNode(t)
	restart := func() { n.crash(t, func() error { return nil }) }
	n.do("sent", "1", "{"+expiringOff+"}")
	n.ship()
	n.do("rewound", "1", "{"+expiringOff+"}")
	n.do("r", "1", "{"+expiringOff+"}")
	n.mustReport(30 * time.Minute)
	n.Rewind("rewound", 0)
	n.mustReport(time.Hour, valveReport)

	restart()
	n.mustReport(time.Hour, valveReport)
	n.skipExpired()
	restart()
	n.mustReport(time.Hour, valveReport)

	// The next message expires while the node is down, and the relay is the first to notice.
	n.do("r", "2", "{"+expiringOff+"}")
	n.clock.Advance(2 * time.Hour)
	n.skipExpired()
	restart()
	n.mustReport(0, valveReport, valveReport)

	n.takeBackup(t)
	n.restore(t)
	n.mustReport(time.Hour, valveReport, valveReport)
}

func TestExpiryReportsReachTheFold(t *testing.T) {
	t.Parallel()
	for _, handOver := range []bool{false, true} {
		n := newExpiringNode(t)
		f := newExpiryFold(t, n)
		if handOver { // the branch of ~node then starts with a command
			n.Send("b@n2", "x", "1", "{}")
		}
		n.do("r", "1", `{"commands": [{"agent": "b@n2", "run": "y", "type": "t", "expires_in": "1h"}], `+expiringOff+"}")
		n.mustReport(2*time.Hour, `{"run":"r","to":"b@n2","count":1}`, valveReport)

		for i, change := range []func(){
			func() { n.takeBackup(t) },
			func() { n.restore(t) }, // the reports are pending again
			func() { n.Rewind("r", 0) },
			func() { n.takeBackup(t); n.restore(t) },
			func() { n.age(2) },
		} {
			change()
			f.sync()
			f.mustShow("")
			if got := f.value("SELECT count(*) FROM events WHERE type LIKE '%.expired' AND subject = 'r'"); got != "2" {
				t.Fatalf("hand-over %t: the fold shows %s reports after change %d, want 2", handOver, got, i)
			}
		}
	}
}

func TestExpiryReportsAreBoundedAndLeaveStepsAlone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log testkit.Log
		steps := 0
		n := newNode(t, singleAgent(func(context.Context, agent.Step) (e agent.Effects, _ error) {
			steps++
			<-time.After(10 * time.Second)
			for i := range 200 {
				m := agent.Message{Topic: fmt.Sprint("valve/", i%50), Payload: []byte("OFF"), ExpiresIn: time.Second}
				e.Messages = append(e.Messages, m)
			}
			return e, nil
		}), Options{Logger: log.Logger(), Poll: time.Second})
		n.SendMany(3, 1)
		n.start(t)

		for _, want := range []string{"21 200", "42 600"} {
			advance(50 * time.Second)
			got := n.Value(`SELECT count(*) || ' ' || sum(CAST(data AS TEXT) ->> 'count')
				FROM outbox WHERE type = 'postrider.message.expired'`)
			if got != want {
				t.Errorf("events and their total count are %s, want %s", got, want)
			}
		}
		if steps != 3 || log.Count("messages expired") != 42 || log.Count("OFF") != 0 {
			t.Errorf("%d steps, want 3 and 42 lines without a payload:\n%s", steps, &log)
		}
	})
}
