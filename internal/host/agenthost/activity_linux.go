package agenthost

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"syscall"
)

// inspectGroups returns those of the process groups in which a thread runs, or waits for a CPU or the disk. Unlike CPU time,
// the state of a thread does not make a computing process look idle on an overloaded machine. size is the private memory of
// the largest other group, in bytes.
func inspectGroups(groups map[int]*process) (active map[int]bool, size int64) {
	active, sizes := map[int]bool{}, map[int]int64{}
	for _, name := range readNames("/proc") {
		pid, err := strconv.Atoi(name)
		if err != nil {
			continue
		}
		if group, err := syscall.Getpgid(pid); err == nil && groups[group] != nil && !active[group] {
			active[group] = hasActiveThread("/proc/" + name + "/task/")

			var resident, shared int64
			statm, _ := os.ReadFile("/proc/" + name + "/statm")
			_, _ = fmt.Sscan(string(statm), new(int64), &resident, &shared)
			sizes[group] += (resident - shared) * int64(os.Getpagesize())
		}
	}

	for group, used := range sizes {
		if !active[group] { // which may still be loading its code
			size = max(size, used)
		}
	}
	return active, size
}

// hasActiveThread reads the threads in a process's task directory. A thread that exits meanwhile counts as active.
func hasActiveThread(dir string) bool {
	threads := readNames(dir)
	for _, thread := range threads {
		stat, err := os.ReadFile(dir + thread + "/stat") // PID (NAME) STATE …, where NAME may contain anything
		state := stat[bytes.LastIndexByte(stat, ')')+1:]
		if err != nil || bytes.HasPrefix(state, []byte(" R")) || bytes.HasPrefix(state, []byte(" D")) {
			return true
		}
	}
	return len(threads) == 0
}

// readNames returns the names in a directory that can be read, unsorted.
func readNames(dir string) []string {
	f, err := os.Open(dir)
	if err != nil {
		return nil
	}
	defer f.Close()
	names, _ := f.Readdirnames(0)
	return names
}
