package relay

import (
	"context"

	"postrider/internal/mqtt"
	"postrider/internal/record"
)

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
