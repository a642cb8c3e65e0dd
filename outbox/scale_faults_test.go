//go:build faults

package outbox

import "testing"

// These are the full-size versions of tests that the default suite runs with fewer cases.

func TestListMatchesTheRecordStateViewFull(t *testing.T) {
	testListMatchesTheRecordStateView(t, 100)
}

func TestDrainNeverDelaysANewBacklogFull(t *testing.T) {
	testDrainNeverDelaysANewBacklog(t, 100_000)
}
