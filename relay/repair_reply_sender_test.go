package relay

import (
	"fmt"
	"testing"

	"postrider/internal/record/control"
)

// After a rejection, every reply that was read is queued again exactly once. Only those that were in flight are isolated.
func TestRejectionQueuesUnsentRepliesAgain(t *testing.T) {
	t.Parallel()
	replyFor := func(run string) *reply {
		request := &syncRequest{Ranges: []control.Range{{Run: run, From: 1, To: 2}}}
		return &reply{request: request, messages: make([]message, 3), lsns: []int64{1, 2, 0}}
	}
	sent, partlySent := replyFor("sent"), replyFor("partly-sent")
	r := &repairer{syncRequests: newSyncQueue()}
	w := replySender{r: r, unsent: []*reply{partlySent, replyFor("a"), replyFor("b")}, next: 1,
		inFlight: []sentReply{{reply: sent, index: 1}, {reply: sent, index: 2}, {reply: partlySent}}}
	w.isolate()
	var got string
	for q := r.syncRequests.pop(); q != nil; q = r.syncRequests.pop() {
		got += fmt.Sprintf("%s from %d, isolated %t\n", q.Ranges[0].Run, q.Ranges[0].From, q.isolated)
	}
	const want = "a from 1, isolated false\nb from 1, isolated false\npartly-sent from 1, isolated true\nsent from 2, isolated true\n"
	if got != want {
		t.Errorf("got:\n%swant:\n%s", got, want)
	}
}
