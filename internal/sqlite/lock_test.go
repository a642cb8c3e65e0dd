package sqlite

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestLockIsExclusiveAmongProcesses(t *testing.T) {
	path := filepath.Join(t.TempDir(), "test.db.relay")
	lines, cmd, _ := startProgram(t, "lock", path)
	wantLine(t, lines, "held")
	_, err := TakeLock(path, "me")
	if want := fmt.Sprintf("pid %d", cmd.Process.Pid); !errors.Is(err, ErrLocked) || !strings.HasSuffix(err.Error(), "locked by "+want) {
		t.Errorf("got %v, want ErrLocked with holder %q", err, want)
	}
	second, secondCmd, _ := startProgram(t, "lock", path)
	wantLine(t, second, "error "+path+": locked by pid ")
	_ = secondCmd.Wait()

	if err := cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = cmd.Wait()
	if !LockHasHolder(path) {
		t.Error("LockHasHolder = false after the holder was killed, want true")
	}
	l, err := TakeLock(path, "me")
	if err != nil {
		t.Fatalf("after kill -9 of its holder: %v", err)
	}
	if b, err := os.ReadFile(path); err != nil || string(b) != "me\n" {
		t.Errorf("the lock file contains %q, %v, want the new holder", b, err)
	}
	if _, err := TakeLock(path, "me again"); !errors.Is(err, ErrLocked) || !strings.HasSuffix(err.Error(), "by me") {
		t.Errorf("in the same process: %v", err)
	}
	if !l.Stands() {
		t.Error("Stands = false while the lock is held, want true")
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if l.Stands() {
		t.Error("Stands = true after the lock file was removed, want false")
	}
	other, err := TakeLock(path, "another")
	if err != nil || l.Stands() || !other.Stands() {
		t.Errorf("after the lock file was removed, want only the new lock to be valid; TakeLock: %v", err)
	}
	if err := errors.Join(l.Release(), other.Release()); err != nil || LockHasHolder(path) || LockHasHolder(path+".none") {
		t.Errorf("Release failed or the lock still has a holder: %v", err)
	}
	third, thirdCmd, resume := startProgram(t, "lock", path)
	wantLine(t, third, "held")
	resume()
	if err := thirdCmd.Wait(); err != nil {
		t.Error(err)
	}
	if _, err := TakeLock(filepath.Join(path, "x"), "me"); err == nil || errors.Is(err, ErrLocked) {
		t.Errorf("invalid path: got %v, want an error other than ErrLocked", err)
	}
}

// Between fork and exec, a child process has a copy of every descriptor.
func TestReleaseUnlocksWhileTheDescriptorIsShared(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	for range 2 {
		l, err := TakeLock(path, "me")
		if err != nil {
			t.Fatal(err)
		}
		fd, err := syscall.Dup(int(l.f.Fd()))
		if err != nil {
			t.Fatal(err)
		}
		defer syscall.Close(fd)
		if err := l.Release(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestHolderOfALock(t *testing.T) {
	t.Parallel()
	db := filepath.Join(t.TempDir(), "test.db")
	want := func(when, who string, runs bool) {
		t.Helper()
		if w, r, err := LockHolder(db, ".node"); err != nil || w != who || r != runs {
			t.Errorf("%s: %q, %t, %v", when, w, r, err)
		}
	}
	want("no file", "", false)
	l, err := TakeLock(db+".node", "me")
	if err != nil {
		t.Fatal(err)
	}
	want("held", "me", true)
	if err := l.f.Close(); err != nil { // as the kernel does when a process is killed
		t.Fatal(err)
	}
	want("killed", "me", false)
	if l, err = TakeLock(db+".node", "me"); err != nil {
		t.Fatalf("TakeLock after LockHolder: %v", err)
	}
	if err := l.Release(); err != nil {
		t.Fatal(err)
	}
	want("released", "", false)
}
