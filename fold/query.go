package fold

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"time"

	"postrider/internal/rawjson"
	"postrider/internal/record"
	"postrider/internal/sqlite"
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

// findRun sets s.Node and returns the run's row ID.
func findRun(ctx context.Context, tx *sql.Tx, s *Shown, node string) (id int64, err error) {
	var nodes []string
	err = sqlite.EachRow(ctx, tx, "find the run", `
		SELECT u.id, n.name, `+originalNameSQL+`
		FROM run u
		JOIN node n ON n.id = u.node
		WHERE u.tenant = ? AND u.name = ? AND (? = '' OR n.name = ?)
		ORDER BY n.name
		LIMIT 100`,
		[]any{s.Tenant, s.Run, node, node}, func(rows *sql.Rows) error {
			if err := rows.Scan(&id, &s.Node, &s.OriginalName); err != nil {
				return err
			}
			nodes = append(nodes, s.Node)
			return nil
		})
	if err != nil {
		return 0, err
	}

	switch len(nodes) {
	case 0:
		return 0, ErrNotFound
	case 1:
		s.OriginalName = record.OriginalName(s.Run, s.OriginalName)
		return id, nil
	}
	return 0, &AmbiguousError{Tenant: s.Tenant, Run: s.Run, Nodes: nodes}
}

// Held returns the greatest LSN of a branch that is stored or has been pruned, or 0 if there is none.
func (f *Fold) Held(ctx context.Context, node string, key record.BranchKey) (lsn int64, err error) {
	err = f.store.Reader().QueryRowContext(ctx, `
		SELECT coalesce(max(`+lastStoredSQL+`), 0)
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

// names returns the only column of a query.
func (f *Fold) names(ctx context.Context, operation, query string, args ...any) ([]string, error) {
	return sqlite.Column[string](ctx, f.store, operation, query, args...)
}

// appendString is rawjson.AppendPrintable for a string, with a fast path for one that needs no escapes.
func appendString(dst []byte, s string) []byte {
	if !strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r > '~' || r == '"' || r == '\\' }) {
		return append(append(append(dst, '"'), s...), '"')
	}
	return rawjson.AppendPrintable(dst, s)
}
