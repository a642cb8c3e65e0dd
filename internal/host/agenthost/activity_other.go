//go:build !linux

package agenthost

import "io/fs"

// inspectGroups cannot read the state of threads on this system, so every slow step counts as waiting.
func inspectGroups(map[int]*process) (active map[int]bool, size int64) { return nil, 0 }

func totalMemory(fs.FS) int64 { return 0 }
