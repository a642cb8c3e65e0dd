package agenthost

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"
	"strings"
)

// cgroupVersions has patterns for the memory cgroup in /proc/self/cgroup and /proc/self/mountinfo, for v2 and v1.
var cgroupVersions = []struct{ group, mount, limitFile string }{
	{`0::(.*)`, `cgroup2 .*`, "memory.max"},
	{`\d+:[\w,]*\bmemory\b[\w,]*:(.*)`, `cgroup .*\bmemory\b.*`, "memory.limit_in_bytes"},
}

// totalMemory returns the bytes of memory that the machine, the process's cgroup and its ancestors allow, or 0.
func totalMemory(root fs.FS) int64 {
	limit := readNumber(root, "/proc/meminfo", "MemTotal:", 0) << 10
	for _, v := range cgroupVersions {
		for _, dir := range cgroupDirs(root, v.group, v.mount) {
			limit = min(limit, readNumber(root, dir+"/"+v.limitFile, "", limit))

			// Only v1 also reports the limit of the ancestors that a container cannot see.
			limit = min(limit, readNumber(root, dir+"/memory.stat", "hierarchical_memory_limit", limit))
		}
	}
	return limit
}

// cgroupDirs returns the directories of the process's cgroup and of its visible ancestors.
func cgroupDirs(root fs.FS, groupPattern, mountPattern string) (dirs []string) {
	group := regexp.MustCompile(`(?m)^` + groupPattern).FindStringSubmatch(readText(root, "/proc/self/cgroup"))
	if group == nil {
		return nil
	}

	mounts := regexp.MustCompile(`(?m)^\S+ \S+ \S+ (\S+) (\S+) .* - ` + mountPattern)
	unescape := strings.NewReplacer(`\040`, " ", `\134`, `\`).Replace
	for _, mount := range mounts.FindAllStringSubmatch(readText(root, "/proc/self/mountinfo"), -1) {
		top, mountPoint := unescape(mount[1]), unescape(mount[2])
		dirs = append(dirs, mountPoint)

		// A container without a cgroup namespace sees the host's path, but may have only its own subtree mounted.
		below, _ := filepath.Rel("."+top, "."+group[1])
		for ; filepath.IsLocal(below) && below != "."; below = filepath.Dir(below) {
			dirs = append(dirs, filepath.Join(mountPoint, below))
		}
	}
	return dirs
}

// readNumber returns the number that follows key in a file, or fallback if there is none.
func readNumber(root fs.FS, path, key string, fallback int64) (n int64) {
	_, rest, _ := strings.Cut(readText(root, path), key)
	if _, err := fmt.Sscan(rest, &n); err != nil {
		return fallback
	}
	return n
}

// readText returns the content of the file at an absolute path, or "" if it cannot be read.
func readText(root fs.FS, path string) string {
	text, _ := fs.ReadFile(root, strings.TrimPrefix(path, "/"))
	return string(text)
}
