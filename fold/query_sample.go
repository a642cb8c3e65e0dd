package fold

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"maps"
	"slices"
	"strings"

	"postrider/internal/record"
	"postrider/internal/series"
	"postrider/internal/sqlite"
)

// Limits for finding the runs of a chart. Nothing indexes the events by their fields or their type.
const (
	recentShare     = 10   // divisor of the budget that gives the number of newest events to examine
	examinedRuns    = 50   // runs that are examined although they have none of those events
	examinedEvents  = 16   // newest events of each such run
	sampledBranches = 1000 // newest branches of a run
)

// SampleEvents reads the events that a filter selects for the console's charts, within a budget. listed are selected
// events that the caller has read already. If there are runs, such as a page of FindRuns, they replace the one that q
// names. A record's group is "RUN/TENANT/NODE", and its detail is the event's type.
// The types of package series are not part of the stable API.
func (f *Fold) SampleEvents(
	ctx context.Context, q EventFilter, runs []RunInfo, listed []Event, budget series.Budget, into *series.Collector,
) (series.Coverage, error) {
	s := &eventSampler{filter: q, budget: budget, into: into, runs: map[string]bool{}}
	s.period.Since, s.period.Until = q.bounds()
	for i := range runs {
		s.runs[runs[i].Run+"/"+runs[i].Tenant+"/"+runs[i].Node] = false
	}

	err := f.store.Snapshot(ctx, func(tx *sqlite.Snapshot) error {
		s.tx = tx
		return s.sample(ctx, listed)
	})
	if err != nil {
		return series.Coverage{}, fmt.Errorf("sample events: %w", err)
	}
	return s.coverage, nil
}

type eventSampler struct {
	tx     *sqlite.Snapshot
	filter EventFilter
	period series.Period
	budget series.Budget
	into   *series.Collector

	runs     map[string]bool // by group; true if the run is known to have a value
	coverage series.Coverage
}

// sample reads a short period completely, through the index on time. For a longer one, it chooses runs and samples the
// history of each, so that a busy run cannot crowd out a quiet one.
func (s *eventSampler) sample(ctx context.Context, listed []Event) error {
	if err := s.checkRetention(ctx); err != nil {
		return err
	}

	if s.filter.Run == "" {
		complete, err := s.readRecent(ctx)
		if err != nil {
			return err
		}
		if complete {
			return nil
		}
	}

	var known []series.Record
	for i := range listed {
		e := &listed[i]
		wanted := s.filter.Type != "" || !strings.HasPrefix(e.Type, record.ReservedPrefix)
		if wanted && s.into.Has(e.Data) {
			group := e.Run + "/" + e.Tenant + "/" + e.Node
			s.runs[group] = true
			known = append(known,
				series.Record{Position: e.LSN, TimeUS: e.Time.UnixMicro(), Data: e.Data, Group: group, Detail: e.Type})
		}
	}

	chosen, err := s.chooseRuns(ctx)
	if err != nil {
		return err
	}
	if err := s.sampleRuns(ctx, chosen); err != nil {
		return err
	}

	for _, r := range known { // a sample may miss all events of a rare type
		if slices.Contains(chosen, r.Group) {
			s.into.Add(r)
		}
	}
	return nil
}

func (s *eventSampler) checkRetention(ctx context.Context) error {
	c := &s.coverage
	err := s.tx.QueryRowContext(ctx,
		"SELECT start_seq > 0, coalesce((SELECT occurred_us FROM record ORDER BY id LIMIT 1), 0) FROM feed WHERE id = 1",
	).Scan(&c.Pruned, &c.KeptSinceUS)
	c.Pruned = c.Pruned && (c.KeptSinceUS == 0 || c.KeptSinceUS > s.period.Since)
	return err
}

const (
	// recordTimeSQL is the expression of the index record_time.
	recordTimeSQL = `replace(datetime((r.occurred_us + 62167219200000000) / 1000000 - 62167219200, 'unixepoch'), ' ', 'T')
		|| printf('.%06dZ', (r.occurred_us + 62167219200000000) % 1000000)`

	// chartedDataSQL is the data of the record r if it has the type ?4, or else if an agent emitted it.
	chartedDataSQL = "iif(iif(?4 = '', r.type NOT GLOB 'postrider.*', r.type = ?4), r.data, NULL)"

	countRecentSQL = "SELECT count(*) FROM (SELECT 1 FROM record r WHERE " + recordTimeSQL + " BETWEEN ?1 AND ?2 LIMIT ?3)"

	// recentSQL returns a row for each record that it passes, so that its limit bounds the work.
	recentSQL = `
		SELECT r.lsn, r.occurred_us, u.name || '/' || u.tenant || '/' || n.name, r.type,
			iif(r.shown AND r.lsn > v.lo AND r.lsn <= v.hi AND ?5 IN ('', u.tenant) AND ?6 IN ('', n.name),
				` + chartedDataSQL + `, NULL)
		FROM record r
		CROSS JOIN branch b ON b.id = r.branch
		CROSS JOIN run u ON u.id = b.run
		CROSS JOIN node n ON n.id = u.node
		LEFT JOIN visible v ON v.branch = b.id
		WHERE ` + recordTimeSQL + ` BETWEEN ?1 AND ?2
		ORDER BY ` + recordTimeSQL + ` DESC
		LIMIT ?3`
)

// readRecent reads all events of the period if they fit the budget. Otherwise it notes the runs of the newest ones.
func (s *eventSampler) readRecent(ctx context.Context) (complete bool, err error) {
	since, until := timeText(s.period.Since), timeText(s.period.Until)
	var count int
	if err := s.tx.QueryRowContext(ctx, countRecentSQL, since, until, s.budget.Records+1).Scan(&count); err != nil {
		return false, err
	}

	budget := s.budget
	complete = count <= budget.Records
	if !complete {
		budget = budget.Share(recentShare)
	}
	var found []series.Record
	args := []any{since, until, budget.Records, s.filter.Type, s.filter.Tenant, s.filter.Node}
	err = s.each(ctx, recentSQL, args, func(r series.Record) bool {
		if s.into.Has(r.Data) {
			s.runs[r.Group] = true
			found = append(found, r)
		}
		budget.Bytes -= len(r.Data)
		return budget.Bytes > 0
	})
	if err != nil {
		return false, err
	}
	if !complete || budget.Bytes <= 0 {
		return false, nil
	}

	for _, r := range found {
		s.into.Add(r)
	}
	s.coverage.Read = int64(count)
	groups := slices.Sorted(maps.Keys(s.runs))
	for _, group := range groups[:min(len(groups), series.MaxLines)] {
		if _, err := s.segments(ctx, group); err != nil { // notes lost events
			return false, err
		}
		if err := s.checkGaps(ctx, group); err != nil {
			return false, err
		}
	}
	return true, nil
}

func (s *eventSampler) each(ctx context.Context, query string, args []any, visit func(series.Record) bool) error {
	return sqlite.EachRow(ctx, s.tx, "read events", query, args, func(rows *sql.Rows) error {
		var r series.Record
		if err := rows.Scan(&r.Position, &r.TimeUS, &r.Group, &r.Detail, &r.Data); err != nil {
			return err
		}
		if visit(r) {
			return nil
		}
		return sqlite.SkipRest
	})
}

// chooseRuns returns the groups to draw. If there are too many, it takes the first by name that have a recent value.
func (s *eventSampler) chooseRuns(ctx context.Context) (chosen []string, err error) {
	if err := s.listRuns(ctx); err != nil {
		return nil, err
	}
	groups := slices.Sorted(maps.Keys(s.runs))
	if len(groups) <= series.MaxLines {
		return groups, nil
	}

	for _, group := range groups {
		recent := s.runs[group]
		if !recent {
			if recent, err = s.examine(ctx, group); err != nil {
				return nil, err
			}
		}

		switch {
		case recent && len(chosen) < series.MaxLines:
			chosen = append(chosen, group)
		case s.runs[group]:
			s.coverage.Skipped++
		default:
			s.coverage.MoreRuns = true
		}
	}
	return chosen, nil
}

// listRuns adds the first runs that the filter selects.
func (s *eventSampler) listRuns(ctx context.Context) error {
	where := "1"
	switch q := &s.filter; {
	case q.Run != "":
		where = "u.name = ?1 AND ?2 IN ('', +u.tenant) AND ?3 IN ('', n.name)"
	case q.Node != "":
		where = "u.node = (SELECT id FROM node WHERE name = ?3)"
	case q.Tenant != "":
		where = "u.tenant = ?2"
	}

	count := 0
	return sqlite.EachRow(ctx, s.tx, "list runs", `
		SELECT u.name || '/' || u.tenant || '/' || n.name, ?2 IN ('', u.tenant)
		FROM run u
		CROSS JOIN node n ON n.id = u.node
		WHERE `+where+`
		LIMIT ?4`,
		[]any{s.filter.Run, s.filter.Tenant, s.filter.Node, examinedRuns + 1},
		func(rows *sql.Rows) error {
			var group string
			var selected bool
			err := rows.Scan(&group, &selected)
			count++
			if count > examinedRuns {
				s.coverage.MoreRuns = true
			} else if selected && !s.runs[group] {
				s.runs[group] = false
			}
			return err
		})
}

// examine looks for a value in the newest events of a run. One after the period counts as recent, but does not prove
// that the period has any.
func (s *eventSampler) examine(ctx context.Context, group string) (recent bool, err error) {
	lost := s.coverage.Lost // counts only for the runs that are drawn
	segments, err := s.segments(ctx, group)
	s.coverage.Lost = lost

	left := series.Budget{Records: examinedEvents, Bytes: s.budget.Bytes / recentShare / examinedRuns}
	for i := len(segments) - 1; i >= 0 && err == nil && left.Records > 0; i-- {
		err = segments[i].Read(segments[i].First, segments[i].Last, func(r series.Record) bool {
			left.Records--
			left.Bytes -= len(r.Data)
			recent = r.TimeUS >= s.period.Since && s.into.Has(r.Data)
			s.runs[group] = recent && r.TimeUS <= s.period.Until
			if recent || left.Bytes <= 0 {
				left.Records = 0
			}
			return left.Records > 0
		})
	}
	return recent, err
}

// sampleRuns reads the shortest history first, so that the longer ones get the budget that it leaves.
func (s *eventSampler) sampleRuns(ctx context.Context, groups []string) (err error) {
	histories := make([][]series.Segment, len(groups))
	for i, group := range groups {
		if histories[i], err = s.segments(ctx, group); err != nil {
			return err
		}
		if err := s.checkGaps(ctx, group); err != nil {
			return err
		}
	}
	slices.SortStableFunc(histories, func(a, b []series.Segment) int { return cmp.Compare(historyLength(a), historyLength(b)) })

	left := s.budget
	for i, segments := range histories {
		share := left.Share(len(histories) - i)
		c, err := series.Sample(segments, s.period, share, s.into.Add)
		if err != nil {
			return err
		}

		// A run that exceeds its share with its last read must not starve the next.
		left.Records -= min(c.Spent.Records, share.Records)
		left.Bytes -= min(c.Spent.Bytes, share.Bytes)
		s.coverage.Read += c.Read
		s.coverage.Unread += c.Unread
		s.coverage.ClockChanged = s.coverage.ClockChanged || c.ClockChanged
	}
	return nil
}

func historyLength(segments []series.Segment) (n int64) {
	for _, segment := range segments {
		n += segment.Last - segment.First + 1
	}
	return n
}

// checkGaps notes whether a run lacks events. Only a run in table doubt can.
func (s *eventSampler) checkGaps(ctx context.Context, group string) error {
	names := strings.Split(group, "/")
	var run int64
	err := s.tx.QueryRowContext(ctx, `
		SELECT coalesce(max(d.run), 0)
		FROM node n
		CROSS JOIN run u ON u.name = ?1 AND u.tenant = ?2 AND u.node = n.id
		CROSS JOIN doubt d ON d.run = u.id
		WHERE n.name = ?3`,
		names[0], names[1], names[2]).Scan(&run)
	if err != nil {
		return err
	}
	if run != 0 && !s.coverage.Missing {
		s.coverage.Missing, err = (&gapCheck{run: run}).lacksEvents(ctx, s.tx)
	}
	return err
}

// visibleRangesSQL returns the first and the last visible LSN of the newest branches of a run, and whether events
// between them were lost.
const visibleRangesSQL = `
	SELECT
		b.id,
		(SELECT min(lsn) FROM record WHERE branch = b.id AND shown = 1 AND lsn > v.lo AND lsn <= v.hi),
		(SELECT max(lsn) FROM record WHERE branch = b.id AND shown = 1 AND lsn > v.lo AND lsn <= v.hi),
		EXISTS (SELECT 1 FROM hole WHERE branch = b.id AND lo <= v.hi)
	FROM node n
	CROSS JOIN run u ON u.name = ?1 AND u.tenant = ?2 AND u.node = n.id
	CROSS JOIN branch b ON b.run = u.id
	CROSS JOIN visible v ON v.branch = b.id
	WHERE n.name = ?3
	ORDER BY b.ulid DESC
	LIMIT ?4`

const sampleBranchSQL = `
	SELECT r.lsn, r.occurred_us, ?5, r.type, ` + chartedDataSQL + `
	FROM record r
	WHERE r.branch = ?1 AND r.shown = 1 AND r.lsn BETWEEN ?2 AND ?3
	ORDER BY r.lsn DESC`

// segments returns the visible history of a run, oldest first.
func (s *eventSampler) segments(ctx context.Context, group string) (list []series.Segment, err error) {
	names := strings.Split(group, "/")
	count := 0
	err = sqlite.EachRow(ctx, s.tx, "list the branches of run "+names[0], visibleRangesSQL,
		[]any{names[0], names[1], names[2], sampledBranches + 1},
		func(rows *sql.Rows) error {
			var branch int64
			var first, last sql.NullInt64
			var lost bool
			if err := rows.Scan(&branch, &first, &last, &lost); err != nil {
				return err
			}

			s.coverage.Lost = s.coverage.Lost || lost
			count++
			if count > sampledBranches {
				s.coverage.Unread += max(last.Int64, 1)
			} else if first.Valid {
				list = append(list, series.Segment{First: first.Int64, Last: last.Int64,
					Read: func(low, high int64, visit func(series.Record) bool) error {
						return s.each(ctx, sampleBranchSQL, []any{branch, low, high, s.filter.Type, group}, visit)
					}})
			}
			return nil
		})
	slices.Reverse(list)
	return list, err
}
