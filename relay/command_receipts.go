package relay

import (
	"context"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/record/ingress"
)

// receipts collects the outcomes of other nodes' commands, by destination.
type receipts map[receiptDestination]*record.Receipt

// receiptDestination is the node that awaits a receipt, and the form of topic on which its command arrived.
type receiptDestination struct {
	node string
	form topicForm
}

// commandSource identifies a command and the destination of its receipt.
type commandSource struct {
	to  receiptDestination
	key record.BranchKey
	lsn int64
}

func commandSources(in []ingress.Inbound) []commandSource {
	list := make([]commandSource, len(in))
	for i := range in {
		to := receiptDestination{in[i].FromNode, legacyForm}
		if in[i].Named {
			to.form = namedForm
		}
		list[i] = commandSource{to, in[i].From, in[i].LSN}
	}
	return list
}

func (r receipts) add(s commandSource, outcome record.Outcome) {
	if s.lsn == 0 || outcome == record.Waiting {
		return
	}

	m := r[s.to]
	if m == nil {
		m = &record.Receipt{}
		r[s.to] = m
	}

	if n := len(m.Items); n > 0 {
		last := &m.Items[n-1]
		sameBranch := last.Tenant == s.key.Tenant && last.Run == s.key.Run && last.Branch == s.key.Branch
		if sameBranch && last.Outcome == outcome {
			last.Ranges = append(last.Ranges, [2]int64{s.lsn, s.lsn})
			return
		}
	}

	m.Items = append(m.Items, record.ReceiptItem{
		Tenant:  s.key.Tenant,
		Run:     s.key.Run,
		Branch:  s.key.Branch,
		Ranges:  [][2]int64{{s.lsn, s.lsn}},
		Outcome: outcome,
	})
}

// sendReceipts reports the outcomes to the sending nodes. If a receipt is lost, the sender retries the command and gets
// a new receipt. x is nil at a device broker, which carries no commands.
func (x *peerExchange) sendReceipts(
	ctx context.Context, conn *mqtt.Subscriber, from []commandSource, outcomes []record.Outcome,
) error {
	if x == nil {
		return nil
	}

	all := receipts{}
	for i, o := range outcomes {
		all.add(from[i], o)
	}
	if len(all) == 0 {
		return nil
	}

	epoch, err := x.box.Epoch(ctx)
	if err != nil {
		return err
	}
	db, err := x.box.DB(ctx)
	if err != nil {
		return err
	}

	for to, m := range all {
		m.From, m.Epoch, m.DB = x.box.Node(), epoch, db
		topic := to.form.of(x.topics.Receipts(to.node), m.From)
		for _, part := range m.Split() {
			if err := conn.PublishQoS0(topic, part.Append(nil)); err != nil {
				return err
			}
		}
	}
	return nil
}

// observe learns what it can from a receipt or a node's state without the database, as soon as the message has arrived.
func (x *peerExchange) observe(topic record.Topic, payload []byte) {
	x.peers.observe(topic, payload)
	if topic.Kind == record.NodeStateTopic {
		x.followed.stateArrived(topic.Node)
	}
}

// apply stores the effects of a receipt or of a message from a state topic.
func (x *peerExchange) apply(
	ctx context.Context, conn *mqtt.Subscriber, topic record.Topic, payload []byte, retained bool,
) {
	var err error
	switch topic.Kind {
	case record.ReceiptsTopic:
		err = x.handleReceipt(ctx, conn, topic, payload)
	case record.NodeStateTopic:
		err = x.handleNodeState(ctx, topic, payload, retained)
	}

	if err != nil && ctx.Err() == nil && x.throttle.Allow("receipt") {
		x.log.Warn("receipt or node state could not be applied; unreceipted commands will be resent",
			"from", topic.Node, "err", err)
	}
}

// handleReceipt handles a message on a receipts topic: a receipt, a request for the node's state, or a message about a
// waiting command.
func (x *peerExchange) handleReceipt(
	ctx context.Context, conn *mqtt.Subscriber, topic record.Topic, payload []byte,
) error {
	m, err := record.ParseReceipt(payload)
	if err != nil {
		return err
	}

	if m.Announce {
		x.birth.announceAgain()
		return nil
	}
	if !x.acceptsReceipt(topic, &m) {
		return nil
	}
	if m.Waiting != nil || m.Release != nil {
		return x.handleOrderMessage(ctx, conn, topic, &m)
	}
	return x.applyReceipt(ctx, &m)
}

// handleNodeState handles a message on the state topic of any node, including this one.
func (x *peerExchange) handleNodeState(ctx context.Context, topic record.Topic, payload []byte, retained bool) error {
	if topic.Node == x.box.Node() && x.birth != nil {
		if err := x.birth.observe(ctx, payload, retained); err != nil {
			return err
		}
	}

	if b, err := control.ParseBirth(payload); err == nil && b.Node == topic.Node {
		return x.applyPeerState(ctx, &b)
	}
	return nil
}

// acceptsReceipt reports whether a receipt may be applied. Refusing one is always safe, because its commands are
// retried.
func (x *peerExchange) acceptsReceipt(topic record.Topic, m *record.Receipt) bool {
	err := topic.CheckWriter(m.From)
	if topic.Legacy() && x.topics.NoLegacy {
		err = record.ErrLegacyTopic
	}

	if err != nil {
		x.refusedReceipts.Inc()
		if x.throttle.Allow("refused receipt") {
			x.log.Warn("refused a receipt", "from", m.From, "err", err)
		}
		return false
	}

	// handleOrderMessage has its own rules for the form.
	return topic.Node == x.box.Node() && (m.Waiting != nil || m.Release != nil || x.expectsForm(topic, m.From))
}

// expectsForm reports whether a node's receipt may arrive on this form of topic. A peer that got only named commands
// sends only named receipts.
func (x *peerExchange) expectsForm(topic record.Topic, node string) bool {
	p := x.peers.get(node)
	return !topic.Legacy() || !p.readsNamed || p.sentLegacy
}
