package inbox

import (
	"context"
	"errors"
	"fmt"
	"time"

	"postrider/executor/internal/history"
	"postrider/executor/internal/validate"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

// MaxHops bounds how often an input is handed over: nodes whose routes form a circle would pass it on for ever.
const MaxHops = 8

// CommandRecord is the one form in which an input leaves this node, on every path.
func CommandRecord(a Arrival, node string, occurred int64) record.Record {
	return record.Record{Kind: record.Command, Type: a.Type, Data: a.Data, Occurred: occurred, Correlation: a.correlationID(), Causation: a.Causation, Trace: a.Trace,
		ToNode: node, ToAgent: a.Agent, ToRun: a.Run, InputID: a.ID, Hops: a.Hops + 1, Expires: a.Expires}
}

// transport is how a command leaves this node.
type transport interface {
	// Send has a command go. Of a durable way it only rings a bell: what is stored goes.
	Send(ctx context.Context, r *record.Record) error
}

// durableTransport is a way with an outbox behind it. What it stored goes when there is a broker, whatever comes between, and so
// an input may be retired before it is sent. Without Store, sending comes first.
type durableTransport interface {
	transport
	// Store puts the command into the outbox; created says which step of this node made it, if one did.
	Store(ctx context.Context, tx *sqlite.Tx, tenant string, r record.Record, created outbox.Creator) error
}

// outboxTransport is the way of every plain route, and of inputs that are addressed to a node.
type outboxTransport struct{ notify func() }

func (w outboxTransport) Send(context.Context, *record.Record) error { w.notify(); return nil }

// Store appends to the branch of the reserved run ~node, of which each tenant has one.
func (outboxTransport) Store(ctx context.Context, tx *sqlite.Tx, tenant string, r record.Record, created outbox.Creator) error {
	head, err := history.NodeHead(ctx, tx, tenant)
	if err != nil {
		return err
	}
	head, err = history.Append(ctx, tx, head, 0, []record.Record{r})
	if err != nil {
		return err
	}
	return outbox.SetCreator(ctx, tx, head.TailID, created)
}

// handOver passes inputs on by a way: store, retire, send by a durable one, the first two in one transaction, and send,
// retire by any other. What belongs here, since its agent is back, is given to its run.
func handOver(ctx context.Context, store *sqlite.Store, w transport, rows []int64) error {
	d, stored := w.(durableTransport)
	if !stored {
		for _, row := range rows {
			if err := sendThenMark(ctx, store, w, row); err != nil {
				return err
			}
		}
		return nil
	}
	var sent []record.Record
	err := store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		sent = sent[:0]
		for _, row := range rows {
			s, r, err := prepareHandOver(ctx, tx, row, false)
			if err != nil {
				return err
			}
			if r == nil {
				continue
			}
			if err := d.Store(ctx, tx, s.Tenant, *r, outbox.Creator{Branch: s.CreatedBranch, Step: s.CreatedStep}); err != nil {
				return fmt.Errorf("store input %s for node %s: %w", s.ID, r.ToNode, err)
			}
			if err := markHandedOver(ctx, tx, s, r.ToNode); err != nil {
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
		if err := w.Send(ctx, &sent[i]); err != nil {
			return err
		}
	}
	return nil
}

func sendThenMark(ctx context.Context, store *sqlite.Store, w transport, row int64) error {
	var s *unassigned
	var r *record.Record
	err := store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) (err error) {
		s, r, err = prepareHandOver(ctx, tx, row, true)
		return err
	})
	if err != nil || r == nil {
		return err
	}
	if r.Expires != 0 {
		r.Expires = store.Wall(r.Expires)
	}
	if err := w.Send(ctx, r); err != nil { // other runs go first next time: perhaps it is this one that no broker takes
		werr := store.Write(context.WithoutCancel(ctx), func(ctx context.Context, tx *sqlite.Tx) error {
			_, _, err := tx.Exec(ctx, `UPDATE inbox SET attempts = attempts + 1, next_us = ? + ? * min(60, attempts + 1), last_error = ?
				WHERE id = ? AND run IS NULL AND ended_us IS NULL`, tx.SteadyUS, time.Second.Microseconds(), validate.Truncate(err.Error(), 1024), row)
			return err
		})
		return errors.Join(err, werr)
	}
	return store.Write(context.WithoutCancel(ctx), func(ctx context.Context, tx *sqlite.Tx) error { // also when its session ends now
		if again, err := readUnassigned(ctx, tx, row); err != nil || again == nil {
			return err // cancelled, or its agent came back: it may be handled twice, as best effort says
		}
		return markHandedOver(ctx, tx, s, r.ToNode)
	})
}

// prepareHandOver decides what becomes of a stray: the command that it leaves as, or nil when it does not leave by this way,
// with all that comes of it done: it was given to its run, is a dead letter, or waits for somebody to know its agent.
func prepareHandOver(ctx context.Context, tx *sqlite.Tx, row int64, bestEffort bool) (*unassigned, *record.Record, error) {
	s, err := readUnassigned(ctx, tx, row)
	if err != nil || s == nil {
		return nil, nil, err
	}
	to, err := Resolve(ctx, tx, s.Arrival)
	switch {
	case errors.Is(err, validate.ErrNotFound):
		_, _, err = tx.Exec(ctx, "UPDATE inbox SET next_us = ?, last_error = ? WHERE id = ?", tx.SteadyUS+unroutableDelay.Microseconds(),
			"agent "+s.Agent+" is not hosted here, and has no route", row)
		return nil, nil, err
	case err != nil:
		return nil, nil, err
	case s.Expires != 0 && s.Expires <= tx.SteadyUS:
		return nil, nil, markDead(ctx, tx, row, "expired before it was handed over")
	case to.Local():
		return nil, nil, assignToRun(ctx, tx, s)
	case to.bestEffort != bestEffort:
		return nil, nil, nil // the other way's
	case s.Hops >= MaxHops:
		return nil, nil, markDead(ctx, tx, row, fmt.Sprintf("was handed over %d times; the routes of the nodes go round in a circle", s.Hops))
	case len(s.Data) > to.limit:
		return nil, nil, markDead(ctx, tx, row, tooLarge(s.Arrival, to).Error())
	}
	r := CommandRecord(s.Arrival, to.node, tx.NowUS)
	r.Key.Tenant = s.Tenant
	return s, &r, nil
}

// markDead makes a dead letter of a pending input.
func markDead(ctx context.Context, tx *sqlite.Tx, row int64, reason string) error {
	_, _, err := tx.Exec(ctx, "UPDATE inbox SET ended_us = ?, outcome = 'dead', reason = ? WHERE id = ?", tx.NowUS, reason, row)
	if err != nil {
		return fmt.Errorf("set input of row %d aside: %w", row, err)
	}
	return nil
}

// markHandedOver ends the inbox row of an input that left for another node. Row and id are the ones that it was stored under.
func markHandedOver(ctx context.Context, tx *sqlite.Tx, s *unassigned, node string) error {
	_, _, err := tx.Exec(ctx, "UPDATE inbox SET ended_us = ?, outcome = 'handed-over', reason = ?, next_us = NULL, last_error = NULL WHERE id = ?",
		tx.NowUS, HandOverPrefix+node, s.row)
	if err != nil {
		return fmt.Errorf("retire input %s: %w", s.ID, err)
	}
	return RememberID(ctx, tx, s.Arrival, s.row, HandedOver)
}
