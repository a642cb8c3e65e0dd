package subprocess

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// spareDescriptors allows for a request that needs several, and has closed the first ones again after its failure.
const spareDescriptors = 8

// lacksDescriptors reports whether a process of the group has nearly reached its limit of open files.
func lacksDescriptors(group int) bool {
	for _, pid := range allProcesses() {
		if found, err := unix.Getpgid(pid); err != nil || found != group {
			continue
		}

		var limit unix.Rlimit
		open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
		if err != nil || unix.Prlimit(pid, unix.RLIMIT_NOFILE, nil, &limit) != nil {
			continue // it has exited, or belongs to another user
		}
		if uint64(len(open))+max(spareDescriptors, limit.Cur/20) >= limit.Cur {
			return true
		}
	}
	return false
}
