package fold

import (
	"testing"

	"postrider/internal/record"
	"postrider/internal/record/control"
)

// Heads can overtake a mark that is queued at the broker. The mark's event must still be requested.
func TestLateMarkOfARequeuedEventIsRequested(t *testing.T) {
	t.Parallel()
	f, topics, e := openNew(t, Options{}), record.Topics{}, events(2)[1]
	mark := e.Mark(record.Dead{Reason: "poison"})
	heads := control.Heads{Node: e.Node, Epoch: e.Epoch, Seq: 2, Runs: []control.Head{
		{Run: e.Key.Run, Branch: e.Key.Branch, Gen: e.Gen, Epoch: e.Epoch, Live: true, EventLSN: e.LSN, RequeueSeq: 2},
	}}
	control := Arrive(topics, topics.Heads(e.Key.Tenant, record.Partition(e.Key.Tenant, e.Key.Run)), heads.Append(nil))
	if _, err := f.Apply(t.Context(), []Arrived{control, {Record: mark}}); err != nil {
		t.Fatal(err)
	}
	if list, err := f.markRetries(t.Context()); err != nil || len(list) != 1 || list[0].To != e.LSN {
		t.Errorf("%+v, %v", list, err)
	}
}
