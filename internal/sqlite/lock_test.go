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
		t.Errorf("%v, want the words %q", err, want)
	}
	second, secondCmd, _ := startProgram(t, "lock", path)
	wantLine(t, second, "error "+path+": locked by pid ")
	_ = secondCmd.Wait()

	if err := cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = cmd.Wait()
	if !LockHasHolder(path) {
		t.Error("nothing tells that the holder was killed")
	}
	l, err := TakeLock(path, "me")
	if err != nil {
		t.Fatalf("after kill -9 of its holder: %v", err)
	}
	if b, err := os.ReadFile(path); err != nil || string(b) != "me\n" {
		t.Errorf("the lock file says %q, %v", b, err)
	}
	if _, err := TakeLock(path, "me again"); !errors.Is(err, ErrLocked) || !strings.HasSuffix(err.Error(), "by me") {
		t.Errorf("in the same process: %v", err)
	}
	if !l.Stands() {
		t.Error("it is held, and does not stand")
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if l.Stands() {
		t.Error("it stands without its file")
	}
	other, err := TakeLock(path, "another")
	if err != nil || l.Stands() || !other.Stands() {
		t.Errorf("after its file was removed another one has it: %v", err)
	}
	if err := errors.Join(l.Release(), other.Release()); err != nil || LockHasHolder(path) || LockHasHolder(path+".none") {
		t.Errorf("it is still held after its release: %v", err)
	}
	third, thirdCmd, resume := startProgram(t, "lock", path)
	wantLine(t, third, "held")
	resume()
	if err := thirdCmd.Wait(); err != nil {
		t.Error(err)
	}
	if _, err := TakeLock(filepath.Join(path, "x"), "me"); err == nil || errors.Is(err, ErrLocked) {
		t.Errorf("a path that cannot be: %v", err)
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
		t.Fatalf("the look took the lock: %v", err)
	}
	if err := l.Release(); err != nil {
		t.Fatal(err)
	}
	want("released", "", false)
}
