//go:build !linux

package subprocess

import (
	"sync"

	"golang.org/x/sys/unix"
)

// bootID returns the ID of the current boot on macOS, or "" if it is unavailable.
var bootID = sync.OnceValue(func() string {
	id, _ := unix.Sysctl("kern.bootsessionuuid")
	return id
})

// Only Linux's processes are inspected. Here any group with the ID counts as running, and is never signalled.

func (Group) inspect() []member { return []member{{}} }

func descendantGroups(int) []int { return nil }

func lacksDescriptors(int) bool { return false }

func processClock() int64 { return 0 }

func hasVariable(int, string) bool { return false }
