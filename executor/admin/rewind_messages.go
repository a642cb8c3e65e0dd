package admin

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/internal/sqlite"
	"postrider/outbox"
)

// relayState tells which queues may have records in flight.
type relayState struct{ uplink, device bool }

func readRelayState(ctx context.Context, tx *sqlite.Tx, path string) (r relayState, err error) {
	r.uplink, err = outbox.Relaying(ctx, tx, path)
	if err != nil {
		return r, err
	}
	if !sqlite.LockHasHolder(path + ".relay") {
		return r, nil
	}

	// Without a device broker, the uplink's relay sends what is left in the device queues.
	err = tx.Get(ctx, `SELECT EXISTS (
			SELECT 1 FROM relay_lease WHERE id = (SELECT 1 + device_broker FROM meta WHERE id = 1) AND last_error IS NULL)`,
		nil, &r.device)
	if err != nil {
		return r, fmt.Errorf("read lease: %w", err)
	}
	return r, nil
}

// withholdMessages is withhold for the device queue of one branch. It returns the messages that were or may have been
// sent. It also corrects out, in which withhold counts them by the branch's progress, as possibly sent up to inDoubt.
func withholdMessages(
	ctx context.Context, tx *sqlite.Tx, s abandonedRange, inDoubt int64, relaying bool, out *Rewound,
) (sent []outbox.Sent, err error) {
	var shipped, maybeShipped int64
	err = tx.Get(ctx, `SELECT shipped, iif(?2 OR deliveries > 0, COALESCE(
				(SELECT lsn FROM device_message WHERE branch = ?1 AND lsn > shipped ORDER BY lsn LIMIT 1 OFFSET ?3 - 1),
				max(shipped, exportable)
			), shipped)
		FROM device_queue
		WHERE id = ?1`,
		[]any{s.branch, relaying, outbox.InDoubt}, &shipped, &maybeShipped)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read device queue: %w", err)
	}

	var moreShipped, moreMaybeShipped int64
	err = tx.Get(ctx, `SELECT COALESCE(sum((lsn <= ?) - (lsn <= ?)), 0), COALESCE(sum((lsn <= ?) - (lsn <= ?)), 0)
		FROM device_message
		WHERE branch = ? AND lsn > ? AND lsn <= ?`,
		[]any{shipped, s.shipped, maybeShipped, inDoubt, s.branch, s.keep, s.exportable},
		&moreShipped, &moreMaybeShipped)
	if err != nil {
		return nil, fmt.Errorf("count abandoned messages: %w", err)
	}
	out.Shipped += moreShipped
	out.Withheld -= moreShipped
	out.Possibly += moreMaybeShipped - moreShipped

	sent, err = sqlite.All(ctx, tx, "list sent messages",
		`SELECT v.branch, v.lsn, v.kind, v.type, v.destination, v.state = 'pending'
		FROM device_message m
		CROSS JOIN record_state v ON v.id = m.record
		WHERE m.branch = ? AND m.lsn > ? AND m.lsn <= ? AND v.state IN ('shipped', 'pending')`,
		[]any{s.branch, s.keep, min(s.exportable, maybeShipped)}, func(m *outbox.Sent) []any {
			return []any{&m.Branch, &m.LSN, &m.Kind, &m.Type, &m.Destination, &m.Possibly}
		})
	if err != nil {
		return nil, err
	}

	_, _, err = tx.Exec(ctx, "UPDATE device_queue SET exportable = min(exportable, ?) WHERE id = ?", s.keep, s.branch)
	if err != nil {
		return nil, fmt.Errorf("withhold messages: %w", err)
	}
	return sent, nil
}
