package sqlite

import (
	"context"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// WatchWAL lets the store's pollers sleep longer while nothing is written; see Poller.Wait. It returns nil when ctx ends. After an
// error, they poll at their usual interval.
//
// It waits in a read from the kernel, so it cannot run in a synctest bubble.
func (s *Store) WatchWAL(ctx context.Context) error {
	fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	if err != nil {
		return fmt.Errorf("start inotify: %w", err)
	}
	events := os.NewFile(uintptr(fd), "inotify")
	defer events.Close()
	defer s.changes.wal.notify(nil)
	defer context.AfterFunc(ctx, func() { _ = events.SetReadDeadline(time.Now()) })()
	request := func() error {
		_, err := unix.InotifyAddWatch(fd, s.path+"-wal", unix.IN_MODIFY|unix.IN_ONESHOT)
		return err
	}
	for buffer := make([]byte, 1024); err == nil; _, err = events.Read(buffer) {
		s.changes.wal.notify(request)
	}
	if ctx.Err() != nil {
		return nil
	}
	return fmt.Errorf("read inotify events: %w", err)
}
