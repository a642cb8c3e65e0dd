package subprocess

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// bootID returns the ID of the current boot and PID namespace, or "" if it is unavailable. A process ID means nothing
// outside of both.
var bootID = sync.OnceValue(func() string {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	namespace, _ := os.Readlink("/proc/self/ns/pid") // a kernel may have no namespaces
	if len(id) == 0 {
		return ""
	}
	return string(bytes.TrimSpace(id)) + " " + namespace
})

// processClock returns the time in the unit of a process's start time: hundredths of a second since boot.
func processClock() int64 {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &now) // 0 would identify no process
	return now.Nano() / 1e7
}

// inspect returns the live processes with the group's ID, or none if the ID has certainly been reused.
func (g Group) inspect() (live []member) {
	// No process outlives its namespace's PID 1. A restarted container repeats the IDs, and often that of the namespace.
	for _, pid := range []int{g.ID, 1} {
		if s, ok := readStat(pid); ok && s.started > g.Seen {
			return nil
		}
	}

	// A scan misses a process that starts during it, so finding none counts only the second time.
	visible := false
	for range 2 {
		for _, pid := range allProcesses() {
			if group, err := unix.Getpgid(pid); err != nil || group != g.ID {
				continue
			}

			s, ok := readStat(pid)
			visible = visible || ok
			if ok && s.session == g.Session && !s.zombie {
				live = append(live, member{pid, s.started})
			}
		}
		if len(live) > 0 {
			return live
		}
	}

	if !visible && g.exists() { // /proc may hide the processes of other users
		return []member{{}}
	}
	return nil
}

// descendantGroups returns the groups that a process's descendants lead, as timeout(1) does. A descendant that has started
// a session means to outlive the process, and is left out.
func descendantGroups(root int) (groups []int) {
	session, _ := unix.Getsid(0) // cannot fail for the caller itself
	children, leads := map[int][]int{}, map[int]bool{}
	for _, pid := range allProcesses() {
		if s, ok := readStat(pid); ok && s.session == session && pid != root {
			children[s.parent], leads[pid] = append(children[s.parent], pid), s.group == pid
		}
	}

	for queue := children[root]; len(queue) > 0; queue = append(queue[1:], children[queue[0]]...) {
		if leads[queue[0]] {
			groups = append(groups, queue[0])
		}
	}
	return groups
}

func allProcesses() (pids []int) {
	entries, _ := os.ReadDir("/proc") // without it, none is visible
	for _, entry := range entries {
		if pid, err := strconv.Atoi(entry.Name()); err == nil {
			pids = append(pids, pid)
		}
	}
	return pids
}

// stat holds fields of /proc/PID/stat.
type stat struct {
	zombie                 bool
	parent, group, session int
	started                int64
}

func readStat(pid int) (s stat, ok bool) {
	// Fields are counted from the end of the name, which may be any text.
	const state, parent, session, threads, started = 0, 1, 3, 17, 19
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	fields := strings.Fields(string(text[bytes.LastIndexByte(text, ')')+1:]))
	if len(fields) <= started {
		return stat{}, false
	}

	s.zombie = fields[state] == "Z" && fields[threads] == "1" // the state is that of the first thread
	_, err := fmt.Sscan(strings.Join(fields[parent:session+1], " ")+" "+fields[started], &s.parent, &s.group, &s.session, &s.started)
	return s, err == nil
}

// hasVariable reports whether a process was started with an entry in its environment.
func hasVariable(pid int, entry string) bool {
	env, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid))
	return err == nil && entry != "" && slices.Contains(strings.Split(string(env), "\x00"), entry)
}
