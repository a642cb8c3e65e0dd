package inbox

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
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

// keyHead is the sqlite.Tx.Memo that saves consecutive transactions with the same key a query.
type keyHead struct {
	key  string
	head outbox.Head
}

// AppendToKey appends the records of an app's transaction to the run of a key. That run takes no steps.
func AppendToKey(ctx context.Context, tx *sqlite.Tx, key string, records []record.Record) (err error) {
	last, known := tx.Memo.(keyHead)
	head := last.head
	if !known || last.key != key {
		if head, err = openKey(ctx, tx, key); err != nil {
			return fmt.Errorf("the key %s: %w", key, err)
		}
	}

	if head, err = history.Append(ctx, tx, head, 0, records); err != nil {
		return err
	}
	tx.Memo = keyHead{key, head}
	return nil
}

// openKey returns the head of a key's run, which it starts if necessary. Any sender can give the run's name to a run of
// another agent. That must not block the key, so it has a second name. It has one run at a time, which keeps its order.
func openKey(ctx context.Context, tx *sqlite.Tx, key string) (outbox.Head, error) {
	var free string
	for _, text := range []string{record.TxRunPrefix + key, record.TxRunPrefix + key + "~"} {
		head, agent, err := readHead(ctx, tx, record.RunName(text))
		switch {
		case errors.Is(err, sql.ErrNoRows):
			free = cmp.Or(free, text)
		case err != nil:
			return outbox.Head{}, err
		case agent == record.TxAgent:
			return head, nil
		}
	}

	text := cmp.Or(free, record.TxRunPrefix+key) // if both are taken, OpenRun reports the conflict
	name := record.RunName(text)
	_, err := OpenRun(ctx, tx, Arrival{
		Tenant: record.DefaultTenant, Run: name, Agent: record.TxAgent, OriginalName: record.OriginalName(name, text),
	})
	if err != nil {
		return outbox.Head{}, err
	}

	head, _, err := readHead(ctx, tx, name)
	return head, err
}

// readHead reads the head and the agent of a run of the default tenant.
func readHead(ctx context.Context, tx *sqlite.Tx, name string) (head outbox.Head, agent string, err error) {
	err = tx.Get(ctx, `SELECT r.agent, b.id, b.head_lsn, b.event_lsn, b.tail_id, b.head_bytes
		FROM run r
		JOIN branch b ON b.id = r.live
		WHERE r.tenant = ? AND r.name = ?`,
		[]any{record.DefaultTenant, name}, &agent, &head.Branch, &head.LSN, &head.EventLSN, &head.TailID, &head.Bytes)
	if err != nil {
		return outbox.Head{}, "", fmt.Errorf("read the head of run %s: %w", name, err)
	}
	return head, agent, nil
}
