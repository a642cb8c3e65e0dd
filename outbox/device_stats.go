package outbox

import (
	"context"
	"database/sql"
	"fmt"

	"postrider/internal/sqlite"
)

// branchCountsSQL takes a message's state from branch.shipped. The counters in this file correct that for the messages
// in device queues.

// messagesInBacklogSQL counts the device messages in the pending ranges of a table, and their bytes. It subtracts the
// running totals of the first and the last, so a long outage does not make it slower.
func messagesInBacklogSQL(table string) string {
	return `SELECT b.tenant AS tenant, sum(z.total - a.total + 1) AS n, sum(z.total_bytes - a.total_bytes + a.size)
		FROM ` + table + `
		CROSS JOIN device_message a ON a.branch = b.id
			AND a.lsn = (SELECT min(lsn) FROM device_message WHERE branch = b.id AND lsn > b.shipped)
		CROSS JOIN device_message z ON z.branch = b.id
			AND z.lsn = (SELECT max(lsn) FROM device_message WHERE branch = b.id AND lsn <= b.exportable)
		WHERE b.shipped < b.exportable AND a.lsn <= z.lsn
		GROUP BY b.tenant`
}

var (
	skippedMessagesCounter = counter{
		operation: "count device messages among pending records",
		query:     messagesInBacklogSQL("main.branch b INDEXED BY branch_backlog"),
		add:       func(s *Stats, n [4]int64) { addPendingMessages(s, -n[0], -n[1]) },
	}

	pendingMessagesCounter = counter{
		operation: "count pending device messages",
		query:     messagesInBacklogSQL("device_queue b"),
		add: func(s *Stats, n [4]int64) {
			addPendingMessages(s, n[0], n[1])
			s.DevicePending = n[0]
		},
	}

	// An abandoned message between the two shipped LSNs is withheld if the device queue is behind, and else shipped.
	abandonedMessagesCounter = counter{
		operation: "count abandoned device messages",
		query: `SELECT b.tenant, sum(iif(q.shipped < b.shipped, 1, -1))
			FROM main.branch b INDEXED BY branch_withheld
			CROSS JOIN device_queue q ON q.id = b.id
			CROSS JOIN device_message m ON m.branch = b.id
				AND m.lsn > max(b.exportable, min(q.shipped, b.shipped))
				AND m.lsn <= min(b.head_lsn, max(q.shipped, b.shipped))
			WHERE b.exportable < b.head_lsn
			GROUP BY b.tenant`,
		add: func(s *Stats, n [4]int64) {
			s.Withheld += n[0]
			s.Shipped -= n[0]
		},
	}
)

func addPendingMessages(s *Stats, n, bytes int64) {
	s.Pending += n
	s.PendingBytes += bytes
	s.Shipped -= n
}

// beforeFirstPendingSQL is the LSN before the first record that branch b still has to send, which is past any device
// messages at the start of its backlog. Their running count shows without a scan whether there is nothing else.
const beforeFirstPendingSQL = `COALESCE((
		SELECT iif(
			EXISTS (
				SELECT 1
				FROM device_message z
				WHERE z.branch = b.id AND z.lsn = b.exportable AND z.lsn - z.total = a.lsn - a.total
			),
			b.exportable,
			(
				SELECT m.lsn
				FROM device_message m
				WHERE m.branch = b.id AND m.lsn >= a.lsn
					AND NOT EXISTS (SELECT 1 FROM device_message WHERE branch = b.id AND lsn = m.lsn + 1)
				ORDER BY m.lsn
				LIMIT 1
			))
		FROM device_message a
		WHERE a.branch = b.id AND a.lsn = b.shipped + 1
	), b.shipped)`

// findOldestMessage lowers each tenant's OldestUS to the time of its oldest pending device message.
func (o *Outbox) findOldestMessage(ctx context.Context, tx *sql.Tx, all map[string]Stats) error {
	first, err := sqlite.ByName[int64](ctx, tx, "list device queues", `SELECT q.tenant, min(m.record)
		FROM device_queue q
		CROSS JOIN device_message m ON m.branch = q.id AND m.lsn = q.shipped + 1
		WHERE q.shipped < q.exportable
		GROUP BY q.tenant`)
	if err != nil {
		return err
	}

	for tenant, id := range first {
		// As in findOldest, a time that is unreadable or in the future is replaced.
		at := o.store.ClockSinceUS()
		err := tx.QueryRowContext(ctx,
			"SELECT COALESCE((SELECT recorded_us FROM outbox WHERE id = ? AND recorded_us <= ?), ?)",
			id, o.store.NowUS(), at).Scan(&at)
		if err != nil && !sqlite.IsDamage(err) {
			return fmt.Errorf("read message %d: %w", id, err)
		}

		if s := all[tenant]; s.OldestUS == 0 || at < s.OldestUS {
			s.OldestUS = at
			all[tenant] = s
		}
	}
	return nil
}
