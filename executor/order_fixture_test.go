package executor

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"postrider/executor/admin"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/outbox"
)

// commandLink is a sending and a receiving node. The test takes the part of their relays and of the broker. It must run
// in a synctest bubble, in which sleeping advances the nodes' clocks.
type commandLink struct {
	t        *testing.T
	from, to *node
	lose     func() bool // decides whether a receipt or report is lost
}

func newCommandLink(t *testing.T) *commandLink {
	l := &commandLink{t: t, lose: func() bool { return false }}
	l.replaceSender()
	l.replaceReceiver()
	return l
}

func (l *commandLink) replaceSender() {
	<-time.After(time.Second) // for a new epoch
	l.from = newNode(l.t, singleAgent(scripted), routed("valve=n2"))
}

func (l *commandLink) replaceReceiver() {
	<-time.After(time.Second)
	agents := singleAgent(adder)
	agents["valve"] = agents["a"]
	l.to = newNode(l.t, agents, noBackoff)
}

func (n *node) newOutbox() *outbox.Outbox { return outbox.New(n.store, n.node) }

func (l *commandLink) lease() (*outbox.Outbox, int64) {
	box := l.from.newOutbox()
	fence, err := box.Lease(l.t.Context(), "test")
	testkit.Must(l.t, err)
	return box, fence
}

// command makes a run send one command to run v. extra has further JSON members, each after a comma.
func (l *commandLink) command(run, typ, extra string) {
	l.from.Send("a", run, "", fmt.Sprintf(`{"commands":[{"agent":"valve","run":"v","type":%q%s}]}`, typ, extra))
	l.from.settle()
}

// handOver is like command, but the command queues behind an input of type t, so both leave through ~node.
func (l *commandLink) handOver(run, typ string) {
	l.from.Send("valve", "v", "", "{}")
	l.from.Send("a", run, "", fmt.Sprintf(`{"commands":[{"agent":"valve","run":"v","type":%q}]}`, typ))
	l.from.workOn(run)
	l.from.settle()
}

// row selects the row of a table that has the given type.
func (l *commandLink) row(n *node, table, typ string) admin.Selection {
	return admin.Selection{Rows: []int64{n.Number("SELECT id FROM "+table+" WHERE type = ?", typ)}}
}

// transmissions are commands on their way to the receiver.
type transmissions []record.Record

// only returns the transmissions of the given types, in that order.
func (list transmissions) only(types ...string) (out transmissions) {
	for _, typ := range types {
		out = append(out, list[slices.IndexFunc(list, func(r record.Record) bool { return r.Type == typ })])
	}
	return out
}

// inFlight returns the first transmissions of the pending commands, without storing their PUBACKs.
func (l *commandLink) inFlight() (list transmissions) {
	list, _ = l.drain()
	return list
}

func (l *commandLink) drain() (list transmissions, acks []outbox.Shipped) {
	for _, it := range l.from.Pending() {
		s := outbox.Shipped{Branch: it.Branch, LSN: it.LSN, Bytes: it.Bytes, Recorded: it.Recorded}
		switch {
		case it.Kind != record.Command || it.Withheld:
		case l.from.newOutbox().Expired(&it.Record):
			s.Expired = []int64{it.LSN}
		default:
			s.Commands = []outbox.Awaited{{LSN: it.LSN, Receiver: it.ToNode}}
			list = append(list, it.Record)
		}
		acks = append(acks, s)
	}
	return list, acks
}

// ship is like inFlight, but then stores the PUBACKs.
func (l *commandLink) ship() transmissions {
	list, acks := l.drain()
	box, fence := l.lease()
	testkit.Must(l.t, box.Ack(l.t.Context(), fence, acks))
	return list
}

// resend returns the resends that are due.
func (l *commandLink) resend() (list transmissions) {
	box, fence := l.lease()
	due, err := box.Unreceipted(l.t.Context(), 1000)
	testkit.Must(l.t, err)
	testkit.Must(l.t, box.SentAgain(l.t.Context(), fence, due))

	for _, u := range due {
		if !u.Over {
			list = append(list, u.Record)
		}
	}
	return list
}

// arrive stores transmissions at the receiver, by way of their wire format, and returns their receipts to the sender.
func (l *commandLink) arrive(list transmissions) {
	decoder := ingress.Ingress{Node: "n2"}
	var in []ingress.Inbound
	for _, r := range list {
		in = append(in, decoder.Decode(decoder.Topics.Of(&r), r.AppendCloudEvent(nil), false)...)
	}
	l.receipt(in, l.to.Deliver(in...))
}

// deliver is like arrive, and lets the receiver consume and confirm what it can.
func (l *commandLink) deliver(list transmissions) {
	l.arrive(list)
	l.to.settle()

	released, outcomes, err := l.to.newOutbox().TakeReleased(l.t.Context())
	testkit.Must(l.t, err)
	l.receipt(released, outcomes)
}

func (l *commandLink) emptyReceipt() *record.Receipt {
	s, err := l.to.newOutbox().Standing(l.t.Context())
	testkit.Must(l.t, err)
	return &record.Receipt{From: "n2", Epoch: s.Epoch, DB: s.DB}
}

func (l *commandLink) receipt(list []ingress.Inbound, outcomes []record.Outcome) {
	m := l.emptyReceipt()
	for i, in := range list {
		if outcomes[i] != record.Waiting && !l.lose() {
			m.Items = append(m.Items, record.ReceiptItem{
				Tenant: "d", Run: in.From.Run, Branch: in.From.Branch,
				Ranges: [][2]int64{{in.LSN, in.LSN}}, Outcome: outcomes[i],
			})
		}
	}
	_, err := l.from.newOutbox().Receipted(l.t.Context(), m)
	testkit.Must(l.t, err)
}

// report reports each waiting stream once, and applies the answers.
func (l *commandLink) report() {
	ctx, box := l.t.Context(), l.to.newOutbox()
	for w := (ingress.Waiting{}); ; {
		var err error
		w, err = box.NextWaiting(ctx, w)
		testkit.Must(l.t, err)
		if w.Node == "" {
			return
		}

		m := l.emptyReceipt()
		m.Waiting, m.Resend = &w.Position, true
		release, err := l.from.newOutbox().AnswerWaiting(ctx, m)
		testkit.Must(l.t, err)
		if release && !l.lose() {
			testkit.Must(l.t, box.EndWait(ctx, w))
		}
	}
}

// round is one report and all that follows from it, without the passage of time.
func (l *commandLink) round() {
	l.report()
	l.deliver(append(l.ship(), l.resend()...))
}

// announce applies the receiver's birth at the sender.
func (l *commandLink) announce() {
	m := l.emptyReceipt()
	birth := control.Birth{Node: m.From, Epoch: m.Epoch, DB: m.DB, Online: true}
	_, _, err := l.from.newOutbox().ReceiverAnnounced(l.t.Context(), &birth)
	testkit.Must(l.t, err)
}

// backUp backs up a node, and returns a function that restores it.
func (l *commandLink) backUp(n *node) (restore func()) {
	path := filepath.Join(l.t.TempDir(), "backup.db")
	_, err := sqlite.Backup(l.t.Context(), n.path, path, nil)
	testkit.Must(l.t, err)
	return func() { n.restore(l.t, path, n.agents, n.o) }
}

// rekey restores the sender in place, which gives its pending records new keys.
func (l *commandLink) rekey() (newKeys int64) {
	n := l.from
	epoch := n.Number("SELECT epoch FROM meta")
	testkit.Must(l.t, n.store.Close())

	out, err := sqlite.Restore(l.t.Context(), n.path, n.path, RenewRestored, sqlite.RestoreOptions{
		LookUpEpoch: func(context.Context, string) (int64, error) { return epoch, nil },
	})
	testkit.Must(l.t, err)
	n.open(l.t, n.agents, n.o)
	return out.NewKeys
}

func (l *commandLink) crashReceiver() { l.to.restart(l.t, l.to.agents, l.to.o) }

// consumed returns the types of the consumed commands, in order and separated by spaces.
func (l *commandLink) consumed() string {
	return l.to.Value(`SELECT group_concat(type, ' ' ORDER BY consumed_step) FROM inbox
		WHERE consumed_step IS NOT NULL AND type <> 't'`)
}

func (l *commandLink) wantConsumed(want string) {
	l.t.Helper()
	if got := l.consumed(); got != want {
		l.t.Fatalf("consumed %q, want %q", got, want)
	}
}

func (l *commandLink) wantRows(n *node, from string, want int64) {
	l.t.Helper()
	if got := n.Number("SELECT count(*) FROM " + from); got != want {
		l.t.Fatalf("%s has %d rows, want %d", from, got, want)
	}
}
