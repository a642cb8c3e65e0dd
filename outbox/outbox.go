// Package outbox is the durable queue between executor and relay. Append writes a step's records inside the step's own
// transaction; Drain hands out what is pending without removing it, ascending by LSN within a branch, branches and
// tenants in turn, a parent's kept prefix before its child; Ack moves a branch's shipped mark once the broker has
// confirmed. A record is pending while shipped < LSN ≤ exportable of its branch; a rewind lowers exportable, and
// what lies beyond is withheld. Every write of a relay names the fence of its lease and changes nothing under a newer
// one.
package outbox

import (
	"context"
	"errors"
	"fmt"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// ErrFenced: a newer lease exists; nothing was changed.
var ErrFenced = errors.New("a newer relay holds the lease")

// ErrNotNow: the database takes nothing, for a reason that may pass: a full disk, an I/O error, another process.
var ErrNotNow = errors.New("the database takes nothing now")

// Outbox reads and writes the outbox tables of one database. It is safe for concurrent use.
type Outbox struct {
	store *sqlite.Store
	node  string
}

// New returns the outbox of node's database.
func New(store *sqlite.Store, node string) *Outbox { return &Outbox{store: store, node: node} }

// GiveWay is for a relay, every few records: a step of this process that comes now and then has the processor first.
func (o *Outbox) GiveWay() { o.store.GiveWay() }

// Head is the end of a branch: where the next record goes.
type Head struct {
	Branch   int64 // row id
	LSN      int64
	EventLSN int64 // last event of the lineage
	TailID   int64 // row id of the record at LSN
	Bytes    int64 // cumulative size of the branch's records
}

// One statement per kind: each bound value has its price, and most records are events.
const (
	insertColumns = `INSERT INTO outbox (prev_id, branch, lsn, step, kind, prevlsn, bytes, occurred_us, recorded_us, type,
		subject, correlation, causation, trace, data`
	insertValues  = "VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?"
	eventInsert   = insertColumns + ") " + insertValues + ")"
	commandInsert = insertColumns + ", to_node, to_agent, to_run, input_id, hops, expires_us) " + insertValues + ", ?, ?, ?, ?, ?, ?)"
	messageInsert = insertColumns + ", topic, retain, expires_us) " + insertValues + ", ?, ?, ?)"
)

// Append writes records after head, in order, with dense LSNs, and returns the new head. It belongs to the transaction
// of the step that made them: the caller moves the branch's head to the returned one in the same transaction. From each
// record it takes Kind, Type, Subject, Data, times, correlation, destination and expiry (in steady time); LSN and PrevLSN are given here.
func Append(ctx context.Context, tx *sqlite.Tx, head Head, step int64, records []record.Record) (Head, error) {
	for i := range records {
		r := &records[i]
		var prev any
		if head.TailID != 0 {
			prev = head.TailID
		}
		r.LSN, r.PrevLSN, r.Step, r.Recorded = head.LSN+1, head.EventLSN, step, tx.NowUS
		data := r.Data
		if data == nil {
			data = []byte{} // a nil slice would bind NULL
		}
		head.Bytes += size(r)
		query, args := eventInsert, []any{prev, head.Branch, r.LSN, step, int64(r.Kind), r.PrevLSN, head.Bytes, r.Occurred, r.Recorded, r.Type,
			sqlite.NullIfZero(r.Subject), sqlite.NullIfZero(r.Correlation), sqlite.NullIfZero(r.Causation), sqlite.NullIfZero(r.Trace), data}
		switch r.Kind {
		case record.Command:
			query, args = commandInsert, append(args, r.ToNode, r.ToAgent, r.ToRun, r.InputID, r.Hops, sqlite.NullIfZero(r.Expires))
		case record.Message:
			query, args = messageInsert, append(args, r.Topic, r.Retain, sqlite.NullIfZero(r.Expires))
		}
		_, id, err := tx.Exec(ctx, query, args...)
		if err != nil {
			return Head{}, fmt.Errorf("append record %d: %w", r.LSN, err)
		}
		head.LSN, head.TailID = r.LSN, id
		if r.Kind == record.Event {
			head.EventLSN = r.LSN
		}
	}
	return head, nil
}

// Creator is the step of this node that created an input which was handed over; Branch 0: none did.
type Creator struct{ Branch, Step int64 }

// SetCreator notes who created the input that the record at row id hands over, so that WithholdCreated finds it.
func SetCreator(ctx context.Context, tx *sqlite.Tx, id int64, c Creator) error {
	if c.Branch == 0 {
		return nil
	}
	_, _, err := tx.Exec(ctx, "UPDATE outbox SET creator_branch = ?, creator_step = ? WHERE id = ?", c.Branch, c.Step, id)
	if err != nil {
		return fmt.Errorf("note who created record %d: %w", id, err)
	}
	return nil
}

// size is what a record counts in backlog bytes: what its maker chose, without the envelope.
func size(r *record.Record) int64 {
	return int64(len(r.Data) + len(r.Type) + len(r.Subject) + len(r.Topic))
}

// Shipped says that every record of a branch up to LSN has its PUBACK, or had expired.
type Shipped struct {
	Branch   int64 // row id
	LSN      int64
	Bytes    int64     // Item.Bytes of that record
	Recorded int64     // its recorded time
	Expired  []int64   // LSNs among them that were too late to send and have none
	Commands []Awaited // among them, that were sent
}

// Ack moves the shipped marks, one update per branch, in one transaction, and logs what was shipped. A mark never moves
// back. LSNs beyond exportable are accepted: a rewind may have come after the record was on its way. Returns ErrFenced,
// with nothing changed, when fence is not the newest, and ErrNotNow when the database takes nothing.
func (o *Outbox) Ack(ctx context.Context, fence int64, shipped []Shipped) error {
	err := o.store.WriteBulk(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		var seq int64
		if err := tx.Get(ctx, lastShipmentQuery, nil, &seq); err != nil {
			return fmt.Errorf("read number of the last shipment: %w", err)
		}
		for _, s := range shipped {
			n, _, err := tx.Exec(ctx, `UPDATE branch SET shipped = ?1, shipped_bytes = ?2, shipped_us = ?3, ship_seq = ?6, `+resetAttempts+`
				WHERE id = ?4 AND shipped < ?1 AND ?1 <= head_lsn AND EXISTS (SELECT 1 FROM relay_lease WHERE fence = ?5)`,
				s.LSN, s.Bytes, s.Recorded, s.Branch, fence, seq+1)
			if err != nil {
				return fmt.Errorf("acknowledge branch %d up to %d: %w", s.Branch, s.LSN, err)
			}
			if n == 0 {
				if err := checkFence(ctx, tx, fence); err != nil {
					return err
				}
				continue // shipped before
			}
			for _, lsn := range s.Expired {
				_, _, err := tx.Exec(ctx, "INSERT INTO dead (branch, lsn, reason, attempts, first_us, last_us) VALUES (?, ?, 'expired', 0, ?, ?) ON CONFLICT DO NOTHING",
					s.Branch, lsn, tx.NowUS, tx.NowUS)
				if err != nil {
					return fmt.Errorf("record that record %d of branch %d expired: %w", lsn, s.Branch, err)
				}
			}
			if err := awaitReceipts(ctx, tx, s.Branch, s.Commands); err != nil {
				return err
			}
			seq++
			if _, _, err := tx.Exec(ctx, "INSERT INTO ship_log (seq, branch, upto, at_us) VALUES (?, ?, ?, ?)", seq, s.Branch, s.LSN, tx.NowUS); err != nil {
				return fmt.Errorf("log shipment of branch %d: %w", s.Branch, err)
			}
		}
		return nil
	})
	if sqlite.IsOutage(err) {
		return fmt.Errorf("%w: %w", ErrNotNow, err)
	}
	return err
}

// lastShipmentQuery selects the number of the last shipment, even if retention has deleted it, or 0.
const lastShipmentQuery = "SELECT COALESCE((SELECT seq FROM sqlite_sequence WHERE name = 'ship_log'), 0)"

// Expired says whether a record that Drain gave is too late to be sent. It is decided when it would be published.
func (o *Outbox) Expired(r *record.Record) bool {
	return r.Expires != 0 && r.Expires <= o.store.Wall(o.store.SteadyUS())
}
