package outbox

import (
	"context"
	"maps"
	"slices"

	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

// PendingMessage is a message that the broker has not acknowledged.
type PendingMessage struct {
	ID    int64  `json:"id"` // outbox.id
	Step  int64  `json:"step"`
	Topic string `json:"topic"`
}

// MessageSearch finds the pending messages of a run, in both queues. It reads the run's backlog, which may be long. So a
// transaction that needs the complete list should continue a search that was started before it.
type MessageSearch struct {
	Tenant, Run string
	Limit       int              // the search ends once it has found at least this many
	Found       []PendingMessage // oldest first

	searched map[int64]int64 // the last LSN by branch
}

const runPendingRangesQuery = `SELECT
		b.id,
		iif(q.shipped < q.exportable, min(q.shipped, b.shipped), b.shipped),
		b.exportable
	FROM run r
	CROSS JOIN branch b ON b.run = r.id
	LEFT JOIN device_queue q ON q.id = b.id
	WHERE r.tenant = ? AND r.name = ?
	ORDER BY b.gen`

// Retention may have deleted the records around a pending device message, so a walk alone would not find it.
var rangeMessagesQuery = `SELECT v.id, v.step, v.destination
	FROM (
		SELECT o.id AS id FROM ` + chain.Records.Range("?1", "?2", "?3") + ` WHERE o.kind = 3
		UNION
		SELECT record FROM device_message WHERE branch = ?1 AND lsn > ?2 AND lsn <= ?3
	) found
	CROSS JOIN record_state v ON v.id = found.id
	WHERE v.state = 'pending'
	ORDER BY v.lsn`

// Continue returns the search after reading the records that it has not read yet. It skips unreadable ones.
func (s MessageSearch) Continue(ctx context.Context, from sqlite.Querier) (MessageSearch, error) {
	ranges, err := sqlite.All(ctx, from, "list the backlogs of a run", runPendingRangesQuery, []any{s.Tenant, s.Run},
		func(r *span) []any { return []any{&r.branch, &r.lo, &r.hi} })
	if err != nil {
		return s, err
	}

	searched := map[int64]int64{} // a copy, because a unit may be repeated
	maps.Copy(searched, s.searched)
	s.searched = searched
	s.Found = slices.Clip(s.Found)

	for _, r := range ranges {
		for lo := max(r.lo, searched[r.branch]); lo < r.hi && len(s.Found) < s.Limit; lo = searched[r.branch] {
			hi := min(r.hi, chain.Floor(lo+quantum))
			found, err := sqlite.All(ctx, from, "list pending messages", rangeMessagesQuery, []any{r.branch, lo, hi},
				func(m *PendingMessage) []any { return []any{&m.ID, &m.Step, &m.Topic} })
			if err != nil && !sqlite.IsDamage(err) {
				return s, err
			}
			s.Found, searched[r.branch] = append(s.Found, found...), hi
		}
	}
	return s, nil
}
