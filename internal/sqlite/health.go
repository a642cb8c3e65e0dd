package sqlite

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"postrider/internal/retry"
)

// stuckAfter is how long one group may be in flight before Health fails: twice the default busy timeout.
const stuckAfter = 10 * time.Second

// failureWindow is how long Health reports a failed commit, unless a later commit succeeds first. A step that could not be
// committed is retried within seconds, so a lasting failure stays visible.
const failureWindow = 15 * time.Second

// minFreeBytes is the free disk space below which the next commit is likely to fail.
const minFreeBytes = 256 << 10

// Health returns an error if the file was removed or replaced, or cannot be read. For a writable store, it also returns an
// error if a commit has been in flight for more than 10 seconds (for example, on a hung disk), if the most recent commit
// failed within the last 15 seconds, or if the disk has less than 256 KiB free. ctx limits the read.
func (s *Store) Health(ctx context.Context) error {
	if err := s.Check(); err != nil {
		return err
	}
	var seq int64
	if err := s.Get(Brief(ctx, s), "SELECT commit_seq FROM meta WHERE id = 1", nil, &seq); err != nil {
		return fmt.Errorf("read %s: %w", filepath.Base(s.path), err)
	}
	if s.writer == nil {
		return nil
	}
	if err := s.checkCommitTime(stuckAfter); err != nil {
		return err
	}
	if f := s.writer.lastFailure.Load(); f != nil && s.writer.o.Clocks.Wall().Sub(f.at) < failureWindow {
		return fmt.Errorf("the last commit to %s failed: %w", filepath.Base(s.path), f.err)
	}
	if free, _, err := s.Disk(); err != nil {
		return err
	} else if free < minFreeBytes {
		return fmt.Errorf("%w: %.0f KiB free for %s", ErrFull, free/1024, filepath.Base(s.path))
	}
	return nil
}

// CheckProgress returns an error if a commit has been in flight for more than a minute. Commits that fail do not affect it.
func (s *Store) CheckProgress() error { return s.checkCommitTime(retry.StallTimeout) }

func (s *Store) checkCommitTime(limit time.Duration) error {
	if s.writer == nil {
		return nil
	}
	if since := s.writer.groupStarted.Load(); since != nil {
		if took := s.writer.o.Clocks.Wall().Sub(*since); took > limit {
			return fmt.Errorf("a commit to %s has been in flight for %s", filepath.Base(s.path), took.Round(time.Second))
		}
	}
	return nil
}

// Check fails with ErrGone if the path no longer refers to the file that was opened. Further writes would be lost.
func (s *Store) Check() error {
	now, err := os.Stat(s.path)
	if err == nil && os.SameFile(now, s.file) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrGone, err)
	}
	return fmt.Errorf("%w: %s is now a different file", ErrGone, s.path)
}
