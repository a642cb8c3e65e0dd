//go:build faults

package executor

import "testing"

func init() { propertyCases, growingStateSteps = 10, 2000 }

// The fault suite runs only tests from its own files, so the full-size runs need a name here.
func TestAtFullSize(t *testing.T) {
	t.Parallel()
	t.Run("RetentionAgreesWithItsModel", TestRetentionAgreesWithItsModel)
	t.Run("NodeAndFoldAgree", TestNodeAndFoldAgree)
	t.Run("ExecutorAgreesWithItsModel", TestExecutorAgreesWithItsModel)
	t.Run("StatesRoundTrip", TestStatesRoundTrip)
	t.Run("StatesAreStoredAsDeltas", TestStatesAreStoredAsDeltas)
}
