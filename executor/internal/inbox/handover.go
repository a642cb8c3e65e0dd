package inbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"postrider/executor/internal/history"
	"postrider/executor/internal/inputstate"
	"postrider/executor/internal/runstate"
	"postrider/executor/internal/validate"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

// MaxHops limits how often an input is handed over, so that a routing loop cannot forward it forever.
const MaxHops = 8

// CommandRecord builds the record in which an input leaves this node. Every delivery path uses it. limit is the
// maximum size of a record's data.
func CommandRecord(a Arrival, node string, occurred int64, limit int) record.Record {
	return record.Record{
		Kind:        record.Command,
		Type:        a.Type,
		Data:        a.Data,
		Occurred:    occurred,
		Correlation: a.correlationID(),
		Causation:   a.Causation,
		Trace:       a.Trace,
		ToNode:      node,
		ToAgent:     a.Agent,
		ToRun:       a.Run,
		InputID:     a.ID,
		Hops:        a.Hops + 1,
		Expires:     a.Expires,
		Attributes:  a.attributesToSend(limit),
	}
}

// transport is how a command leaves this node.
type transport interface {
	// Send sends a command. A durable transport only wakes the relay, which sends what Store wrote.
	Send(ctx context.Context, r *record.Record) error
}

// durableTransport is a transport backed by the outbox. A stored command survives any failure until a broker accepts
// it, so the input may be marked as handed over before it is sent. Other transports must send first.
type durableTransport interface {
	transport
	// Store writes the command to the outbox. created identifies the local step that created it, if any.
	Store(ctx context.Context, tx *sqlite.Tx, tenant string, r record.Record, created outbox.Creator) error
}

// outboxTransport serves durable routes and inputs that are addressed to a node.
type outboxTransport struct{ notify func() }

// Send wakes the relay.
func (tr outboxTransport) Send(context.Context, *record.Record) error {
	tr.notify()
	return nil
}

// Store appends to the branch of the reserved run ~node, of which each tenant has one.
func (outboxTransport) Store(
	ctx context.Context, tx *sqlite.Tx, tenant string, r record.Record, created outbox.Creator,
) error {
	head, err := runstate.NodeHead(ctx, tx, tenant)
	if err != nil {
		return err
	}

	head, err = history.Append(ctx, tx, head, 0, []record.Record{r})
	if err != nil {
		return err
	}
	return outbox.SetCreator(ctx, tx, head.TailID, created)
}

// handOver sends unassigned inputs to other nodes. With a durable transport it stores and marks them in one
// transaction, and then sends. With any other it sends first and marks afterwards. An input whose agent is hosted here
// again is assigned to its run.
func handOver(ctx context.Context, store *sqlite.Store, tr transport, rows []int64) error {
	d, durable := tr.(durableTransport)
	if !durable {
		for _, row := range rows {
			if err := sendThenMark(ctx, store, tr, row); err != nil {
				return err
			}
		}
		return nil
	}

	var sent []record.Record
	err := store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		sent = sent[:0]
		for _, row := range rows {
			in, r, err := prepareHandOver(ctx, tx, row, false)
			if err != nil {
				return err
			}
			if r == nil {
				continue
			}

			creator := outbox.Creator{Branch: in.CreatedBranch, Step: in.CreatedStep}
			if err := d.Store(ctx, tx, in.Tenant, *r, creator); err != nil {
				return fmt.Errorf("store input %s for node %s: %w", in.ID, r.ToNode, err)
			}
			if err := markHandedOver(ctx, tx, in, r.ToNode); err != nil {
				return err
			}
			sent = append(sent, *r)
		}
		return nil
	})
	if err != nil {
		return err
	}

	for i := range sent {
		if err := tr.Send(ctx, &sent[i]); err != nil {
			return err
		}
	}
	return nil
}

func sendThenMark(ctx context.Context, store *sqlite.Store, tr transport, row int64) error {
	var in *unassigned
	var r *record.Record
	err := store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) (err error) {
		in, r, err = prepareHandOver(ctx, tx, row, true)
		return err
	})
	if err != nil {
		return err
	}
	if r == nil {
		return nil
	}

	if r.Expires != 0 {
		r.Expires = store.Wall(r.Expires)
	}
	if err := tr.Send(ctx, r); err != nil {
		// Delay the retry so that other runs go first, in case the broker rejects only this input.
		werr := store.Write(context.WithoutCancel(ctx), func(ctx context.Context, tx *sqlite.Tx) error {
			return inputstate.RetrySend(ctx, tx, row, record.Truncate(err.Error(), 1024))
		})
		return errors.Join(err, werr)
	}

	// Mark the input even if the session is ending.
	return store.Write(context.WithoutCancel(ctx), func(ctx context.Context, tx *sqlite.Tx) error {
		again, err := readUnassigned(ctx, tx, row)
		if err != nil {
			return err
		}
		if again == nil { // cancelled, or assigned to a local run; best effort allows it to be handled twice
			return nil
		}
		return markHandedOver(ctx, tx, in, r.ToNode)
	})
}

// prepareHandOver returns an unassigned input and the command that carries it. It returns nil if the input does not
// leave by this kind of transport. Where that applies, it has then assigned the input to its run, made it a dead
// letter, or postponed it because its agent is unknown or it waits for the clock.
func prepareHandOver(
	ctx context.Context, tx *sqlite.Tx, row int64, bestEffort bool,
) (*unassigned, *record.Record, error) {
	in, err := readUnassigned(ctx, tx, row)
	if err != nil {
		return nil, nil, err
	}
	if in == nil {
		return nil, nil, nil
	}

	to, err := Resolve(ctx, tx, in.Arrival)
	switch {
	case errors.Is(err, validate.ErrNotFound):
		reason := "agent " + in.Agent + " is not hosted here and has no route"
		return nil, nil, inputstate.Postpone(ctx, tx, row, unroutableDelay, reason)
	case err != nil:
		return nil, nil, err
	case tx.Downtime().InputWaitUS(row, in.Expires) != 0:
		return nil, nil, inputstate.Postpone(ctx, tx, row, time.Second, "")
	case in.Expires != 0 && in.Expires <= tx.SteadyUS:
		return nil, nil, MarkDead(ctx, tx, row, errors.New("expired before it was handed over"))
	case to.Local():
		return nil, nil, assignToRun(ctx, tx, in)
	case to.bestEffort != bestEffort:
		return nil, nil, nil // the other transport handles it
	case in.Hops >= MaxHops:
		return nil, nil, MarkDead(ctx, tx, row,
			fmt.Errorf("was handed over %d times; the nodes' routes form a loop", in.Hops))
	case len(to.dataToSend(in.Arrival)) > to.limit:
		return nil, nil, MarkDead(ctx, tx, row, tooLarge(in.Arrival, to))
	}

	sent := in.Arrival
	sent.Data = to.dataToSend(sent)

	// A repeated hand-over after a restore has the same time.
	r := CommandRecord(sent, to.node, cmp.Or(in.CreatedUS, tx.NowUS), to.limit)
	r.Key.Tenant = in.Tenant
	return in, &r, nil
}

// markHandedOver ends the inbox row of an input that left for another node, and records that outcome under the input's
// original ID and row.
func markHandedOver(ctx context.Context, tx *sqlite.Tx, in *unassigned, node string) error {
	if err := inputstate.HandOver(ctx, tx, in.row, HandOverPrefix+node); err != nil {
		return err
	}
	return RememberID(ctx, tx, in.Arrival, in.row, HandedOver)
}
