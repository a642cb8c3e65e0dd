package journal

import (
	"fmt"
	"testing"
)

func TestPauseAfterACancelledBranchIsNoFailedUndo(t *testing.T) {
	for ops, want := range map[string]bool{`"fail","resume refund"`: true, `"return","resume"`: false} {
		state := fmt.Appendf(nil, `{"postrider_journal":4,"journal":[{"step":1,"tag":"a","kind":"start","ops":[%s]}]}`, ops)
		j, ok := Parse(state)
		if got := j.FailedUndo() != nil; !ok || got != want {
			t.Errorf("%s: parsed is %t, and a failed undo %t", ops, ok, got)
		}
	}
}
