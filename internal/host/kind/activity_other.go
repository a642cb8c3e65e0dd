//go:build !linux

package kind

// activeGroups cannot read the state of threads on this system, so every slow step counts as waiting.
func activeGroups(map[int]*process) map[int]bool { return nil }
