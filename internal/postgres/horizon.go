package postgres

import (
	"context"
	"fmt"
	"math"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"
)

// timestamp is a time in Unix microseconds. NULL is scanned as the earliest time.
type timestamp int64

// ScanTimestamptz implements pgtype.TimestamptzScanner.
func (t *timestamp) ScanTimestamptz(v pgtype.Timestamptz) error {
	*t = math.MinInt64
	if v.Valid && v.InfinityModifier == pgtype.Finite {
		*t = timestamp(v.Time.UnixMicro())
	}
	return nil
}

// horizon is the time before which an operator may delete rows. The sink neither writes nor expects such events.
type horizon timestamp

// excludes reports whether an event is before the horizon. An unknown time, math.MinInt64, is before any that is set.
func (h horizon) excludes(us int64) bool { return us < int64(h) }

// readHorizon must follow the queries whose absent rows it explains, because an operator sets it before deleting them.
func readHorizon(ctx context.Context, tx pgx.Tx) (h horizon, err error) {
	if err := tx.QueryRow(ctx, "SELECT max(horizon) FROM postrider.schema_version").Scan((*timestamp)(&h)); err != nil {
		return 0, fmt.Errorf("read the horizon in postrider.schema_version: %w", err)
	}
	return h, nil
}
