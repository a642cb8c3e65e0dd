package fold

import (
	"context"
	"math"

	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/sqlite"
)

// A fold that starts late finds holes, and that is no fault. It tells them from losses by LSN, so no clock is involved,
// and the node may be of any version. The fold has joined a partition of a node once it has that partition's complete
// heads, or has seen the node online with nothing shipped in the tenant. Until then, it excuses the events that heads
// list, up to the first one that it has received.

const (
	maxBirthTenants = 500 // a node announces at most this many tenants
	maxListedName   = 128 // more than the bytes that one name adds to a birth
)

// joinAtBirth joins the tenants in which a node has shipped nothing when the fold first hears from it. A retained state
// or a will does not count, because its ship sequence number may be of any age.
func joinAtBirth(ctx context.Context, tx *sqlite.Tx, a *Arrived) error {
	m := a.control.birth
	if !m.Online || a.retained {
		return nil
	}

	listsAll := len(m.Tenants) < maxBirthTenants && len(a.Payload)+maxListedName < record.MaxControlBytes
	n, _, err := tx.Exec(ctx, `
		INSERT INTO joined (node, tenant, parts)
		SELECT id, '', iif(?2, coalesce((SELECT parts FROM scope WHERE id = 1), ?3), 0)
		FROM node
		WHERE name = ?1
		ON CONFLICT DO NOTHING`,
		m.Node, bit(listsAll || m.ShipSeq == 0), fullScope.parts)
	if err != nil {
		return err
	}
	if n == 0 || m.ShipSeq == 0 {
		return nil
	}

	for _, tenant := range m.Tenants {
		_, _, err := tx.Exec(ctx,
			"INSERT INTO joined (node, tenant, parts) SELECT id, ?, 0 FROM node WHERE name = ? ON CONFLICT DO NOTHING",
			tenant, m.Node)
		if err != nil {
			return err
		}
	}
	return nil
}

// joinState is the row of table joined that applies to a partition.
type joinState struct {
	nodePartition
	parts   int64
	expired string
}

func readJoinState(ctx context.Context, tx *sqlite.Tx, node int64, where record.Topic) (joinState, error) {
	j := joinState{nodePartition: nodePartition{node, partition{where.Tenant, where.Part}}}
	err := tx.Get(ctx, `
		SELECT coalesce(own.parts, other.parts, 0), coalesce(own.expired, other.expired, '')
		FROM (SELECT 1)
		LEFT JOIN joined own ON own.node = ?1 AND own.tenant = ?2
		LEFT JOIN joined other ON other.node = ?1 AND other.tenant = ''`,
		[]any{node, where.Tenant}, &j.parts, &j.expired)
	return j, err
}

func (j *joinState) joined() bool { return j.parts&(1<<j.part) != 0 }

// afterHeads joins the partition if its cursor is at the end of a reply.
func (j *joinState) afterHeads(ctx context.Context, tx *sqlite.Tx, h *control.Heads) error {
	if j.joined() && h.Expired <= j.expired {
		return nil
	}

	_, _, err := tx.Exec(ctx, `
		INSERT OR REPLACE INTO joined (node, tenant, parts, expired)
		SELECT node, tenant, ?, ?
		FROM cursor
		WHERE tenant = ? AND part = ? AND node = ? AND partial = 0 AND db = ? AND epoch = ? AND seq >= ?`,
		j.parts|1<<j.part, max(j.expired, h.Expired), j.tenant, j.part, j.node, h.DB, h.Epoch, h.Seq)
	return err
}

// excuseListed excuses the events of a head from before the fold joined. It also excuses those of an expired run that a
// restore has brought back, because the fold has either forgotten that run or joined after it.
func (j *joinState) excuseListed(
	ctx context.Context, tx *sqlite.Tx, branch int64, h *control.Heads, head control.Head,
) error {
	revived := head.Epoch < h.Epoch && head.Branch <= j.expired
	if j.joined() && !revived {
		return nil
	}

	if !head.Live && head.EventLSN == 0 { // the node no longer knows the last event
		return excuse(ctx, tx, branch, math.MaxInt64)
	}
	return excuse(ctx, tx, branch, head.EventLSN)
}

// firstReceivedSQL is the lowest LSN that the fold has received of row b of table branch, or NULL.
const firstReceivedSQL = `coalesce(
	(SELECT min(lo) FROM pruned WHERE branch = b.id),
	(SELECT min(lsn) FROM record WHERE branch = b.id AND shown = 1))`

// excuse excuses a branch up to an LSN, or up to its first received event if that is lower. Only the first call counts.
func excuse(ctx context.Context, tx *sqlite.Tx, branch, lsn int64) error {
	_, _, err := tx.Exec(ctx, `
		INSERT INTO excused (branch, lsn)
		SELECT b.id, min(?2, coalesce(`+firstReceivedSQL+`, ?2))
		FROM branch b
		WHERE b.id = ?1
		ON CONFLICT DO NOTHING`,
		branch, lsn)
	return err
}
