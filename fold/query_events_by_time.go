package fold

import (
	"context"
	"database/sql"

	"postrider/internal/record"
)

const (
	eventColumnsSQL = "SELECT tenant, node, database, run, branch, lsn, step, type, subject, time, correlation, data " +
		"FROM "
	timeRangeSQL = " WHERE time >= ?1 AND time <= ?2" +
		" AND ?3 IN ('', tenant) AND ?4 IN ('', node) AND ?5 IN ('', type)"

	// eventsByTimeSQL walks the index on time, and sorts only the events that share a microsecond; see
	// TestListingsUseIndexes. It continues with forwardByTimeSQL or backwardByTimeSQL.
	eventsByTimeSQL  = eventColumnsSQL + "events" + timeRangeSQL
	forwardByTimeSQL = ` AND (+time, tenant, node, run, lsn, branch) > (?6, ?7, ?8, ?9, ?10, ?11)
		ORDER BY time, tenant, node, run, lsn, branch LIMIT ?12`
)

// fewEvents is the number of stored events below which those of a node or a tenant are read and sorted. The index on
// time has neither, so finding a few events there could mean reading all others.
const fewEvents = 1000

// These select the runs u, with their nodes n, for the tenant ?3 and the node ?4 of timeRangeSQL.
const (
	runsOfNodeSQL   = "node n CROSS JOIN run u ON n.name = ?4 AND u.node = n.id AND ?3 IN ('', +u.tenant)"
	runsOfTenantSQL = "run u CROSS JOIN node n ON u.tenant = ?3 AND n.id = u.node"
)

// countEventsSQL counts the stored events of some runs, up to ?1.
func countEventsSQL(runsSQL string) string {
	return "SELECT count(*) FROM (SELECT 1 FROM " + runsSQL +
		" CROSS JOIN branch b ON b.run = u.id CROSS JOIN record r ON r.branch = b.id AND r.shown = 1 LIMIT ?1)"
}

// eventsOfRunsSQL is like eventsByTimeSQL, but finds the events through their runs.
func eventsOfRunsSQL(runsSQL string) string {
	return eventColumnsSQL + "(SELECT e.* FROM " + runsSQL +
		" CROSS JOIN events e ON e.run = u.name AND e.tenant = u.tenant AND e.node = n.name)" + timeRangeSQL
}

// timeRangeQuery chooses between eventsByTimeSQL and eventsOfRunsSQL.
func (q *EventFilter) timeRangeQuery(ctx context.Context, tx *sql.Tx) (string, error) {
	runsSQL := runsOfNodeSQL
	switch {
	case q.Node == "" && q.Tenant == "":
		return eventsByTimeSQL, nil
	case q.Node == "":
		runsSQL = runsOfTenantSQL
	}

	var count int
	err := tx.QueryRowContext(ctx, countEventsSQL(runsSQL), fewEvents, nil, q.Tenant, q.Node).Scan(&count)
	if err != nil {
		return eventsByTimeSQL, err
	}
	if count == fewEvents {
		return eventsByTimeSQL, nil
	}
	return eventsOfRunsSQL(runsSQL), nil
}

// timeText formats a time like the column time of the view events.
func timeText(us int64) string { return string(record.AppendTime(nil, us)) }

func (p *eventPage) readByTime(ctx context.Context, tx *sql.Tx, q *EventFilter, after *Event) error {
	since, until := q.bounds()
	last := ""
	if after.Branch != "" {
		last = timeText(after.Time.UnixMicro())
	}
	return p.readTimeRange(ctx, tx, q, forwardByTimeSQL, max(timeText(since), last), timeText(until), last, after)
}

// readTimeRange reads the events between two times, inclusive, that follow the event last in the given direction.
func (p *eventPage) readTimeRange(
	ctx context.Context, tx *sql.Tx, q *EventFilter, directionSQL, since, until, lastTime string, last *Event,
) error {
	query, err := q.timeRangeQuery(ctx, tx)
	if err != nil {
		return err
	}
	return p.read(ctx, tx, query+directionSQL, since, until, q.Tenant, q.Node, q.Type,
		lastTime, last.Tenant, last.Node, last.Run, last.LSN, last.Branch, p.limit)
}
