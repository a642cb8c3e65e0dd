//go:build faults

package fold

import "testing"

func init() { rapidChecks = 100 }

// The fault suite runs only tests from its own files, so the full number of cases needs a name here.
func TestOrderNeverMattersFull(t *testing.T) { TestOrderNeverMatters(t) }

func TestEveryHistoryStaysVisibleFull(t *testing.T) { TestEveryHistoryStaysVisible(t) }

func TestRestoreSettlesAnUndetectedRollbackFull(t *testing.T) {
	TestRestoreSettlesAnUndetectedRollback(t)
}

func TestFeedReplaysToTheViewFull(t *testing.T) { TestFeedReplaysToTheView(t) }

func TestRetentionLosesNothingAtASinkFull(t *testing.T) { TestRetentionLosesNothingAtASink(t) }
