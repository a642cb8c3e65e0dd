package admin

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strconv"

	"postrider/executor/internal/validate"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

// RequeueRecords has the relay send dead letters of the outbox again, each under the key that it always had, alone, and after
// all that is pending; Rows are outbox.ids. It stays a dead letter until the broker has confirmed it. Otherwise as Requeue.
func RequeueRecords(ctx context.Context, store *sqlite.Store, which Selection, reason string) ([]Handled, error) {
	return applyToSelection(ctx, store, which, reason, requeueRecord, deadRecords)
}

// DropRecords gives up dead letters of the outbox, or the record at which a branch is held, which then goes on. Consumers keep
// the mark of an event. Among Rows may be commands that wait for their receipt. Otherwise as Drop.
func DropRecords(ctx context.Context, store *sqlite.Store, which Selection, reason string) ([]Handled, error) {
	return applyToSelection(ctx, store, which, reason, dropRecord, deadRecords)
}

// deadRecords is the next batch of a selection.
func deadRecords(ctx context.Context, tx *sqlite.Tx, which Selection, after Handled) ([]int64, error) {
	return sqlite.RowIDs(ctx, tx, "look for dead letters", `SELECT d.record FROM dead d JOIN branch b ON b.id = d.branch JOIN run r ON r.id = b.run
		WHERE d.record > ?3 AND d.reason = 'poison' AND d.dropped_us IS NULL AND (?1 = '' OR b.tenant = ?1) AND (?2 = '' OR r.name = ?2)
		ORDER BY d.record LIMIT ?4`, which.Tenant, which.Run, after.Row, operatorBatch)
}

// storedRecord is a record as an operator finds it.
type storedRecord struct {
	Handled
	branch, lsn int64
	kind        record.Kind
	typ, state  string
	expired     bool
	exported    bool // it is on the live lineage
	held        bool // its branch waits with it
	dead        bool // and not dropped; perhaps its branch has not passed it yet
	requeued    bool
	awaited     string // node whose receipt it waits for; "": none
	lastError   string // last error
}

func readRecord(ctx context.Context, tx *sqlite.Tx, tenant string, row int64) (l storedRecord, err error) {
	l.Row = row
	err = tx.Get(ctx, `SELECT v.tenant, v.run, v.branch || '/' || v.lsn, o.branch, o.lsn, o.kind, o.type, v.state, COALESCE(o.expires_us <= ?1, 0),
			o.lsn <= b.exportable AND o.withheld_us IS NULL, b.hold_us IS NOT NULL AND o.lsn = b.shipped + 1 AND o.lsn <= b.exportable,
			d.reason IS 'poison' AND d.dropped_us IS NULL, d.requeued_us IS NOT NULL, COALESCE(d.last_error, b.last_error, ''),
			COALESCE((SELECT receiver FROM unreceipted u WHERE u.branch = o.branch AND u.lsn = o.lsn), '')
		FROM outbox o JOIN record_state v ON v.id = o.id JOIN branch b ON b.id = o.branch LEFT JOIN dead d ON d.branch = o.branch AND d.lsn = o.lsn
		WHERE o.id = ?2 AND (?3 = '' OR v.tenant = ?3)`, []any{tx.SteadyUS, row, tenant},
		&l.Tenant, &l.Run, &l.ID, &l.branch, &l.lsn, &l.kind, &l.typ, &l.state, &l.expired, &l.exported, &l.held, &l.dead, &l.requeued, &l.lastError, &l.awaited)
	if errors.Is(err, sql.ErrNoRows) {
		return l, fmt.Errorf("%w: there is no record %d", validate.ErrNotFound, row)
	}
	if err != nil {
		return l, fmt.Errorf("read record %d: %w", row, err)
	}
	return l, nil
}

func (l *storedRecord) subject() string {
	return l.Tenant + "/" + l.Run + " record " + strconv.FormatInt(l.Row, 10) + " " + l.ID
}

func (l *storedRecord) refuse(helps, format string, args ...any) (Handled, error) {
	return l.Handled, &Refusal{l.Row, fmt.Sprintf("record %d %s", l.Row, fmt.Sprintf(format, args...)), helps}
}

func requeueRecord(ctx context.Context, tx *sqlite.Tx, tenant string, row int64, reason string) (Handled, error) {
	l, err := readRecord(ctx, tx, tenant, row)
	switch {
	case err != nil:
		return l.Handled, err
	case l.held:
		return l.refuse("", "is not dead: its branch waits with it, and it is sent again and again")
	case !l.dead:
		return l.refuse("", "is %s, not dead", l.state)
	case !l.exported:
		return l.refuse("drop", "is not exported any more: a rewind took it back")
	case l.expired:
		return l.refuse("drop", "has expired: it would come too late")
	case l.requeued:
		return l.Handled, nil
	}
	_, _, err = tx.Exec(ctx, "UPDATE dead SET requeued_us = ? WHERE branch = ? AND lsn = ?", tx.SteadyUS, l.branch, l.lsn)
	if err != nil {
		return l.Handled, fmt.Errorf("requeue record %d: %w", row, err)
	}
	return l.Handled, audit(ctx, tx, "requeue", l.subject(), reason)
}

func dropRecord(ctx context.Context, tx *sqlite.Tx, tenant string, row int64, reason string) (Handled, error) {
	l, err := readRecord(ctx, tx, tenant, row)
	switch {
	case err != nil:
		return l.Handled, err
	case l.awaited != "" && !l.dead:
		l.lastError = "no receipt from node " + l.awaited
		err = outbox.GiveUp(ctx, tx, l.branch, l.lsn, row, l.lastError)
	case l.state == "dropped":
		return l.Handled, nil
	case l.dead:
		_, _, err = tx.Exec(ctx, "UPDATE dead SET dropped_us = ?, requeued_us = NULL WHERE branch = ? AND lsn = ?", tx.NowUS, l.branch, l.lsn)
	case l.held && l.kind == record.Event && record.IsReserved(l.typ):
		return l.refuse("", "is %s, which consumers cannot do without", l.typ)
	case l.held:
		err = outbox.Bury(ctx, tx, l.branch, l.lsn, row, true)
	default:
		return l.refuse("", "is %s, not dead", l.state)
	}
	if err != nil {
		return l.Handled, fmt.Errorf("drop record %d: %w", row, err)
	}
	return l.Handled, audit(ctx, tx, "drop", l.subject(), cmp.Or(reason, "by an operator")+"; "+l.lastError)
}
