package relay

import (
	"context"

	"postrider/internal/record"
	"postrider/internal/retry"
)

// Folds ask what was shipped, and for events that did not reach them. The answers go out behind the live records, a little at a
// time, and nothing of it is written down: who does not get one asks again.
//
// When the broker does not take a burst, the rest of its range comes behind the other questions, one event at a time. An event
// that is not taken alone is left out. For the fold that is as if the broker had dropped it: after some times it asks for a mark.

const (
	waiting   = 256  // questions, at the most; more are dropped
	longestGo = 1024 // records of one answer before the next one's turn
)

// question is what a fold has asked of all nodes of a tenant, about one part.
type question struct {
	tenant string
	part   int
	record.Sync

	singly  bool  // the broker did not take a burst of the answer
	without int64 // nor the event with this LSN alone
}

// ask takes in what came on a sync topic.
func (r *Relay) ask(where record.Topic, payload []byte) {
	m, err := record.ParseSync(payload)
	if err != nil {
		if r.throttle.Allow("sync") {
			r.log.Warn("a fold's question cannot be read", "tenant", where.Tenant, "err", err)
		}
		return
	}
	r.put(question{tenant: where.Tenant, part: where.Part, Sync: m})
}

func (r *Relay) put(q question) {
	select {
	case r.questions <- q:
	default:
	}
}

// answer answers folds until ctx ends. Whatever becomes of that, the session goes on shipping.
func (s *session) answer(ctx context.Context) error {
	retry.Sleep(ctx, s.r.rest.left())
	for {
		if ctx.Err() != nil || s.conn.Err() != nil { // the other questions are the next session's
			<-ctx.Done()
			return nil
		}
		select {
		case <-ctx.Done():
			return nil
		case one := <-s.r.questions:
			err := guard(func() error { return s.reply(ctx, one) })()
			if ctx.Err() != nil && s.conn.Err() == nil {
				return nil
			}
			if err != nil && s.conn.Err() != nil {
				s.r.rest.begin(goodSession)
			}
			if err != nil && s.r.throttle.Allow("answer") {
				s.r.log.Warn("a fold gets no answer; it will ask again", "fold", one.Fold, "tenant", one.tenant, "err", err)
			}
		}
	}
}

func (s *session) reply(ctx context.Context, q question) error {
	if len(q.Ranges) == 0 {
		return s.replyHeads(ctx, q)
	}
	for i, g := range q.Ranges {
		if g.Node != s.r.box.Node() || record.Partition(q.tenant, g.Run) != q.part {
			continue
		}
		again, err := s.resend(ctx, q, g)
		if err != nil {
			if q.Ranges = q.Ranges[i+1:]; len(q.Ranges) > 0 {
				s.r.put(q)
			}
			if again != nil {
				s.r.put(*again)
			}
			return err
		}
		if again != nil { // the others' turn
			again.Ranges = append(again.Ranges, q.Ranges[i+1:]...)
			s.r.put(*again)
			return nil
		}
	}
	return nil
}

// replyHeads tells all folds how far was shipped since what one of them knows of.
func (s *session) replyHeads(ctx context.Context, q question) error {
	if s.r.noHeads.left() > 0 {
		return nil
	}
	var after record.Cursor
	for _, c := range q.After {
		if c.Node == s.r.box.Node() {
			after = c
		}
	}
	for more := true; more; {
		var h *record.Heads
		var err error
		if h, more, err = s.r.box.Heads(ctx, q.tenant, q.part, after); h == nil || err != nil {
			return err
		}
		s.yield(ctx)
		if err := s.deliver(ctx, wire{s.r.topics.Heads(q.tenant, q.part), h.Append(nil)}); err != nil {
			if notTaken(err) { // the questions about the other parts came with this one, and each would cost a connection
				s.r.noHeads.begin(2 * goodSession)
			}
			return err
		}
		after = record.Cursor{Node: h.Node, Epoch: h.Epoch, Seq: h.Seq}
	}
	return nil
}

// resend sends the events of a range, or the first of them. again asks for the rest, also after an error; nil: there is none.
func (s *session) resend(ctx context.Context, q question, g record.Range) (again *question, err error) {
	topic := s.r.topics.Resend(q.tenant, q.Fold, g.Node, g.Run)
	q.Ranges = []record.Range{g}
	rest := &q.Ranges[0]
	for sent := 0; sent <= longestGo; {
		a, err := s.r.box.Answer(ctx, q.tenant, *rest)
		if err != nil {
			return nil, err
		}
		var messages []wire
		var lsns []int64 // of each; 0: it is no event
		add := func(lsn int64, payload []byte) {
			messages, lsns = append(messages, wire{topic, payload}), append(lsns, lsn)
		}
		if a.Hole != nil {
			add(0, a.Hole.Append(nil))
		}
		for i := range a.Events {
			if e := &a.Events[i]; e.LSN != q.without {
				add(e.LSN, e.AppendCloudEvent(nil))
			}
		}
		if a.Upto >= g.To && a.Complete {
			add(0, (&record.Answered{Branch: g.Branch, From: g.From, To: g.To}).Append(nil))
		}
		s.yield(ctx)
		for i, n := 0, 1; i < len(messages); i += n {
			if !q.singly {
				n = burst(messages[i:])
			}
			if err := s.deliver(ctx, messages[i:i+n]...); err != nil {
				return q.after(err, lsns[i]), err
			}
		}
		if a.Upto >= g.To {
			return nil, nil
		}
		sent += len(messages)
		rest.From = a.Upto + 1
	}
	return &q, nil
}

// after is what is left of a question for one range when a burst failed that began with the event at lsn, or with none (0).
func (q *question) after(err error, lsn int64) *question {
	if !notTaken(err) || q.singly && lsn == 0 {
		return nil
	}
	if q.singly {
		q.without = lsn
	}
	q.singly, q.Ranges[0].From = true, max(q.Ranges[0].From, lsn)
	return q
}
