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
	control := Arrive(topics, topics.Heads(e.Key.Tenant, record.Partition(e.Key.Tenant, e.Key.Run), heads.Node), heads.Append(nil))
	if _, err := f.Apply(t.Context(), []Arrived{control, {Record: mark}}); err != nil {
		t.Fatal(err)
	}
	if list, err := f.markRetries(t.Context()); err != nil || len(list) != 1 || list[0].To != e.LSN {
		t.Errorf("%+v, %v", list, err)
	}
}

func TestOfflineStateRevealsAMissingTail(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*control.Birth)
		gaps   int64
	}{
		"lost":           {func(*control.Birth) {}, 1},
		"complete":       {func(b *control.Birth) { b.Last[0].LSN = 2 }, 0},
		"unknown branch": {func(b *control.Birth) { b.Last[0].Branch = ulid("B") }, 0},
		"other node":     {func(b *control.Birth) { b.Node = "n2" }, 0},
		"other database": {func(b *control.Birth) { b.DB = record.DatabaseID("other") }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			s := newMonitorSim(t, SubscriberOptions{})
			s.events(events(2)...)

			b := control.Birth{Node: "n1", Instance: "i", Epoch: 1, ShipSeq: 3, DB: monitoredDB,
				Last: []control.LastEvent{{Branch: ulid("A"), LSN: 7}}}
			c.change(&b)
			s.receive(record.Topics{}.NodeState(b.Node), b.Append(nil))
			if v := verify(t, s.f); v.Gaps != c.gaps {
				t.Fatalf("%d gaps, want %d", v.Gaps, c.gaps)
			}

			s.events(events(7)...) // they were only queued
			s.receive(record.Topics{}.NodeState(b.Node), b.Append(nil))
			s.expect("")
		})
	}
}
