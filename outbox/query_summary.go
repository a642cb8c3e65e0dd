package outbox

import (
	"context"
	"fmt"

	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

// Summary holds the fields of Stats that describe unfinished work, for all tenants.
type Summary struct {
	Pending, PendingBytes, OldestUS int64
	Dead, Unreceipted               int64
	DevicePending                   int64
}

// These queries are the counterparts of those of Stats, restricted to unfinished work.
var (
	backlogCountsSQL = branchCountsSQL + "INDEXED BY branch_backlog WHERE shipped < exportable GROUP BY tenant"
	deadLettersSQL   = deadCountsSQL + "main.dead d INDEXED BY dead_letter CROSS JOIN branch b ON b.id = d.branch " +
		joinDeviceQueue("d") + "WHERE d.reason = 'poison' AND d.dropped_us IS NULL " +
		"AND d.lsn <= COALESCE(q.shipped, b.shipped) GROUP BY b.tenant"

	// No index holds the withheld hand-overs, so this walks the backlog of the only run that can have them.
	pendingWithheldSQL = withheldCountsSQL + `main.branch n INDEXED BY branch_backlog
		CROSS JOIN run r ON r.id = n.run AND n.shipped < n.exportable AND r.name = '` + record.NodeRun + `'
		CROSS JOIN outbox o ON o.id IN (
			SELECT o.id FROM ` + chain.Records.Range("n.id", "n.shipped", "n.head_lsn") + ` WHERE o.withheld_us IS NOT NULL
		)` + withheldFilterSQL
)

// Summary counts the records that are pending or need an operator, in one snapshot. Unlike that of Stats, its cost does
// not grow with the history. It reads the backlogged branches, the dead letters, the commands that await a receipt, and
// the pending hand-overs of inputs that waited in the inbox.
func (o *Outbox) Summary(ctx context.Context) (Summary, error) {
	all, err := o.count(ctx, []counter{
		{operation: "count pending records", query: backlogCountsSQL, add: addBranches},
		skippedMessagesCounter,
		pendingMessagesCounter,
		{operation: "count dead letters", query: deadLettersSQL, add: addDead},
		overdueCounter,
		{operation: "count withheld hand-overs", query: pendingWithheldSQL, add: addWithheld, readsRecords: true},
	})

	s := total(all, "")
	return Summary{
		Pending:       s.Pending,
		PendingBytes:  s.PendingBytes,
		OldestUS:      s.OldestUS,
		Dead:          s.Dead,
		Unreceipted:   s.Unreceipted,
		DevicePending: s.DevicePending,
	}, err
}

// probationSpansSQL selects the first pending record of ?1 branches on probation, as spans.
const probationSpansSQL = `SELECT id, shipped, shipped + 1, backlog_id - 1, 'pending withheld'
	FROM main.branch INDEXED BY branch_held
	WHERE hold_us IS NOT NULL AND shipped < exportable
	UNION ALL
	SELECT id, shipped, shipped + 1, backlog_id - 1, 'pending'
	FROM device_queue
	WHERE hold_us IS NOT NULL AND shipped < exportable
	ORDER BY 4
	LIMIT ?1`

const probationMessagesSQL = `SELECT id, shipped, shipped + 1, 0, 'pending'
	FROM device_queue
	WHERE hold_us IS NOT NULL AND shipped < exportable
	ORDER BY backlog_id
	LIMIT ?1`

// Held returns the first pending record of up to limit held branches, oldest backlog first. A branch is held while that
// record is on probation after repeated failed deliveries. The result of DeviceQueue lists only device messages.
func (o *Outbox) Held(ctx context.Context, limit int) (list []Listed, err error) {
	query := probationSpansSQL
	if o.queue == deviceQueue {
		query = probationMessagesSQL
	}

	err = o.store.Snapshot(ctx, func(tx *sqlite.Snapshot) error {
		spans, err := readSpans(ctx, tx, query, max(limit, 0))
		if err != nil {
			return err
		}

		for _, s := range spans {
			first, err := Filter{}.scan(ctx, tx, listQuery(chunkOfSpan), s.states, s.branch, s.lo, s.hi)
			if err != nil {
				return err
			}
			list = append(list, first...)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list held records: %w", err)
	}

	o.toWallClock(list)
	return list, nil
}
