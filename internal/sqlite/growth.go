package sqlite

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"postrider/internal/retry"
)

const (
	sampleInterval = time.Hour
	sampleHistory  = 7 * 24 * time.Hour

	// levelPerDay is the daily growth in bytes that still counts as none. The samples themselves take some space.
	levelPerDay = 32 << 10

	// UsedBytesSQL is the size of the database without its free pages.
	UsedBytesSQL = "((SELECT page_count FROM pragma_page_count) - (SELECT freelist_count FROM pragma_freelist_count))" +
		" * (SELECT page_size FROM pragma_page_size)"
)

// SampleSize stores the size of the database in table size_sample once an hour, until ctx ends. It then returns nil. It logs
// failures, because a missing sample only makes Growth less precise.
func (s *Store) SampleSize(ctx context.Context, log *slog.Logger) error {
	for {
		wait, err := s.sampleIfDue(ctx)
		if err != nil && ctx.Err() == nil {
			log.Warn("cannot store the size of the database; will retry in an hour", "err", err)
		}
		if !retry.Sleep(ctx, wait) {
			return nil
		}
	}
}

// sampleIfDue stores a sample unless the last one is recent, as after a restart. It returns the time until the next is due.
func (s *Store) sampleIfDue(ctx context.Context) (wait time.Duration, err error) {
	var ageUS sql.NullInt64
	if err := s.Get(ctx, "SELECT "+ObservedNowSQL+" - max(seen_us) FROM size_sample", []any{s.SteadyUS()}, &ageUS); err != nil {
		return sampleInterval, err
	}
	if age := time.Duration(ageUS.Int64) * time.Microsecond; ageUS.Valid && age < sampleInterval {
		return sampleInterval - age, nil
	}
	return sampleInterval, s.Write(ctx, func(ctx context.Context, tx *Tx) error {
		_, _, err := tx.Exec(ctx, "INSERT OR REPLACE INTO size_sample (seen_us, bytes) SELECT "+ObservedNowSQL+", "+UsedBytesSQL, tx.SteadyUS)
		if err == nil {
			_, _, err = tx.Exec(ctx, "DELETE FROM size_sample WHERE seen_us < "+ObservedNowSQL+" - ?2", tx.SteadyUS, sampleHistory.Microseconds())
		}
		return err
	})
}

// Growth describes how the size of a database has changed up to its last transaction. Free pages do not count as size.
type Growth struct {
	Day, Week Trend   // each covers less time if the samples do not reach back that far
	FreeBytes float64 // bytes that the database can still grow by: free disk space and its free pages; may be +Inf
	DiskBytes float64 // size of the file system; 0: unknown
}

// Trend is the growth of a database over a period.
type Trend struct {
	Period time.Duration // 0 if there is no sample
	PerDay float64       // bytes; 0 if the size is level or has shrunk
}

type sizeSample struct{ seenUS, bytes int64 }

// Growth reads the samples that SampleSize has stored. Its cost does not depend on the size of the database.
func (s *Store) Growth(ctx context.Context) (g Growth, err error) {
	samples, err := All(ctx, s, "read size samples",
		"SELECT seen_us, bytes FROM size_sample UNION ALL SELECT steady_us - skip_us, "+UsedBytesSQL+" FROM meta ORDER BY 1",
		nil, func(s *sizeSample) []any { return []any{&s.seenUS, &s.bytes} })
	if err != nil {
		return Growth{}, err
	}
	var reusable float64
	err = s.Get(ctx, "SELECT (SELECT freelist_count FROM pragma_freelist_count) * (SELECT page_size FROM pragma_page_size)", nil, &reusable)
	free, size, diskErr := s.Disk()
	if err := errors.Join(err, diskErr); err != nil {
		return Growth{}, fmt.Errorf("measure free space: %w", err)
	}
	return Growth{Day: trend(samples, 24*time.Hour), Week: trend(samples, sampleHistory), FreeBytes: free + reusable, DiskBytes: size}, nil
}

// trend compares the last sample with the newest one that is at least period older, or else with the first. Retention deletes in
// bursts, so the size counts as level unless it rose by more than its largest drop in between.
func trend(samples []sizeSample, period time.Duration) Trend {
	if len(samples) == 0 {
		return Trend{}
	}
	last := samples[len(samples)-1]
	for len(samples) > 1 && last.seenUS-samples[1].seenUS >= period.Microseconds() {
		samples = samples[1:]
	}
	var peak, drop int64
	for _, s := range samples {
		peak = max(peak, s.bytes)
		drop = max(drop, peak-s.bytes)
	}
	t := Trend{Period: time.Duration(last.seenUS-samples[0].seenUS) * time.Microsecond}
	if rise := last.bytes - samples[0].bytes; rise > drop && t.Period > 0 {
		if perDay := float64(rise) * 24 / t.Period.Hours(); perDay > levelPerDay {
			t.PerDay = perDay
		}
	}
	return t
}
