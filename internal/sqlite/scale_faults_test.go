//go:build faults

package sqlite

import "testing"

// These tests are the full-size versions of tests that the default suite runs with fewer cases.

func TestUpgradeFailsWithoutAChangeFull(t *testing.T) {
	testUpgradeFailsWithoutAChange(t, 1)
}

func TestWriteRacingCloseReportsItsOutcomeFull(t *testing.T) {
	testWriteRacingClose(t, 100)
}

func TestConcurrentCreatorsGetTheSameNodeFull(t *testing.T) {
	testConcurrentCreatorsGetTheSameNode(t, 5)
}

func TestWALStaysBoundedWithActiveReadersFull(t *testing.T) {
	testWALStaysBoundedWithActiveReaders(t, 600)
}
