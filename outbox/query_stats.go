package outbox

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync/atomic"

	"postrider/internal/sqlite"
)

// Stats counts records by state. Each record is in exactly one state.
type Stats struct {
	Pending      int64
	PendingBytes int64 // total size of the pending records' data, type, subject and topic
	Shipped      int64
	Withheld     int64
	Dead         int64
	Dropped      int64 // records that an operator dropped
	Expired      int64
	Unreceipted  int64 // commands that have awaited a receipt for longer than the receipt timeout
	OldestUS     int64 // recorded time of the oldest pending record, in microseconds; 0: none
	Superseded   int64 // retained messages that were skipped after a later one on their topic was acknowledged

	DevicePending int64 // the part of Pending that is queued for the device broker
}

// Stats counts the records of one tenant, or of all tenants if tenant is empty.
func (o *Outbox) Stats(ctx context.Context, tenant string) (Stats, error) {
	all, err := o.statsByTenant(ctx)
	return total(all, tenant), err
}

// total sums the counts of one tenant, or of all tenants if tenant is empty.
func total(all map[string]Stats, tenant string) (sum Stats) {
	for name, s := range all {
		if tenant != "" && name != tenant {
			continue
		}

		sum.Pending += s.Pending
		sum.DevicePending += s.DevicePending
		sum.PendingBytes += s.PendingBytes
		sum.Shipped += s.Shipped
		sum.Withheld += s.Withheld
		sum.Dead += s.Dead
		sum.Dropped += s.Dropped
		sum.Expired += s.Expired
		sum.Superseded += s.Superseded
		sum.Unreceipted += s.Unreceipted
		if s.OldestUS != 0 && (sum.OldestUS == 0 || s.OldestUS < sum.OldestUS) {
			sum.OldestUS = s.OldestUS
		}
	}

	return sum
}

// counter is a query that returns a tenant and up to four numbers in each row. add applies them to the tenant's counts.
type counter struct {
	operation, query string
	add              func(s *Stats, n [4]int64)
	// argument reads the query's only argument; nil if it has none.
	argument func(context.Context, *sql.Tx) (string, error)
	// readsRecords means that the query reads table outbox. If a record is damaged, the counts stay uncorrected.
	readsRecords bool
}

// branchCountsSQL counts by the LSN ranges of branches. The other counters move the exceptions to their real state.
const branchCountsSQL = `SELECT
		tenant,
		sum(max(exportable - shipped, 0)),
		sum(iif(shipped < exportable, export_bytes - shipped_bytes, 0)),
		sum(shipped - max(fork_lsn, gone_lsn)),
		sum(head_lsn - max(exportable, shipped))
	FROM main.branch `

func addBranches(s *Stats, n [4]int64) {
	s.Pending = n[0]
	s.PendingBytes = n[1]
	s.Shipped = n[2]
	s.Withheld = n[3]
}

// deadCountsSQL counts rows d of table dead. Those at or below the shipped LSN were counted as shipped.
const deadCountsSQL = `SELECT
		b.tenant,
		sum(d.dropped_us IS NULL AND d.reason = 'poison'),
		count(d.dropped_us),
		sum(d.dropped_us IS NULL AND d.reason = 'expired'),
		sum(d.dropped_us IS NULL AND d.reason = 'superseded')
	FROM `

func addDead(s *Stats, n [4]int64) {
	s.Dead = n[0]
	s.Dropped = n[1]
	s.Expired = n[2]
	s.Superseded = n[3]
	s.Shipped -= s.Dead + s.Dropped + s.Expired + s.Superseded
}

// A rewind withholds handed-over inputs individually, so they were counted as pending or shipped. A source of records o
// goes between these two parts of the query.
const (
	withheldCountsSQL = `SELECT
			b.tenant,
			sum(o.lsn > b.shipped),
			sum(o.lsn <= b.shipped),
			sum(iif(o.lsn > b.shipped, length(o.data) + length(CAST(o.type AS BLOB)), 0))
		FROM `

	withheldFilterSQL = `
		CROSS JOIN branch b ON b.id = o.branch
		WHERE o.creator_branch IS NOT NULL
			AND o.withheld_us IS NOT NULL
			AND NOT EXISTS (SELECT 1 FROM dead d WHERE d.branch = o.branch AND d.lsn = o.lsn)
		GROUP BY b.tenant`
)

func addWithheld(s *Stats, n [4]int64) {
	ahead, passed, bytes := n[0], n[1], n[2]
	s.Pending -= ahead
	s.PendingBytes -= bytes
	s.Shipped -= passed
	s.Withheld += ahead + passed
}

var deadCounter = counter{
	operation: "count dead records",
	query: deadCountsSQL + "dead d CROSS JOIN branch b ON b.id = d.branch" + joinDeviceQueue("d") +
		"WHERE d.lsn <= COALESCE(q.shipped, b.shipped) GROUP BY b.tenant",
	add: addDead,
}

var overdueCounter = counter{
	operation: "count commands without a receipt",
	query:     "SELECT b.tenant, count(*) FROM overdue u CROSS JOIN branch b ON b.id = u.branch GROUP BY b.tenant",
	add: func(s *Stats, n [4]int64) {
		s.Shipped -= n[0]
		s.Unreceipted = n[0]
	},
}

// statsByTenant returns an entry for every tenant that has a run.
func (o *Outbox) statsByTenant(ctx context.Context) (map[string]Stats, error) {
	// Records that retention kept for a dead letter or a missing receipt lie at or below gone_lsn, outside the counted
	// ranges.
	const keptSQL = `SELECT b.tenant, sum(o.lsn - r.low)
		FROM remains r
		JOIN outbox o ON o.id = r.row
		JOIN branch b ON b.id = o.branch
		WHERE r.what = 4
		GROUP BY b.tenant`

	return o.count(ctx, []counter{
		{operation: "count records", query: branchCountsSQL + "GROUP BY tenant", add: addBranches},
		{
			operation:    "count records kept past retention",
			query:        keptSQL,
			add:          func(s *Stats, n [4]int64) { s.Shipped += n[0] },
			readsRecords: true,
		},
		skippedMessagesCounter,
		pendingMessagesCounter,
		abandonedMessagesCounter,
		deadCounter,
		overdueCounter,
		{
			operation:    "count withheld hand-overs",
			query:        withheldCountsSQL + "main.outbox o INDEXED BY outbox_creator" + withheldFilterSQL,
			add:          addWithheld,
			readsRecords: true,
		},
	})
}

// count runs the counters in order, and sets OldestUS. All numbers come from one snapshot.
func (o *Outbox) count(ctx context.Context, counters []counter) (map[string]Stats, error) {
	tx, err := o.store.Reader().BeginTx(ctx, nil)
	if err != nil {
		return nil, fmt.Errorf("count records: %w", err)
	}
	defer tx.Rollback()

	all := map[string]Stats{}
	for _, c := range counters {
		err := c.apply(ctx, tx, all)
		if c.readsRecords && sqlite.IsDamage(err) {
			continue
		}
		if err != nil {
			return nil, err
		}
	}

	if err := o.findOldest(ctx, tx, all); err != nil {
		return nil, fmt.Errorf("find oldest pending record: %w", err)
	}
	if err := o.findOldestMessage(ctx, tx, all); err != nil {
		return nil, fmt.Errorf("find oldest pending device message: %w", err)
	}
	return all, nil
}

// apply runs the counter's query and adds its rows to all.
func (c counter) apply(ctx context.Context, tx *sql.Tx, all map[string]Stats) error {
	var args []any
	if c.argument != nil {
		arg, err := c.argument(ctx, tx)
		if err != nil {
			return fmt.Errorf("%s: %w", c.operation, err)
		}
		args = []any{arg}
	}

	return sqlite.EachRow(ctx, tx, c.operation, c.query, args, func(rows *sql.Rows) error {
		var tenant string
		var n [4]int64
		columns, err := rows.Columns()
		if err != nil {
			return err
		}
		if err := rows.Scan([]any{&tenant, &n[0], &n[1], &n[2], &n[3]}[:len(columns)]...); err != nil {
			return err
		}

		s := all[tenant]
		c.add(&s, n)
		all[tenant] = s
		return nil
	})
}

// findOldest sets OldestUS for each tenant that has pending records.
func (o *Outbox) findOldest(ctx context.Context, tx *sql.Tx, all map[string]Stats) error {
	type backlog struct {
		tenant                                          string
		id, shipped, exportable, notBeforeUS, notBefore int64
	}
	const query = `SELECT tenant, id, ` + beforeFirstPendingSQL + `, exportable, shipped_us, backlog_id
		FROM branch b
		WHERE shipped < exportable`
	list, err := sqlite.All(ctx, tx, "list backlogged branches", query, nil, func(b *backlog) []any {
		return []any{&b.tenant, &b.id, &b.shipped, &b.exportable, &b.notBeforeUS, &b.notBefore}
	})
	if err != nil {
		return err
	}

	// No pending record is older than its branch's last shipped record, or than the record that began the backlog, and
	// IDs ascend with time. These bounds rule out most branches without reading their records. A time in the future is
	// from before the clock was set back, and bounds nothing.
	now := o.store.NowUS()
	for i := range list {
		if list[i].notBeforeUS > now {
			list[i].notBeforeUS = 0
		}
	}
	slices.SortFunc(list, func(a, b backlog) int { return cmp.Compare(a.notBeforeUS, b.notBeforeUS) })

	oldest := map[string]int64{} // outbox.id by tenant
	v := verifierIn(tx)
	for _, b := range list {
		s := all[b.tenant]
		ruledOut := s.OldestUS != 0 && (b.notBeforeUS >= s.OldestUS || b.notBefore > oldest[b.tenant])
		if b.shipped >= b.exportable || ruledOut {
			continue
		}

		// A damaged record gets the time of its bound.
		id, at := int64(math.MaxInt64), cmp.Or(b.notBeforeUS, math.MaxInt64)
		if first, err := v.read(ctx, b.id, b.shipped, b.shipped+1); err == nil {
			id, at = first[0].ID, first[0].Recorded
		} else if !sqlite.IsDamage(err) {
			return err
		}
		if at > now { // otherwise a stuck backlog would have a negative age
			id, at = math.MaxInt64, o.store.ClockSinceUS()
		}

		if s.OldestUS == 0 || at < s.OldestUS {
			s.OldestUS = at
			all[b.tenant] = s
			oldest[b.tenant] = id
		}
	}

	return nil
}

// Backlog returns the number of pending records for each tenant that has any. It reads a few rows per backlogged
// branch. A withheld hand-over counts as pending until the relay has skipped it.
func Backlog(ctx context.Context, store *sqlite.Store) (map[string]int64, error) {
	pending := map[string]int64{}
	err := sqlite.EachRow(ctx, store, "count pending records", `SELECT tenant, sum(exportable - shipped)
		FROM main.branch INDEXED BY branch_backlog
		WHERE shipped < exportable
		GROUP BY tenant
		UNION ALL
		SELECT tenant, -n FROM (`+skippedMessagesCounter.query+`)
		UNION ALL
		SELECT tenant, n FROM (`+pendingMessagesCounter.query+`)`,
		nil, func(rows *sql.Rows) error {
			var tenant string
			var n int64
			if err := rows.Scan(&tenant, &n); err != nil {
				return err
			}
			pending[tenant] += n
			return nil
		})

	maps.DeleteFunc(pending, func(_ string, n int64) bool { return n == 0 })
	return pending, err
}

// withheldList remembers which hand-overs are withheld. No index holds them, so finding them reads every hand-over ever
// stored. Only a rewind withholds one, and only a new epoch moves one to another row, so the list is complete until
// either happens.
type withheldList struct {
	last atomic.Pointer[withheldIDs]
}

type withheldIDs struct {
	rewinds, epoch int64 // as in table meta
	// json is an array of outbox.id. Retention may have deleted some of those records.
	json string
}

// ids returns the outbox.id of all withheld hand-overs in a snapshot, as a JSON array.
func (l *withheldList) ids(ctx context.Context, tx *sql.Tx) (string, error) {
	var now withheldIDs
	const query = "SELECT rewinds, epoch FROM meta WHERE id = 1"
	if err := tx.QueryRowContext(ctx, query).Scan(&now.rewinds, &now.epoch); err != nil {
		return "", err
	}
	if last := l.last.Load(); last != nil && last.rewinds == now.rewinds && last.epoch == now.epoch {
		return last.json, nil
	}

	err := tx.QueryRowContext(ctx, `SELECT json_group_array(id)
		FROM main.outbox INDEXED BY outbox_creator
		WHERE creator_branch IS NOT NULL AND withheld_us IS NOT NULL`).Scan(&now.json)
	if err != nil {
		return "", err
	}

	l.last.Store(&now)
	return now.json, nil
}
