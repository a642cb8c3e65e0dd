package sqlite

import (
	"context"
	"fmt"
	"strings"

	"postrider/internal/units"
)

// DescribeAppSize names the size of an app's tables with their indexes, or returns "" if that is less than a quarter of the
// database. It reads all their pages.
func DescribeAppSize(ctx context.Context, s *Store) (string, error) {
	type tree struct{ name, table string }
	trees, err := All(ctx, s, "list tables", "SELECT name, tbl_name FROM sqlite_master WHERE rootpage > 0", nil,
		func(t *tree) []any { return []any{&t.name, &t.table} })
	if err != nil {
		return "", err
	}

	var total, used int64
	var largest string
	sizes := map[string]int64{}
	for _, t := range trees { // one read for each, so that the WAL can be emptied in between
		if isOwn(t.table) || strings.HasPrefix(t.table, "sqlite_") {
			continue
		}

		var size int64
		err := s.Get(ctx, "SELECT COALESCE(sum(pgsize), 0), "+UsedBytesSQL+" FROM dbstat WHERE name = ?",
			[]any{t.name}, &size, &used)
		if err != nil {
			return "", fmt.Errorf("measure table %s: %w", t.table, err)
		}

		total += size
		sizes[t.table] += size
		if sizes[t.table] > sizes[largest] {
			largest = t.table
		}
	}

	if total == 0 || total < used/4 {
		return "", nil
	}
	return fmt.Sprintf("the app's tables take %s of the database's %s, and retention never deletes their rows (largest: %s, %s)",
		units.RoughSize(float64(total)), units.RoughSize(float64(used)), largest, units.RoughSize(float64(sizes[largest]))), nil
}
