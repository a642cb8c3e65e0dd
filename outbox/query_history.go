package outbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

// Witness receives a node's branches and events from History, to compare them with the events that a consumer received.
type Witness interface {
	// Begin is called after History has taken its snapshot of the shipped LSNs, and before it takes its snapshot of the
	// events. The witness should take its own snapshot now. Even if the node is running, that snapshot then contains
	// every event that counts as shipped and has arrived, and no event that was committed too late for History to
	// report.
	Begin(node string, epoch int64) error
	// Branch is called for each branch, ordered by tenant, run and ULID. A removed run comes before the branches of a
	// later run with the same name.
	Branch(b *record.Branch) error
	// Event is called for each event of the most recent Branch, newest first. If dead is set, the consumer may have
	// received a mark in place of the event.
	Event(r *record.Record, dead bool) error
}

// Identifier is an optional interface of a Witness. History calls Identify before Begin, with the values of Standing.
type Identifier interface {
	Identify(db string, firstEpoch, backupEpoch int64)
}

// ExpiryWitness is an optional interface of a Witness. Before the first Branch, History calls Expired with the greatest
// ID of a branch that has expired, or "" if there is none. History reports nothing else about expired runs.
type ExpiryWitness interface {
	Expired(branch string)
}

// History streams to w all branches and events that the node still stores. It stops at the first damaged record or
// error from w.
func History(ctx context.Context, store *sqlite.Store, w Witness) error {
	shipped, err := snapshot(ctx, store)
	if err != nil {
		return fmt.Errorf("read shipped LSNs: %w", err)
	}
	defer shipped.Rollback()

	var node, clientID string
	var epoch, firstEpoch, backupEpoch int64
	// The first read starts the snapshot.
	const query = "SELECT node, client_id, epoch, first_epoch, backup_epoch FROM meta WHERE id = 1"
	err = shipped.QueryRowContext(ctx, query).
		Scan(&node, &clientID, &epoch, &firstEpoch, &backupEpoch)
	if err != nil {
		return fmt.Errorf("read shipped LSNs: %w", err)
	}

	if w, ok := w.(Identifier); ok {
		w.Identify(record.DatabaseID(clientID), firstEpoch, backupEpoch)
	}
	if err := w.Begin(node, epoch); err != nil {
		return err
	}

	committed, err := snapshot(ctx, store)
	if err != nil {
		return fmt.Errorf("read history: %w", err)
	}
	defer committed.Rollback()

	if w, ok := w.(ExpiryWitness); ok {
		var expired string
		err := committed.QueryRowContext(ctx, "SELECT expired_branch FROM meta WHERE id = 1").Scan(&expired)
		if err != nil {
			return fmt.Errorf("read history: %w", err)
		}
		w.Expired(expired)
	}

	h := historyReader{witness: w, records: verifierIn(committed)}
	h.shipped, err = shipped.PrepareContext(ctx, "SELECT shipped FROM branch WHERE id = ?")
	if err != nil {
		return fmt.Errorf("read shipped LSNs: %w", err)
	}
	defer h.shipped.Close()
	return h.visitBranches(ctx, committed)
}

type historyReader struct {
	witness Witness
	shipped *sql.Stmt // reads a branch's shipped LSN from the older snapshot
	records verifier
}

const historyQuery = `SELECT tenant, name, '' AS ulid, gens, 0, '', 0, 0, 0, 0, 0, 0, 0
	FROM tombstone
	UNION ALL
	SELECT
		r.tenant,
		r.name,
		b.ulid,
		b.gen,
		b.epoch,
		COALESCE(p.ulid, ''),
		b.fork_lsn,
		b.gone_lsn,
		b.head_lsn,
		b.exportable,
		b.id = r.live,
		b.id <> r.live AND r.oldest > 0 AND b.head_lsn <= max(b.shipped, b.exportable),
		b.id
	FROM run r
	JOIN branch b ON b.run = r.id
	LEFT JOIN branch p ON p.id = b.parent
	ORDER BY 1, 2, 3`

func (h *historyReader) visitBranches(ctx context.Context, committed *sql.Tx) error {
	return sqlite.EachRow(ctx, committed, "", historyQuery, nil, func(rows *sql.Rows) error {
		var b record.Branch
		var id int64
		err := rows.Scan(&b.Key.Tenant, &b.Key.Run, &b.Key.Branch, &b.Gen, &b.Epoch, &b.Parent, &b.ForkLSN,
			&b.Gone, &b.HeadLSN, &b.Exportable, &b.Live, &b.Cut, &id)
		if err != nil {
			return fmt.Errorf("read history: %w", err)
		}

		err = h.shipped.QueryRowContext(ctx, id).Scan(&b.Shipped)
		if errors.Is(err, sql.ErrNoRows) { // a branch opened after the older snapshot, or a removed run
			b.Shipped, err = b.ForkLSN, nil
		}
		if err != nil {
			return fmt.Errorf("read shipped LSNs: %w", err)
		}

		if err := h.witness.Branch(&b); err != nil {
			return err
		}
		return h.visitEvents(ctx, id, max(b.ForkLSN, b.Gone), b.HeadLSN, b.Key)
	})
}

// visitEvents passes the events among the records (from, to] of a branch to the witness, newest first.
func (h *historyReader) visitEvents(ctx context.Context, branch, from, to int64, key record.BranchKey) error {
	for to > from {
		lo := max(from, chain.Ceil(to)-quantum)
		list, damaged, err := h.records.readIntact(ctx, branch, lo, to)
		if damaged != nil {
			err = fmt.Errorf("LSN %d: %w", damaged.lsn, damaged.err)
		}
		if err != nil {
			return fmt.Errorf("read run %s/%s branch %s: %w", key.Tenant, key.Run, key.Branch, err)
		}

		for _, s := range slices.Backward(list) {
			s.Key = key
			if s.Kind != record.Event {
				continue
			}
			if err := h.witness.Event(&s.Record, s.poison != nil); err != nil {
				return err
			}
		}
		to = lo
	}

	return nil
}
