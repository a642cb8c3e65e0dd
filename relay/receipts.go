package relay

import (
	"context"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
)

// A PUBACK does not say that a command has arrived. Its receiver does, by a receipt, and until then it is sent again, with
// growing pauses: the receiver knows its LSN and counts it once.
//
//	sender                                                      receiver
//	outbox ─▶ command ─▶ PUBACK ─▶ unreceipted ──(again)──────▶ inbox, one commit
//	                                   retired ◀── receipt ◀── what became of it

// repeatEvery is how often it is looked for commands without a receipt.
const repeatEvery = time.Second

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

// singlyFor is longer than any command waits for its next turn.
const singlyFor = 2 * time.Hour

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

// answerBatch is how many commands are looked up at once.
const answerBatch = 64

// receipts gathers what became of the commands of other nodes, by sender.
type receipts map[string]*record.Receipt

// sender is who waits for a receipt.
type sender struct {
	node string
	key  record.BranchKey
	lsn  int64
}

func senders(in []record.Inbound) []sender {
	list := make([]sender, len(in))
	for i := range in {
		list[i] = sender{in[i].FromNode, in[i].From, in[i].LSN}
	}
	return list
}

func (r receipts) add(s sender, outcome record.Outcome) {
	if s.lsn == 0 {
		return
	}
	m := r[s.node]
	if m == nil {
		m = &record.Receipt{}
		r[s.node] = m
	}
	if n := len(m.Items); n > 0 {
		last := &m.Items[n-1]
		if last.Tenant == s.key.Tenant && last.Run == s.key.Run && last.Branch == s.key.Branch && last.Outcome == outcome {
			last.Ranges = append(last.Ranges, [2]int64{s.lsn, s.lsn})
			return
		}
	}
	m.Items = append(m.Items, record.ReceiptItem{Tenant: s.key.Tenant, Run: s.key.Run, Branch: s.key.Branch, Ranges: [][2]int64{{s.lsn, s.lsn}}, Outcome: outcome})
}

// say tells the senders. One that does not hear it sends again, and is told again.
func (v *Receiver) say(ctx context.Context, conn *mqtt.Subscriber, from []sender, outcomes []record.Outcome) error {
	all := receipts{}
	for i, o := range outcomes {
		all.add(from[i], o)
	}
	if len(all) == 0 {
		return nil
	}
	epoch, err := v.box.Epoch(ctx)
	if err != nil {
		return err
	}
	for node, m := range all {
		m.From, m.Epoch = v.box.Node(), epoch
		if err := conn.Say(v.inlets.Topics.Receipts(node), m.Append(nil)); err != nil {
			return err
		}
	}
	return nil
}

// hear takes in a receipt, or the birth of a node that may have forgotten what it gave receipts for.
func (v *Receiver) hear(ctx context.Context, where record.Topic, payload []byte) {
	var err error
	switch where.Kind {
	case record.ReceiptsTopic:
		var m record.Receipt
		if m, err = record.ParseReceipt(payload); err == nil {
			_, err = v.box.Receipted(ctx, &m)
		}
	case record.NodeStateTopic:
		b, no := record.ParseBirth(payload)
		if no != nil || b.Node != where.Node || !b.Online || v.lives[b.Node] >= b.Epoch {
			return
		}
		var again int64
		if again, err = v.box.Reborn(ctx, b.Node, b.Epoch); err == nil {
			v.lives[b.Node] = b.Epoch
		}
		if again > 0 {
			v.log.Info("a node began a new life: its commands are sent again", "receiver", b.Node, "epoch", b.Epoch, "commands", again)
		}
	}
	if err != nil && v.throttle.Allow("receipt") {
		v.log.Warn("what a node says of this one's commands is not taken in; they are sent again", "from", where.Node, "err", err)
	}
}
