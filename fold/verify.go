package fold

import (
	"context"
	"database/sql"
	"fmt"
)

// Verification says whether anything is missing or contradicts itself. As JSON it is what `fold verify -o json` prints.
// Records = shown + parked + abandoned.
type Verification struct {
	Runs       int64 `json:"runs"`
	Records    int64 `json:"records"`    // keys that are held
	Duplicates int64 `json:"duplicates"` // redeliveries that changed nothing
	Gaps       int64 `json:"gaps"`
	Parked     int64 `json:"parked"` // held, but not shown because of a gap before them
	Conflicts  int64 `json:"conflicts"`
	Holes      int64 `json:"holes"`     // ranges that retention removed at the node
	Abandoned  int64 `json:"abandoned"` // undone by a rewind or a restore
	Marks      int64 `json:"marks"`     // of the records: those that say that the event itself will not come
	Malformed  int64 `json:"malformed"` // messages that were no event; they are no fault of a run

	// Findings has the first maxFindings gaps and as many conflicts, in the order of tenant, run, node.
	Findings []Finding `json:"-"`
}

// OK says that nothing is missing and nothing contradicts itself.
func (v *Verification) OK() bool { return v.Gaps == 0 && v.Parked == 0 && v.Conflicts == 0 }

func (v *Verification) gaps(ctx context.Context, tx *sql.Tx) error {
	// View parked, but for the gaps that are at hand here: to find them is most of the work.
	rows, err := tx.QueryContext(ctx, `WITH g AS MATERIALIZED (SELECT run, head, branch, after, missing, next FROM gap),
			parked AS (SELECT count(*) AS n
				FROM (SELECT head, min(next) AS next FROM g GROUP BY head) f
				JOIN lineage c ON c.head = f.head
				JOIN record r ON r.branch = c.branch AND r.shown = 1 AND r.lsn > c.lo AND r.lsn <= c.hi AND r.lsn >= f.next)
		SELECT count(*) OVER (), (SELECT n FROM parked), r.tenant, n.name, r.name, b.ulid, g.after, g.missing, coalesce(g.next, 0)
		FROM g JOIN run r ON r.id = g.run JOIN node n ON n.id = r.node JOIN branch b ON b.id = g.branch
		ORDER BY r.tenant, r.name, n.name, b.ulid, g.after LIMIT ?`, maxFindings)
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		g := Finding{What: "gap"}
		if err := rows.Scan(&v.Gaps, &v.Parked, &g.Tenant, &g.Node, &g.Run, &g.Branch, &g.After, &g.Missing, &g.LSN); err != nil {
			return err
		}
		v.Findings = append(v.Findings, g)
	}
	return rows.Err()
}

func (v *Verification) conflicts(ctx context.Context, tx *sql.Tx) error {
	rows, err := tx.QueryContext(ctx, `SELECT r.tenant, n.name, r.name, b.ulid, c.lsn, c.contents
		FROM conflict c JOIN run r ON r.id = c.run JOIN node n ON n.id = r.node JOIN branch b ON b.id = c.branch
		ORDER BY r.tenant, r.name, n.name, b.ulid, c.lsn LIMIT ?`, maxFindings)
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		c := Finding{What: "conflict"}
		if err := rows.Scan(&c.Tenant, &c.Node, &c.Run, &c.Branch, &c.LSN, &c.Contents); err != nil {
			return err
		}
		v.Findings = append(v.Findings, c)
	}
	return rows.Err()
}

// Finding is one thing that is wrong with a run.
type Finding struct {
	What              string // "gap" or "conflict"
	Tenant, Node, Run string
	Branch            string // where the record after the gap is, or the conflict
	After             int64  // gap: the last event before it; 0: none
	Missing           int64  // gap: LSN of an event that is missing
	LSN               int64  // gap: the first event after it, 0: none has come; conflict: the LSN
	Contents          int64  // conflict: how many
}

// maxFindings bounds each list of Verification.Findings.
const maxFindings = 1000

// Verify goes through everything that is stored. It takes one to three seconds for a million records: BenchmarkVerify.
func (f *Fold) Verify(ctx context.Context) (*Verification, error) {
	v := &Verification{}
	err := f.snapshot(ctx, func(tx *sql.Tx) error {
		err := tx.QueryRowContext(ctx, `SELECT (SELECT count(*) FROM run), count(*), coalesce(sum(mark), 0),
			(SELECT duplicates FROM meta WHERE id = 1), (SELECT count(*) FROM conflict), (SELECT count(*) FROM hole),
			(SELECT coalesce(max(id), 0) FROM malformed),
			(SELECT count(*) FROM lineage c JOIN record r ON r.branch = c.branch AND r.shown = 1 AND r.lsn > c.lo AND r.lsn <= c.hi)
			FROM record WHERE shown = 1`).
			Scan(&v.Runs, &v.Records, &v.Marks, &v.Duplicates, &v.Conflicts, &v.Holes, &v.Malformed, &v.Abandoned)
		if err != nil {
			return err
		}
		v.Abandoned = v.Records - v.Abandoned
		if err := v.gaps(ctx, tx); err != nil {
			return err
		}
		if v.Conflicts > 0 {
			return v.conflicts(ctx, tx)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("verify: %w", err)
	}
	return v, nil
}
