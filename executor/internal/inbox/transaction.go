package inbox

import (
	"context"
	"fmt"

	"postrider/executor/internal/history"
	"postrider/executor/internal/restored"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

// SubmitWithin is Submit for an app's transaction, which applies the limits itself. do runs a unit in that transaction.
// restoreMark is that of the call which has the transaction, or 0.
func SubmitWithin(
	ctx context.Context, store *sqlite.Store, do func(context.Context, sqlite.Unit) error, in Input, restoreMark int64,
) (Submitted, error) {
	a, err := in.checkedArrival()
	if err != nil {
		return Submitted{}, err
	}

	a.RestoreMark = restoreMark
	delayUS := max(a.In.Microseconds(), a.AtUS-store.Wall(store.SteadyUS()))
	if mark := restored.Delayed(restoreMark, delayUS); mark > 0 { // the input may go to another node
		a.Attributes = ingress.MarkAttributes(mark)
	}

	node, err := readSetupForAudit(ctx, store, []Arrival{a})
	if err != nil {
		return Submitted{}, err
	}

	var first *Submitted
	err = do(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		s, err := in.store(ctx, tx, &node, a)
		switch {
		case err != nil:
			return err
		case first == nil:
			first = &s
		case s.Duplicate != first.Duplicate: // the app has acted on the first answer
			return sqlite.ErrRolledBack
		}
		return nil
	})
	if err != nil {
		return Submitted{}, err
	}

	s := *first
	s.Row = 0 // it may change if the unit runs again
	return s, nil
}

// AppendToKey appends the records of an app's transaction to the run of a key. That run takes no steps.
func AppendToKey(ctx context.Context, tx *sqlite.Tx, key string, records []record.Record) error {
	text := record.TxRunPrefix + key
	name := record.RunName(text)
	run, err := OpenRun(ctx, tx, Arrival{
		Tenant: record.DefaultTenant, Run: name, Agent: record.TxAgent, OriginalName: record.OriginalName(name, text),
	})
	if err != nil {
		return fmt.Errorf("the key %s: %w", key, err)
	}

	var head outbox.Head
	err = tx.Get(ctx, `SELECT b.id, b.head_lsn, b.event_lsn, b.tail_id, b.head_bytes
		FROM run r
		JOIN branch b ON b.id = r.live
		WHERE r.id = ?`,
		[]any{run}, &head.Branch, &head.LSN, &head.EventLSN, &head.TailID, &head.Bytes)
	if err != nil {
		return fmt.Errorf("read the head of run %s: %w", name, err)
	}

	_, err = history.Append(ctx, tx, head, 0, records)
	return err
}
