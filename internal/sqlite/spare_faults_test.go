//go:build faults && linux

package sqlite

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// onSmallDisk returns a path on a file system of 8 MiB, and a function that takes all of its free space.
func onSmallDisk(t *testing.T) (path string, fill func()) {
	t.Helper()
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=8m"); err != nil {
		t.Fatal(err)
	}
	filler, err := os.Create(filepath.Join(dir, "filler"))
	t.Cleanup(func() {
		if err := errors.Join(err, filler.Close(), syscall.Unmount(dir, 0)); err != nil {
			t.Error(err)
		}
	})

	return filepath.Join(dir, "test.db"), func() {
		if _, err := filler.Write(make([]byte, 8<<20)); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("fill the disk: %v", err)
		}
	}
}

// Another program takes all free space before each commit, and the WAL holds pages that the main file lacks.
func TestDeletingWorksOnAFullDisk(t *testing.T) {
	t.Parallel()
	for name, limit := range map[string]int64{"filled by another program": 20, "filled by the store": 1000} {
		t.Run(name, func(t *testing.T) {
			path, fill := onSmallDisk(t)
			s := open(t, path, Options{Create: true})
			var rows int64
			for rows < limit && s.Write(t.Context(), insertBlob(rows, 16<<10)) == nil {
				rows++
			}

			fill()
			if err := s.Write(t.Context(), insertBlob(rows, 2<<20)); !errors.Is(err, ErrFull) {
				t.Fatalf("a large write: %v", err)
			}
			for id := range rows {
				fill()
				mustWrite(t, s, statement("DELETE FROM row WHERE id = ?", id))
			}

			fill()
			if size := shrinkFully(t, s, 0); size > 64<<10 {
				t.Errorf("the empty database has %d bytes", size)
			}
		})
	}
}

// On a full disk the WAL keeps old frames when it is emptied. A recovery must ignore them.
func TestEmptiedWALIsNotRecovered(t *testing.T) {
	t.Parallel()
	path, fill := onSmallDisk(t)
	s := open(t, path, Options{Create: true})
	mustWrite(t, s, insert(1))
	mustWrite(t, s, insertBlob(2, minWALLimit)) // its commit frame is cut off
	mustWrite(t, s, func(_ context.Context, tx *Tx) error {
		tx.AfterCommit(fill)
		tx.AfterCommit(s.writer.makeRoom)
		return nil
	})

	crashed := newPath(t)
	for _, suffix := range []string{"", "-wal"} {
		content, err := os.ReadFile(path + suffix)
		if err != nil || len(content) == 0 {
			t.Fatalf("read %d bytes of %s: %v", len(content), path+suffix, err)
		}
		writeBytes(t, crashed+suffix, content)
	}
	if rows := queryInt(t, open(t, crashed, Options{}), "SELECT count(*) FROM row"); rows != 2 {
		t.Errorf("got %d rows, want 2", rows)
	}
}

func TestSpareFileLetsAStoreOpenAndGrowOnAFullDisk(t *testing.T) {
	t.Parallel()
	path, fill := onSmallDisk(t)
	for id := range int64(5) {
		s, err := Open(t.Context(), path, rowsSchema, Options{Create: true, Spare: true})
		if err != nil {
			t.Fatalf("start %d: %v", id, err)
		}
		if id == 0 {
			fill()
		}
		mustWrite(t, s, insertBlob(id, 16<<10))

		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		fill()
	}
}
