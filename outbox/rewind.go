package outbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

// Window is the default limit on the number of records that a relay has in flight.
const Window = 1024

// InDoubt is the number of records after a branch's shipped LSN that may already have been sent: one window in flight,
// and one whose PUBACKs are not yet committed.
const InDoubt = 2 * Window

// Relaying reports whether records beyond the shipped LSNs may have been sent. That is the case if a relay of the
// database at path is connected, or was killed while connected.
func Relaying(ctx context.Context, tx *sqlite.Tx, path string) (yes bool, err error) {
	if !sqlite.LockHasHolder(path + ".relay") {
		return false, nil
	}

	err = tx.Get(ctx, "SELECT last_error IS NULL FROM relay_lease WHERE id = 1", nil, &yes)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return false, fmt.Errorf("read lease: %w", err)
	}
	return yes, nil
}

// Sent is a command or message that was sent, so a rewind cannot undo it.
type Sent struct {
	Branch      string `json:"branch"`
	LSN         int64  `json:"lsn"`
	Kind        string `json:"kind"` // command or message
	Type        string `json:"type"`
	Destination string `json:"destination"` // topic of a message, agent@node of a command
	Possibly    bool   `json:"possibly"`    // it may have been sent, but has no PUBACK yet
}

const sentColumns = "SELECT v.branch, v.lsn, v.kind, v.type, v.destination, v.state = 'pending' "

// maybeSent matches a record (outbox o, record_state v) that the broker has accepted or may still accept. Among dropped
// records, these are the commands that ended in GiveUp. They have no first_error, unlike those that the broker
// rejected.
const maybeSent = `(v.state IN ('shipped', 'pending', 'unreceipted')
	OR v.state = 'dropped'
		AND EXISTS (SELECT 1 FROM dead d WHERE d.branch = o.branch AND d.lsn = o.lsn AND d.first_error IS NULL))`

var sentQuery = sentColumns + `FROM ` + chain.Records.Range("?1", "?2", "?3") + `
	CROSS JOIN record_state v ON v.id = o.id
	WHERE o.kind <> 1
		AND NOT EXISTS (SELECT 1 FROM device_message m WHERE m.branch = ?1 AND m.lsn = o.lsn)
		AND ` + maybeSent

// SentOf lists the commands and messages among the records (lo, hi] of a branch that were shipped or are pending, in
// LSN order. Pending ones are reported as possibly sent. It leaves out the messages in the device queue.
func SentOf(ctx context.Context, tx *sqlite.Tx, branch, lo, hi int64) ([]Sent, error) {
	if lo >= hi {
		return nil, nil
	}

	list, err := scanSent(ctx, tx, sentQuery, branch, lo, hi)
	slices.Reverse(list)
	return list, err
}

// WithholdCreated withholds the unshipped hand-overs of inputs that steps (from, to] of a branch created. Their records
// stay in the outbox, and the relay skips them. It returns the number withheld, and the hand-overs that were or may
// have been sent. relaying is the result of Relaying.
func WithholdCreated(
	ctx context.Context, tx *sqlite.Tx, branch, from, to int64, relaying bool,
) (withheld int64, sent []Sent, err error) {
	sent, err = scanSent(ctx, tx, sentColumns+`FROM outbox o
		JOIN branch b ON b.id = o.branch
		JOIN record_state v ON v.id = o.id
		WHERE o.creator_branch = ?1
			AND o.creator_step > ?2
			AND o.creator_step <= ?3
			AND `+maybeSent+`
			AND o.lsn <= b.shipped + iif(?4 OR b.deliveries > 0, ?5, 0)
		ORDER BY o.creator_step, o.id`,
		branch, from, to, relaying, InDoubt)
	if err != nil {
		return 0, nil, err
	}

	withheld, _, err = tx.Exec(ctx, `UPDATE outbox SET withheld_us = ?
		WHERE creator_branch = ?
			AND creator_step > ?
			AND creator_step <= ?
			AND withheld_us IS NULL
			AND lsn > (SELECT shipped FROM branch WHERE id = outbox.branch)`,
		tx.NowUS, branch, from, to)
	if err != nil {
		return 0, nil, fmt.Errorf("withhold handed-over inputs: %w", err)
	}

	return withheld, sent, nil
}

func scanSent(ctx context.Context, tx *sqlite.Tx, query string, args ...any) ([]Sent, error) {
	return sqlite.All(ctx, tx, "list sent records", query, args, func(s *Sent) []any {
		return []any{&s.Branch, &s.LSN, &s.Kind, &s.Type, &s.Destination, &s.Possibly}
	})
}
