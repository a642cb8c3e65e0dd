package fold

import (
	"context"
	"fmt"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// originalNameVersion is the schema version that added table original_name.
const originalNameVersion = 10

// storedOriginalNamesSQL selects the rows of table original_name from the events of an older file. SQL cannot derive a run's
// name, so readers check each row with record.OriginalName.
const storedOriginalNamesSQL = `
	SELECT run, name
	FROM (
		SELECT u.id AS run, (
			SELECT iif(json_valid(CAST(r.data AS TEXT)), CAST(r.data AS TEXT), 'null') ->> '$.original_name' AS stated
			FROM branch b
			CROSS JOIN record r ON r.branch = b.id AND r.lsn = 1 AND r.shown = 1
			WHERE b.run = u.id AND r.type = '` + record.TypeRunStarted + `' AND typeof(stated) = 'text'
		) AS name
		FROM run u
		WHERE u.name GLOB '*-??????????'
	)
	WHERE name IS NOT NULL`

// originalNameSQL is the stored original name of run u, or the empty text.
const originalNameSQL = "coalesce((SELECT o.name FROM original_name o WHERE o.run = u.id), '')"

// storeOriginalName stores a checked original name, unless it is empty.
func storeOriginalName(ctx context.Context, tx *sqlite.Tx, run int64, name string) error {
	if name == "" {
		return nil
	}

	_, _, err := tx.Exec(ctx, "INSERT OR REPLACE INTO original_name (run, name) VALUES (?, ?)", run, name)
	return err
}

const findOriginalNameSQL = `
	SELECT coalesce((
		SELECT o.name
		FROM run u
		CROSS JOIN original_name o ON o.run = u.id
		WHERE u.tenant = ? AND u.name = ?
	), '')`

// OriginalName returns the text from which a run's name was derived, such as a device's name. It returns "" if no node has
// reported one.
func (f *Fold) OriginalName(ctx context.Context, tenant, run string) (name string, err error) {
	if !record.LooksDerived(run) {
		return "", nil
	}

	if err := f.store.Get(ctx, findOriginalNameSQL, []any{tenant, run}, &name); err != nil {
		return "", fmt.Errorf("read the original name of run %s: %w", run, err)
	}
	return record.OriginalName(run, name), nil
}

// appendOriginalName appends the member "original_name" to a JSON object, unless name is empty.
func appendOriginalName(dst []byte, name string) []byte {
	if name == "" {
		return dst
	}
	return appendString(append(dst, `,"original_name":`...), name)
}
