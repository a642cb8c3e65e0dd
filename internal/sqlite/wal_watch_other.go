//go:build !linux

package sqlite

import "context"

// WatchWAL returns at once, because only Linux has inotify. Pollers keep their usual interval.
func (s *Store) WatchWAL(context.Context) error { return nil }
