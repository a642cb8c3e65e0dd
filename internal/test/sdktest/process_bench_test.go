//go:build sdk

package sdktest

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"postrider/internal/test/benchtest"
)

var (
	cpuSeconds      = benchtest.CPUSeconds
	withDescendants = benchtest.WithDescendants
)

// processes returns the node's process ID, followed by those of its agents and tools.
func (n *node) processes() []int { return withDescendants(n.t, n.cmd.Process.Pid) }

// memoryMiB returns the sum of a field of /proc/PID/smaps_rollup.
func memoryMiB(t testing.TB, field string, pids []int) (total float64) {
	for _, pid := range pids {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", pid))
		if err != nil {
			continue // the process has ended
		}

		var kib float64
		_, rest, _ := strings.Cut(string(text), "\n"+field+":")
		_, err = fmt.Sscan(rest, &kib)
		must(t, err)
		total += kib / 1024
	}
	return total
}
