package relay

import (
	"context"
	"time"
)

// A PUBACK does not say that a command has arrived. Its receiver does, by a receipt, and until then it is sent again, with
// growing pauses: the receiver knows its LSN and counts it once.
//
//	sender                                                      receiver
//	outbox ─▶ command ─▶ PUBACK ─▶ unreceipted ──(again)──────▶ inbox, one commit
//	                                   retired ◀── receipt ◀── what became of it

// repeatEvery is how often it is looked for commands without a receipt.
const repeatEvery = time.Second

// answerBatch is how many commands are looked up at once.
const answerBatch = 64

// singlyFor is longer than any command waits for its next turn.
const singlyFor = 2 * time.Hour

// repeat sends commands again until ctx ends.
func (s *session) repeat(ctx context.Context) error {
	tick := time.NewTicker(repeatEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		if s.r.rest.left() > 0 {
			continue
		}
		err := guard(func() error { return s.repeatDue(ctx) })()
		if ctx.Err() != nil && s.conn.Err() == nil {
			return nil
		}
		if err != nil && s.conn.Err() != nil {
			s.r.rest.begin(goodSession)
		}
		if err != nil && s.r.throttle.Allow("repeat") {
			s.r.log.Warn("commands without a receipt are not sent again", "err", err)
		}
	}
}

// repeatDue sends a burst at a time, each as it is then: on a slow link the next may have expired meanwhile.
func (s *session) repeatDue(ctx context.Context) error {
	for most := answerBatch; ; {
		if s.r.singly.left() > 0 { // else those behind one that the broker hangs up over would lose their turn with it, each time
			most = 1
		}
		list, err := s.r.box.Unreceipted(ctx, most)
		if err != nil || len(list) == 0 {
			return err
		}
		var messages []wire
		for i := range list {
			if u := &list[i]; !u.Over {
				messages = append(messages, wire{s.r.topics.Of(&u.Record), u.AppendCloudEvent(nil)})
			}
			if n := burst(messages); n < len(messages) {
				list, messages = list[:i], messages[:n]
				break
			}
		}
		if most == answerBatch { // not for each of many small bursts
			s.yield(ctx)
		}
		most = min(2*len(list), answerBatch)
		// Noted first: were it after, a disk that takes nothing would have all of them sent with every look.
		if err := s.r.box.SentAgain(ctx, s.fence, list); err != nil {
			return err
		}
		if err := s.deliver(ctx, messages...); err != nil {
			if notTaken(err) {
				s.r.singly.begin(singlyFor)
			}
			return err
		}
	}
}
