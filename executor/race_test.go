//go:build race

package executor

// every divides the size of the longest tests, because the race detector is slow and needs to see a code path only once.
const every = 7
