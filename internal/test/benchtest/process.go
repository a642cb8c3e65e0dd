package benchtest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// The fields of /proc/PID/stat, counted from the one after the program's name.
const (
	statParent         = 1
	statChildrenUser   = 13
	statChildrenSystem = 14
)

// stat returns a field of /proc/PID/stat, or 0 if the process has ended.
func stat(t testing.TB, pid, field int) int {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0
	}

	value, err := strconv.Atoi(strings.Fields(string(text[strings.LastIndexByte(string(text), ')')+1:]))[field])
	Must(t, err)
	return value
}

// WithDescendants returns process IDs, followed by those of their descendants.
func WithDescendants(t testing.TB, pids ...int) []int {
	entries, err := os.ReadDir("/proc")
	Must(t, err)

	children := map[int][]int{}
	for _, entry := range entries {
		if pid, err := strconv.Atoi(entry.Name()); err == nil {
			parent := stat(t, pid, statParent)
			children[parent] = append(children[parent], pid)
		}
	}

	for i := 0; i < len(pids); i++ {
		pids = append(pids, children[pids[i]]...)
	}
	return pids
}

// CPUSeconds returns the CPU time of processes, including their children that have ended.
func CPUSeconds(t testing.TB, pids []int) (total float64) {
	for _, pid := range pids {
		// This is the clock that clock_getcpuclockid returns. /proc only has hundredths of a second.
		var own unix.Timespec
		if unix.ClockGettime(int32(^pid<<3|2), &own) == nil {
			total += float64(own.Nano()) / 1e9
		}
		total += float64(stat(t, pid, statChildrenUser)+stat(t, pid, statChildrenSystem)) / 100
	}
	return total
}

// SlowFsync is the delay of each fsync on a slow disk.
const SlowFsync = 10 * time.Millisecond

// OnSlowDisk puts a command under strace, which delays each fsync and logs it in the command's directory. With
// -D, the started process is still the program itself.
//
// Despite its filter, strace stops a new thread at every system call until the thread makes a traced one. That would
// slow down the pipes of agents and tools, so it also traces the calls with which Go and the C library start a thread.
func OnSlowDisk(cmd *exec.Cmd) {
	strace := "strace -D -f -qq -o fsyncs --seccomp-bpf -e signal=none " +
		"-e trace=fsync,fdatasync,sigaltstack,set_robust_list -e inject=fsync,fdatasync:delay_exit=" +
		strconv.FormatInt(SlowFsync.Microseconds(), 10)
	cmd.Args = append(strings.Fields(strace), cmd.Args...)
	cmd.Path, cmd.Err = exec.LookPath("strace")
}

// Fsyncs returns the number of fsyncs that a command on a slow disk has begun. Any goroutine may call it.
func Fsyncs(t testing.TB, cmd *exec.Cmd) float64 {
	log, err := os.ReadFile(filepath.Join(cmd.Dir, "fsyncs"))
	if err != nil {
		t.Error(err)
	}
	return float64(strings.Count(string(log), "sync("))
}
