package fold

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"postrider/internal/record"
	"postrider/internal/record/control"
)

// timeline appends random events and commands to branch A, and returns the events with the last LSN used.
func timeline(t *rapid.T, start []record.Record, lsn, clock int64) ([]record.Record, int64) {
	events := slices.Clone(start)
	for _, isEvent := range rapid.SliceOfN(rapid.Bool(), 0, 8).Draw(t, "records") {
		if lsn++; isEvent {
			e := ev("A", lsn, events[len(events)-1].LSN, db("a"), data(fmt.Sprint(clock+lsn)))
			e.Occurred += clock
			events = append(events, e)
		}
	}
	return events, lsn
}

// TestRestoreSettlesAnUndetectedRollback ships two timelines under the same keys, and restores the node. The test answers
// the fold's requests as the node would. The fold must then show exactly the node's timeline, also after redeliveries, and
// again after a second restore that returns to the other timeline.
func TestRestoreSettlesAnUndetectedRollback(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		shared, snapshot := timeline(t, []record.Record{ev("A", 1, 0, db("a"))}, 1, 0)
		first, firstEnd := timeline(t, shared, snapshot, 100)
		second, secondEnd := timeline(t, shared, snapshot, 200)
		f := tempFold(t, dir)
		defer func() { f.remove() }()
		shipped, consumer, sink := slices.Concat(first, second), newReplica(), newReplica()
		for i, kept := range []struct {
			branch string
			events []record.Record
			end    int64
		}{{"B", second, secondEnd}, {"C", first, firstEnd}} {
			epoch := int64(2 + i)
			truth := append(slices.Clone(kept.events), opened(kept.branch, "A", kept.end, kept.events[len(kept.events)-1].LSN, db("a"), gen(2, epoch)))
			shipped = append(shipped, truth[len(truth)-1])
			f.apply(t, rapid.Permutation(shipped).Draw(t, "order"))
			for round := 0; f.answerRequests(t, truth, epoch); round++ {
				if round > 5 {
					t.Fatal("the fold does not stop requesting")
				}
			}
			f.reopen(t)
			f.apply(t, shipped)
			s, err := f.Show(context.Background(), "acme", "r1", "")
			if err != nil {
				t.Fatal(err)
			}
			same := slices.EqualFunc(s.Records, truth, func(a ShownRecord, b record.Record) bool { return a.LSN == b.LSN && string(a.Data) == string(b.Data) })
			if v := verifyRapid(t, f.Fold); !same || !v.OK() {
				t.Fatalf("restore %d: the fold shows %s; %+v", i+1, s.AppendJSON(nil), v)
			}
			f.mustShowTheView(t)
			consumer.follow(t, f.Fold, 5)
			consumer.events.mustEqual(t, "a consumer of the feed", readView(t, f.Fold))
			sink.sync(t, f.Fold, 5)
			sink.events.mustEqual(t, "a sink", consumer.events)
		}
	})
}

// answerRequests resends the ranges that the fold is missing, in random order. It returns false if there are none.
func (f *rapidFold) answerRequests(t *rapid.T, truth []record.Record, epoch int64) bool {
	requests, err := f.scanGaps(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	var answers []record.Record
	for _, m := range requests {
		for _, e := range truth {
			if e.Key.Branch == m.Branch && e.LSN >= m.From && e.LSN <= m.To {
				e.Confirmed = epoch * bit(m.Confirm)
				answers = append(answers, e)
			}
		}
	}
	f.apply(t, rapid.Permutation(answers).Draw(t, "answers"))
	for _, m := range requests {
		end := control.Answered{Branch: m.Branch, From: m.From, To: m.To}
		applyMessages(t, f.Fold, Arrive(record.Topics{}, record.Topics{}.Resend("acme", "f", "n1", "r1"), end.Append(nil)))
	}
	return len(requests) > 0
}

func TestOnlyARestoredNodeCanSupersedeAnEvent(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	own := conflicting(ev("A", 2, 1, db("a")))
	own.Confirmed = own.Epoch
	apply(t, f, ev("A", 1, 0, db("a")), ev("A", 2, 1, db("a")), own)
	if v := verify(t, f); v.Conflicts != 1 || v.Superseded != 0 {
		t.Errorf("confirmed in the branch's own epoch: %+v", v)
	}
	own.Confirmed++
	apply(t, f, own)
	if v := verify(t, f); v.Conflicts != 0 || v.Superseded != 1 {
		t.Errorf("confirmed in a later epoch: %+v", v)
	}
}
