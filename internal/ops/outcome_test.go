package ops

import (
	"testing"

	"postrider/executor/query"
)

func TestClassify(t *testing.T) {
	for _, c := range []struct {
		state, runStatus        string
		want                    Outcome
		needsOperator, endsSend bool
	}{
		{query.InputPending, "ready", InProgress, false, false},
		{query.InputElsewhere, "", InProgress, false, false},
		{query.InputConsumed, "paused", Consumed, false, false},
		{query.InputHanded, "", HandedOver, false, false},
		{query.InputDead, "done", Dead, true, true},
		{query.InputDropped, "paused", Dropped, true, true},
		{query.InputCancelled, "idle", Cancelled, true, true},
		{query.InputPaused, "paused", Paused, true, true},
		{query.InputWaiting, "failed", RunEnded, true, true},
		{query.InputUnhosted, "", Unhosted, true, false},
		{query.InputPending, "paused", BehindPause, true, false},
	} {
		in := &query.InputInfo{State: c.state, RunStatus: c.runStatus}
		got, err := Classify(in), NotConsumed(in, func() bool { return true })
		if got != c.want || got.NeedsOperator() != c.needsOperator || (err != nil) != c.endsSend {
			t.Errorf("%+v: outcome %d, error %v", c, got, err)
		}
	}
}
