package fold

import (
	"context"
	"fmt"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// A wait starts with a visible event that pauses a run, reports its pending failure, or makes a call await approval or
// become uncertain. The next visible event about that run's status, its pending failure or that call ends it. Table wait
// has a row for each, so that the open ones can be listed without reading events, and outlive them.
//
// The table follows the change feed, in the transaction that writes the feed. It therefore agrees with the view events
// whatever the order of arrival, and an event that no wait depends on costs no statement.

// maxEndedWaits is how many ended waits of a history outlive the events that ended them. A restore can undo those
// events, and its node does not repeat that a run is paused or that a call is uncertain.
const maxEndedWaits = 16

// openEndSQL is wait.end_lsn of an open wait. Index wait_open is used only if a query has it as a literal.
const openEndSQL = "9223372036854775807"

// startsWaitSQL is true if row r of table record starts a wait. Agents cannot emit these types, but they can in another
// case, so LIKE must not be used. A call's ID goes into links and commands, so it must be a valid name.
const startsWaitSQL = `(r.type IN ('` + record.TypeRunPaused + `', '` + record.TypeFailurePending + `')
	OR r.type IN ('` + record.CallEventPrefix + `awaiting_approval', '` + record.CallEventPrefix + `uncertain')
		AND length(CAST(r.subject AS BLOB)) BETWEEN 1 AND 64
		AND r.subject NOT GLOB '*[^0-9A-Za-z_-]*')`

// endsWaitSQL is true if row e of table record, on branch eb, ends wait w. A rewind to a later step ends a pause too:
// an operator's pause lasts through the step for a cancellation, and the rewind may retract the resume that followed.
const endsWaitSQL = `CASE
	WHEN w.call <> '' THEN e.subject = w.call AND e.type GLOB '` + record.CallEventPrefix + `*'
	WHEN w.kind = 'pending_failure' THEN e.type IN (
		'` + record.TypeFailurePending + `', '` + record.TypeFailureCleared + `',
		'` + record.TypeRunDone + `', '` + record.TypeRunFailed + `'
	)
	ELSE e.type IN (
		'` + record.TypeRunPaused + `', '` + record.TypeRunResumed + `',
		'` + record.TypeRunDone + `', '` + record.TypeRunFailed + `'
	) OR e.type = '` + record.TypeBranchOpened + `' AND eb.fork_step > w.step
	END`

// ancestorsSQL selects branch ?1 and its ancestors.
const ancestorsSQL = `(
	WITH RECURSIVE line (id) AS (SELECT ?1 UNION SELECT p.parent FROM line CROSS JOIN branch p ON p.id = line.id)
	SELECT id FROM line)`

// waitEndSQL returns an expression for the LSN at which wait w ends, if it lasts beyond the LSN after. Pruned events
// count as its end, because they may have ended it. Only an event that arrives very late has pruned ones after it.
func waitEndSQL(after string) string {
	const ofBranch = ` FROM branch eb CROSS JOIN visible v ON v.branch = eb.id WHERE eb.id = `
	end := `coalesce(min(min(
			coalesce((
				SELECT e.lsn
				FROM record e
				WHERE e.branch = eb.id AND e.shown = 1 AND e.lsn > max(v.lo, ` + after + `) AND e.lsn <= v.hi
					AND ` + endsWaitSQL + `
				ORDER BY e.lsn
				LIMIT 1
			), ` + openEndSQL + `),
			coalesce((
				SELECT max(p.lo, v.lo + 1, ` + after + ` + 1) AS first
				FROM pruned p
				WHERE p.branch = eb.id AND p.hi > max(v.lo, ` + after + `) AND first <= v.hi
				ORDER BY p.hi
				LIMIT 1
			), ` + openEndSQL + `)
		)), ` + openEndSQL + `)`

	// Branches that fork after an end are not read.
	return `(
		WITH RECURSIVE line (id, lsn) AS (
			SELECT w.branch, (SELECT ` + end + ofBranch + `w.branch)
			UNION
			SELECT c.id, min(line.lsn, (SELECT ` + end + ofBranch + `c.id))
			FROM line
			CROSS JOIN branch c ON c.parent = line.id AND c.fork_lsn < line.lsn
		)
		SELECT min(lsn) FROM line)`
}

// selectWaitsSQL returns a query for the rows of table wait that the records r after FROM start.
func selectWaitsSQL(from string) string {
	const ofCall = "r.type GLOB '" + record.CallEventPrefix + "*'"
	return `
		SELECT branch, lsn, ` + waitEndSQL("w.lsn") + ` AS end_lsn, step, since_us, kind, call, detail
		FROM (
			SELECT
				r.branch,
				r.lsn,
				r.step,
				r.occurred_us AS since_us,
				CASE r.type
					WHEN '` + record.TypeRunPaused + `' THEN 'paused'
					WHEN '` + record.TypeFailurePending + `' THEN 'pending_failure'
					ELSE replace(r.type, '` + record.CallEventPrefix + `', '')
				END AS kind,
				iif(` + ofCall + `, r.subject, '') AS call,
				coalesce(substr(
					iif(json_valid(CAST(r.data AS TEXT)), CAST(r.data AS TEXT), 'null')
						->> iif(` + ofCall + `, '$.tool', '$.reason'),
					1, 1024), '') AS detail
			FROM ` + from + ` AND ` + startsWaitSQL + `
		) w`
}

// The statements that apply an entry of the change feed to table wait.
var (
	// ?1 is the branch of an appended record, and ?2 is the record.
	endWaitsSQL = `
		UPDATE wait AS w
		SET end_lsn = (SELECT lsn FROM record WHERE id = ?2)
		WHERE branch IN ` + ancestorsSQL + `
			AND end_lsn > (SELECT lsn FROM record WHERE id = ?2)
			AND EXISTS (
				SELECT 1
				FROM record e
				CROSS JOIN branch eb ON eb.id = e.branch
				WHERE e.id = ?2 AND e.lsn > w.lsn AND ` + endsWaitSQL + `
			)`
	startWaitSQL = "INSERT OR REPLACE INTO wait " + selectWaitsSQL("record r WHERE r.id = ?2 AND r.branch = ?1")

	// The LSNs from ?2 to ?3 of branch ?1 are retracted.
	deleteWaitsSQL = "DELETE FROM wait WHERE branch = ?1 AND lsn BETWEEN ?2 AND ?3"
	reopenWaitsSQL = `
		UPDATE wait AS w
		SET end_lsn = ` + waitEndSQL("max(w.lsn, ?2 - 1)") + `
		WHERE branch IN ` + ancestorsSQL + ` AND end_lsn BETWEEN ?2 AND ?3`
)

// waitEntriesSQL selects the entries of the current transaction that may start or end a wait. An event that ends a wait
// of the same transaction need not be among them, because startWaitSQL finds it. A run's branches are read once for all
// its entries.
const waitEntriesSQL = `
	WITH entry AS MATERIALIZED (
		SELECT
			c.seq, coalesce(c.branch, r.branch) AS branch, r.id, c.lo, c.hi, r.lsn,
			(SELECT run FROM branch WHERE id = r.branch) AS run,
			c.hi IS NOT NULL OR ` + startsWaitSQL + ` AS certain
		FROM change c
		LEFT JOIN record r ON r.id BETWEEN c.record AND c.record + c.entries - 1
		WHERE c.seq > (SELECT last_seq FROM feed WHERE id = 1)
			AND (c.hi IS NOT NULL OR r.type > '` + record.ReservedPrefix + `' AND r.type < '` + record.TypeRunStarted + `')
	), waiting AS MATERIALIZED (
		SELECT b.run, max(w.end_lsn) AS end_lsn
		FROM branch b
		CROSS JOIN wait w ON w.branch = b.id
		WHERE b.run IN (SELECT run FROM entry)
		GROUP BY b.run
	)
	SELECT e.branch, coalesce(e.id, 0), coalesce(e.lo, 0), coalesce(e.hi, 0), coalesce(w.end_lsn > e.lsn, 0)
	FROM entry e
	LEFT JOIN waiting w ON w.run = e.run
	WHERE e.certain OR w.end_lsn > e.lsn
	ORDER BY e.seq, e.id`

// updateWaits applies the entries after feed.last_seq to table wait. Table visible must be up to date.
func updateWaits(ctx context.Context, tx *sqlite.Tx) error {
	type entry struct {
		branch, record, lo, hi int64 // record is 0 for a retraction
		mayEnd                 bool  // a wait of an earlier transaction lasts beyond the record
	}
	entries, err := sqlite.All(ctx, tx, "find the events that start or end waits", waitEntriesSQL, nil,
		func(e *entry) []any { return []any{&e.branch, &e.record, &e.lo, &e.hi, &e.mayEnd} })
	if err != nil {
		return err
	}

	for _, e := range entries {
		statements, args := []string{endWaitsSQL, startWaitSQL}, []any{e.branch, e.record}
		if e.record == 0 {
			statements, args = []string{deleteWaitsSQL, reopenWaitsSQL}, []any{e.branch, e.lo, e.hi}
		} else if !e.mayEnd {
			statements = []string{startWaitSQL}
		}

		for _, statement := range statements {
			if _, _, err := tx.Exec(ctx, statement, args...); err != nil {
				return fmt.Errorf("update the waits of branch %d: %w", e.branch, err)
			}
		}
	}
	return nil
}

// pruneWaitsSQL keeps approvals last, because a node reports them again after a rewind or a restore.
const pruneWaitsSQL = `
	DELETE FROM wait
	WHERE (branch, lsn) IN (
		SELECT w.branch, w.lsn
		FROM visible v
		CROSS JOIN wait w ON w.branch IN ` + ancestorsSQL + ` AND w.end_lsn <= ?2
		WHERE v.branch = ?1 AND ?2 > v.lo AND ?2 <= v.hi
		ORDER BY w.kind = 'awaiting_approval', w.end_lsn DESC
		LIMIT -1 OFFSET ?3
	)`

// pruneWaits limits the ended waits of a history, after retention has deleted the events of a branch up to an LSN.
func pruneWaits(ctx context.Context, tx *sqlite.Tx, branch, lsn int64) error {
	var ended bool // most runs never wait, and this test is much cheaper
	err := tx.Get(ctx, `
		SELECT EXISTS (
			SELECT 1
			FROM branch b
			CROSS JOIN branch o ON o.run = b.run
			CROSS JOIN wait w ON w.branch = o.id AND w.end_lsn <= ?2
			WHERE b.id = ?1
		)`,
		[]any{branch, lsn}, &ended)
	if err != nil {
		return err
	}
	if !ended {
		return nil
	}

	_, _, err = tx.Exec(ctx, pruneWaitsSQL, branch, lsn, maxEndedWaits)
	return err
}
