//go:build race

package executor

// raceDivisor divides the size of the longest tests, because the race detector is slow and needs to see a code path only once.
const raceDivisor = 7
