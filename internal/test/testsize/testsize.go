// Package testsize chooses how many cases, or how much data, a long test uses. Never use it to leave out an assertion
// or a kind of concurrency.
package testsize

import "os"

// Full returns normal, or full if TEST_SIZE is "full", as it is in .ci/run full.
func Full(normal, full int) int {
	switch size := os.Getenv("TEST_SIZE"); size {
	case "":
		return normal
	case "full":
		return full
	default:
		panic("TEST_SIZE is " + size + ", but must be full or empty")
	}
}
