package fold

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"time"

	"postrider/internal/record"
)

var (
	// ErrNotFound means that the fold has received nothing about the run.
	ErrNotFound = errors.New("not found: the fold has received no events for this run")
	// ErrOtherName means that the database belongs to a fold with a different name. Open appends the names to its text.
	ErrOtherName = errors.New("the database belongs to fold")
)

// AmbiguousError is returned when no node was specified and several nodes have a run with the given name.
type AmbiguousError struct {
	Tenant, Run string
	Nodes       []string // sorted by name; at most 100
}

func (e *AmbiguousError) Error() string {
	return fmt.Sprintf("run %s of tenant %s exists on several nodes: %s", e.Run, e.Tenant, strings.Join(e.Nodes, ", "))
}

// storedTime scans a column named *_us, or the column time of the view events. NULL is the zero time.
type storedTime time.Time

func (t *storedTime) Scan(value any) (err error) {
	var parsed time.Time
	switch v := value.(type) {
	case nil:
	case int64:
		parsed = time.UnixMicro(v).UTC()
	case string:
		parsed, err = time.Parse(time.RFC3339, v)
	default:
		err = fmt.Errorf("%T is not a time", value)
	}
	*t = storedTime(parsed)
	return err
}

// Show returns a run's live lineage up to its first gap. If node is empty and several nodes have a run with that name,
// the error wraps an *AmbiguousError. If the fold has received nothing about the run, the error wraps ErrNotFound.
//
// If the name was used more than once on the node, Show returns the history with the newest event; see Shown.Histories.
func (f *Fold) Show(ctx context.Context, tenant, run, node string) (*Shown, error) {
	return f.ShowHistory(ctx, tenant, run, node, 0)
}

// ShowHistory is like Show, but selects a history by its History.Number. The number 0 selects the same history as Show.
func (f *Fold) ShowHistory(ctx context.Context, tenant, run, node string, number int) (*Shown, error) {
	s := &Shown{Tenant: tenant, Run: run}
	err := f.snapshot(ctx, func(tx *sql.Tx) error {
		id, err := findRun(ctx, tx, s, node)
		if err != nil {
			return err
		}
		segments, err := s.selectHistory(ctx, tx, id, number)
		if err != nil {
			return err
		}

		if err := s.readLineage(ctx, tx, segments); err != nil {
			return err
		}
		for _, p := range segments {
			if err := s.readHoles(ctx, tx, p); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("show run %s of tenant %s: %w", run, tenant, err)
	}
	return s, nil
}

// readLineage fills s with the events of a lineage up to the first gap.
func (s *Shown) readLineage(ctx context.Context, tx *sql.Tx, segments []segment) error {
	for i := range segments {
		s.Branch = segments[len(segments)-1].ulid
		if p := segments[i]; p.pruned > p.lo && p.hi > p.lo {
			s.PrunedLSN = min(p.pruned, p.hi)
		}
		if more, err := s.readSegment(ctx, tx, segments, i); err != nil || !more {
			return err
		}
	}
	return nil
}

// RunNames returns up to limit distinct names of a tenant's runs that start with prefix, in ascending order.
func (f *Fold) RunNames(ctx context.Context, tenant, prefix string, limit int) (names []string, err error) {
	return f.names(ctx, "list runs",
		"SELECT DISTINCT name FROM run WHERE tenant = ? AND name >= ? AND name < ? ORDER BY name LIMIT ?",
		tenant, prefix, prefix+"\U0010ffff", limit)
}

// findRun sets s.Node and returns the run's row ID.
func findRun(ctx context.Context, tx *sql.Tx, s *Shown, node string) (id int64, err error) {
	rows, err := tx.QueryContext(ctx, `
		SELECT r.id, n.name
		FROM run r
		JOIN node n ON n.id = r.node
		WHERE r.tenant = ? AND r.name = ? AND (? = '' OR n.name = ?)
		ORDER BY n.name
		LIMIT 100`,
		s.Tenant, s.Run, node, node)
	if err != nil {
		return 0, err
	}
	defer rows.Close()

	var nodes []string
	for rows.Next() {
		if err := rows.Scan(&id, &s.Node); err != nil {
			return 0, err
		}
		nodes = append(nodes, s.Node)
	}
	if err := rows.Err(); err != nil {
		return 0, err
	}

	switch len(nodes) {
	case 0:
		return 0, ErrNotFound
	case 1:
		return id, nil
	}
	return 0, &AmbiguousError{Tenant: s.Tenant, Run: s.Run, Nodes: nodes}
}

// readSegment appends the events of segments[i] to s. more is false if it stopped at a gap.
func (s *Shown) readSegment(ctx context.Context, tx *sql.Tx, segments []segment, i int) (more bool, err error) {
	p := segments[i]
	rows, err := tx.QueryContext(ctx, `
		SELECT lsn, prevlsn, type, data, subject, occurred_us
		FROM record
		WHERE branch = ? AND shown = 1 AND lsn > ? AND lsn <= ?
		ORDER BY lsn`,
		p.branch, p.lo, p.hi)
	if err != nil {
		return false, err
	}
	defer rows.Close()

	for rows.Next() {
		r := ShownRecord{Branch: p.ulid}
		var prev int64
		if err := rows.Scan(&r.LSN, &prev, &r.Type, &r.Data, &r.Subject, (*storedTime)(&r.Time)); err != nil {
			return false, err
		}

		if prev != s.LSN {
			in, err := isWaived(ctx, tx, segments, prev)
			if err != nil || !in {
				return false, err
			}
		}

		s.Records = append(s.Records, r)
		s.LSN = r.LSN
	}
	return true, rows.Err()
}

// readHoles appends the holes of segment p to s, and merges adjacent or overlapping holes. Call it in lineage order.
func (s *Shown) readHoles(ctx context.Context, tx *sql.Tx, p segment) error {
	rows, err := tx.QueryContext(ctx,
		"SELECT max(lo, ?2 + 1) AS a, min(hi, ?3) AS z FROM hole WHERE branch = ?1 AND a <= z ORDER BY lo",
		p.branch, p.lo, p.hi)
	if err != nil {
		return err
	}
	defer rows.Close()

	for rows.Next() {
		var lo, hi int64
		if err := rows.Scan(&lo, &hi); err != nil {
			return err
		}

		if last := len(s.Holes) - 1; last >= 0 && lo-1 <= s.Holes[last][1] {
			s.Holes[last][1] = max(s.Holes[last][1], hi)
		} else {
			s.Holes = append(s.Holes, [2]int64{lo, hi})
		}
	}
	return rows.Err()
}

// Held returns the greatest LSN of a branch that is stored or has been pruned, or 0 if there is none.
func (f *Fold) Held(ctx context.Context, node string, key record.BranchKey) (lsn int64, err error) {
	err = f.store.Reader().QueryRowContext(ctx, `
		SELECT coalesce(max(`+lastHeldSQL+`), 0)
		FROM branch b
		JOIN run u ON u.id = b.run
		JOIN node n ON n.id = u.node
		WHERE n.name = ? AND u.tenant = ? AND u.name = ? AND b.ulid = ?`,
		node, key.Tenant, key.Run, key.Branch).Scan(&lsn)
	if err != nil {
		return 0, fmt.Errorf("read last stored LSN of branch %s: %w", key.Branch, err)
	}
	return lsn, nil
}
